//! The checks, by subject.
//!
//! A check is a function that takes the [`View`]. It returns the causes at the root of an object's failure, and follows
//! references to find them. The check of a Service, for example, checks its pods, and the check of a pod may find that
//! a Secret is missing. Where several explanations are possible, a check tries the most specific one first and returns
//! as soon as one applies.
//!
//! The folders do not import each other in a cycle. A check reaches an object of another kind through [`check`], and
//! what several checks need to know is in [`crate::facts`].

mod cluster;
mod configuration;
mod gateway;
mod network;
mod pods;
mod scheduling;
mod storage;
mod workloads;

use crate::finding::{Finding, merge, named};
use crate::view::View;
pub use cluster::servers::{repository_failure, server_not_live, server_trouble};
use cluster::{access, conditions, deletion, extensions, limits, nodes, settings};
pub(crate) use gateway::requests::add_failing_requests;
use gateway::{acme, ingresses, routes};
use network::{network_policies, services};
pub(crate) use pods::alterations::add_alterations;
pub(crate) use pods::consequences::fold_consequences;
use pods::lifecycle;
pub(crate) use pods::ready::{check_in_depth, check_ready_pods};
use steersman_application::backups::health;
use steersman_application::cluster_settings::record_key;
use steersman_domain::dynamic::{DynamicKind, builtin, definition};
use steersman_domain::{Key, Kind, Object, Resource};
pub(crate) use storage::claim_usage::usage_of_mounted_claims;
pub(crate) use storage::unkept_volumes::check_unkept_volumes;
use storage::{backups, claims};
pub(crate) use workloads::exposed_variables::note_exposed_variables;
pub(crate) use workloads::pending::pending_rollouts;
pub(crate) use workloads::releases::{note_failed_releases, recently_failed_releases};
use workloads::{batch, budgets, creation, job_queues, rollouts, scaling};

/// The number of findings of one object. A tenant could otherwise make thousands with one pod.
const MAX_FINDINGS_OF_OBJECT: usize = 20;

/// The typed kinds that can fail by themselves. Other objects are only checked when something refers to them.
const KINDS: [Kind; 14] = [
    Kind::Node,
    Kind::Namespace,
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::DaemonSet,
    Kind::CronJob,
    Kind::Job,
    Kind::ReplicaSet,
    Kind::Pod,
    Kind::Service,
    Kind::PersistentVolumeClaim,
    Kind::PersistentVolume,
    Kind::HorizontalPodAutoscaler,
    Kind::PodDisruptionBudget,
];

/// The built-in dynamic kinds that can fail by themselves. All custom resources are checked too.
static DYNAMIC_KINDS: [&DynamicKind; 7] = [
    &builtin::INGRESS,
    &builtin::NETWORK_POLICY,
    &builtin::ROLE_BINDING,
    &builtin::VALIDATING_WEBHOOK_CONFIGURATION,
    &builtin::MUTATING_WEBHOOK_CONFIGURATION,
    &builtin::API_SERVICE,
    &builtin::CUSTOM_RESOURCE_DEFINITION,
];

/// Checks all objects of a namespace, or of the whole cluster if the namespace is empty.
pub(crate) fn check_all(view: &View<'_>, namespace: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    for like in kinds_to_check(view, namespace) {
        for object in view.objects(&like) {
            findings.extend(check(view, object));
        }
    }
    // The servers record the state of backups and of their settings in ConfigMaps.
    for key in [health::key(), record_key()].iter().filter(|key| namespace.is_empty() || key.namespace == namespace) {
        findings.extend(view.object(key).map(|record| check_by_kind(view, record)).unwrap_or_default());
    }
    findings.extend(backups::check_lost_versions(view, namespace));
    findings
}

/// Returns a key without a name for each kind that is checked in a namespace, or in the whole cluster.
fn kinds_to_check(view: &View<'_>, namespace: &str) -> Vec<Key> {
    let is_whole_cluster = namespace.is_empty();
    let mut keys = Vec::new();
    for kind in KINDS {
        if is_whole_cluster || kind.info().namespaced {
            keys.push(Key::new(kind, namespace, ""));
        }
    }
    let definitions = view.dynamic(&builtin::CUSTOM_RESOURCE_DEFINITION, "");
    let custom_kinds = definitions.into_iter().filter_map(definition::defined_kind);
    for kind in DYNAMIC_KINDS.into_iter().cloned().chain(custom_kinds) {
        if is_whole_cluster || kind.namespaced {
            keys.push(kind.key(namespace, ""));
        }
    }
    keys
}

