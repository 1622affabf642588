//! The rollouts that `steer image load` offers for the pods that run an earlier image of a name.

use crate::client::{Api, ApiRequest, ClientFlags};
use crate::local::{self, shell_quote};
use crate::out;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::compose::{IMAGE_ID, PROJECT_LABEL};
use steersman_domain::ports::Image;
use steersman_domain::{Container, ImageReference, Pod};
use steersman_projects::typed;

/// The wait for the list of pods. The load has succeeded, and must not hang on a server in trouble.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Prints the commands that bring new images into the pods of the cluster in a data directory, if that runs.
pub async fn offer_after_load(data_dir: &Path, loaded: &[Image]) {
    if !local::is_running(data_dir) {
        return;
    }
    let kubeconfig = data_dir.join("kubeconfig");
    // An agent has no kubeconfig.
    let Ok(Ok(pods)) = tokio::time::timeout(TIMEOUT, pods(&kubeconfig)).await else {
        out::eprintln(
            "note: pods keep an earlier image of the same name until `steer rollout restart deployment/NAME`",
        );
        return;
    };
    let mut commands = BTreeSet::new();
    for pod in pods.iter().filter(|pod| pod.is_active()) {
        let mut containers = pod.spec.init_containers.iter().chain(&pod.spec.containers);
        if containers.any(|container| is_outdated(pod, container, loaded)) {
            commands.extend(restart_command(pod, &kubeconfig));
        }
    }
    if !commands.is_empty() {
        out::eprintln("Pods still run an earlier image of the same name. To roll out the new one:");
    }
    for command in commands {
        out::eprintln(format!("  {command}"));
    }
}

async fn pods(kubeconfig: &Path) -> anyhow::Result<Vec<Arc<Pod>>> {
    let api = Api::new(&ClientFlags::of_file(kubeconfig))?;
    Ok(api.list(&ApiRequest::get("/api/v1/pods")).await?.iter().map(typed::resource).collect())
}

/// Returns whether a container has started with another image than a new pod would get.
fn is_outdated(pod: &Pod, container: &Container, loaded: &[Image]) -> bool {
    let Ok(reference) = container.image.parse::<ImageReference>() else { return false };
    let name = reference.to_string();
    let Some(image) = loaded.iter().find(|image| image.name == name) else { return false };
    let Some(status) = pod.status.container(&container.name) else { return false };
    let running = status.image_id.0.as_str();
    let is_other = !running.is_empty() && !running.ends_with(image.digest.as_str());
    is_other && container.pull_policy(&reference).accepts_loaded(&reference)
}

/// Returns the command that replaces a pod, if its workload has rollouts.
fn restart_command(pod: &Pod, kubeconfig: &Path) -> Option<String> {
    let owner = pod.metadata.controller()?;
    // Such a pod names its image by its ID, which only an apply changes.
    if pod.metadata.annotations.contains_key(IMAGE_ID)
        && let Some(project) = pod.metadata.labels.get(PROJECT_LABEL)
    {
        return Some(format!("steer compose up -d    # or `steer deploy`, in the folder of {project}"));
    }
    let namespace = shell_quote(&pod.metadata.namespace);
    match owner.kind.as_str() {
        "ReplicaSet" => {
            let hash = pod.metadata.labels.get("pod-template-hash")?;
            let name = shell_quote(owner.name.strip_suffix(hash.as_str())?.strip_suffix('-')?);
            Some(local::on_cluster(kubeconfig, &format!("steer rollout restart deployment/{name} -n {namespace}")))
        }
        "StatefulSet" | "DaemonSet" => {
            let workload = shell_quote(&format!("{}/{}", owner.kind.to_lowercase(), owner.name));
            Some(local::on_cluster(kubeconfig, &format!("steer rollout restart {workload} -n {namespace}")))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(image: &str, policy: &str, running: &str) -> Pod {
        let owner = json!({"kind": "ReplicaSet", "name": "web-7d9f", "controller": true});
        let metadata =
            json!({"namespace": "shop", "labels": {"pod-template-hash": "7d9f"}, "ownerReferences": [owner]});
        let spec = json!({"containers": [{"name": "a", "image": image, "imagePullPolicy": policy}]});
        let status = json!({"containerStatuses": [{"name": "a", "imageID": running}]});
        serde_json::from_value(json!({"metadata": metadata, "spec": spec, "status": status})).expect("a pod")
    }

    #[test]
    fn only_pods_that_a_rollout_would_change_count() {
        let loaded = ["docker.io/library/app:dev", "docker.io/library/app:latest"].map(|name| Image {
            name: name.into(),
            id: "sha256:new".into(),
            digest: "sha256:new".into(),
            size_bytes: 0,
            is_loaded: true,
        });
        for (image, policy, running, expected) in [
            ("app:dev", "IfNotPresent", "app@sha256:old", true),
            ("app", "Always", "app@sha256:old", true),
            ("app:dev", "Always", "app@sha256:old", false),
            ("app:dev", "IfNotPresent", "app@sha256:new", false),
            ("app:dev", "IfNotPresent", "", false),
            ("other:dev", "IfNotPresent", "other@sha256:old", false),
        ] {
            let pod = pod(image, policy, running);
            assert_eq!(is_outdated(&pod, &pod.spec.containers[0], &loaded), expected, "{image} {policy} {running}");
        }
    }

    #[test]
    fn the_command_names_the_workload() {
        let mut pod = pod("app", "", "");
        let kubeconfig = Path::new("/my data/kubeconfig");
        let expected = "export KUBECONFIG='/my data/kubeconfig'; steer rollout restart deployment/web -n shop";
        assert_eq!(restart_command(&pod, kubeconfig).as_deref(), Some(expected));
        pod.metadata.owner_references[0].kind = "StatefulSet".into();
        let expected = "export KUBECONFIG='/my data/kubeconfig'; steer rollout restart statefulset/web-7d9f -n shop";
        assert_eq!(restart_command(&pod, kubeconfig).as_deref(), Some(expected));
        pod.metadata.owner_references[0].kind = "Job".into();
        assert_eq!(restart_command(&pod, kubeconfig), None);
    }
}
