//! The result of a scheduling pass, and the grouping of its writes.

use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::Write;
use steersman_application::scheduling::Nodes;
use steersman_domain::ports::{Decision, Placement};
use steersman_domain::{Key, Pod, Resource as _};

/// One pass: decisions and the writes that execute them.
#[derive(Debug)]
pub struct Pass {
    /// Each pod with its node, or why it is unschedulable.
    pub decisions: Vec<Decision>,
    /// Independent writes, binds first.
    pub writes: Vec<Write>,
    /// Indexes of the decisions whose binds come first in `writes`.
    pub(super) bound: Vec<usize>,
    /// Indexes of decisions that are executed atomically, by group: the pods of a complete gang, or
    /// a pod whose claims are bound with it.
    pub groups: Vec<Vec<usize>>,
    /// Start time, by the monotonic clock.
    pub(super) started_at: Duration,
    /// Preempted pods: index of the deletion in `writes`, key, and preemptor.
    pub(super) victims: Vec<(usize, Key, Arc<Pod>)>,
}

impl Pass {
    /// Returns the binds of some decisions.
    pub(super) fn binds(&self, decisions: &[usize]) -> Vec<Write> {
        decisions.iter().filter_map(|at| self.decisions.get(*at)).filter_map(bind).collect()
    }
}

pub(super) fn bind(decision: &Decision) -> Option<Write> {
    let Placement::Node(node) = &decision.placement else { return None };
    let pod = &decision.pod;
    Some(Write::Bind { pod: pod.key(), uid: pod.metadata.uid.clone(), node: node.clone() })
}

/// The writes of a group of decisions.
#[derive(Debug)]
pub enum Group {
    /// Binds in the order of the decisions, then the writes for their volumes; all or nothing.
    Together(Vec<Write>),
    /// The pods wait for an external provisioner: writes that request the volumes and update the
    /// pods.
    Waits(Vec<Write>),
}

/// Returns the decisions to bind individually, and those to execute in groups.
pub(super) fn group_decisions(decisions: &[Decision], nodes: &Nodes) -> (Vec<usize>, Vec<Vec<usize>>) {
    let mut singles = Vec::new();
    let mut groups = Vec::<Vec<usize>>::new();
    let mut last = None;
    for (at, decision) in decisions.iter().enumerate() {
        if !matches!(decision.placement, Placement::Node(_)) {
            continue;
        }
        match decision.pod.gang() {
            None if nodes.has_unbound_volumes(&decision.pod) => {
                groups.push(vec![at]);
                last = None;
            }
            None => singles.push(at),
            Some(gang) => {
                let name = (gang.namespace, gang.name);
                match groups.last_mut().filter(|_| last == Some(name)) {
                    Some(members) => members.push(at),
                    None => groups.push(vec![at]),
                }
                last = Some(name);
            }
        }
    }
    (singles, groups)
}
