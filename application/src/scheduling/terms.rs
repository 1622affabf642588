//! Rules of a pod about other pods, compiled for the scheduler: pod selectors with their topology
//! keys.

use crate::lookup::FoldHasher;
use std::hash::Hasher;
use std::sync::Arc;
use steersman_domain::selector::{Requirement, Selector};
use steersman_domain::{LabelSelector, Map, Pod, PodAffinityTerm, Str, TopologySpreadConstraint};

/// Labels of namespaces by name, for namespace selectors.
pub(crate) type NamespaceLabels = std::collections::BTreeMap<Str, Map<Str>>;

/// Selects pods by namespace and labels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodSelector {
    /// Sorted namespace names.
    namespaces: Vec<Str>,
    /// Selects further namespaces by label.
    namespace_selector: Option<Selector>,
    /// `None` matches no pod.
    selector: Option<Selector>,
}

impl PodSelector {
    /// Returns whether a pod matches.
    pub(crate) fn matches(&self, pod: &Pod, namespaces: &NamespaceLabels) -> bool {
        let meta = &pod.metadata;
        let Some(selector) = &self.selector else { return false };
        let in_namespace = self.namespaces.binary_search(&meta.namespace).is_ok()
            || self.namespace_selector.as_ref().is_some_and(|s| {
                s.is_empty() || namespaces.get(&meta.namespace).is_some_and(|labels| s.matches(labels))
            });
        in_namespace && selector.matches(&meta.labels)
    }

    /// Returns whether the result depends on labels of namespaces.
    pub(crate) fn reads_namespaces(&self) -> bool {
        self.namespace_selector.as_ref().is_some_and(|s| !s.is_empty())
    }

    fn of_term(term: &PodAffinityTerm, pod: &Pod) -> Self {
        let mut namespaces = term.namespaces.clone();
        let namespace_selector = term.namespace_selector.as_ref().map(parsed);
        if namespaces.is_empty() && namespace_selector.is_none() {
            namespaces.push(pod.metadata.namespace.clone());
        }
        namespaces.sort();
        namespaces.dedup();
        let mut selector = term.label_selector.as_ref().map(parsed);
        if let Some(selector) = &mut selector {
            let label = |key: &Str| pod.metadata.labels.get(key).map(|value| (key.clone(), vec![value.clone()]));
            let added = term.match_label_keys.iter().filter_map(label);
            selector.0.extend(added.map(|(key, values)| Requirement::In(key, values)));
            let excluded = term.mismatch_label_keys.iter().filter_map(label);
            selector.0.extend(excluded.map(|(key, values)| Requirement::NotIn(key, values)));
        }
        PodSelector { namespaces, namespace_selector, selector }
    }

    fn of_spread(constraint: &TopologySpreadConstraint, pod: &Pod) -> Self {
        let mut selector = constraint.label_selector.as_ref().map(parsed);
        if let Some(selector) = &mut selector {
            for key in &constraint.match_label_keys {
                if let Some(value) = pod.metadata.labels.get(key) {
                    selector.0.push(Requirement::In(key.clone(), vec![value.clone()]));
                }
            }
        }
        PodSelector { namespaces: vec![pod.metadata.namespace.clone()], namespace_selector: None, selector }
    }
}

/// Compiles a validated selector. One that does not parse matches nothing.
fn parsed(selector: &LabelSelector) -> Selector {
    Selector::from_labels(selector).unwrap_or_else(|_| {
        // Label keys are never empty, so this matches nothing.
        Selector(vec![Requirement::Exists(Str::default())])
    })
}

/// Selects the pods that match several selectors at once. Matching pods are counted per node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    pub(crate) all: Vec<PodSelector>,
    /// True if terminating pods are excluded.
    pub(crate) alive: bool,
    pub(crate) hash: u64,
}

impl Query {
    fn new(all: Vec<PodSelector>, alive: bool) -> Arc<Self> {
        let mut hasher = FoldHasher::default();
        hasher.write(format!("{all:?}{alive}").as_bytes());
        Arc::new(Query { all, alive, hash: hasher.finish() })
    }

    /// Returns whether a pod matches.
    pub(crate) fn matches(&self, pod: &Pod, namespaces: &NamespaceLabels) -> bool {
        !(self.alive && pod.metadata.is_deleting()) && self.all.iter().all(|s| s.matches(pod, namespaces))
    }
}

