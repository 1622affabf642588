//! Required affinity and anti-affinity between pods: of the pod itself and of placed pods. Source
//! of the rules: kube-scheduler `plugins/interpodaffinity/filtering.go`.

use crate::scheduling::index::topology::{QueryCounts, TermEffect, TopologyDomains};
use crate::scheduling::terms::Term;
use crate::scheduling::{Basis, CycleInput, Demand, Filter, NodeInfo, Nodes, PreparedFilter, Reason};

/// The `InterPodAffinity` filter.
#[derive(Clone, Copy, Debug)]
pub struct InterPodAffinity;

impl Filter for InterPodAffinity {
    fn name(&self) -> &'static str {
        "InterPodAffinity"
    }

    fn basis(&self) -> Basis {
        Basis::Pods
    }

    fn explain(&self, _: &Demand, _: &NodeInfo) -> Reason {
        "node(s) didn't match pod affinity rules".into()
    }

    fn concerns(&self, demand: &Demand) -> bool {
        !demand.terms.required.is_empty() || !demand.terms.anti_required.is_empty()
    }

    fn begin<'a>(&'a self, input: &CycleInput<'a>) -> Option<Box<dyn PreparedFilter + 'a>> {
        let terms = &input.demand.terms;
        let topology = &input.nodes.topology;
        let existing_anti: Vec<TermCounts<'a>> = topology
            .terms_matching(input.pod)
            .filter(|h| h.effect == TermEffect::Forbid)
            .filter_map(|h| TermCounts::new(input.nodes, &h.term, &h.counts))
            .collect();
        if existing_anti.is_empty() && terms.required.is_empty() && terms.anti_required.is_empty() {
            return None;
        }
        let counted =
            |term: &'a Term| topology.counts(&term.query).and_then(|counts| TermCounts::new(input.nodes, term, counts));
        let required: Vec<TermCounts<'a>> = terms.required.iter().filter_map(counted).collect();
        // The first pod of a group with affinity to itself has no match yet.
        let no_match = terms.required.first().is_some_and(|t| topology.counts(&t.query).is_none_or(|t| t.total == 0));
        let first = no_match && terms.required.iter().all(|t| topology.matches(&t.query, input.pod));
        Some(Box::new(Rules {
            existing_anti,
            required,
            first,
            required_count: terms.required.len(),
            anti: terms.anti_required.iter().filter_map(counted).collect(),
        }))
    }
}

/// A term with the number of matching pods per topology domain.
struct TermCounts<'a> {
    domains: &'a TopologyDomains,
    count: Vec<u32>,
}

impl<'a> TermCounts<'a> {
    fn new(nodes: &'a Nodes, term: &'a Term, counts: &QueryCounts) -> Option<Self> {
        let domains = nodes.topology.domains(&term.key)?;
        Some(TermCounts { domains, count: counts.by_domain(domains) })
    }

    /// Returns the number of matching pods in the domain of a node; `None`: the node lacks the
    /// topology label.
    fn at(&self, node: u32) -> Option<u32> {
        self.domains.of(node).map(|domain| self.count.get(domain).copied().unwrap_or(0))
    }
}

struct Rules<'a> {
    existing_anti: Vec<TermCounts<'a>>,
    required: Vec<TermCounts<'a>>,
    /// True if the pod is the first of a group with affinity to itself.
    first: bool,
    /// Number of required terms.
    required_count: usize,
    anti: Vec<TermCounts<'a>>,
}

impl Rules<'_> {
    fn has_affinity(&self, node: u32) -> bool {
        self.required.len() == self.required_count
            && self.required.iter().all(|c| c.at(node).is_some_and(|count| count > 0 || self.first))
    }

    fn has_no_match(list: &[TermCounts<'_>], node: u32) -> bool {
        list.iter().all(|c| c.at(node).is_none_or(|count| count == 0))
    }
}

impl PreparedFilter for Rules<'_> {
    fn passes(&self, node: &NodeInfo) -> bool {
        Rules::has_no_match(&self.existing_anti, node.index)
            && Rules::has_no_match(&self.anti, node.index)
            && self.has_affinity(node.index)
    }

    fn explain(&self, node: &NodeInfo) -> Reason {
        if !self.has_affinity(node.index) {
            "node(s) didn't match pod affinity rules".into()
        } else if !Rules::has_no_match(&self.anti, node.index) {
            "node(s) didn't match pod anti-affinity rules".into()
        } else {
            "node(s) didn't satisfy existing pods anti-affinity rules".into()
        }
    }
}
