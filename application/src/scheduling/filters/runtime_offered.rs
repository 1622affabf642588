//! Rejects nodes that do not offer the runtime of the pod.

use crate::scheduling::runtime_classes::implies_default_runtime;
use crate::scheduling::{Basis, Demand, Filter, NodeInfo, Reason};

/// The `RuntimeOffered` filter.
#[derive(Clone, Copy, Debug)]
pub struct RuntimeOffered;

impl Filter for RuntimeOffered {
    fn name(&self) -> &'static str {
        "RuntimeOffered"
    }

    fn basis(&self) -> Basis {
        Basis::Node
    }

    fn passes(&self, pod: &Demand, node: &NodeInfo) -> bool {
        let Some(node) = &node.node else { return false };
        node.offers_runtime(&pod.handler) || pod.has_default_runtime && implies_default_runtime(node)
    }

    fn explain(&self, pod: &Demand, _: &NodeInfo) -> Reason {
        format!("node(s) didn't offer the runtime {:?}", pod.handler).into()
    }
}
