//! A CSI driver provides a limited number of volumes on a node, which its CSINode states, and may ask that pods go
//! only where it has registered. Source of the rules and messages: kube-scheduler `plugins/nodevolumelimits`.

use crate::scheduling::index::volumes::DriverVolume;
use crate::scheduling::{Basis, CycleInput, Demand, Filter, NodeInfo, Nodes, PreparedFilter, Reason};
use std::collections::BTreeSet;
use steersman_domain::Str;

const MESSAGE: &str = "node(s) exceed max volume count";

/// The `NodeVolumeLimits` filter.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeVolumeLimits;

impl Filter for NodeVolumeLimits {
    fn name(&self) -> &'static str {
        "NodeVolumeLimits"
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
        let nodes = input.nodes;
        if !input.demand.load.has_claims || !nodes.volumes.drivers.has_limits() {
            return None;
        }
        Some(Box::new(NeededVolumes { nodes, needed: nodes.volumes.of_drivers(input.pod) }))
    }
}

struct NeededVolumes<'a> {
    nodes: &'a Nodes,
    needed: BTreeSet<DriverVolume>,
}

impl NeededVolumes<'_> {
    fn missing_driver(&self, node: &NodeInfo) -> Option<&Str> {
        let mut drivers = self.needed.iter().map(|volume| &volume.driver);
        drivers.find(|driver| self.nodes.volumes.drivers.is_missing(driver, &node.name))
    }
}

impl PreparedFilter for NeededVolumes<'_> {
    fn passes(&self, node: &NodeInfo) -> bool {
        if self.missing_driver(node).is_some() {
            return false;
        }
        let volumes = &self.nodes.volumes;
        let Some(limits) = volumes.drivers.limits(&node.name) else { return true };
        let pods = node.pods.iter().filter_map(|slot| self.nodes.pod_in(*slot));
        let present: BTreeSet<DriverVolume> = pods.flat_map(|pod| volumes.of_drivers(pod)).collect();
        limits.iter().all(|(driver, limit)| {
            let new = self.needed.difference(&present).filter(|volume| volume.driver == *driver).count();
            new == 0 || new + present.iter().filter(|volume| volume.driver == *driver).count() <= *limit
        })
    }

    fn explain(&self, node: &NodeInfo) -> Reason {
        match self.missing_driver(node) {
            Some(driver) => format!("{driver} CSI driver is not installed on the node").into(),
            None => MESSAGE.into(),
        }
    }

    /// Preemption does not choose its victims by their volumes.
    fn is_final(&self, node: &NodeInfo) -> bool {
        !self.passes(node)
    }
}
