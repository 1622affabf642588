//! Keeps containers that a NetworkPolicy selects off the nodes that would not enforce it.

use crate::network::policy::is_enforced_on;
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
        !pod.is_isolated || node.node.as_deref().is_some_and(is_enforced_on)
    }

    fn explain(&self, _: &Demand, _: &NodeInfo) -> Reason {
        "node(s) didn't enforce the pod's NetworkPolicy (the condition PodNetwork is not True)".into()
    }
}
