//! Placement relative to other pods: affinity, anti-affinity and topology spread constraints, with
//! the rules that need no cluster state.

use crate::entity::entity;
use crate::{LabelSelector, Str};

entity! {
    /// Rules that place a pod near other pods.
    pub struct PodAffinity {
        required: Vec<PodAffinityTerm> = "requiredDuringSchedulingIgnoredDuringExecution",
        preferred: Vec<WeightedPodAffinityTerm> = "preferredDuringSchedulingIgnoredDuringExecution",
    }

    /// Rules that place a pod away from other pods.
    pub struct PodAntiAffinity {
        required: Vec<PodAffinityTerm> = "requiredDuringSchedulingIgnoredDuringExecution",
        preferred: Vec<WeightedPodAffinityTerm> = "preferredDuringSchedulingIgnoredDuringExecution",
    }

    /// A set of pods, and the node label that defines the topology domain.
    pub struct PodAffinityTerm {
        /// If unset, the term matches no pods.
        label_selector: Option<LabelSelector> = "labelSelector",
        /// Namespaces by name. If this and the namespace selector are absent, the pod's own
        /// namespace applies.
        namespaces: Vec<Str> = "namespaces",
        topology_key: Str = "topologyKey",
        /// Selects namespaces by label, in addition to those listed by name. An empty selector matches all namespaces.
        namespace_selector: Option<LabelSelector> = "namespaceSelector",
        /// Labels whose values on the incoming pod are added to the selector.
        match_label_keys: Vec<Str> = "matchLabelKeys",
        /// Labels whose values on the incoming pod are excluded.
        mismatch_label_keys: Vec<Str> = "mismatchLabelKeys",
    }

    /// A term with a weight of 1 to 100.
    pub struct WeightedPodAffinityTerm {
        weight: i32 = "weight",
        term: PodAffinityTerm = "podAffinityTerm",
    }

    /// Limits how unevenly the selected pods may be distributed over the values of a node label.
    pub struct TopologySpreadConstraint {
        /// The maximum difference in pod count between any domain and the one with the fewest pods. Must be at least 1.
        max_skew: i32 = "maxSkew",
        topology_key: Str = "topologyKey",
        /// `DoNotSchedule` or `ScheduleAnyway`.
        when_unsatisfiable: Str = "whenUnsatisfiable",
        label_selector: Option<LabelSelector> = "labelSelector",
        /// If fewer than this many domains are eligible, the skew is measured against zero pods.
        min_domains: Option<i32> = "minDomains",
        /// `Honor` (the default) only counts nodes that match the pod's node affinity; `Ignore`
        /// counts all.
        node_affinity_policy: Option<Str> = "nodeAffinityPolicy",
        /// `Honor` excludes nodes with untolerated taints; `Ignore` (the default) counts them.
        node_taints_policy: Option<Str> = "nodeTaintsPolicy",
        /// Labels whose values on the pod are added to the selector.
        match_label_keys: Vec<Str> = "matchLabelKeys",
    }
}

impl TopologySpreadConstraint {
    /// Returns whether the constraint filters nodes instead of only lowering their score.
    pub fn is_hard(&self) -> bool {
        self.when_unsatisfiable != "ScheduleAnyway"
    }

    /// Returns whether only nodes that match the pod's node affinity count.
    pub fn honors_affinity(&self) -> bool {
        self.node_affinity_policy.as_deref() != Some("Ignore")
    }

    /// Returns whether nodes with untolerated taints are excluded.
    pub fn honors_taints(&self) -> bool {
        self.node_taints_policy.as_deref() == Some("Honor")
    }
}
