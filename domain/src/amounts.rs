//! Exact resource amounts, sorted by resource name. Used for totals across many objects.

use crate::entity::Omit;
use crate::quantity::Amount;
use crate::{Container, Map, Pod, Quantity, Str};
use serde::{Deserialize, Serialize};

/// Amounts by resource name. A zero amount is not the same as a missing resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Amounts(Map<Amount>);

impl Omit for Amounts {
    fn omit(&self) -> bool {
        self.0.is_empty()
    }
}

impl Amounts {
    /// Converts a resource list, such as a container's `requests`.
    pub fn of(list: &Map<Quantity>) -> Self {
        Amounts(list.iter().map(|(name, quantity)| (name.clone(), quantity.amount())).collect())
    }

    /// Returns the amount of a resource, or zero if it is missing.
    pub fn get(&self, name: &str) -> Amount {
        self.find(name).unwrap_or_default()
    }

    /// Returns the amount of a resource, or `None` if it is missing.
    pub fn find(&self, name: &str) -> Option<Amount> {
        self.0.get(name).copied()
    }

    /// Adds an amount to one resource.
    pub fn put(&mut self, name: impl Into<Str>, amount: Amount) {
        let name = name.into();
        let sum = self.get(&name) + amount;
        self.0.insert(name, sum);
    }

    /// Iterates over the amounts in name order.
    pub fn iter(&self) -> impl Iterator<Item = (&Str, Amount)> {
        self.0.iter().map(|(name, amount)| (name, *amount))
    }

    /// Returns whether there are no resources.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the amounts of `other`.
    pub fn add(&mut self, other: &Amounts) {
        other.iter().for_each(|(name, amount)| self.put(name.clone(), amount));
    }

    /// Subtracts the amounts of `other`; results may be negative.
    pub fn subtract(&mut self, other: &Amounts) {
        other.iter().for_each(|(name, amount)| self.put(name.clone(), Amount::ZERO - amount));
    }

    /// Removes resources with amount zero.
    pub fn trim(&mut self) {
        self.0 = std::mem::take(&mut self.0).into_iter().filter(|(_, amount)| *amount != Amount::ZERO).collect();
    }

    /// Raises each amount to the corresponding amount in `other`, if that is larger.
    fn max_with(&mut self, other: &Amounts) {
        for (name, amount) in other.iter() {
            if self.find(name).is_none_or(|old| old < amount) {
                self.0.insert(name.clone(), amount);
            }
        }
    }
}

impl Container {
    /// Returns the requests by resource name. A limit without a request counts as the request.
    pub fn requested(&self) -> Amounts {
        let mut requested = Amounts::of(&self.resources.requests);
        for (name, limit) in self.resources.limits.iter() {
            if requested.find(name).is_none() {
                requested.put(name.clone(), limit.amount());
            }
        }
        requested
    }

    /// Returns the limits by resource name.
    pub fn limited(&self) -> Amounts {
        Amounts::of(&self.resources.limits)
    }
}

impl Pod {
    /// Returns the pod's effective total for `amounts_of`. For each resource, this is the sum over the regular
    /// containers, or the amount of the largest init container if that is higher.
    ///
    /// Sidecars count towards both figures. Runtime overhead is not included. See "Resource sharing within containers"
    /// in the Kubernetes documentation.
    pub fn together(&self, amounts_of: impl Fn(&Container) -> Amounts) -> Amounts {
        let mut sidecars = Amounts::default();
        let mut init_peak = Amounts::default();
        for container in &self.spec.init_containers {
            if container.restart_policy.as_deref() == Some("Always") {
                sidecars.add(&amounts_of(container));
                init_peak.max_with(&sidecars);
            } else {
                let mut peak = amounts_of(container);
                peak.add(&sidecars);
                init_peak.max_with(&peak);
            }
        }
        let mut total = sidecars;
        self.spec.containers.iter().for_each(|container| total.add(&amounts_of(container)));
        total.max_with(&init_peak);
        total
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn zero_amounts_stay_until_trimmed() {
        let of = |value: serde_json::Value| serde_json::from_value::<Amounts>(value).expect("amounts");
        let mut sum = of(json!({"a": "1", "b": "500m"}));
        sum.subtract(&of(json!({"a": "1", "c": "1Ki"})));
        assert_eq!(sum, of(json!({"a": "0", "b": "500m", "c": "-1024"})));
        sum.add(&of(json!({"c": "1Ki"})));
        sum.trim();
        assert_eq!(sum, of(json!({"b": "0.5"})));
    }

    #[test]
    fn pod_total_matches_the_node_accounting() {
        let limits = |cpu: &str| json!({"limits": {"cpu": cpu}});
        let pod: Pod = serde_json::from_value(json!({"spec": {
            "initContainers": [
                {"name": "sidecar", "restartPolicy": "Always", "resources": limits("1")},
                {"name": "init", "resources": limits("3")}],
            "containers": [{"name": "a", "resources": limits("1")}, {"name": "b", "resources": limits("500m")}]}}))
        .expect("a pod");
        let cpu = |amounts: Amounts| amounts.get("cpu").quantity().to_string();
        assert_eq!((cpu(pod.together(Container::limited)), pod.requests().cpu_milli), ("4".into(), 4000));
        assert_eq!(cpu(pod.together(Container::requested)), "4");
    }
}
