//! Pod disruption budgets.

use super::workload::IntOrString;
use crate::entity::entity;
use crate::selector::Selector;
use crate::{AlwaysI32, Condition, Kind, LabelSelector, Map, ObjectMeta, Pod, Str, Time};

entity! {
    /// Limits the number of pods that are unavailable because of voluntary disruptions.
    pub struct PodDisruptionBudget[Kind::PodDisruptionBudget] {
        metadata: ObjectMeta = "metadata",
        spec: PodDisruptionBudgetSpec = "spec",
        status: PodDisruptionBudgetStatus = "status",
    }

    /// A budget's limits. Only one of the two bounds is set.
    pub struct PodDisruptionBudgetSpec {
        /// Minimum healthy pods, as a number or a percentage, rounded up.
        min_available: Option<IntOrString> = "minAvailable",
        /// Selects the pods. If unset, it matches no pods. If empty, it matches every pod in the namespace.
        selector: Option<LabelSelector> = "selector",
        /// Maximum unavailable pods, as a number or a percentage, rounded up.
        max_unavailable: Option<IntOrString> = "maxUnavailable",
        /// The policy for evicting unhealthy pods: `IfHealthyBudget` (the default) or `AlwaysAllow`.
        unhealthy_pod_eviction_policy: Str = "unhealthyPodEvictionPolicy",
    }

    /// Current state of a budget.
    pub struct PodDisruptionBudgetStatus {
        observed_generation: i64 = "observedGeneration",
        /// Pods with a pending eviction, and when each eviction started.
        disrupted_pods: Map<Time> = "disruptedPods",
        disruptions_allowed: AlwaysI32 = "disruptionsAllowed",
        current_healthy: AlwaysI32 = "currentHealthy",
        desired_healthy: AlwaysI32 = "desiredHealthy",
        expected_pods: AlwaysI32 = "expectedPods",
        conditions: Vec<Condition> = "conditions",
    }
}

impl PodDisruptionBudget {
    /// Returns whether the budget applies to a pod in its namespace.
    pub fn covers(&self, pod: &Pod) -> bool {
        let selector = self.spec.selector.as_ref();
        selector.is_some_and(|s| Selector::from_labels(s).is_ok_and(|s| s.matches(&pod.metadata.labels)))
    }

    /// Returns whether evicting a covered pod uses up a disruption. Evicting an unhealthy pod does not, as long as
    /// enough other pods are healthy.
    pub fn is_charged(&self, pod: &Pod) -> bool {
        let current = self.status.current_healthy.0;
        let desired = self.status.desired_healthy.0;
        pod.is_ready() || !(self.always_allows_unhealthy() || desired > 0 && current >= desired)
    }

    /// Returns why no disruption is allowed now, or `None` if one is.
    pub fn refusal(&self) -> Option<String> {
        let name = &self.metadata.name;
        let status = &self.status;
        if status.observed_generation < self.metadata.generation {
            return Some(format!("The disruption budget {name} is still being processed by the server."));
        }
        let current = status.current_healthy.0;
        let desired = status.desired_healthy.0;
        (status.disruptions_allowed.0 <= 0)
            .then(|| format!("The disruption budget {name} needs {desired} healthy pods and has {current} currently"))
    }

    /// Returns whether unhealthy pods can always be evicted.
    pub fn always_allows_unhealthy(&self) -> bool {
        self.spec.unhealthy_pod_eviction_policy == Str::new_static("AlwaysAllow")
    }
}
