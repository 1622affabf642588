//! The quota usage of objects.
//!
//! A [`QuotaLedger`] tracks usage by pod class, so the total for a new or changed quota is known without recounting the
//! objects. The rules and messages come from Kubernetes' `pkg/quota/v1/evaluator/core` and
//! `apiserver/pkg/admission/plugin/resourcequota`.

mod check;
#[cfg(test)]
mod tests;

use crate::amounts::Amounts;
pub use crate::kinds::pod_class::PodClass;
use crate::limits::is_bytes;
use crate::quantity::Amount;
use crate::selector::Requirement;
use crate::{
    ClaimShare, Container, Kind, Map, Object, PersistentVolumeClaim, Pod, PodAffinityTerm, PodShare, Quantity,
    QuotaLedger, ResourceQuota, ResourceQuotaStatus, Service, Shared, Str, meta,
};
pub use check::{ExceededQuota, ExceededResource};
use std::borrow::Cow;

/// The condition on a terminating pod that is long overdue and whose node has not confirmed that it stopped. The pod no
/// longer counts towards quotas, so a replacement can start.
pub const RELEASED: &str = "steersman.io/ReleasedFromQuota";

/// The properties that quota scopes use to distinguish objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Class {
    /// Class of a pod.
    Pod(PodClass),
    /// VolumeAttributesClass of a claim.
    Claim(Str),
}

/// One object's quota usage. Resources use their long names: `requests.cpu` rather than `cpu`, and `count/secrets`
/// rather than `secrets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Charge {
    /// Class of the object, if scopes distinguish it.
    pub class: Option<Class>,
    /// Usage by resource.
    pub used: Amounts,
}

/// Returns whether quotas can count objects of a kind in a namespace. As in Kubernetes, events are excluded because
/// they change too often. Node leases are excluded because they are only kept in memory.
pub fn is_counted(kind: Kind, namespace: &str) -> bool {
    let info = kind.info();
    info.namespaced && info.served && kind != Kind::Event && !(kind == Kind::Lease && namespace == "kube-node-lease")
}

/// Returns whether an update leaves an object's quota usage unchanged. This must be cheap, because it runs for every
/// status update.
pub fn same(old: &Object, new: &Object) -> bool {
    match (old, new) {
        (Object::Pod(old), Object::Pod(new)) => {
            let mut containers = old
                .spec
                .containers
                .iter()
                .zip(&new.spec.containers)
                .chain(old.spec.init_containers.iter().zip(&new.spec.init_containers));
            is_released(old) == is_released(new)
                && old.spec.active_deadline_seconds.is_some() == new.spec.active_deadline_seconds.is_some()
                && containers.all(|(old, new)| Shared::ptr_eq(old, new) || old.resources == new.resources)
        }
        (Object::Service(old), Object::Service(new)) => {
            let has_same_ports = old.spec.ports.len() == new.spec.ports.len();
            old.spec.kind == new.spec.kind && has_same_ports && (!new.is_load_balancer() || old.spec == new.spec)
        }
        (Object::PersistentVolumeClaim(old), Object::PersistentVolumeClaim(new)) => {
            old.spec.resources == new.spec.resources
                && old.class() == new.class()
                && attributes_class(old) == attributes_class(new)
        }
        _ => true,
    }
}

/// Returns whether a pod has released its resources, so that it only counts towards `count/pods`.
fn is_released(pod: &Pod) -> bool {
    let released = || meta::condition(&pod.status.conditions, RELEASED).is_some_and(|c| c.is_true());
    pod.is_terminal() || pod.metadata.is_deleting() && released()
}

/// Returns the usage of an object.
pub fn charge(object: &Object) -> Charge {
    let mut used = Amounts::default();
    used.put(format!("count/{}", object.key().qualified_plural()), Amount::units(1));
    let class = match object {
        Object::Pod(pod) => {
            add_pod_usage(pod, &mut used);
            Some(Class::Pod(class_of(pod)))
        }
        Object::Service(service) => {
            add_service_usage(service, &mut used);
            None
        }
        Object::PersistentVolumeClaim(claim) => {
            add_claim_usage(claim, &mut used);
            Some(attributes_class(claim)).filter(|name| !name.is_empty()).map(Class::Claim)
        }
        _ => None,
    };
    used.trim();
    Charge { class, used }
}

