//! Prefers nodes with local volumes that suit the claims of the pod: the less capacity is wasted,
//! the better. Nodes that would have to provision volumes come last. Source of the formula:
//! kube-scheduler `plugins/volumebinding/scorer.go`.

use crate::scheduling::index::volumes::VolumeRequirements;
use crate::scheduling::{Basis, CycleInput, Demand, NodeInfo, PreparedScore, Score};

/// The `VolumeLocality` score.
#[derive(Clone, Copy, Debug)]
pub struct VolumeLocality;

impl Score for VolumeLocality {
    fn name(&self) -> &'static str {
        "VolumeLocality"
    }

    fn explain(&self) -> &'static str {
        "share of the local volumes' capacity that the pod's claims would use, in percent; 0 if volumes must be \
            provisioned"
    }

    fn basis(&self) -> Basis {
        Basis::Pods
    }

    fn concerns(&self, demand: &Demand) -> bool {
        demand.load.has_claims
    }

    fn begin<'a>(&'a self, input: &CycleInput<'a>) -> Option<Box<dyn PreparedScore + 'a>> {
        let required = if input.demand.load.has_claims { input.nodes.volumes.requirements(input.pod) } else { None };
        required
            .filter(VolumeRequirements::affects_score)
            .map(|required| -> Box<dyn PreparedScore + 'a> { Box::new(required) })
    }
}

impl PreparedScore for VolumeRequirements<'_> {
    fn of(&self, node: &NodeInfo) -> i64 {
        self.utilization(node)
    }
}
