//! The pod fields that restrict a container. Each one is enforced, or the container does not start.

use crate::{apply, cluster, has, pod, rootless, shell, start, try_shell, waiting_message};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use steersman_domain::restrictions::{MOUNT_OPTIONS, PIDS_LIMIT, SECCOMP_PROFILE};

const NO_MKDIR: &str =
    r#"{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO"}]}"#;

fn with_profile(field: &str, name: &str) -> Value {
    json!({"securityContext": {field: {"type": "Localhost", "localhostProfile": name}}})
}

fn annotated(mut pod: Value, key: &str, value: &str) -> Value {
    pod["metadata"]["annotations"] = json!({key: value});
    pod
}

#[test]
#[ignore = "needs root"]
fn a_container_does_not_start_without_a_restriction_that_it_asks_for() {
    let (_up, k) = cluster();
    let plain = |name: &str| pod(name, json!({}), json!({}));
    let host = tempfile::tempdir().unwrap();
    let volumes = json!({"volumes": [{"name": "v", "hostPath": {"path": host.path()}}]});
    let mounting = pod("owner", volumes, json!({"volumeMounts": [{"name": "v", "mountPath": "/v"}]}));
    let app_armor = "container.apparmor.security.beta.kubernetes.io/main";
    let mut process = pod("process", with_profile("seccompProfile", "a.json"), json!({"image": "none"}));
    process["spec"]["runtimeClassName"] = json!("process");
    let cases = [
        (pod("users", json!({"hostUsers": false}), json!({})), "remove hostUsers"),
        (pod("armor", with_profile("appArmorProfile", "strict"), json!({})), "to RuntimeDefault"),
        (annotated(plain("noted"), app_armor, "localhost/strict"), "to RuntimeDefault"),
        (pod("missing", json!({}), with_profile("seccompProfile", "missing.json")), "is not on this node"),
        (annotated(mounting, MOUNT_OPTIONS, r#"{"/v": "uid=70"}"#), "only an emptyDir accepts"),
        (process, "a process pod cannot enforce"),
    ];
    apply(&k, &Vec::from_iter(cases.iter().map(|(pod, _)| pod.clone())));
    for (pod, words) in cases {
        has(&waiting_message(&k, pod["metadata"]["name"].as_str().unwrap(), "CreateContainerConfigError"), words);
    }
}

#[test]
#[ignore = "needs root"]
fn profiles_and_pod_limits_are_enforced() {
    let (up, k) = cluster();
    let node = fs::read_dir(up.data().path().join("nodes")).unwrap().next().unwrap().unwrap().path();
    fs::create_dir_all(node.join("kubelet/seccomp")).unwrap();
    fs::write(node.join("kubelet/seccomp/a.json"), NO_MKDIR).unwrap();
    let limits = |memory: &str| json!({"resources": {"limits": {"memory": memory}}});
    let mut limited = pod("limited", limits("48Mi"), json!({}));
    let mut second = limited["spec"]["containers"][0].clone();
    second["name"] = json!("second");
    limited["spec"]["containers"].as_array_mut().unwrap().push(second);
    let inline =
        annotated(pod("inline", with_profile("seccompProfile", SECCOMP_PROFILE), json!({})), SECCOMP_PROFILE, NO_MKDIR);
    start(&k, &[pod("file", with_profile("seccompProfile", "a.json"), json!({})), inline.clone(), limited]);

    // A profile replaces the default one, which forbids new namespaces, and grants no capability.
    for name in ["file", "inline"] {
        has(&try_shell(&k, name, "mkdir /tmp/a").stderr, "not permitted");
        assert_eq!(shell(&k, name, "unshare -U grep ^CapEff: /proc/1/status | cut -f2"), "00000000a80425fb");
    }

    // Each container's files fit into its own limit, but not into the pod's together.
    let limit = "cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2> /dev/null; true";
    assert_eq!(shell(&k, "limited", limit), (48 << 20).to_string());
    shell(&k, "limited", "dd if=/dev/zero of=/dev/shm/a bs=1M count=28");
    let filling = ["exec", "limited", "-c", "second", "--", "dd", "if=/dev/zero", "of=/dev/shm/b", "bs=1M", "count=28"];
    assert_ne!(k.run(&filling).status, Some(0));

    // A tenant's own profile can only forbid more.
    let k = k.in_new_namespace("tenant");
    k.ok(&["label", "namespace", k.namespace(), "pod-security.kubernetes.io/enforce=baseline"]);
    start(&k, &[inline]);
    for script in ["mkdir /tmp/a", "unshare -U true"] {
        has(&try_shell(&k, "inline", script).stderr, "not permitted");
    }
}

/// A tmpfs on the host, which is unmounted even if a test fails.
struct HostMount(PathBuf);

impl HostMount {
    fn new(path: PathBuf) -> Self {
        fs::create_dir(&path).unwrap();
        assert!(Command::new("mount").args(["-t", "tmpfs", "none"]).arg(&path).status().unwrap().success());
        HostMount(path)
    }
}

impl Drop for HostMount {
    fn drop(&mut self) {
        let _already_failing = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

#[test]
#[ignore = "needs root"]
fn a_recursively_read_only_mount_covers_the_hosts_mounts_but_not_other_volumes() {
    let host = tempfile::tempdir().unwrap();
    let _below = HostMount::new(host.path().join("below"));
    let (_up, k) = cluster();
    let volumes = json!([{"name": "host", "hostPath": {"path": host.path()}}, {"name": "own", "emptyDir": {}}]);
    let mounts = json!([
        {"name": "host", "mountPath": "/plain", "readOnly": true},
        {"name": "host", "mountPath": "/deep", "readOnly": true, "recursiveReadOnly": "Enabled"},
        {"name": "own", "mountPath": "/deep/own"},
    ]);
    start(&k, &[pod("mounts", json!({"volumes": volumes}), json!({"volumeMounts": mounts}))]);
    let is_writable = |path: &str| try_shell(&k, "mounts", &format!("touch {path}/a")).status == Some(0);
    assert_eq!(["/plain/below", "/deep", "/deep/below", "/deep/own"].map(is_writable), [true, false, false, true]);
}

#[test]
#[ignore = "needs root"]
fn a_node_without_root_enforces_what_it_can_and_refuses_the_rest() {
    let (_up, k, _dir) = rootless::cluster(rootless::RANGES);
    let host = tempfile::tempdir().unwrap();
    fs::set_permissions(&host, fs::Permissions::from_mode(0o777)).unwrap();
    let volumes = json!({"volumes": [
        {"name": "memory", "emptyDir": {"medium": "Memory"}},
        {"name": "token", "secret": {"secretName": "token", "defaultMode": 0o400}},
        {"name": "host", "hostPath": {"path": host.path()}},
    ]});
    let mut container = with_profile("seccompProfile", SECCOMP_PROFILE);
    container["securityContext"]["runAsUser"] = json!(70);
    container["resources"] = json!({"limits": {"memory": "64Mi"}});
    container["volumeMounts"] = json!([
        {"name": "memory", "mountPath": "/x"},
        {"name": "token", "mountPath": "/token", "subPath": "token"},
        {"name": "host", "mountPath": "/host", "readOnly": true, "recursiveReadOnly": "Enabled"},
    ]);
    let mut hardened = annotated(pod("hardened", volumes, container), SECCOMP_PROFILE, NO_MKDIR);
    hardened["metadata"]["annotations"][MOUNT_OPTIONS] =
        json!(r#"{"/x": "noexec,mode=700,uid=70", "/token": "uid=70"}"#);
    k.ok(&["create", "secret", "generic", "token", "--from-literal=token=hunter2"]);
    apply(&k, &[annotated(pod("few", json!({}), json!({})), PIDS_LIMIT, "10")]);
    start(&k, &[hardened]);
    assert_eq!(shell(&k, "hardened", "stat -c '%a %u' /x /token; cat /token"), "700 70\n400 70\nhunter2");
    for (script, error) in [
        ("mkdir /x/a", "not permitted"),
        ("cp /bin/busybox /x && /x/busybox", "Permission denied"),
        ("touch /host/a", "Read-only"),
    ] {
        has(&try_shell(&k, "hardened", script).stderr, error);
    }

    // The test's user has no cgroups of its own.
    has(&waiting_message(&k, "few", "CreateContainerConfigError"), "remove steersman.io/pids-limit");
    k.ok(&["delete", "pods", "--all"]);
}
