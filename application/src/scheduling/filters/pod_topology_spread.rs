//! Topology spread constraints with `DoNotSchedule`: no domain may exceed the least filled one by
//! more than `maxSkew`. Source of the rules: kube-scheduler
//! `plugins/podtopologyspread/filtering.go`.

use crate::scheduling::index::topology::TopologyDomains;
use crate::scheduling::terms::Spread;
use crate::scheduling::{Basis, CycleInput, Demand, Filter, NodeInfo, PreparedFilter, Reason};

/// The `PodTopologySpread` filter.
#[derive(Clone, Copy, Debug)]
pub struct PodTopologySpread;

impl Filter for PodTopologySpread {
    fn name(&self) -> &'static str {
        "PodTopologySpread"
    }

    fn basis(&self) -> Basis {
        Basis::Pods
    }

    fn explain(&self, _: &Demand, _: &NodeInfo) -> Reason {
        "node(s) didn't match pod topology spread constraints".into()
    }

    fn concerns(&self, demand: &Demand) -> bool {
        demand.terms.spread.iter().any(|s| s.hard)
    }

    fn begin<'a>(&'a self, input: &CycleInput<'a>) -> Option<Box<dyn PreparedFilter + 'a>> {
        let hard: Vec<&Spread> = input.demand.terms.spread.iter().filter(|s| s.hard).collect();
        if hard.is_empty() {
            return None;
        }
        let keys: Vec<_> = hard.iter().filter_map(|s| input.nodes.topology.domains(&s.key)).collect();
        let rules = hard.iter().zip(&keys).map(|(spread, domains)| {
            let count = input.nodes.topology.spread_counts(input.eligible, spread, &keys);
            let counts = count.iter().flatten();
            let min = counts.clone().min().copied().unwrap_or(0);
            let min = if counts.count() < spread.min_domains { 0 } else { min };
            let self_match = i64::from(input.nodes.topology.matches(&spread.query, input.pod));
            Rule { spread, domains, max_count: spread.max_skew + i64::from(min) - self_match, count }
        });
        Some(Box::new(Rules(rules.collect())))
    }
}

struct Rule<'a> {
    spread: &'a Spread,
    domains: &'a TopologyDomains,
    /// Matching pods by domain; `None`: no node of the domain counts.
    count: Vec<Option<u32>>,
    /// Maximum number of matching pods that a domain may already have.
    max_count: i64,
}

struct Rules<'a>(Vec<Rule<'a>>);

impl PreparedFilter for Rules<'_> {
    fn passes(&self, node: &NodeInfo) -> bool {
        self.0.iter().all(|rule| {
            let domain = rule.domains.of(node.index);
            domain.is_some_and(|at| i64::from(rule.count[at].unwrap_or(0)) <= rule.max_count)
        })
    }

    fn explain(&self, node: &NodeInfo) -> Reason {
        let missing = self.0.iter().find(|rule| rule.domains.of(node.index).is_none());
        match missing {
            Some(rule) => {
                let key = &rule.spread.key;
                format!("node(s) didn't match pod topology spread constraints (missing required label {key})").into()
            }
            None => "node(s) didn't match pod topology spread constraints".into(),
        }
    }
}
