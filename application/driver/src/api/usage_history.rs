//! Usage of nodes and pods over the last hour: one sample per minute, in the memory of the server
//! that receives the request.

use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;
use steersman_domain::usage::NodeUsage;
use steersman_domain::{Str, Time};

/// Interval between two samples.
pub const STEP: Duration = Duration::from_secs(60);
/// Number of samples per series.
const MAX_SAMPLES: usize = 60;
/// Maximum number of pods and nodes, which takes 50 MB. The rest is not recorded.
const MAX_SERIES: usize = 50_000;

/// Usage during one minute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UsageSample {
    /// Minutes since the Unix epoch.
    minute: u32,
    cpu_micro_cores: u32,
    memory_kib: u32,
}

impl UsageSample {
    fn new(now: Time, cpu_nano_cores: u64, memory_bytes: u64) -> Self {
        let saturate = |amount: u64| u32::try_from(amount).unwrap_or(u32::MAX);
        UsageSample {
            minute: minute(now),
            cpu_micro_cores: saturate(cpu_nano_cores / 1000),
            memory_kib: saturate(memory_bytes / 1024),
        }
    }

    /// Returns the start of the minute.
    pub fn time(&self) -> Time {
        Time::from_secs(i64::from(self.minute) * 60)
    }

    /// Returns the cpu usage in billionths of a core.
    pub fn cpu_nano_cores(&self) -> u64 {
        u64::from(self.cpu_micro_cores) * 1000
    }

    /// Returns the memory usage in bytes.
    pub fn memory_bytes(&self) -> u64 {
        u64::from(self.memory_kib) * 1024
    }
}

fn minute(now: Time) -> u32 {
    u32::try_from(now.secs() / 60).unwrap_or(0)
}

/// Namespace and name; the namespace of nodes is empty.
type Name = (Str, Str);

/// Usage samples of all nodes and pods.
#[derive(Debug, Default)]
pub struct UsageHistory(Mutex<BTreeMap<Name, VecDeque<UsageSample>>>);

// This type was released with both traits, which `parking_lot`'s locks do not provide.
impl UnwindSafe for UsageHistory {}
impl RefUnwindSafe for UsageHistory {}

impl UsageHistory {
    /// Records the current usage of nodes and their pods.
    pub fn record<'a>(&self, now: Time, usages: impl Iterator<Item = (&'a Str, &'a NodeUsage)>) {
        let mut all = self.0.lock();
        let mut add_sample = |name: Name, (cpu, memory)| {
            if all.len() >= MAX_SERIES && !all.contains_key(&name) {
                return;
            }
            let series = all.entry(name).or_default();
            let sample = UsageSample::new(now, cpu, memory);
            // The clock was set back, or this is a second sample within a minute.
            while series.back().is_some_and(|last| last.minute >= sample.minute) {
                series.pop_back();
            }
            series.push_back(sample);
        };
        for (node, usage) in usages {
            add_sample((Str::default(), node.clone()), usage.sum());
            usage.pods.iter().for_each(|pod| add_sample((pod.namespace.clone(), pod.name.clone()), pod.sum()));
        }
        let oldest = minute(now).saturating_sub(MAX_SAMPLES as u32 - 1);
        all.retain(|_, series| {
            while series.front().is_some_and(|sample| sample.minute < oldest) {
                series.pop_front();
            }
            !series.is_empty()
        });
    }

    /// Returns the samples of a pod, or of a node if the namespace is empty; oldest first.
    pub fn of(&self, namespace: &Str, name: &Str) -> Vec<UsageSample> {
        self.0
            .lock()
            .get(&(namespace.clone(), name.clone()))
            .map(|series| series.iter().copied().collect())
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::MicroTime;
    use steersman_domain::usage::{ContainerUsage, PodUsage};

    fn usage(milli: u64) -> NodeUsage {
        let container = ContainerUsage {
            name: "main".into(),
            cpu_nano_cores: milli * 1_000_000,
            cpu_nanos: 0,
            memory_bytes: Some(milli << 20),
        };
        let pod = PodUsage { namespace: "ns".into(), name: "p".into(), uid: "u".into(), containers: vec![container] };
        NodeUsage { at: MicroTime(Time::default()), window_ms: 1000, machine: None, pods: vec![pod] }
    }

    #[test]
    fn retains_one_sample_per_minute_for_an_hour() {
        let history = UsageHistory::default();
        let node = Str::from("n");
        for minute in 0..70 {
            let now = Time::from_secs(minute * 60 + 5);
            history.record(now, [(&node, &usage(minute as u64))].into_iter());
            history.record(now, [(&node, &usage(minute as u64))].into_iter());
        }
        let none = Str::default();
        let series = history.of(&none, &node);
        assert_eq!(series.len(), 60);
        let last = series[59];
        assert_eq!(
            (last.time(), last.cpu_nano_cores(), last.memory_bytes()),
            (Time::from_secs(69 * 60), 69_000_000, 69 << 20)
        );
        assert_eq!(history.of(&"ns".into(), &"p".into()), series);
        assert!(history.of(&"other".into(), &"p".into()).is_empty());
        // Samples of deleted objects expire after an hour.
        history.record(Time::from_secs(200 * 60), std::iter::empty());
        assert!(history.of(&none, &node).is_empty());
    }
}
