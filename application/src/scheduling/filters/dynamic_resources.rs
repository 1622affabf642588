//! Rejects every node for a pod with `resourceClaims`, since no devices are allocated that way.

use crate::sandbox::claims_devices;
use crate::scheduling::{Basis, CycleInput, Demand, Filter, NodeInfo, PreparedFilter, Reason};

const MESSAGE: &str = "node(s) cannot allocate the devices of resourceClaims";

/// The `DynamicResources` filter.
#[derive(Clone, Copy, Debug)]
pub(super) struct DynamicResources;

impl Filter for DynamicResources {
    fn name(&self) -> &'static str {
        "DynamicResources"
    }

    /// Only a prepared filter can rule out a preemption.
    fn basis(&self) -> Basis {
        Basis::Pods
    }

    fn explain(&self, _: &Demand, _: &NodeInfo) -> Reason {
        MESSAGE.into()
    }

    fn concerns(&self, demand: &Demand) -> bool {
        claims_devices(&demand.pod)
    }

    fn begin<'a>(&'a self, input: &CycleInput<'a>) -> Option<Box<dyn PreparedFilter + 'a>> {
        if claims_devices(input.pod) { Some(Box::new(NoNode)) } else { None }
    }
}

struct NoNode;

impl PreparedFilter for NoNode {
    fn passes(&self, _: &NodeInfo) -> bool {
        false
    }

    fn explain(&self, _: &NodeInfo) -> Reason {
        MESSAGE.into()
    }

    fn is_final(&self, _: &NodeInfo) -> bool {
        true
    }
}
