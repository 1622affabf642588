# `cargo xtask vm` on Debian's current kernel.
source cluster.sh
source nfs.sh

prepare
try_cluster ann 10080
try_eviction 10080
try_memory_volumes
stop ann
try_cluster root 80
try_nfs
try_eviction 80
try_memory_volumes
stop root

step a module is missing
echo 'install nft_numgen /bin/false' > /etc/modprobe.d/missing.conf
becomes rmmod nft_numgen
steer check | tee report
grep --quiet 'nftables .* rule 1 (.*numgen.*) to the nftables chain all-ports-of-2: .*modprobe --all nft_numgen' report
start root
becomes has_condition node/machine Ready True
becomes steer apply --filename=policy.yaml
steer apply --filename=- <<< '{apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}},
    spec: {nodeName: machine, containers: [{name: web, image: "busybox:1", command: [sleep, "9999"]}]}}'
becomes has pod/web '.status.containerStatuses[0].state.waiting.reason == "NetworkPolicyNotEnforced"'
steer why pod/web > report || true
cat report
grep --quiet 'has no router' report
steer delete networkpolicy web
becomes has_condition pod/web Ready True
stop root

step the tests of the process runtime
export STEERSMAN_TEST_SHIM=/usr/bin/steersman-shim STEERSMAN_TEST_PROGRAM=/usr/bin/steersman-test-program
echo 0 > /proc/self/oom_score_adj
runtime-tests --include-ignored --test-threads=1 --color=never limits life adoption identity
step all checks have passed
