# Functions of the scripts that `cargo xtask vm` and `cargo xtask dist --check` run in an emulated machine.
set -Eeuo pipefail
export HOME=/root SYSTEMD_COLORS=0 SYSTEMD_PAGER= DPKG_COLORS=never NO_COLOR=1

failed() {
    echo "failed in ${BASH_SOURCE[1]}:${BASH_LINENO[0]}: $1"
    journalctl --lines=40 || true
    timeout 30 steer get pods,nodes || true
    timeout 30 steer events || true
}
trap 'failed "$BASH_COMMAND"' ERR

# Without a terminal, dpkg shows no progress.
dpkg() { command dpkg "$@" | cat; }
step() { echo "== $* ($SECONDS s)"; }

# Waits until a command succeeds.
becomes() {
    local end=$((SECONDS + 600))
    while [ $SECONDS -lt $end ]; do
        if "$@" > /dev/null 2>&1; then return; fi
        sleep 1
    done
    echo "not within ten minutes: $*"
    return 1
}

# The kernel then loads its modules on demand. Only that of tun needs udev for this, which is not installed.
prepare_modules() {
    depmod 2> /dev/null
    echo tun > /etc/modules-load.d/containers.conf
    modprobe tun
    chmod 666 /dev/net/tun
}

digest() { echo "sha256:$(sha256sum < "$1" | cut -d' ' -f1)"; }

# Writes layer.tar and config.json of an image.
build_busybox() {
    mkdir -p image/bin
    cp /bin/busybox image/bin
    for applet in dd httpd sh sleep sync timeout wget; do ln -s busybox image/bin/$applet; done
    tar --create --directory=image --file=layer.tar bin
    jq --null-input --arg id "$(digest layer.tar)" --arg arch "$(dpkg --print-architecture)" \
        '{architecture: $arch, os: "linux", config: {Env: ["PATH=/bin"]}, rootfs: {type: "layers", diff_ids: [$id]}}' \
        > config.json
}

pod() { pgrep --full --exact 'sleep 98123'; }
server() { systemctl show --property=MainPID --value steersman; }
is_missing() { [ ! -e "$1" ]; }
has_ended() { if pgrep --full "$1"; then return 1; fi; }
is_another() { systemctl is-active steersman && [ "$(server)" != "$1" ] && [ "$(server)" != 0 ]; }
# has OBJECT FILTER: whether a filter of jq is true for an object.
has() { steer get "$1" -o json | jq --exit-status "$2" > /dev/null; }
has_condition() { has "$1" "any(.status.conditions[]; .type == \"$2\" and .status == \"$3\")"; }
is_evicted() { has "pod/$1" '.status.reason == "Evicted"'; }
keeper() { pgrep --full --exact 'httpd -f -p 8080 -h /data'; }

# Stores a name in the keeper's volume and as a ConfigMap, and returns when both are acknowledged.
acknowledge() {
    steer exec keeper-0 -- sh -c "echo $1 > /data/$1 && sync /data/$1 /data"
    echo "{apiVersion: v1, kind: ConfigMap, metadata: {name: $1}, data: {name: $1}}" | steer apply -f - > /dev/null
}

# The API responds, the keeper serves through its Service, and all these names are still stored.
nothing_is_lost() {
    local name address
    becomes has_condition pod/keeper-0 Ready True
    has pod/keeper-0 '.status.qosClass == "Guaranteed"'
    address=$(steer get service/keeper -o json | jq --raw-output .spec.clusterIP)
    becomes curl --fail --max-time 30 "http://$address:8080/$1"
    for name; do
        has "configmap/$name" ".data.name == \"$name\""
        test "$(curl --fail --silent "http://$address:8080/$name")" = "$name"
    done
    steer get pods
}
