//! Images and accounts that reach a cluster from a machine without a node.

mod promotion;
mod store;

use crate::catalog::busybox;
use crate::develop::Docker;
use crate::image::{Image, Layer};
use crate::registry::{Registry, Response};
use crate::{TIMEOUT, apply, has, pod, shell, shell_until, start, waiting_message};
use serde_json::{Value, json};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::netns::Hosts;
use steersman_tests::process::write_script;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::eventually;
use tempfile::TempDir;

const TRUSTED: &str = "node-restriction.kubernetes.io/steersman-images=trusted";

fn version(text: &str) -> Image {
    busybox()
        .with(Layer::new().file("version", text))
        .running(json!({"Cmd": ["sleep", "600"], "Volumes": {"/data": {}}}))
}

/// A home directory with a kubeconfig, a builder and a project.
struct Laptop {
    home: TempDir,
    docker: Docker,
}

impl Laptop {
    fn new(kubeconfig: &[u8]) -> Self {
        let laptop = Laptop { home: tempfile::tempdir().unwrap(), docker: Docker::new(&version("one")) };
        laptop.save("kubeconfig", kubeconfig);
        laptop.save("Dockerfile", "FROM a");
        laptop.save("compose.yaml", "name: shop\nservices: {web: {build: ., stop_grace_period: 0s}}\n");
        laptop
    }

    fn of_administrator(up: &SteerUp) -> Self {
        Laptop::new(&fs::read(up.kubeconfig()).unwrap())
    }

    fn with_grant(&self, role: &str, namespace: &str) -> Self {
        let output =
            self.command(&format!("access grant {namespace}-{role} --role {role} -n {namespace}")).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        Laptop::new(&output.stdout)
    }

    fn save(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.home.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn command(&self, line: &str) -> Command {
        let home = self.home.path();
        let mut steer = Command::new(binary());
        steer.env_clear().env("PATH", self.docker.path()).env("HOME", home).env("KUBECONFIG", home.join("kubeconfig"));
        steer.current_dir(home).args(line.split(' '));
        steer
    }

    /// Runs `steer`, checks its success, and returns all that it prints.
    #[track_caller]
    fn run(&self, line: &str, succeeds: bool) -> String {
        let output = self.command(line).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.success(), succeeds, "steer {line}:\n{text}");
        text
    }

    #[track_caller]
    fn load(&self, name: &str, text: &str, succeeds: bool) -> String {
        self.save("image.tar", version(text).docker_archive(&[name]));
        self.run("image load image.tar", succeeds)
    }
}

fn pod_on(node: &str, name: &str, image: &str) -> Value {
    pod(name, json!({"nodeName": node}), json!({"image": image}))
}

fn check_builds(administrator: &Laptop, k: &Kubectl) -> Laptop {
    k.ok(&["cordon", "a"]);
    has(&administrator.run("apply -f .", true), "sending docker.io/library/shop-web:latest: 3 of 3 layers");
    shell_until(k, "web-0", "cat /version", "one");
    has(&k.ok(&["get", "pvc", "--output=name"]), "data");

    let pipeline = administrator.with_grant("edit", "shop");
    pipeline.docker.set_result(&version("two"));
    has(&pipeline.run("apply -f .", true), "1 of 3 layers");
    shell_until(k, "web-0", "cat /version", "two");
    let unchanged = pipeline.run("apply -f . -n shop", true);
    assert!(unchanged.contains("statefulset.apps/web unchanged") && !unchanged.contains("sending"), "{unchanged}");

    // The earlier revision still has its own build, although the name stands for the later one.
    k.ok(&["rollout", "undo", "statefulset/web"]);
    shell_until(k, "web-0", "cat /version", "one");
    has(&administrator.with_grant("view", "shop").load("tool:1", "three", false), "cannot create resource \"pods\"");
    pipeline
}

fn check_loads(pipeline: &Laptop, k: &Kubectl) {
    for text in ["three", "four"] {
        has(&pipeline.load("localhost:1/tool", text, true), "loaded localhost:1/tool:latest into the namespace shop");
        for node in ["a", "b"] {
            let name = format!("{text}-{node}");
            start(k, &[pod_on(node, &name, "localhost:1/tool")]);
            assert_eq!(shell(k, &name, "cat /version"), text);
        }
    }
}

fn check_other_namespace(administrator: &Laptop, up: &SteerUp) -> Laptop {
    up.kubectl().ok(&["create", "namespace", "bank"]);
    let k = up.kubectl().in_namespace("bank");
    let stored = "shop.sent.invalid/localhost__1/tool";
    apply(&k, &[pod_on("b", "written", "localhost:1/tool"), pod_on("b", "stored", stored)]);
    has(&waiting_message(&k, "written", "ImagePullBackOff"), "failed to pull");
    has(&waiting_message(&k, "stored", "InvalidImageName"), "is reserved");
    let other = administrator.with_grant("edit", "bank");
    has(&other.run("image list -n shop", false), "forbidden");
    has(&other.load("own:1", "four", true), "3 of 3 layers");
    other
}

