//! Best fit, as plug-ins of the cluster's scheduler: pods go to the schedulable node with the
//! fewest free cores. Among equals the scheduler takes the first by name, which has the lowest ID.

use super::record::NodeRecord;
use std::sync::Arc;
use steersman_core::Scheduling;
use steersman_core::application::scheduling::{Basis, Demand, Filter, NodeInfo, Profile, ProfileError, Reason, Score};

/// Name of the scheduler profile, for the `schedulerName` of pods.
pub(super) const PROFILE: &str = "kube9";

/// Filters out all nodes except healthy workers whose components run.
#[derive(Clone, Copy, Debug)]
struct HealthyWorker;

impl HealthyWorker {
    fn rejection_reason(node: &NodeInfo) -> Option<&'static str> {
        let node = node.node.as_ref()?;
        let (Some(record), Some(recovery)) = (NodeRecord::of(node), node.recovery()) else {
            return Some("node(s) were not created by Kube-9");
        };
        match record.is_schedulable(recovery.state) {
            true => None,
            false if record.node_type != "worker" => Some("node(s) were not workers"),
            false => Some("node(s) were not healthy"),
        }
    }
}

/// The state of a node depends on its annotations. The scheduler does not watch them, so the filter
/// runs for every pod.
impl Filter for HealthyWorker {
    fn name(&self) -> &'static str {
        "HealthyWorker"
    }

    fn basis(&self) -> Basis {
        Basis::Room
    }

    fn passes(&self, _: &Demand, node: &NodeInfo) -> bool {
        node.node.is_some() && Self::rejection_reason(node).is_none()
    }

    fn explain(&self, _: &Demand, node: &NodeInfo) -> Reason {
        Self::rejection_reason(node).unwrap_or("node(s) did not exist").into()
    }
}

/// One of the two base-100 digits of the number of free cores, since scores only range from 0 to
/// 100.
#[derive(Clone, Copy, Debug)]
enum FewestFree {
    Hundreds,
    Ones,
}

impl FewestFree {
    fn of_free(self, cores: i64) -> i64 {
        match self {
            FewestFree::Hundreds => 100 - (cores / 100).clamp(0, 100),
            FewestFree::Ones => 99 - cores.max(0) % 100,
        }
    }
}

impl Score for FewestFree {
    fn name(&self) -> &'static str {
        match self {
            FewestFree::Hundreds => "FewestFreeHundreds",
            FewestFree::Ones => "FewestFreeCores",
        }
    }

    fn explain(&self) -> &'static str {
        match self {
            FewestFree::Hundreds => "100 minus the hundreds of free cores",
            FewestFree::Ones => "99 minus the last two digits of the free cores",
        }
    }

    fn basis(&self) -> Basis {
        Basis::Room
    }

    fn of(&self, _: &Demand, node: &NodeInfo) -> i64 {
        self.of_free((node.allocatable.cpu_milli - node.taken.allocated.cpu_milli) / 1000)
    }
}

/// Returns the cluster's scheduler with a best-fit profile.
pub(super) fn scheduling() -> Result<Scheduling, ProfileError> {
    let packing = Profile::packing(PROFILE);
    let others: Vec<&'static str> = packing.scores().iter().map(|(score, _)| score.name()).collect();
    let bare = others.into_iter().try_fold(packing, |profile, score| profile.weight(score, 0))?;
    let best_fit = bare.score(Arc::new(FewestFree::Hundreds), 100)?.score(Arc::new(FewestFree::Ones), 1)?;
    Scheduling::default().profile(best_fit.filter(Arc::new(HealthyWorker))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fewer_free_cores_always_score_higher() {
        let score = |cores| 100 * FewestFree::Hundreds.of_free(cores) + FewestFree::Ones.of_free(cores);
        for cores in [0, 1, 7, 98, 99, 100, 101, 250, 9_998] {
            assert!(score(cores) > score(cores + 1), "{cores}");
        }
        assert!(scheduling().is_ok());
    }
}
