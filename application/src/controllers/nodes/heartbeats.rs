//! Pod usage from the heartbeats of nodes. Each heartbeat is parsed once.

use crate::lookup::Lookup;
use crate::node_lease::LEASE_NAMESPACE;
use crate::snapshot::Snapshot;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::PodMetrics;
use steersman_domain::usage::USAGE;
use steersman_domain::{Lease, MicroTime, Pod, Str, Uid};

/// Metrics of the pods of a node, by uid.
type MetricsByPod = Lookup<Uid, PodMetrics>;

/// The parsed part of a node's heartbeat.
#[derive(Deserialize)]
struct Heartbeat {
    at: MicroTime,
    window_ms: u64,
    pods: Vec<PodUsage>,
}

#[derive(Deserialize)]
struct PodUsage {
    uid: Uid,
    #[serde(rename = "c")]
    containers: Vec<ContainerUsage>,
}

#[derive(Deserialize)]
struct ContainerUsage {
    name: Str,
    #[serde(rename = "cpu")]
    cpu_nano_cores: u64,
    #[serde(rename = "mem", default)]
    memory_bytes: Option<u64>,
}

/// The newest heartbeat of a node.
struct ParsedHeartbeat {
    lease: Arc<Lease>,
    measured: MetricsByPod,
    /// The pass in which it was the newest.
    last_pass: Duration,
}

/// Parsed heartbeats of all nodes.
#[derive(Default)]
pub(crate) struct Heartbeats {
    /// Indexes of nodes in the parsed heartbeats.
    nodes: Lookup<Str, usize>,
    parsed: Vec<ParsedHeartbeat>,
}

impl Heartbeats {
    /// Returns the index of a node's newest heartbeat. `pass` identifies the snapshot: all calls
    /// with the same value use the same one.
    fn newest(&mut self, snapshot: &Snapshot, node: &Str, pass: Duration) -> Option<usize> {
        let known = self.nodes.get(node).copied();
        if let Some(at) = known.filter(|at| self.parsed[*at].last_pass == pass) {
            return Some(at);
        }
        let lease = snapshot.get::<Lease>(LEASE_NAMESPACE, node)?;
        match known {
            Some(at) if Arc::ptr_eq(&self.parsed[at].lease, lease) => self.parsed[at].last_pass = pass,
            Some(at) => {
                self.parsed[at] = ParsedHeartbeat { lease: lease.clone(), measured: parse(lease)?, last_pass: pass }
            }
            None => {
                self.parsed.push(ParsedHeartbeat { lease: lease.clone(), measured: parse(lease)?, last_pass: pass });
                self.nodes.insert(node.clone(), self.parsed.len() - 1);
            }
        }
        known.or(Some(self.parsed.len() - 1))
    }

    /// Returns the metrics of each pod.
    pub(crate) fn metrics(&mut self, snapshot: &Snapshot, pods: &[&Pod], pass: Duration) -> Vec<Option<&PodMetrics>> {
        let index = |pod: &&Pod| {
            let node = Some(&pod.spec.node_name).filter(|node| !node.is_empty())?;
            self.newest(snapshot, node, pass)
        };
        let indexes: Vec<Option<usize>> = pods.iter().map(index).collect();
        let metrics_of = |(pod, index): (&&Pod, Option<usize>)| self.parsed[index?].measured.get(&pod.metadata.uid);
        pods.iter().zip(indexes).map(metrics_of).collect()
    }
}

fn parse(lease: &Lease) -> Option<MetricsByPod> {
    let heartbeat: Heartbeat = serde_json::from_str(lease.metadata.annotations.get(USAGE)?).ok()?;
    let at = heartbeat.at.0;
    let window = Duration::from_millis(heartbeat.window_ms);
    let metrics = |pod: PodUsage| {
        let containers = pod.containers.into_iter().map(|c| {
            let milli = i64::try_from(c.cpu_nano_cores.div_ceil(1_000_000)).unwrap_or(i64::MAX);
            (c.name, milli, c.memory_bytes.and_then(|bytes| i64::try_from(bytes).ok()))
        });
        (pod.uid, PodMetrics { at, window, containers: containers.collect() })
    };
    Some(heartbeat.pods.into_iter().map(metrics).collect())
}
