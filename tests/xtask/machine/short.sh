# `cargo xtask vm --short`. A cluster without root needs the most of the kernel.
source cluster.sh

prepare
try_cluster ann 10080
try_eviction 10080
step all checks have passed