/// Backdates the images on a node.
fn age_images(data: &Path) {
    for entry in fs::read_dir(data.join("images/names")).unwrap() {
        let path = entry.unwrap().path();
        let mut record: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        record["origin"]["loaded_at"] = json!("2020-01-01T00:00:00.000000Z");
        fs::write(path, record.to_string()).unwrap();
    }
}

fn check_quota(other: &Laptop, up: &SteerUp) {
    let k = up.kubectl().in_namespace("bank");
    let large = |digit: &str| digit.repeat(3 << 20);
    other.load("unused:1", &large("1"), true);
    start(&k, &[pod_on("a", "own", "own:1")]);
    let size: usize = version("").blobs.iter().map(Vec::len).sum();
    k.ok(&["annotate", "namespace", "bank", &format!("steersman.io/image-quota={}", size + (4 << 20))]);
    has(&other.load("next:1", &large("2"), false), "exceeded quota: the image needs 3.0 MiB more");
    age_images(up.data().path());
    other.load("next:1", &large("2"), true);
    assert_eq!(other.run("image list -o name", true), "docker.io/library/next:1\ndocker.io/library/own:1\n");
    has(&other.run("image remove next:1", true), "removed");
    has(&other.run("image remove next:1", false), "not found");
}

fn check_second_trusted_node(pipeline: &Laptop, k: &Kubectl, agent: &Agent) {
    k.ok(&["label", "node", "b", TRUSTED]);
    // The server notices the label within a second.
    eventually(TIMEOUT, "a copy on the second trusted node", || {
        pipeline.load("kept:1", "five", true);
        let listed = pipeline.run(&format!("image list --data-dir {}", agent.data().display()), true);
        if listed.contains("shop.sent.invalid/docker.io/library/kept:1") { Ok(()) } else { Err(listed) }
    });
    k.ok(&["label", "node", "b", "node-restriction.kubernetes.io/steersman-images-"]);
}

#[test]
#[ignore = "needs root"]
fn builds_and_archives_reach_only_their_namespace() {
    let hosts = Hosts::new("sent");
    hosts.on(0, || {
        let listen = Some(SocketAddr::new(hosts.address(0), 0).to_string());
        let up = SteerUp::start_with(Options { listen, ..Options::with(&["--dashboard", "off", "--node-name", "a"]) });
        let k = up.kubectl().in_namespace("shop");
        let agent = hosts.on(1, || Agent::join(&up, "b"));
        for node in ["node/a", "node/b"] {
            k.wait_for(TIMEOUT, node, "{.status.conditions[?(@.type==\"Ready\")].status}", "True");
        }
        let administrator = Laptop::of_administrator(&up);
        let pipeline = check_builds(&administrator, &k);
        check_loads(&pipeline, &k);
        check_quota(&check_other_namespace(&administrator, &up), &up);
        check_second_trusted_node(&pipeline, &k, &agent);
    });
}

#[test]
fn the_account_of_a_laptop_reaches_the_nodes_and_stays() {
    let registry = Registry::start();
    let name = registry.push("team/app:1", &version("private").running(json!({"Cmd": ["sleep", "600"]})));
    registry.filter(|request, response| match request.header("authorization") {
        "Basic YWRhOnNlY3JldA==" => response,
        _ => Response::error(401, "unauthorized").header("www-authenticate: Basic"),
    });
    let up = SteerUp::start_with(Options::with(&["--dashboard", "off"]));
    let k = up.kubectl().in_namespace("shop");
    let laptop = Laptop::of_administrator(&up);
    laptop.save("compose.yaml", format!("name: shop\nservices: {{web: {{image: '{name}', stop_grace_period: 0s}}}}\n"));
    has(&laptop.run("apply -f . --with-registry-auth", true), "found no credentials");
    eventually(TIMEOUT, "the remedy", || {
        let why = String::from_utf8(laptop.command("why -n shop").output().unwrap().stdout).unwrap();
        if why.contains("--with-registry-auth") { Ok(()) } else { Err(why) }
    });

    let unrelated = json!({"other.example.com": {"auth": "eDp5"}});
    laptop.save(".docker/config.json", json!({"credsStore": "test", "auths": unrelated}).to_string());
    let helper = "#!/bin/sh\necho '{\"Username\": \"ada\", \"Secret\": \"secret\"}'\n";
    write_script(&laptop.docker.dir().join("docker-credential-test"), helper);
    has(&laptop.run("apply -f . --with-registry-auth", true), "secret/shop-registry-auth created");
    shell_until(&k, "deployment/web", "cat /version", "private");
    let template = r#"--output=go-template={{index .data ".dockerconfigjson" | base64decode}}"#;
    let accounts: Value = serde_json::from_str(&k.ok(&["get", "secret", "shop-registry-auth", template])).unwrap();
    assert_eq!(accounts, json!({"auths": {registry.host(): {"username": "ada", "password": "secret"}}}));

    let later = laptop.run("apply -f .", true);
    has(&later, "secret/shop-registry-auth unchanged");
    has(&later, "deployment.apps/web unchanged");
    has(&laptop.run("delete -f .", true), "secret \"shop-registry-auth\" deleted");
}
