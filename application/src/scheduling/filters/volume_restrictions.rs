//! A `ReadWriteOncePod` claim is used by one pod at a time. Source of the rule and message:
//! kube-scheduler `plugins/volumerestrictions`.

use crate::scheduling::{Basis, CycleInput, Demand, Filter, NodeInfo, PreparedFilter, Reason};

const MESSAGE: &str = "node has pod using PersistentVolumeClaim with the same name and ReadWriteOncePod access mode";

/// The `VolumeRestrictions` filter.
#[derive(Clone, Copy, Debug)]
pub struct VolumeRestrictions;

impl Filter for VolumeRestrictions {
    fn name(&self) -> &'static str {
        "VolumeRestrictions"
    }

    fn basis(&self) -> Basis {
        Basis::Pods
    }

    fn explain(&self, _: &Demand, _: &NodeInfo) -> Reason {
        MESSAGE.into()
    }

    fn concerns(&self, demand: &Demand) -> bool {
        demand.load.has_claims
    }

    fn begin<'a>(&'a self, input: &CycleInput<'a>) -> Option<Box<dyn PreparedFilter + 'a>> {
        let conflicts =
            if input.demand.load.has_claims { input.nodes.volumes.nodes_in_conflict(input.pod) } else { Vec::new() };
        (!conflicts.is_empty()).then(|| -> Box<dyn PreparedFilter + 'a> { Box::new(ConflictingNodes(conflicts)) })
    }
}

/// Nodes with pods that use an exclusive claim of this pod.
struct ConflictingNodes(Vec<u32>);

impl PreparedFilter for ConflictingNodes {
    fn passes(&self, _: &NodeInfo) -> bool {
        false
    }

    fn explain(&self, _: &NodeInfo) -> Reason {
        MESSAGE.into()
    }

    fn is_final(&self, node: &NodeInfo) -> bool {
        self.0.iter().any(|at| *at != node.index)
    }
}
