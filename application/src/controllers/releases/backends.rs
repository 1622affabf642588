//! The workloads and pods behind a site.

use super::routing::{Routing, Site};
use super::target::Target;
use crate::rollout::{current_pods, template_of};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use steersman_domain::meta::condition;
use steersman_domain::selector::Selector;
use steersman_domain::{Condition, Kind, Object, Pod};

fn selector(routing: &Routing, site: &Site) -> Option<Selector> {
    let service = routing.service(site).filter(|service| !service.spec.selector.is_empty())?;
    Some(Selector::from_map(&service.spec.selector))
}

/// Returns the workloads of a release whose pods will serve a site.
pub(super) fn backing_workloads<'a>(
    target: &'a Target,
    routing: &Routing,
    site: &Site,
) -> impl Iterator<Item = &'a Object> + use<'a> {
    let is_local = site.service.namespace == site.route.namespace.as_str();
    let selector = if is_local { selector(routing, site) } else { None };
    target.objects().filter(move |object| {
        let labels = template_of(object).map(|template| &template.metadata.labels);
        object.kind() != Kind::Job && selector.as_ref().zip(labels).is_some_and(|(it, labels)| it.matches(labels))
    })
}

/// Returns the active pods that a site's Service selects, of any version. A release does not visit the pods of another
/// namespace, since a visit skips access rules.
pub(super) fn selected_pods<'a>(routing: &Routing, site: &Site, snapshot: &'a Snapshot) -> Vec<&'a Arc<Pod>> {
    let namespace = site.route.namespace.as_str();
    let selector = if site.service.namespace == namespace { selector(routing, site) } else { None };
    let mut pods = selector.map(|selector| snapshot.selected_pods(namespace, &selector)).unwrap_or_default();
    pods.retain(|pod| pod.is_active());
    pods
}

/// Returns the pods that will serve a site after the release, as far as their containers are ready.
pub(super) fn new_pods<'a>(
    workloads: &[&Object],
    routing: &Routing,
    site: &Site,
    snapshot: &'a Snapshot,
) -> Vec<&'a Arc<Pod>> {
    let mut pods = if workloads.is_empty() {
        selected_pods(routing, site, snapshot)
    } else {
        let live = workloads.iter().filter_map(|workload| snapshot.object(&workload.key()));
        live.flat_map(|workload| current_pods(workload, snapshot)).collect()
    };
    pods.retain(|pod| pod.is_active() && are_containers_ready(pod));
    pods
}

pub(super) fn are_containers_ready(pod: &Pod) -> bool {
    condition(&pod.status.conditions, "ContainersReady").is_some_and(Condition::is_true)
}

/// Returns the stage in which the last of a site's objects is written.
pub(super) fn site_stage(target: &Target, routing: &Routing, site: &Site) -> u32 {
    let keys = backing_workloads(target, routing, site).map(Object::key);
    let keys = keys.chain([site.route.clone(), site.service_key()]);
    keys.filter_map(|key| target.stage_of(&key)).max().unwrap_or(0)
}
