//! Computes why a pod is unschedulable: the reasons of all nodes, counted, and in full for some
//! nodes.

use super::{Attempt, MAX_VERDICTS};
use crate::scheduling::cycle::ActiveFilter;
use crate::scheduling::index::demands::Failure;
use crate::scheduling::index::node_info::NodeInfo;
use crate::scheduling::index::nodes::Nodes;
use crate::scheduling::plugin::{Basis, CycleInput};
use crate::scheduling::summary::RejectionCounts;
use steersman_domain::ports::{NodeVerdict, NodeVerdicts, Scores};

impl Attempt<'_> {
    /// Evaluates all nodes. Does not check whether preemption would help.
    pub(super) fn diagnose(&self, nodes: &mut Nodes) -> Box<Failure> {
        let class = self.take_class(nodes);
        let eligible = self.eligible(nodes);
        let input = CycleInput { pod: self.pod, demand: self.demand, nodes, eligible: &eligible };
        let cycle = self.prepare(&input);
        // The node filters are known to pass for feasible nodes of the class.
        let filters: Vec<ActiveFilter<'_>> =
            cycle.active_filters(|f| f.basis() == Basis::Room && f.concerns(self.demand)).collect();
        let reject = |info: &NodeInfo| match class.is_feasible(info.index) {
            false => cycle.rejection(info),
            true => cycle.reject(filters.iter().copied(), info),
        };
        let mut counts = RejectionCounts::default();
        for info in nodes.infos.iter().filter(|info| info.node.is_some()) {
            counts.count(reject(info).as_ref());
        }
        let rejected = nodes.iter().filter_map(|(_, info)| {
            let rejected = Some(reject(info)?);
            Some(NodeVerdict { node: info.name.clone(), rejected, scores: Scores::default(), total: 0 })
        });
        let failure = Failure {
            summary: counts.summary(self.demand, self.context),
            verdicts: NodeVerdicts::each(rejected.take(MAX_VERDICTS).collect()),
            is_unresolvable: false,
            at: self.changes(nodes),
        };
        drop(filters);
        drop(cycle);
        self.put_class(nodes, class);
        Box::new(failure)
    }
}
