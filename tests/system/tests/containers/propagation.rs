//! Mounts that pass between containers and their host, and the kubelet's directories.

use crate::own_host::OwnHost;
use crate::{TIMEOUT, apply, has, pod, shell, start, waiting_message};
use serde_json::{Value, json};
use steersman_tests::wait::eventually;

const SETUP: &str = "
mkdir shared private point precious
echo kept > precious/file
mount -t tmpfs none shared
mount --make-shared shared
mkdir shared/host shared/both shared/inward shared/process";

/// Returns a privileged pod with a directory of the host at `/v`.
fn mounting(name: &str, path: &str, propagation: &str) -> Value {
    let volumes = json!([{"name": "v", "hostPath": {"path": path, "type": "Directory"}}]);
    let mounts = json!([{"name": "v", "mountPath": "/v", "mountPropagation": propagation}]);
    pod(name, json!({"volumes": volumes}), json!({"volumeMounts": mounts, "securityContext": {"privileged": true}}))
}

/// Returns a script that mounts a tmpfs with the file `f`.
fn mount_at(path: &str) -> String {
    format!("mount -t tmpfs none {path} && touch {path}/f")
}

#[test]
#[ignore = "needs root"]
fn mounts_propagate_as_pods_ask() {
    let host = OwnHost::start(SETUP, &[]);
    check_directions(&host);
    check_kubelet_directories(&host);
    check_empty_dir(&host);
    apply(&host.k, &[mounting("unshared", &host.path("private"), "Bidirectional")]);
    has(&waiting_message(&host.k, "unshared", "CreateContainerConfigError"), "mount --make-rshared /");
    // Exporters of metrics ask for this on any host.
    start(&host.k, &[mounting("exporter", &host.path("private"), "HostToContainer")]);
}

fn check_directions(host: &OwnHost) {
    let k = &host.k;
    let shared = host.path("shared");
    let mut process = mounting("process", &shared, "Bidirectional");
    process["spec"]["runtimeClassName"] = json!("process");
    process["spec"]["containers"][0]["volumeMounts"][0]["mountPath"] = json!(host.path("point"));
    let modes = [("both", "Bidirectional"), ("inward", "HostToContainer"), ("none", "None")];
    start(k, &modes.map(|(name, propagation)| mounting(name, &shared, propagation)));
    start(k, &[process]);
    host.shell(&mount_at("shared/host"));
    shell(k, "both", &mount_at("/v/both"));
    shell(k, "inward", &mount_at("/v/inward"));
    shell(k, "process", &mount_at(&host.path("point/process")));
    assert_eq!(host.shell("cd shared; echo */f"), "both/f host/f process/f");
    assert_eq!(shell(k, "both", "cd /v; echo */f"), "both/f host/f process/f");
    assert_eq!(shell(k, "inward", "cd /v; echo */f"), "both/f host/f inward/f process/f");
    assert_eq!(shell(k, "none", "cd /v; echo */f"), "*/f");
    shell(k, "both", "umount /v/host");
    assert_eq!(host.shell("cd shared; echo */f"), "both/f process/f");
}

/// The data directory is not on a shared mount, so the node must share the kubelet's directory itself.
fn check_kubelet_directories(host: &OwnHost) {
    let k = &host.k;
    let registrar = mounting("registrar", "/var/lib/kubelet/plugins_registry/", "None");
    start(k, &[registrar]);
    assert_eq!(host.shell("ls -A /var/lib"), "", "only a bidirectional mount needs the link");
    start(k, &[mounting("driver", "/var/lib/kubelet/pods", "Bidirectional")]);
    shell(k, "registrar", "touch /v/driver.sock");
    shell(k, "driver", &format!("mkdir /v/volume && {}", mount_at("/v/volume")));
    let found = host.shell("cd /var/lib/kubelet; echo plugins_registry/* pods/*/*");
    assert_eq!(found, "plugins_registry/driver.sock pods/volume/f");
    let data = host.up.data().path().canonicalize().unwrap();
    has(&host.shell("readlink /var/lib/kubelet"), &format!("{}/nodes/", data.display()));
}

/// A sidecar mounts a directory with data into an `emptyDir`, and does not unmount it.
fn check_empty_dir(host: &OwnHost) {
    let k = &host.k;
    let mount = |propagation: &str| json!({"name": "v", "mountPath": "/v", "mountPropagation": propagation});
    let volumes =
        json!([{"name": "v", "emptyDir": {}}, {"name": "precious", "hostPath": {"path": host.path("precious")}}]);
    let mut both = pod("sidecar", json!({"volumes": volumes}), json!({"volumeMounts": [mount("HostToContainer")]}));
    let sidecar = json!({"name": "mounter", "image": "busybox:1", "command": ["sleep", "600"],
        "securityContext": {"privileged": true},
        "volumeMounts": [mount("Bidirectional"), {"name": "precious", "mountPath": "/precious"}]});
    both["spec"]["containers"].as_array_mut().unwrap().push(sidecar);
    start(k, &[both]);
    k.ok(&["exec", "sidecar", "-c", "mounter", "--", "sh", "-c", "mkdir /v/a && mount --bind /precious /v/a"]);
    assert_eq!(k.ok(&["exec", "sidecar", "-c", "main", "--", "cat", "/v/a/file"]).trim_end(), "kept");

    let uid = k.json(&["get", "pod", "sidecar"])["metadata"]["uid"].as_str().unwrap().to_owned();
    let count = format!("ls {}/nodes/*/containers/pods | grep -c {uid} || true", host.up.data().path().display());
    assert_eq!(host.shell(&count), "1");
    k.ok(&["delete", "pod", "sidecar"]);
    eventually(TIMEOUT, "the removal of the pod's directory", || match host.shell(&count) {
        none if none == "0" => Ok(()),
        left => Err(left),
    });
    assert_eq!(host.shell("cat precious/file"), "kept");
}
