//! The confinement of containers, tried from inside. An attempt that succeeded by mistake would
//! still change nothing on the host.

use crate::catalog::{busybox, registry};
use crate::image::Layer;
use crate::{apply, cluster, has, pod, shell, start, try_shell, waiting_message};
use serde_json::{Value, json};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::SteerUp;

const DOCKER_CAPABILITIES: &str = "00000000a80425fb";
const NAMESPACES: [&str; 6] = ["cgroup", "ipc", "mnt", "net", "pid", "uts"];

fn status_field(k: &Kubectl, pod: &str, name: &str) -> String {
    let values = shell(k, pod, &format!("grep -h ^{name}: /proc/1/status /proc/self/status | cut -f2"));
    let (first, command) = values.split_once('\n').unwrap();
    assert_eq!(first, command, "a command has another {name} than its container");
    first.to_owned()
}

fn shared_with_host(k: &Kubectl, pod: &str) -> Vec<&'static str> {
    let inside = shell(k, pod, "for name in /proc/self/ns/*; do readlink $name; done");
    let is_shared =
        |name: &&str| inside.contains(std::fs::read_link(format!("/proc/self/ns/{name}")).unwrap().to_str().unwrap());
    NAMESPACES.into_iter().filter(is_shared).collect()
}

/// Returns the process ID of any shim. Its containers can open its program.
fn shim_of(up: &SteerUp) -> Value {
    let entry = |dir: std::path::PathBuf| std::fs::read_dir(dir).unwrap().next().unwrap().unwrap().path();
    let pod = entry(entry(up.data().path().join("nodes")).join("containers/pods"));
    serde_json::from_slice::<Value>(&std::fs::read(pod.join("shim.json")).unwrap()).unwrap()["pid"].take()
}

fn secured(name: &str, context: Value) -> Value {
    pod(name, json!({}), json!({"securityContext": context}))
}

/// Checks the defaults, which are the same with and without root.
pub(crate) fn check_defaults(k: &Kubectl) {
    let volume = json!({"volumes": [{"name": "v", "emptyDir": {}}]});
    start(k, &[pod("plain", volume, json!({"volumeMounts": [{"name": "v", "mountPath": "/v"}]}))]);
    assert_eq!(shared_with_host(k, "plain"), [""; 0]);
    let fields =
        ["CapEff", "CapBnd", "CapInh", "CapAmb", "Seccomp", "NoNewPrivs"].map(|name| status_field(k, "plain", name));
    assert_eq!(fields, [DOCKER_CAPABILITIES, DOCKER_CAPABILITIES, "0000000000000000", "0000000000000000", "2", "0"]);
    for (script, expected) in [
        (
            "echo $(ls /dev)",
            "fd full mqueue null ptmx pts random shm stderr stdin stdout termination-log tty urandom zero",
        ),
        (
            "echo $(ls /proc/1/fd) $HOME $HOSTNAME $(hostname) $(cat /etc/hostname) $PWD",
            "0 1 2 /root plain plain plain /",
        ),
        ("cat /proc/kcore /proc/keys /proc/timer_list 2>/dev/null | wc -c; ls /sys/firmware 2>/dev/null; true", "0"),
        ("df -k /dev/shm | awk 'END { print $2 }'", "65536"),
        ("[ $(ulimit -n) -le 65536 ] && [ $(ulimit -Hn) -le 1048576 ] && umask", "0022"),
        ("stat -c %a /tmp; [ -c /dev/stdin ]", "1777"),
        ("cut -d: -f3 /proc/self/cgroup | sort -u", "/"),
        ("cut -d' ' -f5 /proc/self/mountinfo | grep -vE '^/(proc|sys|dev|etc/|run/secrets)' | xargs", "/ /v"),
    ] {
        assert_eq!(shell(k, "plain", script), expected, "{script}");
    }
    for (script, expected) in [
        ("mount -t tmpfs none /tmp", "permission denied"),
        ("unshare -U true", "not permitted"),
        ("hostname other", "not permitted"),
        ("ip link set eth0 down", "not permitted"),
        ("chmod 666 /dev/null", "Read-only"),
        ("echo plain > /proc/sys/kernel/hostname", "Read-only"),
        (
            "mkdir $(dirname $(ls /sys/fs/cgroup/cgroup.procs /sys/fs/cgroup/*/cgroup.procs 2>/dev/null | head -1))/x",
            "Read-only",
        ),
        ("mknod /zero c 1 5 && head -c1 /zero", "/zero"),
        ("mknod /v/zero c 1 5 && head -c1 /v/zero", "/v/zero"),
        ("mknod /dev/z c 1 5 && head -c1 /dev/z", "/dev/z"),
        ("mknod /dev/shm/z c 1 5 && head -c1 /dev/shm/z", "/dev/shm/z"),
        ("touch /var/run/secrets/kubernetes.io/serviceaccount/x", "Read-only"),
    ] {
        let output = try_shell(k, "plain", script);
        assert!(output.status != Some(0) && output.stderr.contains(expected), "{output}");
    }
}

