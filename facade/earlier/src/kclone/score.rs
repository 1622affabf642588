//! The placement rule of kclone: the node with the most free `cores × 1000 + MB`; among equals, the
//! one that was added first.

use std::collections::BTreeMap;
use steersman_core::Scheduling;
use steersman_core::application::scheduling::{
    Basis, CycleInput, NodeInfo, PreparedScore, Profile, ProfileError, Score,
};
use steersman_core::domain::Str;

/// Bytes per MB in the conversion of kclone's nodes and pods.
pub(super) const MEGABYTE: i64 = 1 << 20;

/// Scores nodes by the module's rule. Node names must sort in the order in which the nodes were
/// added.
#[derive(Debug, Clone, Copy)]
struct MostFree;

/// The nodes with enough capacity and their scores: 100 for the best, one less for each further
/// node.
struct Ranks(BTreeMap<Str, i64>);

fn free(node: &NodeInfo) -> (i64, i64) {
    let all = &node.allocatable;
    let taken = &node.taken.allocated;
    (all.cpu_milli - taken.cpu_milli, all.memory_bytes - taken.memory_bytes)
}

impl Score for MostFree {
    fn name(&self) -> &'static str {
        "MostFree"
    }

    fn explain(&self) -> &'static str {
        "the rank of the node by free cores × 1000 + MB, down from 100"
    }

    fn basis(&self) -> Basis {
        Basis::Pods
    }

    fn begin<'a>(&'a self, input: &CycleInput<'a>) -> Option<Box<dyn PreparedScore + 'a>> {
        let request = input.demand.request();
        let fits = |info: &NodeInfo| free(info).0 >= request.cpu_milli && free(info).1 >= request.memory_bytes;
        let feasible = input.nodes.iter().filter(|(node, info)| node.spec.taints.is_empty() && fits(info));
        let mut ranked: Vec<(i64, &Str)> =
            feasible.map(|(_, info)| (-(free(info).0 + free(info).1 / MEGABYTE), &info.name)).collect();
        ranked.sort_unstable();
        Some(Box::new(Ranks(
            ranked.into_iter().zip((0..=100).rev()).map(|((_, name), rank)| (name.clone(), rank)).collect(),
        )))
    }
}

impl PreparedScore for Ranks {
    fn of(&self, node: &NodeInfo) -> i64 {
        self.0.get(&node.name).copied().unwrap_or(0)
    }
}

/// Returns the built-in scheduler with this rule as its only score.
pub(super) fn scheduling() -> Result<Scheduling, ProfileError> {
    let mut profile = Profile::packing("default-scheduler");
    let others: Vec<&str> = profile.scores().iter().map(|(score, _)| score.name()).collect();
    for other in others {
        profile = profile.weight(other, 0)?;
    }
    Scheduling::default().profile(profile.score(std::sync::Arc::new(MostFree), 1)?)
}
