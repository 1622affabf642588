//! Pod usage, averaged over some minutes, from the heartbeats of nodes. Rebalancing uses it for
//! pods that use more than they request. It is not tracked if rebalancing is disabled.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_application::scheduling::Weight;
use steersman_domain::usage::NodeUsage;
use steersman_domain::{MicroTime, Str, Uid};

/// Averaging period: shorter peaks move no pods.
const AVERAGING_PERIOD: Duration = Duration::from_secs(300);
/// Divisor of the moving average per owner: each pod contributes this fraction.
const OWNER_AVERAGE_DIVISOR: i64 = 8;
/// Changes below this fraction are not reported, because each report causes a new rebalancing run
/// for the cluster.
const REPORT_THRESHOLD_DIVISOR: i64 = 20;
/// Number of owners below which those without pods are kept.
const MIN_SWEEP_SIZE: usize = 64;

/// The moving average of a pod.
#[derive(Clone, Copy, Debug, Default)]
struct Mean {
    used: Weight,
    /// Last reported value.
    reported: Weight,
}

/// Measured usage of the pods of a node, and its time.
#[derive(Debug, Default)]
struct NodeUsageSample {
    at: Option<MicroTime>,
    pods: BTreeMap<Uid, Mean>,
    /// The owners of these pods.
    owners: BTreeSet<Uid>,
}

/// Usage of all pods.
#[derive(Debug, Default)]
pub(super) struct UsageAverages {
    nodes: BTreeMap<Str, NodeUsageSample>,
    /// Average usage per pod of each owner; the estimate for its new pods.
    owners: BTreeMap<Uid, Weight>,
    /// Number of owners after the last sweep.
    swept_size: usize,
}

/// Returns `from`, moved towards `to` by a fraction.
fn toward(from: Weight, to: Weight, part: i64, whole: i64) -> Weight {
    let step = |from: i64, to: i64| {
        let step = i128::from(to - from) * i128::from(part) / i128::from(whole.max(1));
        from + i64::try_from(step).unwrap_or(0)
    };
    Weight { cpu_milli: step(from.cpu_milli, to.cpu_milli), memory_bytes: step(from.memory_bytes, to.memory_bytes) }
}

fn differs(a: Weight, b: Weight) -> bool {
    let far = |a: i64, b: i64| (a - b).abs() > a.max(b) / REPORT_THRESHOLD_DIVISOR;
    far(a.cpu_milli, b.cpu_milli) || far(a.memory_bytes, b.memory_bytes)
}

impl UsageAverages {
    /// Returns the last reported usage of a pod.
    pub(super) fn of_pod(&self, node: &str, pod: &Uid) -> Option<Weight> {
        self.nodes.get(node)?.pods.get(pod).map(|mean| mean.reported)
    }

    /// Returns the expected usage of a pod of this owner.
    pub(super) fn of_owner(&self, owner: &Uid) -> Option<Weight> {
        self.owners.get(owner).copied()
    }

    /// Applies a heartbeat. Returns the pods whose usage has changed. `owner` returns the owner of
    /// a pod.
    pub(super) fn record(
        &mut self,
        node: &Str,
        usage: &NodeUsage,
        owner: impl Fn(&Uid) -> Option<Uid>,
    ) -> Vec<(Uid, Weight)> {
        let sample = self.nodes.entry(node.clone()).or_default();
        if sample.at.replace(usage.at) == Some(usage.at) {
            return Vec::new();
        }
        let before = std::mem::take(&mut sample.pods);
        sample.owners.clear();
        let millis = |span: Duration| i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
        let part = millis(usage.window().min(AVERAGING_PERIOD));
        let whole = millis(AVERAGING_PERIOD);
        let mut changed = Vec::new();
        for pod in &usage.pods {
            let (cpu, memory) = pod.sum();
            let now = Weight {
                cpu_milli: i64::try_from(cpu / 1_000_000).unwrap_or(i64::MAX),
                memory_bytes: i64::try_from(memory).unwrap_or(i64::MAX),
            };
            let owner = owner(&pod.uid);
            let expected = owner.as_ref().and_then(|owner| self.owners.get(owner)).copied().unwrap_or_default();
            let mut mean = before.get(&pod.uid).copied().unwrap_or(Mean { used: expected, reported: expected });
            mean.used = toward(mean.used, now, part, whole);
            if let Some(owner) = owner {
                sample.owners.insert(owner.clone());
                self.owners.insert(owner, toward(expected, mean.used, 1, OWNER_AVERAGE_DIVISOR));
            }
            if differs(mean.used, mean.reported) {
                mean.reported = mean.used;
                changed.push((pod.uid.clone(), mean.used));
            }
            sample.pods.insert(pod.uid.clone(), mean);
        }
        if self.owners.len() > MIN_SWEEP_SIZE.max(2 * self.swept_size) {
            self.sweep_owners();
        }
        changed
    }

