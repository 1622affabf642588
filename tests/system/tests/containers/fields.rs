//! Fields of pods that a node treats as a kubelet does.

use crate::{apply, cluster, has, options, pod, shell, start, try_shell, wait_for_status, wait_until_ready};
use serde_json::json;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::SteerUp;

/// Checks the modes and owners of tokens, and the groups of a user.
pub(crate) fn check_identity(k: &Kubectl) {
    let sources = json!([{"serviceAccountToken": {"path": "token"}}]);
    let volumes = json!([{"name": "v", "projected": {"sources": sources}}]);
    let mounts = json!({"volumeMounts": [{"name": "v", "mountPath": "/v"}]});
    // The image puts its user 70 into the group 71.
    let cases = [
        ("anyone", json!({}), "644 0 0", "0"),
        ("user", json!({"runAsUser": 70}), "600 70 0", "70 71"),
        ("group", json!({"fsGroup": 9}), "640 0 9", "0 9"),
        ("strict", json!({"runAsUser": 70, "fsGroup": 9, "supplementalGroupsPolicy": "Strict"}), "640 70 9", "70 9"),
    ];
    let pods = cases
        .each_ref()
        .map(|(name, context, ..)| pod(name, json!({"securityContext": context, "volumes": volumes}), mounts.clone()));
    start(k, &pods);
    for (name, _, owner, groups) in cases {
        for token in ["/v/token", "/var/run/secrets/kubernetes.io/serviceaccount/token"] {
            assert_eq!(shell(k, name, &format!("test -r {token} && stat -Lc '%a %u %g' {token}")), owner, "{name}");
        }
        assert_eq!(shell(k, name, "id -G"), groups, "{name}");
    }
}

/// Checks that volumes of the host allow the default devices, and no others.
pub(crate) fn check_devices(k: &Kubectl) {
    let volumes = json!([{"name": "one", "hostPath": {"path": "/dev/urandom"}}, {"name": "all", "hostPath": {"path": "/dev"}},
        {"name": "other", "hostPath": {"path": "/dev/net/tun"}}]);
    let mounts = json!([{"name": "one", "mountPath": "/dev/random"}, {"name": "all", "mountPath": "/host"},
        {"name": "other", "mountPath": "/tun"}]);
    start(k, &[pod("devices", json!({"volumes": volumes}), json!({"volumeMounts": mounts}))]);
    assert_eq!(shell(k, "devices", "head -qc 4 /dev/random /host/zero | wc -c"), "8");
    for path in ["/tun", "/host/net/tun"] {
        has(&try_shell(k, "devices", &format!("true < {path}")).stderr, "Permission denied");
    }
}

#[test]
#[ignore = "needs root"]
fn tokens_groups_and_host_paths_are_those_of_a_kubelet() {
    let (_up, k) = cluster();
    check_identity(&k);
    check_devices(&k);
    let host = tempfile::tempdir().unwrap();
    let absent = host.path().join("absent/deep");
    let volumes = json!([{"name": "v", "hostPath": {"path": absent}}]);
    start(&k, &[pod("made", json!({"volumes": volumes}), json!({"volumeMounts": [{"name": "v", "mountPath": "/v"}]}))]);
    shell(&k, "made", "touch /v/file");
    assert!(absent.join("file").exists());
}

#[test]
#[ignore = "needs root"]
fn the_node_rejects_pods_and_waits_for_readiness_gates() {
    let (_up, k) = cluster();
    let gated = pod("gated", json!({"readinessGates": [{"conditionType": "example.com/ok"}]}), json!({}));
    let windows = pod("windows", json!({"os": {"name": "windows"}}), json!({}));
    apply(&k, &[gated, windows]);
    assert_eq!(wait_for_status(&k, "windows", |status| status["phase"] == "Failed")["reason"], "PodOSNotSupported");
    has(&k.ok(&["get", "pod", "windows"]), " PodOSNotSupported ");
    let wait_until_closed = || wait_for_status(&k, "gated", |status| status.to_string().contains("GatesNotReady"));
    let set_gate = |value: &str| {
        let patch = json!({"status": {"conditions": [{"type": "example.com/ok", "status": value}]}});
        k.ok(&["patch", "pod", "gated", "--subresource=status", "--patch", &patch.to_string()]);
    };
    wait_until_closed();
    set_gate("True");
    wait_until_ready(&k, "gated");
    set_gate("False");
    wait_until_closed();
    k.ok(&["delete", "pods", "--all"]);
}

#[test]
#[ignore = "needs root"]
fn the_limit_of_processes_is_a_setting_of_all_nodes() {
    let up = SteerUp::start_with(options(&["--pod-max-pids", "6000", "--nodes", "2", "--node-name", "n"]));
    let k = up.kubectl();
    for node in ["n-1", "n-2"] {
        crate::eventually(crate::TIMEOUT, node, || {
            let output = k.run(&["get", "node", node]);
            if output.status == Some(0) { Ok(()) } else { Err(output.to_string()) }
        });
        start(&k, &[pod(node, json!({"nodeName": node}), json!({}))]);
        assert_eq!(
            shell(&k, node, "cat /sys/fs/cgroup/pids.max /sys/fs/cgroup/pids/pids.max 2> /dev/null; true"),
            "6000"
        );
    }
}

#[test]
#[ignore = "needs root"]
fn unsafe_sysctls_are_a_setting_of_all_nodes() {
    let allowed = "--allowed-unsafe-sysctls=net.ipv4.ip_forward,kernel.msg*";
    let up = SteerUp::start_with(options(&[allowed, "--nodes", "2", "--node-name", "n"]));
    let k = up.kubectl();
    let on_host = || std::fs::read_to_string("/proc/sys/kernel/msgmax").unwrap();
    let before = on_host();
    let sysctls = json!([{"name": "net.ipv4.ip_forward", "value": "1"}, {"name": "kernel.msgmax", "value": "4321"}]);
    for node in ["n-1", "n-2"] {
        k.wait_for_output(crate::TIMEOUT, &["get", "nodes"], &[node]);
        start(&k, &[pod(node, json!({"nodeName": node, "securityContext": {"sysctls": sysctls}}), json!({}))]);
        assert_eq!(shell(&k, node, "cat /proc/sys/net/ipv4/ip_forward /proc/sys/kernel/msgmax"), "1\n4321");
    }
    assert_eq!(on_host(), before);

    let other = json!({"securityContext": {"sysctls": [{"name": "net.core.somaxconn", "value": "99"}]}});
    let template = pod("vpn", other, json!({}));
    let spec = json!({"selector": {"matchLabels": {"app": "vpn"}},
        "template": {"metadata": {"labels": {"app": "vpn"}}, "spec": template["spec"]}});
    apply(&k, &[json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "vpn"}, "spec": spec})]);
    let remedy = "--allowed-unsafe-sysctls=net.core.somaxconn";
    k.wait_for_output(crate::TIMEOUT, &["get", "deployment/vpn", "--output=json"], &["ReplicaFailure", remedy]);
    let why = k.with_program(steersman_tests::steer::binary()).run(&["why", "deployment/vpn"]);
    has(&why.stdout, "Remove the sysctl from securityContext.sysctls");
    // The delays double, so even the whole timeout leaves room for few attempts.
    let pods = k.ok(&["get", "pods", "--selector=app=vpn", "--output=name"]);
    assert!(pods.lines().count() < 10, "{pods}");
}
