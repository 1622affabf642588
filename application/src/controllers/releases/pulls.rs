//! Pulls new images to their nodes before a rollout stops the old pods there.
//!
//! A short-lived pod does the pull, so it uses the same credentials, pinned IDs and peers as the real pod will. Its
//! command does not exist, so nothing in the image runs.

use super::health::{self, Problem};
use super::target::Target;
use crate::client::Write;
use crate::controllers::cluster::cleanup::delete;
use crate::releases::{Reference, Release};
use crate::rollout::{current_pods, stops_first, template_of};
use crate::snapshot::Snapshot;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::compose::{IMAGE_ID, IMAGE_SOURCE};
use steersman_domain::{
    Container, ContainerStatus, Key, Kind, Object, Pod, PodSpec, PodTemplateSpec, Quantity, RestartPolicy, Shared, Str,
    Time,
};

/// The pods of one release. A larger workload loses only a small part of its pods to a wrong image.
const MAX_PULLS: usize = 50;
const MISSING_COMMAND: &str = "/steersman-only-pulls-this-image";

/// The pull of one workload's images to one node.
#[derive(Debug)]
pub(super) struct Pull {
    workload: Reference,
    pod: Arc<Pod>,
}

pub(super) enum PullsVerdict {
    Done,
    Waiting(Problem),
    Failed(Problem),
}

/// Returns the pulls that a release needs.
pub(super) fn plan(target: &Target, release: &Release, snapshot: &Snapshot) -> Vec<Pull> {
    let mut pulls = Vec::new();
    for wanted in target.objects().filter(|wanted| stops_first(wanted)) {
        let Some(new) = template_of(wanted) else { continue };
        let mut replaced = target.predecessors(wanted, snapshot);
        replaced.retain(|live| template_of(live).is_some_and(|old| !images(new).is_subset(&images(old))));
        let pods = replaced.into_iter().flat_map(|live| current_pods(live, snapshot));
        let serving = pods.filter(|pod| pod.is_ready() && has_image(pod));
        let nodes: BTreeSet<&Str> = serving.map(|pod| &pod.spec.node_name).collect();
        for node in nodes.into_iter().take(MAX_PULLS - pulls.len()) {
            let pod = puller(new, node, release, pulls.len());
            pulls.push(Pull { workload: Reference::of(&wanted.key()), pod: Arc::new(pod) });
        }
    }
    pulls
}

/// Creates the pods that are missing, and returns how far they are.
pub(super) fn advance(pulls: &[Pull], snapshot: &Snapshot, now: Time, writes: &mut Vec<Write>) -> PullsVerdict {
    let mut verdict = PullsVerdict::Done;
    for Pull { workload, pod } in pulls {
        let node = &pod.spec.node_name;
        match snapshot.get::<Pod>(&pod.metadata.namespace, &pod.metadata.name) {
            None => writes.push(Write::Create(Object::Pod(Arc::clone(pod)))),
            Some(pod) if has_pulled(pod) => continue,
            Some(pod) => {
                if let Some(cause) = health::lasting_obstacle(pod, now) {
                    let message = format!(
                        "{workload} keeps its old pods, because node {node} cannot pull the new image: {cause}"
                    );
                    return PullsVerdict::Failed(Problem { message, container: None });
                }
            }
        }
        let message = format!("{workload}: pulling the new image to node {node}");
        verdict = PullsVerdict::Waiting(Problem { message, container: None });
    }
    verdict
}

/// Returns the deletions of a release's pods.
pub(super) fn clean_up(release: &Release, snapshot: &Snapshot) -> Vec<Write> {
    let pods = snapshot.dependents(&release.metadata.uid).filter(|key: &&Key| key.kind == Kind::Pod);
    pods.filter_map(|key| snapshot.object(key)).filter(|pod| !pod.meta().is_deleting()).map(delete).collect()
}

fn containers(spec: &PodSpec) -> impl Iterator<Item = &Shared<Container>> {
    spec.containers.iter().chain(&spec.init_containers)
}

/// Returns the names of a template's images, and the ID that it pins.
fn images(template: &PodTemplateSpec) -> BTreeSet<&Str> {
    let names = containers(&template.spec).map(|container| &container.image);
    names.chain(template.metadata.annotations.get(IMAGE_ID)).collect()
}

/// Processes and functions have no image to pull.
fn has_image(pod: &Pod) -> bool {
    pod.status.container_statuses.iter().any(|status| status.image_id.0.contains("sha256:"))
}

fn has_pulled(pod: &Pod) -> bool {
    let statuses = &pod.status.container_statuses;
    pod.is_terminal() || (!statuses.is_empty() && statuses.iter().all(is_past_its_pull))
}

fn is_past_its_pull(status: &ContainerStatus) -> bool {
    status.state.waiting.as_ref().is_none_or(|waiting| waiting.reason.starts_with("CreateContainer"))
}

fn puller(template: &PodTemplateSpec, node: &Str, release: &Release, number: usize) -> Pod {
    let mut pod = Pod::default();
    pod.metadata.name = format!("{}-pull-{number}", release.metadata.name).into();
    pod.metadata.namespace = release.metadata.namespace.clone();
    pod.metadata.owner_references = vec![release.owner_reference()];
    for key in [IMAGE_ID, IMAGE_SOURCE] {
        if let Some(value) = template.metadata.annotations.get(key) {
            pod.metadata.annotations.insert(key, value.clone());
        }
    }
    let spec = &template.spec;
    pod.spec = PodSpec {
        node_name: node.clone(),
        restart_policy: RestartPolicy::Never,
        termination_grace_period_seconds: Some(0),
        containers: containers(spec).map(|container| Shared::new(pulling_container(container))).collect(),
        service_account_name: spec.service_account_name.clone(),
        runtime_class_name: spec.runtime_class_name.clone(),
        tolerations: spec.tolerations.clone(),
        // Pod Security admits this pod if it admits the real one.
        security_context: spec.security_context.clone(),
        image_pull_secrets: spec.image_pull_secrets.clone(),
        ..PodSpec::default()
    };
    pod
}

fn pulling_container(real: &Container) -> Container {
    let mut container = Container {
        name: real.name.clone(),
        image: real.image.clone(),
        command: vec![MISSING_COMMAND.into()],
        security_context: real.security_context.clone(),
        image_pull_policy: real.image_pull_policy.clone(),
        ..Container::default()
    };
    // A quota can require these fields. The amounts are small, since the old pod still holds its own.
    for (resource, amount) in [("cpu", Quantity::from_milli(10)), ("memory", Quantity::from_bytes(16 << 20))] {
        if real.resources.limits.contains_key(resource) {
            container.resources.limits.insert(resource, amount);
        } else if real.resources.requests.contains_key(resource) {
            container.resources.requests.insert(resource, amount);
        }
    }
    container
}
