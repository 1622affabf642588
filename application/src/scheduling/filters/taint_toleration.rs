//! Rejects nodes with taints that the pod does not tolerate.

use super::node_unschedulable::CORDON;
use crate::scheduling::{Basis, Demand, Filter, NodeInfo, Reason};
use steersman_domain::Taint;

/// The `TaintToleration` filter.
#[derive(Clone, Copy, Debug)]
pub struct TaintToleration;

/// Returns the first taint that the pod does not tolerate. Cordons are left to `NodeUnschedulable`.
fn untolerated_taint<'a>(pod: &Demand, node: &'a NodeInfo) -> Option<&'a Taint> {
    let taints = node.node.iter().flat_map(|n| &n.spec.taints).filter(|t| t.key != CORDON);
    taints
        .filter(|t| t.effect == "NoSchedule" || t.effect == "NoExecute")
        .find(|taint| !pod.tolerations.iter().any(|t| t.tolerates(taint)))
}

impl Filter for TaintToleration {
    fn name(&self) -> &'static str {
        "TaintToleration"
    }

    fn basis(&self) -> Basis {
        Basis::Node
    }

    fn passes(&self, pod: &Demand, node: &NodeInfo) -> bool {
        untolerated_taint(pod, node).is_none()
    }

    fn explain(&self, pod: &Demand, node: &NodeInfo) -> Reason {
        match untolerated_taint(pod, node) {
            Some(t) if t.value.is_empty() => format!("node(s) had untolerated taint {{{}: }}", t.key).into(),
            Some(t) => format!("node(s) had untolerated taint {{{}: {}}}", t.key, t.value).into(),
            None => "node(s) had untolerated taints".into(),
        }
    }
}
