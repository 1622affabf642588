//! The objects whose change can make a workload fail.

use crate::facts::calls::called_by;
use crate::finding::Finding;
use crate::history;
use crate::reader::Collection;
use crate::view::{ROOT_CERTIFICATE, View};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::compose::{PROJECT_LABEL, SERVICE_LABEL};
use steersman_domain::dynamic::builtin::{
    MUTATING_WEBHOOK_CONFIGURATION, NETWORK_POLICY, VALIDATING_ADMISSION_POLICY, VALIDATING_ADMISSION_POLICY_BINDING,
    VALIDATING_WEBHOOK_CONFIGURATION,
};
use steersman_domain::{Key, Kind, Pod, Resource as _, Service, Time};

/// The number of objects of each relation, or kind, whose history is read for a finding. Each history costs a request,
/// and a cluster can have any number of nodes or policies.
pub(super) const MAX_RELATED: usize = 12;

/// The way in which an object bears on a failure, the closest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Relation {
    /// The check has named it.
    Named,
    /// The failing pod gets files, variables or its identity from it.
    Used,
    /// The failing pod calls it, or it is a part of what the pod calls.
    Called,
    /// It admits, places, exposes or isolates the pod.
    Governing,
    /// It is only in the same namespace.
    Nearby,
}

pub(super) struct Candidate {
    pub(super) key: Key,
    pub(super) relation: Relation,
    /// The time after which a change has not reached the failing pod.
    pub(super) before: Option<Time>,
}

/// Returns the objects whose changes are ranked for a finding, each once, with its closest relation. `since` is shortly
/// before the first error.
pub(super) fn candidates(view: &View<'_>, finding: &Finding, since: Time) -> Vec<Candidate> {
    let named = finding.suspects.iter();
    let mut candidates: Vec<Candidate> =
        named.map(|it| Candidate { key: it.key.clone(), relation: Relation::Named, before: it.before }).collect();
    let mut groups = Vec::new();
    if let Some(pod) = view.witness(finding) {
        // Before a container has started, only the check knows what the pod is waiting for.
        if has_started(pod) {
            groups.push((Relation::Used, used_by(pod)));
            for service in called_services(view, pod, finding) {
                groups.push((Relation::Called, parts_of(view, service)));
            }
            groups.push((Relation::Governing, view.services_of(pod)));
            groups.push((Relation::Governing, policies_for(view, pod)));
        }
        match pod.spec.node_name.as_str() {
            "" => groups.push((Relation::Governing, all_of(view, &Key::cluster(Kind::Node, "")))),
            node => groups.push((Relation::Governing, vec![Key::cluster(Kind::Node, node)])),
        }
    }
    if let Some(workload) = finding.suspects.iter().find(|suspect| has_template(suspect.key.kind)) {
        let namespace = &workload.key.namespace;
        groups.push((Relation::Governing, vec![Key::cluster(Kind::Namespace, namespace)]));
        groups.push((Relation::Governing, all_of(view, &Key::new(Kind::LimitRange, namespace, ""))));
        groups.push((Relation::Governing, all_of(view, &Key::new(Kind::ResourceQuota, namespace, ""))));
        groups.push((Relation::Governing, all_of(view, &MUTATING_WEBHOOK_CONFIGURATION.key("", ""))));
        // These can only refuse a pod.
        if finding.witness.is_none() {
            for kind in
                [&VALIDATING_WEBHOOK_CONFIGURATION, &VALIDATING_ADMISSION_POLICY, &VALIDATING_ADMISSION_POLICY_BINDING]
            {
                groups.push((Relation::Governing, all_of(view, &kind.key("", ""))));
            }
        }
    }
    for (relation, mut keys) in groups {
        limit(view, &mut keys, since);
        candidates.extend(keys.into_iter().map(|key| Candidate { key, relation, before: None }));
    }
    let mut seen = BTreeSet::new();
    candidates.retain(|candidate| seen.insert(candidate.key.clone()));
    candidates
}

pub(super) fn has_template(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::Deployment | Kind::StatefulSet | Kind::DaemonSet | Kind::ReplicaSet | Kind::Job | Kind::CronJob
    )
}

pub(super) fn has_started(pod: &Pod) -> bool {
    let mut statuses = pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses);
    statuses.any(|status| status.state.waiting.is_none() || status.last_state.terminated.is_some())
}

fn all_of(view: &View<'_>, like: &Key) -> Vec<Key> {
    view.peek_all(like).into_iter().map(|object| object.key()).collect()
}

/// Cuts a list to [`MAX_RELATED`]. Of a longer list of one kind, the objects that have changed last remain.
fn limit(view: &View<'_>, keys: &mut Vec<Key>, since: Time) {
    if keys.len() > MAX_RELATED && keys.iter().all(|key| Collection::of(key) == Collection::of(&keys[0])) {
        let changed = history::changed(view, &keys[0], since);
        view.spend(keys[0].namespace.as_str(), changed.len());
        let order: BTreeMap<&Key, usize> = changed.iter().zip(0..).collect();
        keys.sort_by_key(|key| Reverse(order.get(key).copied()));
    }
    keys.truncate(MAX_RELATED);
}

/// Returns the policies of a pod's namespace, without those that a Compose file gives to other services and to networks.
fn policies_for(view: &View<'_>, pod: &Pod) -> Vec<Key> {
    let mut policies = view.peek_all(&NETWORK_POLICY.key(&pod.metadata.namespace, ""));
    policies.retain(|policy| {
        let labels = &policy.meta().labels;
        !labels.contains_key(PROJECT_LABEL) || labels.get(SERVICE_LABEL) == pod.metadata.labels.get(SERVICE_LABEL)
    });
    policies.into_iter().map(|policy| policy.key()).collect()
}

fn used_by(pod: &Pod) -> Vec<Key> {
    let mut keys = pod.references();
    keys.retain(|key| key.name != ROOT_CERTIFICATE && !(key.kind == Kind::ServiceAccount && key.name == "default"));
    keys
}

fn called_services<'a>(view: &View<'a>, pod: &Pod, finding: &Finding) -> Vec<&'a Service> {
    let texts = Vec::from_iter([&finding.cause, &finding.log].into_iter().chain(&finding.evidence).map(String::as_str));
    called_by(view, pod, &texts).into_iter().take(MAX_RELATED).collect()
}

fn first_pod<'a>(view: &View<'a>, service: &Service) -> Option<&'a Pod> {
    view.selected(&service.metadata.namespace, &service.spec.selector).first().copied()
}

/// Returns a Service, its workloads, and the configuration of those.
fn parts_of(view: &View<'_>, service: &Service) -> Vec<Key> {
    let mut keys = vec![service.key()];
    keys.extend(view.workloads_with(&service.metadata.namespace, &service.spec.selector));
    keys.extend(first_pod(view, service).into_iter().flat_map(used_by));
    keys
}

/// Returns the failing pod, and one pod of each Service that it calls in its namespace.
pub(super) fn pods<'a>(view: &View<'a>, finding: &Finding) -> Vec<(&'a Pod, Relation)> {
    let Some(witness) = view.witness(finding) else { return Vec::new() };
    let services = if has_started(witness) { called_services(view, witness, finding) } else { Vec::new() };
    let called = services.into_iter().filter_map(|service| first_pod(view, service));
    let called =
        called.filter(|pod| pod.metadata.namespace == witness.metadata.namespace && pod.key() != witness.key());
    [(witness, Relation::Used)].into_iter().chain(called.map(|pod| (pod, Relation::Called))).collect()
}
