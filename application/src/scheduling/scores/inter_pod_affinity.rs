//! Preferred affinity and anti-affinity between pods, by weight: of the pod itself and of placed
//! pods. Required affinity of a placed pod to this one counts with weight 1. Source of the rules:
//! kube-scheduler `plugins/interpodaffinity/scoring.go`.

use super::share::range;
use crate::scheduling::index::topology::{QueryCounts, TermEffect};
use crate::scheduling::terms::Term;
use crate::scheduling::{Basis, CycleInput, Demand, NodeInfo, PreparedScore, Score};

/// The `InterPodAffinity` score.
#[derive(Clone, Copy, Debug)]
pub struct InterPodAffinity;

impl Score for InterPodAffinity {
    fn name(&self) -> &'static str {
        "InterPodAffinity"
    }

    fn explain(&self) -> &'static str {
        "sum of the weights of matching pod affinity preferences, scaled between the lowest and the highest node"
    }

    fn basis(&self) -> Basis {
        Basis::Pods
    }

    fn concerns(&self, demand: &Demand) -> bool {
        !demand.terms.preferred.is_empty() || !demand.terms.anti_preferred.is_empty()
    }

    fn begin<'a>(&'a self, input: &CycleInput<'a>) -> Option<Box<dyn PreparedScore + 'a>> {
        let terms = &input.demand.terms;
        let topology = &input.nodes.topology;
        let placed: Vec<_> =
            topology.terms_matching(input.pod).filter(|h| matches!(h.effect, TermEffect::Prefer(_))).collect();
        if terms.preferred.is_empty() && terms.anti_preferred.is_empty() && placed.is_empty() {
            return None;
        }
        let mut raw = vec![0_i64; input.nodes.infos.len()];
        let mut weigh = |term: &Term, counts: Option<&QueryCounts>, weight: i64| {
            let (Some(counts), Some(domains)) = (counts, topology.domains(&term.key)) else { return };
            let count = counts.by_domain(domains);
            for (node, sum) in (0..).zip(&mut raw) {
                if let Some(domain) = domains.of(node) {
                    *sum += weight * i64::from(count[domain]);
                }
            }
        };
        for (weight, term) in &terms.preferred {
            weigh(term, topology.counts(&term.query), *weight);
        }
        for (weight, term) in &terms.anti_preferred {
            weigh(term, topology.counts(&term.query), -weight);
        }
        for placed in placed {
            if let TermEffect::Prefer(weight) = placed.effect {
                weigh(&placed.term, Some(&placed.counts), weight);
            }
        }
        // If all nodes have the same value, the score does not apply.
        let values = input.nodes.infos.iter().zip(&raw).filter(|(info, _)| info.node.is_some()).map(|(_, raw)| *raw);
        let (min, max) = range(values)?;
        raw.iter_mut().for_each(|value| *value = 100 * (*value - min) / (max - min));
        Some(Box::new(Weights(raw)))
    }
}

struct Weights(Vec<i64>);

impl PreparedScore for Weights {
    fn of(&self, node: &NodeInfo) -> i64 {
        self.0.get(node.index as usize).copied().unwrap_or(0)
    }
}