fn add_pod_usage(pod: &Pod, used: &mut Amounts) {
    if is_released(pod) {
        return;
    }
    used.put("pods", Amount::units(1));
    let overhead = Amounts::of(&pod.spec.overhead);
    let mut requests = pod.together(Container::requested);
    requests.add(&overhead);
    for (name, amount) in requests.iter() {
        used.put(format!("requests.{name}"), amount);
    }
    for (name, amount) in pod.together(Container::limited).iter().filter(|(_, amount)| *amount != Amount::ZERO) {
        if matches!(name.as_str(), "cpu" | "memory" | "ephemeral-storage") {
            used.put(format!("limits.{name}"), amount + overhead.get(name));
        }
    }
}

fn add_service_usage(service: &Service, used: &mut Amounts) {
    let spec = &service.spec;
    let node_ports = |all: bool| spec.ports.iter().filter(|port| all || port.node_port != 0).count();
    let ports = match spec.kind.as_str() {
        "NodePort" => node_ports(true),
        "LoadBalancer" => node_ports(spec.allocate_load_balancer_node_ports.get() != Some(&false)),
        _ => 0,
    };
    used.put("services.nodeports", Amount::units(i64::try_from(ports).unwrap_or(i64::MAX)));
    used.put("services.loadbalancers", Amount::units(i64::from(spec.kind == "LoadBalancer")));
}

fn add_claim_usage(claim: &PersistentVolumeClaim, used: &mut Amounts) {
    let size = Amount::units(claim.size());
    used.put("requests.storage", size);
    let class = claim.class();
    if !class.is_empty() {
        used.put(format!("{class}.storageclass.storage.k8s.io/requests.storage"), size);
        used.put(format!("{class}.storageclass.storage.k8s.io/persistentvolumeclaims"), Amount::units(1));
    }
}

/// Returns a claim's VolumeAttributesClass. Steersman only uses the class for quotas, and leaves acting on it to other
/// controllers.
fn attributes_class(claim: &PersistentVolumeClaim) -> Str {
    claim.spec.volume_attributes_class_name.get().cloned().unwrap_or_default()
}

fn class_of(pod: &Pod) -> PodClass {
    let is_cross_namespace = |term: &PodAffinityTerm| !term.namespaces.is_empty() || term.namespace_selector.is_some();
    let affinity = pod.spec.affinity.as_ref();
    let pod_affinity = affinity.and_then(|a| a.pod_affinity.as_ref()).map(|a| (&a.required, &a.preferred));
    let anti_affinity = affinity.and_then(|a| a.pod_anti_affinity.as_ref()).map(|a| (&a.required, &a.preferred));
    let mut rules = pod_affinity.into_iter().chain(anti_affinity);
    PodClass {
        terminating: pod.spec.active_deadline_seconds.is_some(),
        best_effort: pod.qos_class() == "BestEffort",
        cross_namespace_affinity: rules.any(|(required, preferred)| {
            required.iter().any(is_cross_namespace)
                || preferred.iter().any(|weighted| is_cross_namespace(&weighted.term))
        }),
        priority_class: pod.spec.priority_class_name.clone(),
    }
}

/// Converts a resource name in a quota to its long form, such as `cpu` to `requests.cpu`.
fn long_name(name: &str) -> Cow<'_, str> {
    match name {
        "cpu" | "memory" | "ephemeral-storage" => format!("requests.{name}").into(),
        "services"
        | "secrets"
        | "configmaps"
        | "persistentvolumeclaims"
        | "resourcequotas"
        | "replicationcontrollers" => format!("count/{name}").into(),
        _ if name.starts_with("hugepages-") => format!("requests.{name}").into(),
        _ => name.into(),
    }
}

/// Formats an amount of a resource for messages.
fn text(name: &str, amount: Amount) -> Quantity {
    if is_bytes(name) { amount.bytes() } else { amount.quantity() }
}

/// The scope that selects claims by their VolumeAttributesClass.
pub(crate) const ATTRIBUTES_SCOPE: &str = "VolumeAttributesClass";

/// Returns whether a name satisfies a requirement; an empty name counts as missing.
fn name_matches(name: &Str, scope: &str, operator: &str, values: &[Str]) -> bool {
    let label: Map<Str> =
        Some(name).filter(|name| !name.is_empty()).map(|name| (scope, name.clone())).into_iter().collect();
    Requirement::new(scope, operator, values).is_ok_and(|requirement| requirement.matches(&label))
}

impl PodClass {
    fn matches_scope(&self, scope: &str, operator: &str, values: &[Str]) -> bool {
        match scope {
            "Terminating" => self.terminating,
            "NotTerminating" => !self.terminating,
            "BestEffort" => self.best_effort,
            "NotBestEffort" => !self.best_effort,
            "PriorityClass" => name_matches(&self.priority_class, scope, operator, values),
            "CrossNamespacePodAffinity" => self.cross_namespace_affinity,
            _ => false,
        }
    }
}

