//! Persistent volume claims of the pod. Bound volumes must be reachable from the node. Claims with
//! `WaitForFirstConsumer` need an available or a provisionable volume there. Source of the rules
//! and messages: kube-scheduler `plugins/volumebinding`.

use crate::scheduling::index::volumes::VolumeRequirements;
use crate::scheduling::{Basis, CycleInput, Demand, Filter, NodeInfo, Nodes, PreparedFilter, Reason};
use steersman_domain::Pod;

/// The `VolumeBinding` filter.
#[derive(Clone, Copy, Debug)]
pub struct VolumeBinding;

impl VolumeBinding {
    /// Returns why an unplaced pod cannot get its volumes on a node, or `None` if it can.
    pub fn obstacle(nodes: &Nodes, pod: &Pod, node: &str) -> Option<Reason> {
        let required = nodes.volumes.requirements(pod)?;
        let node = nodes.get(node)?;
        if required.passes(node) { None } else { Some(required.explain(node)) }
    }
}

impl Filter for VolumeBinding {
    fn name(&self) -> &'static str {
        "VolumeBinding"
    }

    fn basis(&self) -> Basis {
        Basis::Pods
    }

    fn explain(&self, _: &Demand, _: &NodeInfo) -> Reason {
        "node(s) had volume node affinity conflict".into()
    }

    fn concerns(&self, demand: &Demand) -> bool {
        demand.load.has_claims
    }

    fn begin<'a>(&'a self, input: &CycleInput<'a>) -> Option<Box<dyn PreparedFilter + 'a>> {
        let required = if input.demand.load.has_claims { input.nodes.volumes.requirements(input.pod) } else { None };
        required.map(|required| -> Box<dyn PreparedFilter + 'a> { Box::new(required) })
    }
}

impl PreparedFilter for VolumeRequirements<'_> {
    fn passes(&self, node: &NodeInfo) -> bool {
        self.obstacle.is_none() && self.is_reachable(node) && self.can_bind(node) && self.has_room(node)
    }

    fn explain(&self, node: &NodeInfo) -> Reason {
        match &self.obstacle {
            Some(reason) => reason.clone().into(),
            None if !self.is_reachable(node) => "node(s) had volume node affinity conflict".into(),
            None if self.can_bind(node) => "node(s) did not have enough free storage".into(),
            None => "node(s) didn't find available persistent volumes to bind".into(),
        }
    }

    fn is_final(&self, node: &NodeInfo) -> bool {
        !self.passes(node)
    }
}
