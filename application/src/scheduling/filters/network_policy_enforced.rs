//! Keeps containers that a NetworkPolicy selects off the nodes that would not enforce it, and other selected
//! pods off the nodes that would not start them.

use crate::network::attachment::CONTAINER;
use crate::network::policy::{is_enforced_on, lacks_router};
use crate::scheduling::{Basis, Demand, Filter, NodeInfo, Reason};

/// The `NetworkPolicyEnforced` filter.
#[derive(Clone, Copy, Debug)]
pub struct NetworkPolicyEnforced;

impl Filter for NetworkPolicyEnforced {
    fn name(&self) -> &'static str {
        "NetworkPolicyEnforced"
    }

    fn basis(&self) -> Basis {
        Basis::Node
    }

    fn passes(&self, pod: &Demand, node: &NodeInfo) -> bool {
        if !pod.is_isolated {
            return true;
        }
        let Some(node) = node.node.as_deref() else { return false };
        if pod.handler == CONTAINER { is_enforced_on(node) } else { !lacks_router(node) }
    }

    fn explain(&self, _: &Demand, _: &NodeInfo) -> Reason {
        "node(s) didn't enforce the pod's NetworkPolicy (the condition PodNetwork is not True)".into()
    }
}
