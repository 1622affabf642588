//! Nodes that count for topology spread: those that the pod may use at all, by node affinity and by
//! taints.

use super::demand::Demand;
use super::filters;
use super::index::node_info::NodeInfo;
use super::index::topology::Eligible;
use super::plugin::Filter;

/// Returns the nodes that count for topology spread of pods of a demand.
pub(super) fn eligible(demand: &Demand, infos: &[NodeInfo]) -> Eligible {
    let run_filter = |filter: &dyn Filter| infos.iter().map(|i| i.node.is_some() && filter.passes(demand, i)).collect();
    Eligible {
        affine: run_filter(&filters::NodeAffinity),
        tolerated: infos
            .iter()
            .map(|i| filters::TaintToleration.passes(demand, i) && filters::NodeUnschedulable.passes(demand, i))
            .collect(),
    }
}
