//! Topology spread constraints with `ScheduleAnyway`: prefers domains with fewer matching pods. The
//! more domains there are, the less each pod counts. Pods without constraints get default ones,
//! which `siblings` scores. Source of the rules: kube-scheduler
//! `plugins/podtopologyspread/scoring.go`.

use crate::scheduling::index::topology::logarithm;
use crate::scheduling::terms::Spread;
use crate::scheduling::{Basis, CycleInput, Demand, NodeInfo, PreparedScore, Score};

/// The `PodTopologySpread` score.
#[derive(Clone, Copy, Debug)]
pub struct PodTopologySpread;

impl Score for PodTopologySpread {
    fn name(&self) -> &'static str {
        "PodTopologySpread"
    }

    fn explain(&self) -> &'static str {
        "100 for the domain with the fewest matching pods, less for each additional pod"
    }

    fn basis(&self) -> Basis {
        Basis::Pods
    }

    fn concerns(&self, demand: &Demand) -> bool {
        demand.terms.spread.iter().any(|s| !s.hard)
    }

    fn begin<'a>(&'a self, input: &CycleInput<'a>) -> Option<Box<dyn PreparedScore + 'a>> {
        let soft: Vec<&Spread> = input.demand.terms.spread.iter().filter(|s| !s.hard).collect();
        if soft.is_empty() {
            return None;
        }
        let keys: Vec<_> = soft.iter().filter_map(|s| input.nodes.topology.domains(&s.key)).collect();
        let mut raw: Vec<Option<i64>> = vec![Some(0); input.nodes.infos.len()];
        for (spread, domains) in soft.iter().zip(&keys) {
            let count = input.nodes.topology.spread_counts(input.eligible, spread, &keys);
            let weight = logarithm(count.iter().flatten().count() + 2);
            for (node, sum) in (0..).zip(&mut raw) {
                let pods = domains.of(node).and_then(|domain| count[domain]);
                *sum = match (*sum, pods) {
                    (Some(sum), Some(pods)) => Some(sum + i64::from(pods) * weight + ((spread.max_skew - 1) << 10)),
                    // A node without the topology label has no score.
                    _ => None,
                };
            }
        }
        let min = raw.iter().flatten().min().copied()?;
        let max = raw.iter().flatten().max().copied()?;
        let score = |sum: Option<i64>| sum.map_or(0, |sum| if max == 0 { 100 } else { 100 * (max + min - sum) / max });
        Some(Box::new(Spreads(raw.into_iter().map(score).collect())))
    }
}

struct Spreads(Vec<i64>);

impl PreparedScore for Spreads {
    fn of(&self, node: &NodeInfo) -> i64 {
        self.0.get(node.index as usize).copied().unwrap_or(0)
    }
}