/// Checks the object with a key, if it exists.
fn check_key(view: &View<'_>, key: &Key) -> Vec<Finding> {
    match view.object(key) {
        Some(object) => check(view, object),
        None => Vec::new(),
    }
}

fn check_each<'t, T: Resource>(view: &View<'_>, objects: impl IntoIterator<Item = &'t T>) -> Vec<Finding> {
    objects.into_iter().flat_map(|object| check_key(view, &object.key())).collect()
}

/// Returns the causes of an object's failure. The object is listed as affected by the causes that lie elsewhere.
pub(crate) fn check(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let key = object.key();
    if let Some(findings) = view.checked.borrow().get(&key) {
        return findings.clone();
    }
    view.on_account_of(&object.meta().namespace, || check_anew(view, object, key))
}

fn check_anew(view: &View<'_>, object: &Object, key: Key) -> Vec<Finding> {
    if !view.has_budget(&key.namespace) {
        return Vec::new();
    }
    view.spend(&key.namespace, 1);
    // References can lead back to this object. It counts as healthy while it is checked, which ends such a cycle.
    view.checked.borrow_mut().insert(key.clone(), Vec::new());
    let findings =
        if object.meta().is_deleting() { deletion::check_deletion(view, object) } else { check_by_kind(view, object) };
    if findings.is_empty() {
        return findings;
    }
    let mut findings = merge(findings);
    if findings.len() > MAX_FINDINGS_OF_OBJECT && key.kind != Kind::Namespace {
        findings.sort_by_key(|finding| finding.severity);
        findings.truncate(MAX_FINDINGS_OF_OBJECT);
        view.skip(format!("further causes of {}", named(&key)), "resolve these first");
    }
    let findings: Vec<Finding> = findings.into_iter().map(|finding| finding.affecting(&key)).collect();
    view.checked.borrow_mut().insert(key, findings.clone());
    findings
}

fn check_by_kind(view: &View<'_>, object: &Object) -> Vec<Finding> {
    if let Some(finding) = limits::set_aside(view, object) {
        return vec![finding];
    }
    match object {
        Object::Pod(pod) => lifecycle::check_pod(view, pod),
        Object::Node(node) => nodes::check_node(view, node),
        Object::Namespace(_) if view.is_subject(&object.key()) => check_all(view, &object.meta().name),
        Object::Deployment(deployment) => rollouts::check_deployment(view, deployment),
        Object::ReplicaSet(set) => rollouts::check_replica_set(view, set),
        Object::StatefulSet(set) => rollouts::check_stateful_set(view, set),
        Object::DaemonSet(set) => rollouts::check_daemon_set(view, set),
        Object::Job(job) => batch::check_job(view, job),
        Object::CronJob(cron_job) => batch::check_cron_job(view, cron_job),
        Object::Service(service) => services::check_service(view, service),
        Object::PersistentVolumeClaim(claim) => Vec::from_iter(claims::check_claim(view, claim)),
        Object::PersistentVolume(volume) => Vec::from_iter(claims::check_volume(view, volume)),
        Object::HorizontalPodAutoscaler(scaler) => scaling::check_autoscaler(view, scaler),
        Object::PodDisruptionBudget(budget) => budgets::check_budget(view, budget),
        Object::ConfigMap(map) => {
            [backups::check_backup_record(view, map), settings::check_settings_record(map)].concat()
        }
        Object::ResourceQuota(quota) => creation::exhausted(quota),
        _ if object.key().is_dynamic() => check_dynamic(view, object),
        _ => Vec::new(),
    }
}

fn check_dynamic(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let key = object.key();
    let names = key.kind_names();
    match (names.group, names.kind) {
        ("networking.k8s.io", "Ingress") => ingresses::check_ingress(view, object),
        ("networking.k8s.io", "NetworkPolicy") => network_policies::check_network_policy(view, object),
        ("rbac.authorization.k8s.io", "RoleBinding" | "ClusterRoleBinding") => access::check_binding(view, object),
        ("admissionregistration.k8s.io", kind) if kind.ends_with("WebhookConfiguration") => {
            extensions::check_webhooks(view, object)
        }
        ("gateway.networking.k8s.io", kind) if kind.ends_with("Route") => routes::check_route(view, object),
        ("gateway.networking.k8s.io", "Gateway" | "ListenerSet") => acme::check_listeners(view, object),
        ("steersman.io", "JobQueue") => job_queues::check_queue(view, object),
        // A release that has failed is history, and the last one of a project gets a note.
        ("steersman.io", "Release") if !view.is_subject(&key) => Vec::new(),
        _ => conditions::by_conventions(view, object),
    }
}
