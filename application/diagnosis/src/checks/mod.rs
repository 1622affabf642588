//! The checks, by kind. Each returns the causes at the root of an object's failure, and follows references to find them.

mod access;
mod batch;
mod conditions;
mod configuration;
mod connections;
mod containers;
mod creation;
mod deletion;
mod exits;
mod nodes;
mod placement;
mod pods;
mod routes;
mod scaling;
mod services;
mod storage;
mod workloads;

use crate::finding::{Finding, ObjectRef, merge};
use crate::view::View;
use serde_json::Value;
use steersman_domain::dynamic::{Dynamic, DynamicKind, builtin, definition};
use steersman_domain::{Key, Kind, Object, Resource};

/// The kinds that can fail by themselves.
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
static DYNAMIC_KINDS: [&DynamicKind; 7] = [
    &builtin::INGRESS,
    &builtin::NETWORK_POLICY,
    &builtin::ROLE_BINDING,
    &builtin::VALIDATING_WEBHOOK_CONFIGURATION,
    &builtin::MUTATING_WEBHOOK_CONFIGURATION,
    &builtin::API_SERVICE,
    &builtin::CUSTOM_RESOURCE_DEFINITION,
];

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns whether a text has one of some phrases in lower case, which are separated by `|`.
fn mentions(text: &str, phrases: &str) -> bool {
    let text = text.to_lowercase();
    phrases.split('|').any(|phrase| text.contains(phrase))
}

/// Returns the findings of the first step that has any.
fn first_of(steps: &[&dyn Fn() -> Vec<Finding>]) -> Vec<Finding> {
    steps.iter().map(|step| step()).find(|found| !found.is_empty()).unwrap_or_default()
}

fn list(finding: Option<Finding>) -> Vec<Finding> {
    finding.into_iter().collect()
}

impl View<'_> {
    /// Checks all objects of a namespace, or of the cluster if it is empty.
    pub(crate) fn check_all(&self, namespace: &str) -> Vec<Finding> {
        let is_in_scope = |is_namespaced: bool| is_namespaced || namespace.is_empty();
        let typed = KINDS.into_iter().filter(|kind| is_in_scope(kind.info().namespaced));
        let dynamic = DYNAMIC_KINDS.into_iter().cloned().chain(self.custom_kinds());
        let dynamic = dynamic.filter(|kind| is_in_scope(kind.namespaced)).map(|kind| kind.key(namespace, ""));
        let kinds = typed.map(|kind| Key::new(kind, namespace, "")).chain(dynamic);
        kinds.flat_map(|like| self.objects(&like)).flat_map(|object| self.check(object)).collect()
    }

    fn custom_kinds(&self) -> Vec<DynamicKind> {
        let definitions = self.dynamic(&builtin::CUSTOM_RESOURCE_DEFINITION, "");
        definitions.into_iter().filter_map(definition::defined_kind).collect()
    }

    fn check_key(&self, key: &Key) -> Vec<Finding> {
        self.object(key).map(|object| self.check(object)).unwrap_or_default()
    }

    fn check_each<'t, T: Resource>(&self, objects: impl IntoIterator<Item = &'t T>) -> Vec<Finding> {
        objects.into_iter().flat_map(|object| self.check_key(&object.key())).collect()
    }

    pub(crate) fn check(&self, object: &Object) -> Vec<Finding> {
        let key = object.key();
        if let Some(known) = self.checked.borrow().get(&key) {
            return known.clone();
        }
        // Ends cycles of references.
        self.checked.borrow_mut().insert(key.clone(), Vec::new());
        let mut findings = merge(if object.meta().is_deleting() { self.deletion(object) } else { self.state(object) });
        if findings.is_empty() {
            return findings;
        }
        let own = ObjectRef::from(&key);
        findings.iter_mut().filter(|it| it.object != own).for_each(|it| _ = it.affected.insert(own.clone()));
        self.checked.borrow_mut().insert(key, findings.clone());
        findings
    }

    fn state(&self, object: &Object) -> Vec<Finding> {
        match object {
            Object::Pod(pod) => self.pod(pod),
            Object::Node(node) => self.node(node),
            Object::Namespace(it) if self.is_subject(&it.key()) => self.check_all(&it.metadata.name),
            Object::Deployment(deployment) => self.deployment(deployment),
            Object::ReplicaSet(set) => self.replica_set(set),
            Object::StatefulSet(set) => self.stateful_set(set),
            Object::DaemonSet(set) => self.daemon_set(set),
            Object::Job(job) => self.job(job),
            Object::CronJob(job) => self.cron_job(job),
            Object::Service(service) => self.service(service),
            Object::PersistentVolumeClaim(claim) => self.claim(claim),
            Object::PersistentVolume(volume) => list(self.volume(volume)),
            Object::HorizontalPodAutoscaler(scaler) => self.autoscaler(scaler),
            Object::PodDisruptionBudget(budget) => self.budget(budget),
            Object::ResourceQuota(quota) => creation::exhausted(quota),
            _ => Dynamic::of(object).map(|dynamic| self.dynamic_state(object, dynamic)).unwrap_or_default(),
        }
    }

    fn dynamic_state(&self, object: &Object, dynamic: Dynamic<'_>) -> Vec<Finding> {
        let key = object.key();
        let content = || serde_json::from_str::<Value>(dynamic.content()).unwrap_or_default();
        let names = key.kind_names();
        match (names.group, names.kind) {
            ("networking.k8s.io", "Ingress") => self.ingress(object, &content()["spec"], &dynamic.status_value()),
            ("networking.k8s.io", "NetworkPolicy") => self.network_policy(&key, &content()["spec"]),
            ("rbac.authorization.k8s.io", "RoleBinding" | "ClusterRoleBinding") => self.binding(&key, &content()),
            ("admissionregistration.k8s.io", kind) if kind.ends_with("WebhookConfiguration") => {
                items(&content()["webhooks"]).iter().flat_map(|webhook| self.webhook(&key, webhook)).collect()
            }
            ("gateway.networking.k8s.io", kind) if kind.ends_with("Route") => {
                self.route(object, &content()["spec"], &dynamic.status_value())
            }
            _ => self.by_conditions(object, &dynamic.status_value(), &content),
        }
    }
}
