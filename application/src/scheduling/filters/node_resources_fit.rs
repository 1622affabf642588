//! Rejects nodes with too few free resources. Normally the node order skips nodes without enough
//! cpu, memory or pod capacity, and this filter only checks other resources.

use crate::scheduling::{Basis, Demand, Filter, GPU, GPU_MILLI, NodeInfo, Reason};
use steersman_domain::ledger::Resources;

/// The `NodeResourcesFit` filter.
#[derive(Clone, Copy, Debug)]
pub struct NodeResourcesFit;

/// Name of the filter that the node order stands in for.
pub(in crate::scheduling) const NAME: &str = "NodeResourcesFit";

impl Filter for NodeResourcesFit {
    fn name(&self) -> &'static str {
        NAME
    }

    fn basis(&self) -> Basis {
        Basis::Room
    }

    fn passes(&self, pod: &Demand, node: &NodeInfo) -> bool {
        pod.need.fits(&node.free()) && (!pod.needs_untracked || untracked_shortages(pod, node).next().is_none())
    }

    fn explain(&self, pod: &Demand, node: &NodeInfo) -> Reason {
        let need = pod.need;
        let free = node.free();
        let short = [need.pods > free.pods, need.cpu > free.cpu, need.memory > free.memory];
        let known = MESSAGES[usize::from(short[0]) | usize::from(short[1]) << 1 | usize::from(short[2]) << 2];
        if !pod.needs_untracked {
            return if known.is_empty() { "Insufficient resources".into() } else { known.into() };
        }
        let mut reason = Reason::from(known);
        for resource in untracked_shortages(pod, node) {
            reason = [&*reason, if reason.is_empty() { "" } else { ", " }, "Insufficient ", resource].concat().into();
        }
        reason
    }
}

/// Returns the resources besides cpu, memory and pods of which the node has too little.
fn untracked_shortages<'a>(pod: &'a Demand, node: &'a NodeInfo) -> impl Iterator<Item = &'a str> {
    let allocatable = &node.allocatable;
    let taken = &node.taken.allocated;
    let storage = allocatable.storage_bytes.saturating_sub(taken.storage_bytes);
    let extended = pod.request().extended.iter().map(|(name, amount)| {
        let of = |resources: &Resources| resources.extended.get(name).copied().unwrap_or(0);
        let free = match name.as_str() {
            // The same amounts, without the cache misses of two maps.
            GPU => node.gpus().free.whole,
            GPU_MILLI => node.gpus().free.milli,
            _ => of(allocatable).saturating_sub(of(taken)),
        };
        (name.as_str(), *amount, free)
    });
    let all = [("ephemeral-storage", pod.request().storage_bytes, storage)].into_iter().chain(extended);
    all.filter(|(_, amount, free)| *amount > 0 && amount > free).map(|(name, ..)| name)
}

/// Messages by bit set of the missing resources: pods 1, cpu 2, memory 4.
const MESSAGES: [&str; 8] = [
    "",
    "Too many pods",
    "Insufficient cpu",
    "Too many pods, Insufficient cpu",
    "Insufficient memory",
    "Too many pods, Insufficient memory",
    "Insufficient cpu, Insufficient memory",
    "Too many pods, Insufficient cpu, Insufficient memory",
];
