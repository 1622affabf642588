//! Prefers nodes with more free resources (mean of cpu and memory).

use super::share::mean_utilization;
use crate::scheduling::{Basis, Demand, NodeInfo, Preference, Score};

/// The `LeastAllocated` score.
#[derive(Clone, Copy, Debug)]
pub struct LeastAllocated;

impl Score for LeastAllocated {
    fn name(&self) -> &'static str {
        "LeastAllocated"
    }

    fn explain(&self) -> &'static str {
        "average of free cpu and free memory, in percent"
    }

    fn basis(&self) -> Basis {
        Basis::Room
    }

    fn of(&self, pod: &Demand, node: &NodeInfo) -> i64 {
        100 - mean_utilization(pod, node)
    }

    fn order(&self) -> Option<Preference> {
        Some(Preference::Emptiest)
    }
}
