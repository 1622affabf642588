//! The causes that `steer why` finds by a look into containers.

use super::prints;
use crate::network::service;
use crate::{TIMEOUT, apply, has, pod, rootless};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::{binary, free_port};
use steersman_tests::wait::eventually;

fn mounting(name: &str, host_path: &Path, target: &str, command: &[&str]) -> Value {
    let volume = json!({"name": "files", "hostPath": {"path": host_path, "type": "DirectoryOrCreate"}});
    let container = json!({"command": command, "volumeMounts": [{"name": "files", "mountPath": target}]});
    pod(name, json!({"volumes": [volume], "restartPolicy": "Never"}), container)
}

fn check_look_inside(k: &Kubectl) {
    let steer = k.with_program(binary());
    let dir = tempfile::tempdir().unwrap();
    let script = dir.path().join("start.sh");
    fs::write(&script, "#!/bin/sh\r\nsleep 600\r\n").unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o777)).unwrap();
    let port = free_port();
    let ports = json!([{"containerPort": 8000, "hostPort": port, "hostIP": "127.0.0.1"}]);
    let server = |address: &str| json!({"command": ["httpd", "-f", "-p", address]});
    let mut local = pod("local", json!({}), server("127.0.0.1:8000"));
    local["spec"]["containers"][0]["ports"] = ports;
    // Without a probe, the node would wait half a minute for the declared port.
    local["spec"]["containers"][0]["readinessProbe"] = json!({"exec": {"command": ["true"]}, "periodSeconds": 1});
    let objects = [
        local,
        pod("other", json!({}), server("3000")),
        service("other", json!([{"port": 80}])),
        mounting("windows", dir.path(), "/app", &["/app/start.sh"]),
        mounting("hidden", dir.path(), "/home", &["ls", "/home/app"]),
        mounting("absent", &dir.path().join("absent.conf"), "/etc/passwd", &["sleep", "600"]),
    ];
    apply(k, &objects);
    prints(&steer, "why pod/windows", 0, "the first line of /app/start.sh ends in CR");
    prints(&steer, "why pod/hidden", 0, "the image has /home/app, but the mount of the host path");
    prints(&steer, "why pod/absent", 0, "absent.conf is an empty directory, not a file");
    prints(&steer, "why service/other", 0, "Set targetPort to 3000");
    let of_url = prints(&steer, &format!("why http://127.0.0.1:{port}/"), 1, "make it listen on 0.0.0.0:8000");
    has(&of_url, &format!("fails: pod/local: its hostPort {port} leads to port 8000"));
    has(&of_url, "but the program listens only on 127.0.0.1:8000");

    k.ok(&["create", "rolebinding", "ann", "--clusterrole=view", "--user=ann"]);
    let look = |query: &str, user: &str, text: &str| {
        let path = format!("/apis/steersman.io/v1/namespaces/default/inspections/local?{query}");
        eventually(TIMEOUT, text, || {
            let output = k.run(&["get", "--raw", &path, user]);
            if output.stdout.contains(text) || output.stderr.contains(text) { Ok(()) } else { Err(output.to_string()) }
        });
    };
    let files = "container=main&path=/etc/passwd";
    look(files, "--as=", r#""path":"/etc/passwd""#);
    look(files, "--as=", r#""group":0,"#);
    look("", "--as=ann", "127.0.0.1:8000");
    look(files, "--as=ann", r#""files":[]"#);
    look("", "--as=bob", "pods/log");
}

#[test]
#[ignore = "needs root"]
fn a_node_shows_where_a_program_listens_and_which_files_it_has() {
    let (_up, k) = crate::cluster();
    check_look_inside(&k);
}

#[test]
#[ignore = "needs root"]
fn a_node_without_root_looks_into_its_containers_too() {
    let (_up, k, _dir) = rootless::cluster(rootless::RANGES);
    check_look_inside(&k);
}