    /// Drops the owners that have no measured pod, such as finished Jobs.
    fn sweep_owners(&mut self) {
        let in_use: BTreeSet<&Uid> = self.nodes.values().flat_map(|sample| &sample.owners).collect();
        self.owners.retain(|owner, _| in_use.contains(owner));
        self.swept_size = self.owners.len();
    }

    /// Drops the data of a removed node.
    pub(super) fn remove_node(&mut self, node: &str) {
        self.nodes.remove(node);
        if self.nodes.is_empty() {
            self.owners.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::Time;
    use steersman_domain::usage::{ContainerUsage, PodUsage};

    fn heartbeat(at: i64, pods: &[(&str, u64)]) -> NodeUsage {
        let pod = |(uid, milli): &(&str, u64)| {
            let container = ContainerUsage {
                name: "main".into(),
                cpu_nano_cores: milli * 1_000_000,
                cpu_nanos: 0,
                memory_bytes: Some(milli << 20),
            };
            PodUsage { namespace: "d".into(), name: (*uid).into(), uid: (*uid).into(), containers: vec![container] }
        };
        let at = MicroTime(Time::from_secs(at));
        NodeUsage { at, window_ms: 10_000, machine: None, pods: pods.iter().map(pod).collect() }
    }

    #[test]
    fn owners_without_pods_are_dropped() {
        let mut loads = UsageAverages::default();
        let owner = |pod: &Uid| Some(pod.clone());
        loads.record(&"n1".into(), &heartbeat(0, &[("web", 1000)]), owner);
        for beat in 0..1000 {
            loads.record(&"n2".into(), &heartbeat(beat, &[(&format!("job-{beat}"), 1000)]), owner);
            assert!(loads.owners.len() <= MIN_SWEEP_SIZE);
        }
        assert!(loads.of_owner(&"web".into()).is_some());
    }

    #[test]
    fn only_sustained_load_is_reported_and_new_pods_start_at_the_owner_average() {
        let mut loads = UsageAverages::default();
        let owner = |_: &Uid| Some(Uid::from("web"));
        let node = Str::from("n1");
        let mut reported = Vec::new();
        for beat in 0..90 {
            // One peak of ten seconds, then a constant load.
            let milli = if beat == 5 || beat > 30 { 1000 } else { 0 };
            let usage = heartbeat(beat * 10, &[("a", milli)]);
            reported.extend(loads.record(&node, &usage, owner).into_iter().map(|(_, used)| (beat, used.cpu_milli)));
            assert_eq!(loads.record(&node, &usage, owner), [], "the same heartbeat again is no news");
        }
        let max = |until: i64| reported.iter().filter(|(beat, _)| *beat <= until).map(|(_, milli)| *milli).max();
        assert!(max(30).is_none_or(|milli| milli < 50), "{reported:?}");
        assert!(max(90).is_some_and(|milli| (780..=900).contains(&milli)), "{reported:?}");
        assert!(reported.len() < 60, "not every heartbeat is reported: {}", reported.len());

        let expected = loads.of_owner(&"web".into()).expect("known").cpu_milli;
        assert!((800..=1000).contains(&expected), "{expected}");
        let first = loads.record(&"n2".into(), &heartbeat(900, &[("b", 1000)]), owner);
        assert_eq!(first, [], "it does as was expected of it");
        for node in ["n1", "n2"] {
            loads.remove_node(node);
        }
        assert_eq!(loads.of_owner(&"web".into()), None);
    }
}