#[test]
#[ignore = "needs root"]
fn containers_have_the_defaults_of_docker() {
    let (_up, k) = cluster();
    check_defaults(&k);
}

#[test]
#[ignore = "needs root"]
fn the_security_context_changes_them() {
    let (up, k) = cluster();
    let strict = json!({"runAsUser": 1001, "runAsNonRoot": true, "readOnlyRootFilesystem": true,
        "allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]}});
    let on_host = json!({"hostNetwork": true, "hostPID": true, "hostIPC": true});
    let pods = [
        secured("strict", strict),
        secured("unconfined", json!({"seccompProfile": {"type": "Unconfined"}})),
        secured("admin", json!({"capabilities": {"add": ["SYS_ADMIN"], "drop": ["CHOWN"]}})),
        secured("privileged", json!({"privileged": true})),
        pod("host", on_host, json!({})),
    ];
    start(&k, &pods);
    assert_eq!(shell(&k, "strict", "echo $(id -u) $(id -G) $HOME"), "1001 0 /");
    let fields = ["CapEff", "CapBnd", "NoNewPrivs"].map(|name| status_field(&k, "strict", name));
    assert_eq!(fields, ["0000000000000000", "0000000000000400", "1"]);
    has(&try_shell(&k, "strict", "touch /tmp/x").stderr, "Read-only");
    shell(&k, "strict", "touch /dev/shm/x");
    shell(&k, "unconfined", "unshare -U true");
    shell(&k, "admin", "mount -t tmpfs none /tmp && ! chown 5 /tmp");
    assert_eq!(status_field(&k, "privileged", "Seccomp"), "0");
    shell(&k, "privileged", "mknod /zero c 1 5 && head -c1 /zero && grep -q 'sysfs rw' /proc/mounts");
    assert_eq!(shared_with_host(&k, "host"), ["ipc", "net", "pid", "uts"]);
    let shim =
        std::process::Command::new("touch").arg("-ca").arg(format!("/proc/{}/exe", shim_of(&up))).output().unwrap();
    has(&String::from_utf8_lossy(&shim.stderr), "Read-only");

    let sysctl = json!({"securityContext": {"sysctls": [{"name": "kernel.panic", "value": "0"}]}});
    apply(&k, &[secured("root", json!({"runAsNonRoot": true})), pod("sysctl", sysctl, json!({}))]);
    has(&waiting_message(&k, "root", "CreateContainerConfigError"), "runAsNonRoot");
    let rejected = crate::wait_for_status(&k, "sysctl", |status| status["phase"] == "Failed");
    assert_eq!(rejected["reason"], "SysctlForbidden");
    has(&rejected["message"].to_string(), "forbidden sysctl");
}

#[test]
#[ignore = "needs root"]
fn links_in_an_image_do_not_lead_to_the_host() {
    let (_up, k) = cluster();
    let host = tempfile::tempdir().unwrap();
    let outside = host.path().to_str().unwrap();
    let links = Layer::new().link("data", outside).link("etc/hosts", &format!("../../../..{outside}/hosts"));
    let links = links.link("magic", &format!("/proc/self/root{outside}"));
    let image = registry().push("links:1", &busybox().with(links));
    let mounted = |name: &str, path: &str| {
        let mounts = json!({"image": image, "volumeMounts": [{"name": "v", "mountPath": path}]});
        pod(name, json!({"volumes": [{"name": "v", "emptyDir": {}}]}), mounts)
    };
    let in_descriptor = |fd: u32| {
        pod(
            &format!("fd-{fd}"),
            json!({"restartPolicy": "Never"}),
            json!({"workingDir": format!("/proc/self/fd/{fd}")}),
        )
    };
    apply(&k, &[mounted("magic", "/magic/new")]);
    apply(&k, &(3..12).map(in_descriptor).collect::<Vec<_>>());
    start(&k, &[mounted("absolute", "/data/new")]);
    assert_eq!(shell(&k, "absolute", &format!("echo $(ls {outside})")), "hosts new");
    has(&waiting_message(&k, "magic", "CreateContainerError"), "/magic/new");
    assert_eq!(std::fs::read_dir(outside).unwrap().count(), 0);
    let linked = registry().push("linked-dev:1", &busybox().with(Layer::new().link("dev", "/tmp")));
    apply(&k, &[pod("dev", json!({}), json!({"image": linked}))]);
    has(&waiting_message(&k, "dev", "CreateContainerConfigError"), "/dev in the image is a symbolic link");
    for fd in 3..12 {
        let status = crate::wait_for_status(&k, &format!("fd-{fd}"), |status| status["phase"] == "Failed");
        has(&status.to_string(), "working directory");
    }
}
