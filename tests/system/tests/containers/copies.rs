//! Images that reach a second host from the first, and the other way round.

use crate::catalog::busybox;
use crate::image::{Image, Layer};
use crate::registry::Registry;
use crate::{TIMEOUT, apply, has, pod, shell, shell_until, start};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use steersman_tests::agent::Agent;
use steersman_tests::netns::Hosts;
use steersman_tests::steer::{Options, SteerUp, binary};

fn version(text: &str) -> Image {
    busybox().with(Layer::new().file("version", text))
}

/// Runs `steer image`, and returns its standard error.
fn image(data: &Path, verb: &str, argument: &str) -> String {
    let mut command = Command::new(binary());
    let output = command.args(["image", verb, argument, "--data-dir"]).arg(data).env_clear().output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

fn load(data: &Path, name: &str, text: &str) -> String {
    let archive = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&archive, version(text).docker_archive(&[name])).unwrap();
    image(data, "load", archive.path().to_str().unwrap())
}

fn pod_on(node: &str, name: &str, image: &str) -> Value {
    pod(name, json!({"nodeName": node}), json!({"image": image}))
}

#[test]
#[ignore = "needs root"]
fn loaded_and_pulled_images_reach_another_host() {
    let hosts = Hosts::new("copies");
    hosts.on(0, || {
        let listen = Some(SocketAddr::new(hosts.address(0), 0).to_string());
        let up = SteerUp::start_with(Options { listen, ..Options::with(&["--dashboard", "off", "--node-name", "a"]) });
        let k = up.kubectl();
        let agent = hosts.on(1, || Agent::join(&up, "b"));
        for node in ["node/a", "node/b"] {
            k.wait_for(TIMEOUT, node, "{.status.conditions[?(@.type==\"Ready\")].status}", "True");
        }

        load(up.data().path(), "myapp:latest", "one");
        let labels = json!({"app": "web"});
        let template = json!({"metadata": {"labels": labels}, "spec": pod_on("b", "web", "myapp")["spec"]});
        let spec = json!({"selector": {"matchLabels": labels}, "template": template});
        apply(&k, &[json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec})]);
        k.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "1");
        assert_eq!(shell(&k, "deployment/web", "cat /version"), "one");
        has(&load(up.data().path(), "myapp:latest", "two"), "steer rollout restart deployment/web -n default");
        k.ok(&["rollout", "restart", "deployment/web"]);
        shell_until(&k, "deployment/web", "cat /version", "two");

        load(agent.data(), "localhost:1/tool:dev", "three");
        start(&k, &[pod_on("a", "tool", "localhost:1/tool:dev")]);
        assert_eq!(shell(&k, "tool", "cat /version"), "three");

        // This registry listens on the loopback of the first host.
        let registry = Registry::start();
        let name = registry.push("team/app:1", &version("four"));
        image(up.data().path(), "pull", &name);
        start(&k, &[pod_on("b", "pulled", &name)]);
        assert_eq!(shell(&k, "pulled", "cat /version"), "four");
    });
}
