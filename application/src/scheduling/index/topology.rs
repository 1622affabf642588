//! Topology index: counts of matching pods per node for every query that pod affinity and spread
//! constraints use, and the topology domain of each node for every topology key. Updated with each
//! pod.

use crate::lookup::Lookup;
pub(crate) use crate::scheduling::terms::NamespaceLabels;
use crate::scheduling::terms::{Query, Spread, Term, Terms};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::{Map, Pod, Str};

/// Maximum number of queries. Above it all are dropped, and those in use are counted again.
const MAX_QUERIES: usize = 2048;

/// Domain of nodes without the topology label.
pub(crate) const NO_DOMAIN: u32 = u32::MAX;

/// Nodes that count for topology spread, by node index.
#[derive(Clone, Debug, Default)]
pub struct Eligible {
    /// True if the node matches the pod's node selector and affinity.
    pub(crate) affine: Vec<bool>,
    /// True if the pod tolerates the node's taints.
    pub(crate) tolerated: Vec<bool>,
}

/// Number of pods that match a query, in total and by node.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueryCounts {
    pub(crate) by_node: Vec<u32>,
    pub(crate) total: u32,
}

impl QueryCounts {
    fn add(&mut self, node: u32) {
        let at = node as usize;
        if self.by_node.len() <= at {
            self.by_node.resize(at + 1, 0);
        }
        self.by_node[at] += 1;
        self.total += 1;
    }

    fn subtract(&mut self, node: u32) {
        if let Some(count) = self.by_node.get_mut(node as usize).filter(|count| **count > 0) {
            *count -= 1;
            self.total -= 1;
        }
    }

    /// Returns the counts by domain.
    pub(crate) fn by_domain(&self, domains: &TopologyDomains) -> Vec<u32> {
        let mut sums = vec![0; domains.names.len()];
        for (count, domain) in
            self.by_node.iter().zip(&domains.of).filter(|(count, domain)| **count > 0 && **domain != NO_DOMAIN)
        {
            sums[*domain as usize] += count;
        }
        sums
    }
}

/// Topology domains: the values of one node label.
#[derive(Clone, Debug, Default)]
pub(crate) struct TopologyDomains {
    /// Domain by node index.
    pub(crate) of: Vec<u32>,
    pub(crate) names: Vec<Str>,
    by_name: BTreeMap<Str, u32>,
}

impl TopologyDomains {
    fn set(&mut self, node: u32, value: Option<&Str>) {
        let at = node as usize;
        if self.of.len() <= at {
            self.of.resize(at + 1, NO_DOMAIN);
        }
        self.of[at] = match value {
            None => NO_DOMAIN,
            Some(value) => *self.by_name.entry(value.clone()).or_insert_with(|| {
                self.names.push(value.clone());
                u32::try_from(self.names.len() - 1).unwrap_or(NO_DOMAIN)
            }),
        };
    }

    /// Returns the domain of a node, if it has the label.
    pub(crate) fn of(&self, node: u32) -> Option<usize> {
        self.of.get(node as usize).filter(|domain| **domain != NO_DOMAIN).map(|domain| *domain as usize)
    }
}

/// Effect of a placed pod's term on new pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TermEffect {
    /// Required anti-affinity.
    Forbid,
    /// Preference for the same domain, by weight; negative for anti-affinity.
    Prefer(i64),
}

/// A term of placed pods.
#[derive(Clone, Debug)]
pub(crate) struct PlacedTerm {
    pub(crate) term: Term,
    pub(crate) effect: TermEffect,
    pub(crate) counts: QueryCounts,
}

/// The topology index.
#[derive(Clone, Debug, Default)]
pub(crate) struct Topology {
    namespaces: NamespaceLabels,
    queries: Vec<(Arc<Query>, QueryCounts)>,
    by_hash: Lookup<u64, Vec<usize>>,
    placed: Vec<PlacedTerm>,
    domains: BTreeMap<Str, TopologyDomains>,
}

