# Debian 11's kernel is too old for containers, but takes all rules of the router. `steer check` loads them.
source cluster.sh

prepare
step the rules of the router as root
as root steer check > report || true
cat report
grep --quiet '^ok  *nftables' report
grep --quiet '^error  *namespaces .*Linux 5.12' report

step the same without root
# Debian's own switch for user namespaces.
echo 1 > /proc/sys/kernel/unprivileged_userns_clone
as ann steer check > report || true
cat report
grep --quiet '^ok  *nftables' report
step all checks have passed
