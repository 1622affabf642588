//! Rejects nodes with too few free resources. Normally the node order skips nodes without enough
//! cpu, memory or pod capacity, and this filter only checks other resources.

use crate::scheduling::{Basis, Demand, Filter, NodeInfo, Reason};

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
        if !pod.need.fits(&node.free()) {
            return false;
        }
        if !pod.needs_untracked {
            return true;
        }
        let storage = node.allocatable.storage_bytes.saturating_sub(node.taken.allocated.storage_bytes);
        let enough = pod.request().storage_bytes <= 0 || pod.request().storage_bytes <= storage;
        enough
            && pod.request().extended.iter().all(|(name, amount)| {
                let allocatable = node.allocatable.extended.get(name).copied().unwrap_or(0);
                let taken = node.taken.allocated.extended.get(name).copied().unwrap_or(0);
                *amount <= 0 || *amount <= allocatable.saturating_sub(taken)
            })
    }

    fn explain(&self, pod: &Demand, node: &NodeInfo) -> Reason {
        let need = pod.need;
        let free = node.free();
        let short = [need.pods > free.pods, need.cpu > free.cpu, need.memory > free.memory];
        let known = MESSAGES[usize::from(short[0]) | usize::from(short[1]) << 1 | usize::from(short[2]) << 2];
        if !pod.needs_untracked {
            return if known.is_empty() { "Insufficient resources".into() } else { known.into() };
        }
        let others = node.taken.allocated.shortages(&node.allocatable, pod.request()).into_iter();
        let others = others.filter(|s| !["pods", "cpu", "memory"].contains(&s.resource.as_str()));
        let others = others.map(|s| format!("Insufficient {}", s.resource));
        let known = Some(known.to_owned()).filter(|known| !known.is_empty());
        known.into_iter().chain(others).collect::<Vec<_>>().join(", ").into()
    }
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