impl ResourceQuota {
    /// Returns whether the quota applies to objects of a class. `None` stands for objects that no
    /// scope distinguishes, and for claims without a VolumeAttributesClass.
    pub fn covers(&self, class: Option<&Class>) -> bool {
        let matches_scope = |scope: &str, operator: &str, values: &[Str]| match class {
            Some(Class::Pod(pod)) => pod.matches_scope(scope, operator, values),
            Some(Class::Claim(name)) => scope == ATTRIBUTES_SCOPE && name_matches(name, scope, operator, values),
            None => scope == ATTRIBUTES_SCOPE && name_matches(&Str::default(), scope, operator, values),
        };
        let mut expressions = self.spec.scope_selector.iter().flat_map(|selector| &selector.match_expressions);
        self.spec.scopes.iter().all(|scope| matches_scope(scope, "Exists", &[]))
            && expressions.all(|e| matches_scope(&e.scope_name, &e.operator, &e.values))
    }

    /// Returns how much of a charge counts towards this quota's limit for the resource `name`.
    fn share(&self, charge: Option<&Charge>, name: &str) -> Amount {
        let counting = charge.filter(|charge| self.covers(charge.class.as_ref()));
        counting.map_or(Amount::ZERO, |charge| charge.used.get(&long_name(name)))
    }
}

impl QuotaLedger {
    /// Adds the usage of an object.
    pub fn enter(&mut self, charge: &Charge) {
        self.update_usage(charge.class.as_ref(), |used| used.add(&charge.used));
    }

    /// Subtracts the usage of an object.
    pub fn leave(&mut self, charge: &Charge) {
        self.update_usage(charge.class.as_ref(), |used| used.subtract(&charge.used));
    }

    fn update_usage(&mut self, class: Option<&Class>, change: impl FnOnce(&mut Amounts)) {
        let class = match class {
            Some(Class::Pod(class)) => class,
            Some(Class::Claim(class)) => return self.update_claim_usage(class, change),
            None => {
                change(&mut self.others);
                return self.others.trim();
            }
        };
        let at = self.pods.binary_search_by(|share| share.class.cmp(class)).unwrap_or_else(|at| {
            self.pods.insert(at, PodShare { class: class.clone(), ..PodShare::default() });
            at
        });
        change(&mut self.pods[at].used);
        self.pods[at].used.trim();
        if self.pods[at].used.is_empty() {
            self.pods.remove(at);
        }
    }

    fn update_claim_usage(&mut self, class: &Str, change: impl FnOnce(&mut Amounts)) {
        let at = self.claims.binary_search_by(|share| share.class.cmp(class)).unwrap_or_else(|at| {
            self.claims.insert(at, ClaimShare { class: class.clone(), ..ClaimShare::default() });
            at
        });
        change(&mut self.claims[at].used);
        self.claims[at].used.trim();
        if self.claims[at].used.is_empty() {
            self.claims.remove(at);
        }
    }

    /// Iterates over the usage by class.
    fn usage_by_class(&self) -> impl Iterator<Item = (Option<Class>, &Amounts)> {
        let pods = self.pods.iter().map(|share| (Some(Class::Pod(share.class.clone())), &share.used));
        let claims = self.claims.iter().map(|share| (Some(Class::Claim(share.class.clone())), &share.used));
        pods.chain(claims).chain([(None, &self.others)])
    }

    /// Adds the usage of another ledger, or subtracts it if `subtract` is true.
    pub fn unite(&mut self, other: &QuotaLedger, subtract: bool) {
        for (class, amounts) in other.usage_by_class() {
            self.update_usage(class.as_ref(), |used| if subtract { used.subtract(amounts) } else { used.add(amounts) });
        }
    }

    /// Returns how much of the resource `name` is used by the objects that a quota covers.
    pub fn used(&self, quota: &ResourceQuota, name: &str) -> Amount {
        let long = long_name(name);
        let parts = self.usage_by_class().filter(|(class, _)| quota.covers(class.as_ref()));
        parts.fold(Amount::ZERO, |sum, (_, used)| sum + used.get(&long))
    }

    /// Returns the status of a quota.
    pub fn status(&self, quota: &ResourceQuota) -> ResourceQuotaStatus {
        let hard = quota.spec.hard.clone();
        let used = hard.keys().map(|name| (name.clone(), text(name, self.used(quota, name)))).collect();
        ResourceQuotaStatus { hard, used, ..ResourceQuotaStatus::default() }
    }
}