/// Weight of required affinity of placed pods: kube-scheduler's `hardPodAffinityWeight`.
const REQUIRED_WEIGHT: i64 = 1;

impl Topology {
    pub(crate) fn is_idle(&self) -> bool {
        self.queries.is_empty() && self.placed.is_empty()
    }

    /// Returns the counts of a query, if it is tracked.
    pub(crate) fn counts(&self, query: &Query) -> Option<&QueryCounts> {
        let list = self.by_hash.get(&query.hash)?;
        list.iter().map(|at| &self.queries[*at]).find(|(by_hash, _)| **by_hash == *query).map(|(_, counts)| counts)
    }

    pub(crate) fn domains(&self, key: &Str) -> Option<&TopologyDomains> {
        self.domains.get(key)
    }

    /// Returns the terms of placed pods that match this pod.
    pub(crate) fn terms_matching<'a>(&'a self, pod: &'a Pod) -> impl Iterator<Item = &'a PlacedTerm> {
        self.placed.iter().filter(|h| h.counts.total > 0 && h.term.query.matches(pod, &self.namespaces))
    }

    pub(crate) fn matches(&self, query: &Query, pod: &Pod) -> bool {
        query.matches(pod, &self.namespaces)
    }

    /// Sets or removes the labels of a namespace. Returns whether a query depends on them, so that
    /// all counts must be recomputed.
    pub(crate) fn put_namespace(&mut self, name: &Str, labels: Option<Map<Str>>) -> bool {
        let old = match labels.clone() {
            Some(labels) => self.namespaces.insert(name.clone(), labels),
            None => self.namespaces.remove(name),
        };
        old != labels && self.queries.iter().any(|(query, _)| query.all.iter().any(|s| s.reads_namespaces()))
    }

    /// Adds a pod to a node.
    pub(crate) fn add_pod(&mut self, node: u32, pod: &Pod, terms: &Terms) {
        for (query, counts) in &mut self.queries {
            if query.matches(pod, &self.namespaces) {
                counts.add(node);
            }
        }
        self.update_placed_terms(terms, |placed| placed.counts.add(node));
    }

    /// Removes a pod from a node.
    pub(crate) fn remove_pod(&mut self, node: u32, pod: &Pod, terms: &Terms) {
        for (query, counts) in &mut self.queries {
            if query.matches(pod, &self.namespaces) {
                counts.subtract(node);
            }
        }
        self.update_placed_terms(terms, |placed| placed.counts.subtract(node));
        if !terms.is_empty() {
            self.placed.retain(|placed| placed.counts.total > 0);
        }
    }

    fn update_placed_terms(&mut self, terms: &Terms, mut each: impl FnMut(&mut PlacedTerm)) {
        if terms.is_empty() {
            return;
        }
        let anti_required = terms.anti_required.iter().map(|t| (t, TermEffect::Forbid));
        let required = terms.required.iter().map(|t| (t, TermEffect::Prefer(REQUIRED_WEIGHT)));
        let preferred = terms.preferred.iter().map(|(w, t)| (t, TermEffect::Prefer(*w)));
        let anti_preferred = terms.anti_preferred.iter().map(|(w, t)| (t, TermEffect::Prefer(-*w)));
        for (term, effect) in anti_required.chain(required).chain(preferred).chain(anti_preferred) {
            let at = self.placed.iter().position(|h| h.effect == effect && h.term == *term).unwrap_or_else(|| {
                self.placed.push(PlacedTerm { term: term.clone(), effect, counts: QueryCounts::default() });
                self.placed.len() - 1
            });
            each(&mut self.placed[at]);
        }
    }

    /// Sets the labels of a node; `None`: it was removed.
    pub(crate) fn put_node(&mut self, node: u32, labels: Option<&Map<Str>>) {
        for (key, domains) in &mut self.domains {
            domains.set(node, labels.and_then(|l| l.get(key)));
        }
    }

