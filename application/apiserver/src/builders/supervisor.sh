# Runs buildkitd until it has been idle for $IDLE_SECONDS.
set -eu
mkdir -p /run/buildkit/open /etc/buildkit
cd /run/buildkit
printf '%s' "$DAEMON_SETTINGS" >/etc/buildkit/buildkitd.toml

# Build steps run in child cgroups, within this container's limits. In cgroups v2, their parent must have no processes.
cgroup=/sys/fs/cgroup
if [ -e $cgroup/cgroup.controllers ] && mkdir $cgroup/init 2>/dev/null; then
    controllers=$(sed 's/[a-z_]\{1,\}/+&/g' $cgroup/cgroup.controllers)
    # The server may start a command here at any moment, so it can take several attempts.
    for _ in 1 2 3 4 5 6 7 8 9 10; do
        for pid in $(cat $cgroup/cgroup.procs); do echo "$pid" >$cgroup/init/cgroup.procs || true; done 2>/dev/null
        if echo "$controllers" >$cgroup/cgroup.subtree_control; then break; fi
    done
fi

# On a node without root, this container is in a user namespace.
rootless=--rootless
if grep -q '^ *0 *0 *4294967295' /proc/self/uid_map; then rootless=; fi
BUILDKIT_SETUP_CGROUPV2_ROOT=0 buildkitd $rootless &
daemon=$!
stop() {
    kill $daemon
    wait $daemon || true
    exit 0
}
trap stop TERM

idle=0
while kill -0 $daemon 2>/dev/null; do
    sleep 1 &
    wait $!
    if rm open/used 2>/dev/null || pidof buildctl >/dev/null; then idle=0; else idle=$((idle + 1)); fi
    # The server creates open/used before it reports the builder as ready, so only one of the two can succeed.
    if [ $idle -ge "$IDLE_SECONDS" ] && rmdir open 2>/dev/null; then
        # While builds are running, garbage collection spares recent results even if the cache is too large.
        buildctl prune --all --keep-storage "$CACHE_MEGABYTES" || true
        stop
    fi
done
exit 1
