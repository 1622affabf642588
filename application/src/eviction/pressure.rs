//! Turns measurements into shortages, and shortages into the conditions of the node.

use super::settings::{EvictionSettings, Signal};
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::ports::Headroom;
use steersman_domain::{Condition, Pod};

/// The host thrashes if all its tasks wait for memory for more than one part in this many of the time.
const STALL_DIVISOR: u32 = 5;
/// A thrashing host keeps one part in this many of its memory available. With more, the stall is that
/// of a container at its own limit.
const THRASHING_DIVISOR: u64 = 10;

/// A resource below its threshold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Shortage {
    /// The resource.
    pub signal: Signal,
    /// The amount that must be available.
    pub threshold: u64,
    /// The amount that is available.
    pub available: u64,
    /// Time since the resource became short.
    pub age: Duration,
}

/// The pressure conditions of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pressure {
    memory: bool,
    disk: bool,
    pids: bool,
}

impl Pressure {
    /// Returns the conditions with the kubelet's reasons, and without times.
    pub fn conditions(self) -> [Condition; 3] {
        let condition = |kind: &str, is_true: bool, reasons: [&str; 2], resource: &str| Condition {
            kind: kind.into(),
            status: if is_true { "True" } else { "False" }.into(),
            reason: reasons[usize::from(is_true)].into(),
            message: format!("the node has {}sufficient {resource} available", if is_true { "in" } else { "" }).into(),
            ..Condition::default()
        };
        [
            condition(
                "MemoryPressure",
                self.memory,
                ["KubeletHasSufficientMemory", "KubeletHasInsufficientMemory"],
                "memory",
            ),
            condition("DiskPressure", self.disk, ["KubeletHasNoDiskPressure", "KubeletHasDiskPressure"], "disk space"),
            condition("PIDPressure", self.pids, ["KubeletHasSufficientPID", "KubeletHasInsufficientPID"], "PID"),
        ]
    }

    /// Returns the condition that keeps a new pod from starting. Pods that bypass the scheduler or
    /// tolerate the taints meet it here.
    pub fn obstacle(self, pod: &Pod) -> Option<&'static str> {
        let conditions = [
            ("DiskPressure", self.disk),
            ("PIDPressure", self.pids),
            ("MemoryPressure", self.memory && pod.qos_class() == "BestEffort" && !tolerates_memory_pressure(pod)),
        ];
        conditions.into_iter().find(|(_, holds)| *holds && !super::victims::is_critical(pod)).map(|(name, _)| name)
    }
}

fn tolerates_memory_pressure(pod: &Pod) -> bool {
    let taint = steersman_domain::Taint {
        key: "node.kubernetes.io/memory-pressure".into(),
        effect: "NoSchedule".into(),
        ..steersman_domain::Taint::default()
    };
    pod.spec.tolerations.iter().any(|toleration| toleration.tolerates(&taint))
}

/// The recent shortages of a node. Times are those of the monotonic clock.
#[derive(Clone, Debug)]
pub struct PressureMonitor {
    settings: EvictionSettings,
    /// Start of each current shortage.
    since: BTreeMap<Signal, Duration>,
    /// Last time at which each resource was short.
    last: BTreeMap<Signal, Duration>,
    /// Time and value of the last reading of the memory stall.
    stall: Option<(Duration, Duration)>,
}

impl PressureMonitor {
    /// Creates a monitor that has seen no shortage.
    pub fn new(settings: EvictionSettings) -> Self {
        PressureMonitor { settings, since: BTreeMap::new(), last: BTreeMap::new(), stall: None }
    }

    /// Records a measurement, and returns its shortages, the most urgent one first. `overuse` is the
    /// memory in bytes that all pods together use beyond the allocatable amount.
    pub fn observe(&mut self, headroom: &Headroom, overuse: u64, now: Duration) -> Vec<Shortage> {
        let is_thrashing = self.is_thrashing(headroom.memory_stall, now);
        let mut shortages = Vec::new();
        for signal in Signal::ALL {
            let Some((threshold, available)) = self.measure(signal, headroom, overuse, is_thrashing) else {
                self.since.remove(&signal);
                continue;
            };
            self.last.insert(signal, now);
            let age = now.saturating_sub(*self.since.entry(signal).or_insert(now));
            shortages.push(Shortage { signal, threshold, available, age });
        }
        shortages
    }

    /// Returns the threshold and the available amount of a resource that is short.
    fn measure(&self, signal: Signal, headroom: &Headroom, overuse: u64, is_thrashing: bool) -> Option<(u64, u64)> {
        let supply = match signal {
            Signal::Memory => headroom.memory,
            Signal::Pids => headroom.pids,
            Signal::Disk => headroom.disk,
            Signal::Inodes => headroom.inodes,
        };
        let capacity = supply.map_or(0, |supply| supply.capacity);
        let mut threshold = self.settings.threshold(signal, capacity);
        if signal == Signal::Memory && overuse > 0 {
            return Some((threshold, threshold.saturating_sub(overuse)));
        }
        // Caches count as available even while the programs that need them read them again and again.
        if signal == Signal::Memory && is_thrashing && threshold > 0 {
            threshold = threshold.saturating_mul(2).max(capacity / THRASHING_DIVISOR);
        }
        supply.filter(|supply| supply.available < threshold).map(|supply| (threshold, supply.available))
    }

    fn is_thrashing(&mut self, stall: Option<Duration>, now: Duration) -> bool {
        let before = std::mem::replace(&mut self.stall, stall.map(|stall| (now, stall)));
        before.zip(stall).is_some_and(|((then, earlier), stall)| {
            stall.saturating_sub(earlier) > now.saturating_sub(then) / STALL_DIVISOR
        })
    }

    /// Returns the conditions: a resource is short, or was within the transition period.
    pub fn pressure(&self, now: Duration) -> Pressure {
        let holds = |signal| {
            let is_recent = |last: &Duration| now.saturating_sub(*last) < self.settings.transition_period;
            self.since.contains_key(&signal) || self.last.get(&signal).is_some_and(is_recent)
        };
        Pressure {
            memory: holds(Signal::Memory),
            disk: holds(Signal::Disk) || holds(Signal::Inodes),
            pids: holds(Signal::Pids),
        }
    }
}
