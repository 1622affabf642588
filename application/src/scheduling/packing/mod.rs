//! Scores that keep room for the pods that will probably arrive next, judged by those that have arrived.
//!
//! `gradient` is the published method, and `look_ahead` the better and faster one (ADR 0044). Unlike other scores,
//! they also choose the GPU for a share.

mod gradient;
mod look_ahead;

use super::gpus::Device;
use super::index::mix::{Mix, Shape};
use super::{Demand, NodeInfo};
use gradient::Gradient;
use look_ahead::LookAhead;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

/// A method of packing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Gradient,
    LookAhead,
}

/// The verdict of a packer on a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rating {
    /// From 0 to 100.
    pub(super) points: i64,
    /// Decides between equal totals: lower is better.
    pub(super) cost: i64,
    /// The GPU for the pod's share.
    pub(super) device: Option<Device>,
}

/// A rater of nodes, learned from the mix of pods.
pub(super) trait Packer: std::fmt::Debug + Send + Sync + RefUnwindSafe {
    /// Rates a feasible node.
    fn rate(&self, pod: &Demand, node: &NodeInfo) -> Rating;

    /// Returns how much a share lowers the worth of a device with `free` thousandths. `None`: the packer rates all
    /// nodes, not a sample.
    fn device_cost(&self, _free: i64, _milli: i64) -> Option<i64> {
        None
    }
}

/// The mix of pods, and the packers that were derived from it.
#[derive(Clone, Debug, Default)]
pub(super) struct Packers {
    pub(super) mix: Mix,
    by_method: [Option<Arc<dyn Packer>>; 2],
    arrived: usize,
    /// The number of arrived pods at which the packers are outdated.
    due: usize,
}

impl Packers {
    /// Learning reads all nodes, so a cluster learns after a pod for every few of them.
    const NODES_PER_POD: usize = 2;
    const MIN_INTERVAL: usize = 16;

    /// Records a new pod in a cluster with this number of nodes.
    pub(super) fn observe(&mut self, shape: Shape, nodes: usize) {
        self.mix.add(shape);
        self.arrived += 1;
        if self.arrived >= self.due {
            self.due = self.arrived + self.arrived.min(Self::MIN_INTERVAL.max(nodes / Self::NODES_PER_POD));
            self.by_method = Default::default();
        }
    }

    pub(super) fn get(&mut self, method: Method, nodes: &[NodeInfo]) -> Arc<dyn Packer> {
        let learn = || -> Arc<dyn Packer> {
            match method {
                Method::Gradient => Arc::new(Gradient::learn(&self.mix)),
                Method::LookAhead => Arc::new(LookAhead::learn(&self.mix, nodes)),
            }
        };
        self.by_method[method as usize].get_or_insert_with(learn).clone()
    }
}
