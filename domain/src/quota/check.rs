//! Quota checks for new and changed objects, with the reasons for a rejection.

use super::{Charge, text};
use crate::amounts::Amounts;
use crate::quantity::Amount;
use crate::{Container, Map, Pod, Quantity, QuotaLedger, ResourceQuota, Str};
use std::collections::BTreeMap;
use std::fmt;

/// A quota that an object would exceed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExceededQuota {
    /// Name of the quota.
    pub quota: Str,
    /// Resources over their limit.
    pub resources: Vec<ExceededResource>,
}

/// A resource over its limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExceededResource {
    /// Name of the resource in the quota.
    pub name: Str,
    /// Requested amount.
    pub requested: Amount,
    /// Current usage.
    pub used: Amount,
    /// Limit.
    pub hard: Quantity,
}

impl fmt::Display for ExceededQuota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |of: &dyn Fn(&ExceededResource) -> Quantity| {
            let parts: Vec<String> =
                self.resources.iter().map(|resource| format!("{}={}", resource.name, of(resource))).collect();
            parts.join(",")
        };
        write!(
            f,
            "exceeded quota: {}, requested: {}, used: {}, limited: {}",
            self.quota,
            list(&|resource| text(&resource.name, resource.requested)),
            list(&|resource| text(&resource.name, resource.used)),
            list(&|resource| resource.hard.clone())
        )
    }
}

impl ExceededQuota {
    /// Returns whether the request would still exceed `quota`, which is the quota's current version. Returns false if
    /// the quota was deleted.
    pub fn holds(&self, quota: Option<&ResourceQuota>) -> bool {
        let amount = |list: &Map<Quantity>, name: &Str| list.get(name).map(Quantity::amount);
        quota.is_some_and(|quota| {
            self.resources.iter().any(|resource| {
                let used = amount(&quota.status.used, &resource.name).unwrap_or_default();
                amount(&quota.spec.hard, &resource.name).is_some_and(|hard| used + resource.requested > hard)
            })
        })
    }
}

impl ResourceQuota {
    /// Returns the limits that an object would exceed if its usage changed from `old` to `new`, or `None` if the change
    /// is allowed. Usage that does not grow is always allowed, even if the quota is already exceeded.
    pub fn exceeded(&self, ledger: &QuotaLedger, old: Option<&Charge>, new: &Charge) -> Option<ExceededQuota> {
        let mut resources = Vec::new();
        for (name, hard) in self.spec.hard.iter() {
            let requested = self.share(Some(new), name) - self.share(old, name);
            if requested <= Amount::ZERO {
                continue;
            }
            let used = ledger.used(self, name);
            if used + requested > hard.amount() {
                resources.push(ExceededResource { name: name.clone(), requested, used, hard: hard.clone() });
            }
        }
        (!resources.is_empty()).then(|| ExceededQuota { quota: self.metadata.name.clone(), resources })
    }

    /// Returns an error message if a new pod's containers omit requests or limits that this quota requires. The message
    /// lists them, as in `limits.cpu for: a,b`. As in Kubernetes, only CPU and memory can be required.
    pub fn unsaid(&self, class: &Charge, pod: &Pod) -> Option<String> {
        if !self.covers(class.class.as_ref()) {
            return None;
        }
        let mut missing: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for name in self.spec.hard.keys() {
            let (limits, resource) = match name.as_str() {
                "cpu" | "requests.cpu" => (false, "cpu"),
                "memory" | "requests.memory" => (false, "memory"),
                "limits.cpu" => (true, "cpu"),
                "limits.memory" => (true, "memory"),
                _ => continue,
            };
            let specified = |c: &Container| -> Amounts { if limits { c.limited() } else { c.requested() } };
            let containers = pod.spec.containers.iter().chain(&pod.spec.init_containers);
            let unspecified = containers.filter(|c| specified(c).find(resource).is_none()).map(|c| c.name.as_str());
            missing.entry(name).or_default().extend(unspecified);
        }
        let parts =
            missing.into_iter().filter(|(_, containers)| !containers.is_empty()).map(|(name, mut containers)| {
                containers.sort_unstable();
                format!("{name} for: {}", containers.join(","))
            });
        let parts: Vec<String> = parts.collect();
        let name = &self.metadata.name;
        (!parts.is_empty()).then(|| format!("failed quota: {name}: must specify {}", parts.join("; ")))
    }
}
