//! Prefers utilized nodes: bin packing.

use super::share::mean_utilization;
use crate::scheduling::{Basis, Demand, NodeInfo, Preference, Score};

/// The `MostAllocated` score.
#[derive(Clone, Copy, Debug)]
pub struct MostAllocated;

impl Score for MostAllocated {
    fn name(&self) -> &'static str {
        "MostAllocated"
    }

    fn explain(&self) -> &'static str {
        "average of requested cpu and requested memory, in percent"
    }

    fn basis(&self) -> Basis {
        Basis::Room
    }

    fn of(&self, pod: &Demand, node: &NodeInfo) -> i64 {
        mean_utilization(pod, node)
    }

    fn order(&self) -> Option<Preference> {
        Some(Preference::Fullest)
    }
}