/// A pod affinity term: a query and its topology key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Term {
    /// Matching pods.
    pub query: Arc<Query>,
    /// Topology key: the node label whose values define the domains.
    pub key: Str,
}

impl Term {
    fn of(term: &PodAffinityTerm, pod: &Pod) -> Self {
        Term { query: Query::new(vec![PodSelector::of_term(term, pod)], false), key: term.topology_key.clone() }
    }
}

/// A topology spread constraint.
#[derive(Clone, Debug, PartialEq)]
pub struct Spread {
    /// Counted pods.
    pub query: Arc<Query>,
    /// Topology key: the node label whose values define the domains.
    pub key: Str,
    /// Maximum difference to the domain with the fewest pods.
    pub max_skew: i64,
    /// True if the constraint is required (`DoNotSchedule`), false if preferred (`ScheduleAnyway`).
    pub hard: bool,
    /// Minimum number of domains. With fewer, the global minimum counts as 0.
    pub min_domains: usize,
    /// `nodeAffinityPolicy: Honor`: only nodes that match the pod's node affinity count.
    pub honors_affinity: bool,
    /// `nodeTaintsPolicy: Honor`: only nodes whose taints the pod tolerates count.
    pub honors_taints: bool,
}

/// All rules of a pod about other pods.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Terms {
    /// Required affinity. As in Kubernetes, one pod must match all terms, so their queries are
    /// equal.
    pub required: Vec<Term>,
    /// Preferred affinity, by weight.
    pub preferred: Vec<(i64, Term)>,
    /// Required anti-affinity.
    pub anti_required: Vec<Term>,
    /// Preferred anti-affinity, by weight.
    pub anti_preferred: Vec<(i64, Term)>,
    /// Topology spread constraints.
    pub spread: Vec<Spread>,
}

impl Terms {
    /// Compiles the rules of a pod.
    pub fn of(pod: &Pod) -> Self {
        let affinity = pod.spec.affinity.as_ref();
        let towards = affinity.and_then(|a| a.pod_affinity.as_ref());
        let away = affinity.and_then(|a| a.pod_anti_affinity.as_ref());
        let mut terms = Terms::default();
        if let Some(rules) = towards {
            let all: Vec<PodSelector> = rules.required.iter().map(|t| PodSelector::of_term(t, pod)).collect();
            let query = Query::new(all, false);
            terms.required =
                rules.required.iter().map(|t| Term { query: query.clone(), key: t.topology_key.clone() }).collect();
            terms.preferred = rules.preferred.iter().map(|w| (i64::from(w.weight), Term::of(&w.term, pod))).collect();
        }
        if let Some(rules) = away {
            terms.anti_required = rules.required.iter().map(|t| Term::of(t, pod)).collect();
            terms.anti_preferred =
                rules.preferred.iter().map(|w| (i64::from(w.weight), Term::of(&w.term, pod))).collect();
        }
        terms.spread = pod.spec.topology_spread_constraints.iter().map(|c| spread(c, pod)).collect();
        terms
    }

    /// Returns whether the pod has no rules about other pods.
    pub fn is_empty(&self) -> bool {
        self.required.is_empty()
            && self.preferred.is_empty()
            && self.anti_required.is_empty()
            && self.anti_preferred.is_empty()
            && self.spread.is_empty()
    }

    /// Returns every query with its topology key.
    pub(crate) fn uses(&self) -> impl Iterator<Item = (&Arc<Query>, &Str)> {
        let plain = self.required.iter().chain(&self.anti_required);
        let weighted = self.preferred.iter().chain(&self.anti_preferred).map(|(_, term)| term);
        let terms = plain.chain(weighted).map(|t| (&t.query, &t.key));
        terms.chain(self.spread.iter().map(|s| (&s.query, &s.key)))
    }
}

fn spread(constraint: &TopologySpreadConstraint, pod: &Pod) -> Spread {
    Spread {
        query: Query::new(vec![PodSelector::of_spread(constraint, pod)], true),
        key: constraint.topology_key.clone(),
        max_skew: constraint.max_skew.into(),
        hard: constraint.is_hard(),
        min_domains: constraint.min_domains.and_then(|n| usize::try_from(n).ok()).unwrap_or(1),
        honors_affinity: constraint.honors_affinity(),
        honors_taints: constraint.honors_taints(),
    }
}
