//! The checks, by subject.
//!
//! A check returns the causes at the root of an object's failure, and follows references to find them. The check of a
//! Service, for example, checks its pods, and the check of a pod may find that a Secret is missing. Where several
//! explanations are possible, a check tries the most specific one first and returns as soon as one applies.

mod access;
mod addresses;
mod backups;
mod batch;
mod blame;
mod budgets;
mod calls;
mod capacity;
mod certificates;
mod claim_usage;
mod clones;
mod conditions;
mod configuration;
mod connections;
mod containers;
mod creation;
mod deletion;
mod dependencies;
mod exits;
mod extensions;
mod files;
mod images;
mod ingresses;
mod limits;
mod log_lines;
mod logs;
mod lost_data;
mod messages;
mod neighbours;
mod network_policies;
mod node_selection;
mod nodes;
mod pending;
mod placement;
mod pods;
mod probe_kills;
mod probes;
mod ready;
mod requests;
mod requirements;
mod routes;
mod scaling;
mod selectors;
mod servers;
mod services;
mod standbys;
mod storage;
mod target_ports;
mod unkept_volumes;
mod usage;
mod vocabulary;
mod workloads;

use crate::finding::{Finding, merge};
use crate::view::View;
pub use servers::{repository_failure, server_not_live, server_trouble};
use steersman_domain::dynamic::{DynamicKind, builtin, definition};
use steersman_domain::{Key, Kind, Object, Resource};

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

impl View<'_> {
    /// Checks all objects of a namespace, or of the whole cluster if the namespace is empty.
    pub(crate) fn check_all(&self, namespace: &str) -> Vec<Finding> {
        let mut findings = Vec::new();
        for like in self.kinds_to_check(namespace) {
            for object in self.objects(&like) {
                findings.extend(self.check(object));
            }
        }
        findings.extend(self.backups(namespace));
        findings
    }

    /// Returns a key without a name for each kind that is checked in a namespace, or in the whole cluster.
    fn kinds_to_check(&self, namespace: &str) -> Vec<Key> {
        let is_whole_cluster = namespace.is_empty();
        let mut keys = Vec::new();
        for kind in KINDS {
            if is_whole_cluster || kind.info().namespaced {
                keys.push(Key::new(kind, namespace, ""));
            }
        }
        let definitions = self.dynamic(&builtin::CUSTOM_RESOURCE_DEFINITION, "");
        let custom_kinds = definitions.into_iter().filter_map(definition::defined_kind);
        for kind in DYNAMIC_KINDS.into_iter().cloned().chain(custom_kinds) {
            if is_whole_cluster || kind.namespaced {
                keys.push(kind.key(namespace, ""));
            }
        }
        keys
    }

    /// Checks the object with a key, if it exists.
    fn check_key(&self, key: &Key) -> Vec<Finding> {
        match self.object(key) {
            Some(object) => self.check(object),
            None => Vec::new(),
        }
    }

    fn check_each<'t, T: Resource>(&self, objects: impl IntoIterator<Item = &'t T>) -> Vec<Finding> {
        objects.into_iter().flat_map(|object| self.check_key(&object.key())).collect()
    }

    /// Returns the causes of an object's failure. The object is listed as affected by the causes that lie elsewhere.
    pub(crate) fn check(&self, object: &Object) -> Vec<Finding> {
        let key = object.key();
        if let Some(findings) = self.checked.borrow().get(&key) {
            return findings.clone();
        }
        // References can lead back to this object. It counts as healthy while it is checked, which ends such a cycle.
        self.checked.borrow_mut().insert(key.clone(), Vec::new());
        let findings = if object.meta().is_deleting() { self.deletion(object) } else { self.check_by_kind(object) };
        if findings.is_empty() {
            return findings;
        }
        let findings: Vec<Finding> = merge(findings).into_iter().map(|finding| finding.affecting(&key)).collect();
        self.checked.borrow_mut().insert(key, findings.clone());
        findings
    }

    fn check_by_kind(&self, object: &Object) -> Vec<Finding> {
        if let Some(finding) = self.set_aside(object) {
            return vec![finding];
        }
        match object {
            Object::Pod(pod) => self.pod(pod),
            Object::Node(node) => self.node(node),
            Object::Namespace(_) if self.is_subject(&object.key()) => self.check_all(&object.meta().name),
            Object::Deployment(deployment) => self.deployment(deployment),
            Object::ReplicaSet(set) => self.replica_set(set),
            Object::StatefulSet(set) => self.stateful_set(set),
            Object::DaemonSet(set) => self.daemon_set(set),
            Object::Job(job) => self.job(job),
            Object::CronJob(cron_job) => self.cron_job(cron_job),
            Object::Service(service) => self.service(service),
            Object::PersistentVolumeClaim(claim) => Vec::from_iter(self.claim(claim)),
            Object::PersistentVolume(volume) => Vec::from_iter(self.volume(volume)),
            Object::HorizontalPodAutoscaler(scaler) => self.autoscaler(scaler),
            Object::PodDisruptionBudget(budget) => self.budget(budget),
            Object::ConfigMap(map) => self.backup_record(map),
            Object::ResourceQuota(quota) => creation::exhausted(quota),
            _ if object.key().is_dynamic() => self.check_dynamic(object),
            _ => Vec::new(),
        }
    }

    fn check_dynamic(&self, object: &Object) -> Vec<Finding> {
        let key = object.key();
        let names = key.kind_names();
        match (names.group, names.kind) {
            ("networking.k8s.io", "Ingress") => self.ingress(object),
            ("networking.k8s.io", "NetworkPolicy") => self.network_policy(object),
            ("rbac.authorization.k8s.io", "RoleBinding" | "ClusterRoleBinding") => self.binding(object),
            ("admissionregistration.k8s.io", kind) if kind.ends_with("WebhookConfiguration") => self.webhooks(object),
            ("gateway.networking.k8s.io", kind) if kind.ends_with("Route") => self.route(object),
            _ => self.by_conventions(object),
        }
    }
}
