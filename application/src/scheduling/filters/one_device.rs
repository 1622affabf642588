//! Rejects nodes whose free GPU capacity suffices in sum, but not on single devices.

use crate::scheduling::gpus::{GpuRequest, WHOLE};
use crate::scheduling::{Basis, Demand, Filter, NodeInfo, Reason};

/// The `OneDevice` filter.
#[derive(Clone, Copy, Debug)]
pub(super) struct OneDevice;

impl Filter for OneDevice {
    fn name(&self) -> &'static str {
        "OneDevice"
    }

    fn basis(&self) -> Basis {
        Basis::Room
    }

    fn concerns(&self, pod: &Demand) -> bool {
        pod.gpus.total() > 0
    }

    fn passes(&self, pod: &Demand, node: &NodeInfo) -> bool {
        // Without devices, a share is a plain extended resource.
        node.gpus().capacity.whole == 0 || node.gpus().fits(pod.gpus)
    }

    fn explain(&self, pod: &Demand, _: &NodeInfo) -> Reason {
        match pod.gpus {
            GpuRequest { whole: 0, milli } => format!("node(s) had no GPU with {milli}/{WHOLE} free").into(),
            GpuRequest { whole, .. } => format!("node(s) had fewer than {whole} idle GPUs").into(),
        }
    }
}