    /// Returns whether terms use a query or topology key that is not tracked yet.
    pub(crate) fn is_new(&self, terms: &Terms) -> bool {
        let placed = self.placed.iter().map(|h| &h.term.key);
        terms.uses().any(|(query, key)| self.counts(query).is_none() || !self.domains.contains_key(key))
            || placed.into_iter().any(|key| !self.domains.contains_key(key))
    }

    /// Starts to track the queries and topology keys of terms. `pods` are all placed pods, `nodes`
    /// all nodes with their labels.
    pub(crate) fn track_terms<'a>(
        &mut self,
        terms: &Terms,
        pods: impl Iterator<Item = (u32, &'a Pod)> + Clone,
        nodes: impl Iterator<Item = (u32, &'a Map<Str>)> + Clone,
    ) {
        if self.queries.len() > MAX_QUERIES {
            self.queries.clear();
            self.by_hash.clear();
            self.domains.clear();
        }
        let placed: Vec<Str> = self.placed.iter().map(|h| h.term.key.clone()).collect();
        for key in terms.uses().map(|(_, key)| key.clone()).chain(placed) {
            self.domains.entry(key.clone()).or_insert_with(|| {
                let mut domains = TopologyDomains::default();
                nodes.clone().for_each(|(node, labels)| domains.set(node, labels.get(&key)));
                domains
            });
        }
        for (query, _) in terms.uses() {
            if self.counts(query).is_some() {
                continue;
            }
            let mut counts = QueryCounts::default();
            for (node, pod) in pods.clone() {
                if query.matches(pod, &self.namespaces) {
                    counts.add(node);
                }
            }
            self.queries.push((query.clone(), counts));
            let at = self.queries.len() - 1;
            match self.by_hash.get_mut(&query.hash) {
                Some(list) => list.push(at),
                None => {
                    self.by_hash.insert(query.hash, vec![at]);
                }
            }
        }
    }

    /// Returns the number of pods that a spread constraint counts in each domain; `None` for
    /// domains without a node that counts. `keys` are the domains of all constraints: a node counts
    /// only if it has all topology labels.
    pub(crate) fn spread_counts(
        &self,
        eligible: &Eligible,
        spread: &Spread,
        keys: &[&TopologyDomains],
    ) -> Vec<Option<u32>> {
        let Some(domains) = self.domains(&spread.key) else { return Vec::new() };
        let counts = self.counts(&spread.query);
        let mut count = vec![None; domains.names.len()];
        for (node, domain) in domains.of.iter().enumerate().filter(|(_, domain)| **domain != NO_DOMAIN) {
            let allowed = |list: &[bool], honored: bool| !honored || list.get(node).copied().unwrap_or(false);
            let is_eligible = allowed(&eligible.affine, spread.honors_affinity)
                && allowed(&eligible.tolerated, spread.honors_taints)
                && keys.iter().all(|p| p.of.get(node).is_some_and(|domain| *domain != NO_DOMAIN));
            if is_eligible {
                *count[*domain as usize].get_or_insert(0) +=
                    counts.and_then(|t| t.by_node.get(node)).copied().unwrap_or(0);
            }
        }
        count
    }

    /// Drops all queries. They are counted again when needed.
    pub(crate) fn clear_queries(&mut self) {
        self.queries.clear();
        self.by_hash.clear();
    }
}

/// Returns the binary logarithm in units of 1/1024, interpolated linearly between powers of two.
/// Integers give equal results on every machine.
pub(crate) fn logarithm(n: usize) -> i64 {
    let power = n.max(1).ilog2();
    let rest = ((n << 10) >> power) - (1 << 10);
    i64::from(power << 10) + i64::try_from(rest).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::logarithm;

    #[test]
    fn logarithms_grow() {
        assert_eq!((logarithm(1), logarithm(2), logarithm(4), logarithm(3)), (0, 1024, 2048, 1536));
        assert!((1..5000).all(|n| logarithm(n) <= logarithm(n + 1)));
    }
}
