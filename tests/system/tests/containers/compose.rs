//! A small application from its Compose file. `cargo xtask suite compose-applications` runs larger ones.

mod actions;
mod data;
mod days;
mod docker;
mod environments;
mod findings;
mod isolation;
mod ports;
pub(crate) mod project;
mod releases;
mod restricted;
mod restrictions;
mod scripts;
mod secrets;
mod stopped;
mod updates;

use crate::image::Layer;
use crate::{TIMEOUT, catalog, cluster, get_until, has, pod, shell, shell_until};
use serde_json::json;
use std::fs::{self, Permissions};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use steersman_domain::compose::ANONYMOUS_VOLUMES;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::{SteerUp, binary, free_port};

/// `front` does not restart, and fails if it starts before `my_web` is healthy by the check of its image.
/// `my_web` ignores SIGTERM, so only its `stop_signal` ends it within the time of the test.
const COMPOSE_FILE: &str = r#"
name: small
services:
  my_web:
    image: compose-web:1
    container_name: web_1
    user: app:extra
    networks: {default: {aliases: [web.internal]}}
    volumes: ["pages:/www"]
    stop_signal: SIGKILL
    stop_grace_period: 10m
  front:
    image: busybox:1
    command: sh -c 'test -e /pages/starts && exec httpd -f -h /public'
    restart: "no"
    ports: ["127.0.0.1:${PORT}:80"]
    volumes: ["pages:/pages:ro", "./public:/public"]
    depends_on: {my_web: {condition: service_healthy}}
    stop_grace_period: 1s
volumes:
  pages:
"#;

/// Publishes a server that can write to its directory only as the owner that the image gives it.
fn publish_web() {
    let files = Layer::new().directory("www", 0o755, 70).file("www/index.html", "from the image");
    let files = files.directory("state", 0o700, 70);
    let start = "sleep 1; echo start >> /www/starts; exec httpd -f -p 81 -h /www";
    let check = json!({"Test": ["CMD-SHELL", "test -e /www/starts"]});
    let run = json!({"User": "app", "Cmd": ["sh", "-c", start], "Healthcheck": check, "Volumes": {"/state": {}}});
    catalog::registry().push("library/compose-web:1", &catalog::busybox().with(files).running(run));
}

/// Runs the application in a routed cluster that pulls from the catalog.
pub(crate) fn check_application(up: &SteerUp) {
    publish_web();
    let k = up.kubectl().in_new_namespace("compose");
    let port = free_port();
    let folder = tempfile::tempdir().unwrap();
    // The cluster may run as another user.
    fs::set_permissions(&folder, Permissions::from_mode(0o755)).unwrap();
    fs::create_dir(folder.path().join("public")).unwrap();
    fs::write(folder.path().join("public/index.html"), "from the folder").unwrap();
    fs::write(folder.path().join("compose.yaml"), COMPOSE_FILE).unwrap();
    let squatter = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    for flags in [&["--wait", "--timeout=120s"][..], &["--dry-run"]] {
        let mut apply = Command::new(binary());
        apply.args(["apply", "-f", ".", "--namespace", k.namespace()]).args(flags).current_dir(&folder);
        apply.env_clear().env("HOME", folder.path()).env("KUBECONFIG", up.kubeconfig()).env("PORT", port.to_string());
        let applied = apply.output().unwrap();
        // Only the wait learns of the taken port.
        assert_eq!(applied.status.success(), flags == ["--dry-run"], "{applied:?}");
        if !applied.status.success() {
            has(&String::from_utf8_lossy(&applied.stderr), "compose.yaml:16: service front: a port is not published");
        }
        assert!(!String::from_utf8_lossy(&applied.stdout).contains("is published at"), "{applied:?}");
        // If the node belongs to another user, the apply asks the cluster for the image's volumes.
        has(&k.ok(&["get", "persistentvolumeclaims", "--output", "name"]), "my-web-image-state");
    }

    let ports_bound = r#"jsonpath={.items[*].status.conditions[?(@.type=="PortsBound")].reason}"#;
    k.wait_for_output(TIMEOUT, &["get", "pods", "--output", ports_bound], &["PortBlocked"]);
    drop(squatter);
    k.wait_for_output(TIMEOUT, &["get", "pods", "--output", ports_bound], &["Listening"]);
    get_until((Ipv4Addr::LOCALHOST, port).into(), "from the folder");
    assert_eq!(shell(&k, "service/my-web", "echo $(id -u) $(id -g)"), "70 71");
    for name in ["my_web", "web_1", "web.internal"] {
        shell_until(&k, "service/front", &format!("wget -qO- {name}:81"), "from the image");
    }
    let address = shell(&k, "service/front", "nslookup -type=a my_web. | awk '/^Address: 127/ { print $2 }'");
    shell(&k, "service/front", &format!("ping -c1 {address}"));
    k.ok(&["delete", "pods", "--all", "--wait=false"]);
    shell_until(&k, "service/front", &format!("wget -qO- {address}:81/starts"), "start\nstart");
    check_volume_of_image(&k);
}

/// The first attempt of a container fails, and the second one finds what the first has left in the image's `VOLUME`.
fn check_volume_of_image(k: &Kubectl) {
    let script = "test -e /state/tried && exec sleep 600; echo first attempt > /state/tried; exit 1";
    let mut restarted = pod("restarted", json!({}), json!({"image": "compose-web:1", "command": ["sh", "-c", script]}));
    restarted["metadata"]["annotations"] = json!({ANONYMOUS_VOLUMES: "true"});
    crate::apply(k, &[restarted]);
    k.wait_for(TIMEOUT, "pod/restarted", "{.status.containerStatuses[0].restartCount}", "1");
    shell_until(k, "restarted", "cat /state/tried", "first attempt");
}

#[test]
#[ignore = "needs root"]
fn a_compose_file_runs_as_in_docker() {
    let (up, _) = cluster();
    check_application(&up);
}
