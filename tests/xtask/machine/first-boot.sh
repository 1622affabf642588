# The life of an installation up to a power cut. /first.deb and /second.deb are two versions of the package.
source functions.sh

REPOSITORY=http://localhost:5000/v2/busybox
ACCOUNT=clerk:open-sesame

# The pod runs as it did: the same process, the same limit, no restart.
unchanged() {
    becomes has pod/a '.status.phase == "Running"'
    test "$(pod)" = "$first"
    has pod/a '.status.containerStatuses[0].restartCount == 0'
    test "$(cat "/sys/fs/cgroup$(cut -d: -f3 "/proc/$first/cgroup")/memory.max")" = 67108864
    steer get pods
}

registry() { curl --fail --silent --show-error --user $ACCOUNT "$@"; }

# push FILE KIND: uploads a blob, and prints its descriptor.
push() {
    local upload
    upload=$(registry --request POST --write-out '%header{location}' $REPOSITORY/blobs/uploads/)
    registry --upload-file "$1" "$upload&digest=$(digest "$1")"
    echo "{\"mediaType\": \"application/vnd.oci.image.$2\", \"digest\": \"$(digest "$1")\", \"size\": $(wc -c < "$1")}"
}

push_busybox() {
    build_busybox
    jq --null-input --argjson config "$(push config.json config.v1+json)" --argjson layer "$(push layer.tar layer.v1.tar)" \
        '{schemaVersion: 2, config: $config, layers: [$layer]}' > manifest.json
    registry --upload-file manifest.json --header 'Content-Type: application/vnd.oci.image.manifest.v1+json' \
        $REPOSITORY/manifests/1
}

# run NAME SCRIPT: starts a pod without requests or limits.
run() {
    jq --null-input --arg name "$1" --arg script "$2" '{apiVersion: "v1", kind: "Pod", metadata: {name: $name}, spec: {
        terminationGracePeriodSeconds: 1,
        containers: [{name: $name, image: "localhost:5000/busybox:1", command: ["sh", "-c", $script]}]}}' |
        steer apply -f -
}

prepare_modules

step install
dpkg --install /first.deb
systemd-analyze verify --man=no steersman.service steersman-agent.service
test "$(systemctl is-enabled steersman || true)" = disabled
test -f /usr/share/man/man1/steer-up.1.gz
# The only change of the defaults: otherwise each pressure would keep pods away for five minutes.
sed -i '1i eviction-pressure-transition-period = "5s"' /etc/steersman/steersman.toml
steer config check

step start, now and at boot
systemctl enable --now steersman
test -L /etc/systemd/system/multi-user.target.wants/steersman.service
systemctl show --property=StatusText steersman | grep 'API listens on https://'
if journalctl --unit=steersman | grep sign-in; then exit 1; fi
steer apply -f process.yaml
becomes pod
first=$(pod)
unchanged

step restart with a running pod
before=$(server)
systemctl restart steersman
is_another "$before"
unchanged

step update with a running pod
before=$(server)
dpkg --install /second.deb
is_another "$before"
test "$(readlink "/proc/$(server)/exe")" = /usr/bin/steer
unchanged

step crash with a running pod
before=$(server)
kill -KILL "$before"
becomes is_another "$before"
unchanged
steer delete pod a

step run an image from a private registry
systemctl enable --now /check/registry.service
becomes registry http://localhost:5000/v2/
push_busybox
steer apply -f keeper.yaml
becomes has pod/keeper-0 '.status.containerStatuses[0].state.waiting.message | contains("401")'
# As `docker login` writes it.
mkdir -p /root/.docker
echo "{\"auths\": {\"localhost:5000\": {\"auth\": \"$(printf $ACCOUNT | base64)\"}}}" > /root/.docker/config.json
becomes has_condition pod/keeper-0 Ready True
acknowledge pulled
nothing_is_lost pulled

step a pod fills the disk
before=$(server) survivor=$(keeper)
run writer 'while :; do dd if=/dev/zero bs=1M >> /zeros; sleep 1; done'
becomes is_evicted writer
becomes has_condition node/machine DiskPressure False
test "$(server) $(keeper)" = "$before $survivor"
acknowledge after-writer
nothing_is_lost pulled after-writer

step a pod exhausts the memory
run eater 'while :; do dd if=/dev/zero bs=8M count=1 | sleep 9999 & sleep 0.05; done'
becomes is_evicted eater
becomes has_condition node/machine MemoryPressure False
test "$(server) $(keeper)" = "$before $survivor"
acknowledge after-eater
nothing_is_lost pulled after-writer after-eater

step the host fills the disk, where no eviction helps
if cat /dev/zero > /zeros; then exit 1; fi
becomes has_condition node/machine DiskPressure True
steer delete pod writer
systemctl restart steersman
steer delete pod eater
rm /zeros
becomes has_condition node/machine DiskPressure False
test "$(keeper)" = "$survivor"
nothing_is_lost pulled after-writer after-eater

step cut the power
# For the changes of this script to the host. What follows is on disk only if it was synced before its acknowledgement.
sync
for number in 1 2 3 4 5; do acknowledge last-$number; done
steer apply -f process.yaml
echo "the power fails now"
echo b > /proc/sysrq-trigger
