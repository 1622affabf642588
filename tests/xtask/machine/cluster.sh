# Functions that try a cluster on this kernel.
source functions.sh

# Creates the ordinary user `ann`, and busybox.tar with an image.
prepare() {
    step "Linux $(uname --kernel-release)"
    prepare_modules
    echo 'ann:x:1000:1000::/home/ann:/bin/sh' >> /etc/passwd
    echo 'ann:x:1000:' >> /etc/group
    echo 'ann:100000:65536' | tee /etc/subuid > /etc/subgid
    install --directory --owner=ann --group=ann /home/ann
    # The files belong to the user who has built the machine.
    chown root:root /usr/bin/new{u,g}idmap
    chmod 4755 /usr/bin/new{u,g}idmap
    chmod -R a+rX /check /usr/bin/steer
    build_busybox
    echo '[{"Config": "config.json", "RepoTags": ["busybox:1"], "Layers": ["layer.tar"]}]' > manifest.json
    tar --create --file=busybox.tar manifest.json config.json layer.tar
}

home() { if [ "$1" = root ]; then echo /root; else echo "/home/$1"; fi; }
# as USER COMMAND...
as() { HOME=$(home "$1") setpriv --reuid="$1" --regid="$1" --clear-groups "${@:2}"; }

# start USER FLAG...: runs `steer up` as a service, in a cgroup below the delegated one.
start() {
    export KUBECONFIG="$(home "$1")/.local/state/steersman/kubeconfig"
    as "$1" steer image load < busybox.tar
    systemd-run --quiet --unit=cluster --uid="$1" --setenv=HOME="$(home "$1")" --property=Delegate=yes \
        sh -ec 'cd /sys/fs/cgroup/system.slice/cluster.service; mkdir main; echo 0 > main/cgroup.procs; cd /; exec "$@"' \
        sh steer up --dashboard=off "${@:2}"
}

# stop USER
stop() {
    systemctl stop cluster
    rm -r "$(home "$1")/.local/state/steersman"
}

# reaches POD [URL]: whether a pod gets the page of the server, by default through its Service.
reaches() {
    test "$(steer exec "$1" -- timeout 30 wget -q -O - --header 'Host: web.test' "${2:-http://web:8080}")" = hello
}
# The status 143 says that the client was still waiting.
is_dropped() { test "$(steer exec "$1" -- sh -c 'timeout 3 wget -q -O - http://web:8080; echo $?')" = 143; }
is_served() { test "$(curl --fail --silent --max-time 10 --header 'Host: web.test' "$1")" = hello; }

# try_cluster USER HTTP_PORT
try_cluster() {
    step "containers and an Ingress as $1"
    start "$1" --eviction-hard='memory.available<400Mi'
    # On a busy host, a request can take longer than the server waits. So each one is repeated.
    becomes steer apply --filename=web.yaml
    becomes is_served "http://127.0.0.1:$2"
    local cgroup
    cgroup=$(cut -d: -f3 "/proc/$(pgrep --oldest --full '^httpd -f')/cgroup")
    test "$(cat "/sys/fs/cgroup$cgroup/memory.max")" = 67108864
    # The whole pod has limits too, and its shim is outside of them.
    local whole=/sys/fs/cgroup${cgroup%/*}
    test "$(cat "$whole/memory.max")" = 67108864
    test "$(cat "$whole/cpu.max")" = '50000 100000'
    grep --quiet . "${whole/\/pod-//shim-}/cgroup.procs"

    step a Service, and the way out of the router
    becomes reaches stranger
    becomes reaches stranger "http://host.steersman.internal:$2"
    # This setting exists only once the module is loaded, which the first router after a boot has to bring about.
    local router
    router=$(pgrep --exact steer-router)
    test "$(nsenter --target="$router" --net cat /proc/sys/net/netfilter/nf_conntrack_tcp_be_liberal)" = 1

    step a NetworkPolicy
    becomes steer apply --filename=policy.yaml
    becomes is_dropped stranger
    becomes reaches friend
    becomes reaches web
}

# try_eviction HTTP_PORT: the node then has the taint of memory pressure for five minutes, which later pods must tolerate.
try_eviction() {
    step an eviction
    becomes steer apply --filename=eater.yaml
    becomes is_evicted eater
    becomes is_served "http://127.0.0.1:$1"
}

try_memory_volumes() {
    step memory volumes count for their pod
    becomes steer apply --filename=hoarder.yaml
    becomes has pod/hoarder '.status.phase == "Failed" or .status.phase == "Succeeded"'
    has pod/hoarder '[.status.initContainerStatuses[].state.terminated.reason] == ["Completed", "OOMKilled"]'
}
