//! Prefers balanced use of cpu and memory, so that neither is left over alone.

use super::share::utilization;
use crate::scheduling::{Basis, Demand, NodeInfo, Score};

/// The `BalancedAllocation` score.
#[derive(Clone, Copy, Debug)]
pub struct BalancedAllocation;

impl Score for BalancedAllocation {
    fn name(&self) -> &'static str {
        "BalancedAllocation"
    }

    fn explain(&self) -> &'static str {
        "100 minus the difference between cpu and memory utilization, in percent"
    }

    fn basis(&self) -> Basis {
        Basis::Room
    }

    fn of(&self, pod: &Demand, node: &NodeInfo) -> i64 {
        let (cpu, memory) = utilization(pod, node);
        100 - (cpu - memory).abs()
    }
}
