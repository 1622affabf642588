//! Loaded images between a node of the current release and a new one. The host has to support containers.

use crate::cluster::{Cluster, Release, TIMEOUT};
use serde_json::json;
use std::path::Path;
use std::process::Command;
use steersman_tests::kubectl::Kubectl;

/// Checks that images pass between the releases.
pub(crate) fn loaded_images_are_copied_in_both_directions() {
    let mut cluster = Cluster::start([Release::New; 3]);
    let kubectl = cluster.server(0).kubectl();
    for (node, release) in [("old", Release::Old), ("new", Release::New)] {
        cluster.add_node(node, release);
        load(release, cluster.node_data(node), node);
        let pod = create_pod(&kubectl, node, node);
        wait_for_image(&kubectl, &pod, node);
    }

    let strangers = [("old", "new"), ("new", "old")].map(|(image, node)| (create_pod(&kubectl, image, node), image));
    for (pod, image) in &strangers {
        wait_for_image(&kubectl, pod, image);
    }
}

/// Loads the image `NAME:1`, whose only file has that name as its content.
fn load(release: Release, data: &Path, name: &str) {
    let scratch = tempfile::tempdir().expect("a directory");
    let directory = scratch.path();
    let write = |file: &str, text: &str| std::fs::write(directory.join(file), text).expect("written");
    write("name", name);
    run(Command::new("tar").args(["--create", "--file", "layer.tar", "name"]), directory);
    let hash = run(Command::new("sha256sum").arg("layer.tar"), directory);
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let rootfs = json!({"type": "layers", "diff_ids": [format!("sha256:{}", &hash[..64])]});
    write("config.json", &json!({"os": "linux", "architecture": architecture, "rootfs": rootfs}).to_string());
    let manifest = json!([{"Config": "config.json", "RepoTags": [format!("{name}:1")], "Layers": ["layer.tar"]}]);
    write("manifest.json", &manifest.to_string());
    let files = ["manifest.json", "config.json", "layer.tar"];
    run(Command::new("tar").args(["--create", "--file", "image.tar"]).args(files), directory);
    let mut steer = Command::new(release.binary());
    run(steer.args(["image", "load", "image.tar", "--data-dir"]).arg(data).env_clear(), directory);
}

/// Returns the output of a command that has to succeed.
fn run(command: &mut Command, directory: &Path) -> String {
    let output = command.current_dir(directory).output().expect("the program starts");
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// Creates a pod that asks no registry, and returns it as `pod/NAME`. It fails once it has its image, which has no program.
fn create_pod(kubectl: &Kubectl, image: &str, node: &str) -> String {
    let name = format!("{image}-on-{node}");
    let container =
        json!({"name": "main", "image": format!("{image}:1"), "imagePullPolicy": "Never", "command": ["/missing"]});
    let spec =
        json!({"nodeName": node, "runtimeClassName": "container", "restartPolicy": "Never", "containers": [container]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
    kubectl.ok_with(&["create", "--filename", "-"], &pod.to_string());
    format!("pod/{name}")
}

fn wait_for_image(kubectl: &Kubectl, pod: &str, image: &str) {
    let get = ["get", pod, "--output", "jsonpath={.status.containerStatuses[0].imageID}"];
    kubectl.wait_for_output(TIMEOUT, &get, &[&format!("docker.io/library/{image}@sha256:")]);
}
