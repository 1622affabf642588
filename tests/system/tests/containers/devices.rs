//! Devices without `privileged`. Further files for `/dev/zero` and its like stand in for the hardware.

use crate::own_host::OwnHost;
use crate::{TIMEOUT, apply, has, pod, shell, shell_until, start, try_shell, wait_for_status, wait_until_ready};
use serde_json::{Value, json};

const SETUP: &str = r#"
mkdir -p dev/dri/by-path lib etc work
mknod -m 660 dev/ttyUSB0 c 1 5
chgrp 20 dev/ttyUSB0
mknod -m 666 dev/dri/card0 c 1 5
ln -s ../card0 dev/dri/by-path/first
mknod -m 666 dev/gpu0 c 1 3
mknod -m 666 dev/gpu1 c 1 7
echo driver > lib/libgpu.so.5.1
ln -s libgpu.so.5.1 lib/libgpu.so.1
mount -t overlay overlay -o lowerdir=/etc,upperdir=$DIR/etc,workdir=$DIR/work /etc
mkdir -p /etc/cdi
cat > /etc/cdi/steersman-test.yaml << END
cdiVersion: 0.5.0
kind: test.example/gpu
containerEdits:
  env: [VENDOR=test]
  mounts: [{hostPath: $DIR/lib/libgpu.so.5.1, containerPath: /usr/lib64/libgpu.so.5.1, options: [ro, bind]}]
  hooks:
  - {hookName: createContainer, path: /bin/hook, args: [hook, update-ldcache, --folder, /usr/lib64]}
  - {hookName: createContainer, path: /bin/hook, args: [hook, tune]}
devices:
- {name: "0", containerEdits: {deviceNodes: [{path: /dev/gpu0, hostPath: $DIR/dev/gpu0}]}}
- {name: "1", containerEdits: {deviceNodes: [{path: /dev/gpu1, hostPath: $DIR/dev/gpu1}]}}
END"#;

const FLAGS: [&str; 4] = [
    "--devices=test.example/stick=$DIR/dev/ttyUSB0@/dev/stick,test.example/absent=$DIR/dev/absent",
    "--devices=test.example/dri:2=$DIR/dev/dri@/dev/dri",
    "--devices=nvidia.com/gpu=cdi:test.example/gpu",
    "--devices=steersman.io/gpu-milli:1000=cdi:test.example/gpu",
];

/// Returns a pod of an ordinary user with a limit.
fn requesting(name: &str, resource: &str, amount: u32) -> Value {
    pod(name, json!({"securityContext": {"runAsUser": 70}}), json!({"resources": {"limits": {resource: amount}}}))
}

#[test]
#[ignore = "needs root"]
fn containers_get_the_devices_that_they_request() {
    let host = OwnHost::start(SETUP, &FLAGS);
    let missing = format!("test.example/absent: {}", host.path("dev/absent"));
    let expected =
        [r#""test.example/dri": "2""#, r#""test.example/absent": "0""#, r#""nvidia.com/gpu": "2""#, &missing];
    host.k.wait_for_output(TIMEOUT, &["get", "nodes", "--output=json"], &expected);
    check_directory(&host);
    check_gpus(&host);
    check_stick(&host);
}

fn check_directory(host: &OwnHost) {
    let k = &host.k;
    // Charts often have such a volume too. Without the request it allows no device.
    let with_volume = |mut pod: Value| {
        pod["spec"]["volumes"] = json!([{"name": "dri", "hostPath": {"path": host.path("dev/dri")}}]);
        pod["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "dri", "mountPath": "/dev/dri"}]);
        pod
    };
    let stranger = with_volume(pod("stranger", json!({}), json!({})));
    start(k, &[requesting("a", "test.example/dri", 1), with_volume(requesting("b", "test.example/dri", 1)), stranger]);
    for name in ["a", "b"] {
        assert_eq!(shell(k, name, "head -c 4 /dev/dri/by-path/first | wc -c"), "4");
    }
    has(&try_shell(k, "stranger", "true < /dev/dri/card0").stderr, "Permission denied");
}

fn check_gpus(host: &OwnHost) {
    let k = &host.k;
    start(k, &[requesting("half", "steersman.io/gpu-milli", 500)]);
    start(k, &[requesting("whole", "nvidia.com/gpu", 1), requesting("rest", "steersman.io/gpu-milli", 500)]);
    let seen = ["half", "whole", "rest"].map(|name| shell(k, name, "echo /dev/gpu*"));
    assert_eq!(seen, ["/dev/gpu0", "/dev/gpu1", "/dev/gpu0"]);
    assert_eq!(shell(k, "whole", "echo $VENDOR; cat $LD_LIBRARY_PATH/libgpu.so.1"), "test\ndriver");
    k.wait_for_output(TIMEOUT, &["get", "events"], &["DeviceEditsSkipped", "the hook /bin/hook tune"]);
}

fn check_stick(host: &OwnHost) {
    let k = &host.k;
    let mut first = requesting("first", "test.example/stick", 1);
    let init = json!({"name": "init", "image": "busybox:1", "command": ["head", "-c", "1", "/dev/stick"],
        "resources": {"limits": {"test.example/stick": 1}}});
    first["spec"]["initContainers"] = json!([init]);
    start(k, &[first]);
    assert_eq!(shell(k, "first", "head -c 4 /dev/stick | wc -c"), "4");
    apply(k, &[requesting("second", "test.example/stick", 1)]);
    wait_for_status(k, "second", |status| status.to_string().contains("Insufficient test.example/stick"));

    // The stick is plugged in again, and gets another number.
    host.shell("mknod -m 660 dev/new c 1 9; chgrp 20 dev/new; mv dev/new dev/ttyUSB0");
    shell_until(k, "first", "stat -c %t:%T /dev/stick", "1:9");
    k.wait_for_output(TIMEOUT, &["get", "events"], &["DeviceChanged"]);
    k.ok(&["delete", "pod", "first"]);
    wait_until_ready(k, "second");
    assert_eq!(shell(k, "second", "head -c 4 /dev/stick | wc -c"), "4");
}
