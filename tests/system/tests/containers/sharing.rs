//! The recipe of `docs/security.md` for users who are not trusted with the hosts.

mod promises;

use super::network::with_host_loopback;
use super::{has, options, pod, shell, start, try_shell};
use serde_json::{Value, json};
use std::net::TcpListener;
use steersman_tests::kubectl::{Kubectl, binaries};
use steersman_tests::steer::{SteerUp, binary};

const CREDENTIALS: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

fn try_loopback(k: &Kubectl, pod: &str, listener: &TcpListener) -> Option<i32> {
    let port = listener.local_addr().unwrap().port();
    try_shell(k, pod, &format!("nc host.steersman.internal {port} -e true")).status
}

#[test]
#[ignore = "needs root"]
fn a_user_with_edit_under_baseline_does_not_reach_the_host() {
    let up = SteerUp::start_with(options(&["--runtimes", "container,process,runc=container"]));
    let admin = up.kubectl();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let class = json!({"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": "runc"}, "handler": "runc"});
    start(&admin, &[class, with_host_loopback(pod("open", json!({"runtimeClassName": "runc"}), json!({})))]);
    assert_eq!(try_loopback(&admin, "open", &listener), Some(0));

    admin.ok(&["label", "namespace", "default", "pod-security.kubernetes.io/enforce=baseline"]);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), admin.with_program(binary()).ok(&["access", "grant", "ann", "--role=edit"])).unwrap();
    let ann = Kubectl::new(&binaries()[0], file.path());
    ann.fails(&["label", "namespace", "default", "pod-security.kubernetes.io/enforce-"], &["Forbidden"]);
    for (spec, container) in [
        (json!({}), json!({"image": "none"})),
        (json!({"runtimeClassName": "process"}), json!({})),
        (json!({"hostNetwork": true}), json!({})),
        (json!({"volumes": [{"name": "a", "hostPath": {"path": "/"}}]}), json!({})),
        (json!({}), json!({"securityContext": {"privileged": true}})),
    ] {
        ann.fails_with(&["create", "-f", "-"], &pod("p", spec, container).to_string(), &["violates PodSecurity"]);
    }

    let manifest = with_host_loopback(pod("closed", json!({}), json!({})));
    start(&ann, std::slice::from_ref(&manifest));
    ann.ok(&["annotate", "pod", "closed", "steersman.io/no-host-loopback-"]);
    let mut stored: Value = ann.json(&["get", "pod", "closed"]);
    assert_eq!(stored["metadata"]["annotations"]["steersman.io/no-host-loopback"], "true");
    assert_eq!(try_loopback(&ann, "closed", &listener), Some(1));
    has(
        &shell(&ann, "closed", "nc $KUBERNETES_SERVICE_HOST $KUBERNETES_SERVICE_PORT -e echo && echo reached"),
        "reached",
    );

    // The spec shows the token, and a manifest without it still replaces the pod.
    assert_eq!(stored["spec"]["containers"][0]["volumeMounts"][0]["mountPath"], CREDENTIALS);
    assert_eq!(
        shell(&ann, "closed", &format!("test -s {CREDENTIALS}/token && cat {CREDENTIALS}/namespace")),
        "default"
    );
    stored["metadata"]["resourceVersion"].take();
    stored["spec"]["volumes"].take();
    stored["spec"]["containers"] = manifest["spec"]["containers"].clone();
    ann.ok_with(&["replace", "-f", "-"], &stored.to_string());
}

#[test]
#[ignore = "needs root"]
fn a_setting_closes_the_loopback_even_on_a_node_without_a_router() {
    let up = SteerUp::start_with(options(&["--no-host-loopback", "--pod-network", "shim"]));
    let k = up.kubectl();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    start(&k, &[with_host_loopback(pod("p", json!({"enableServiceLinks": false}), json!({})))]);
    assert_eq!(try_loopback(&k, "p", &listener), Some(1));
    shell(&k, "p", "nc $KUBERNETES_SERVICE_HOST $KUBERNETES_SERVICE_PORT -e true");
}
