//! Nodes and pods of Alibaba's cluster-trace-gpu-v2023, in the order of the published protocol.

use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use steersman_application::scheduling::{GPU, GPU_MILLI};
use steersman_domain::{Node, Pod};

const MODEL: &str = "nvidia.com/gpu.product";
/// Pods arrive until they have requested this percentage of the capacity.
const LOAD: i64 = 130;

/// A node or a pod.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Row {
    pub(crate) cpu_milli: i64,
    pub(crate) memory_mib: i64,
    #[serde(alias = "gpu")]
    num_gpu: i64,
    gpu_milli: Option<i64>,
    #[serde(default, alias = "model")]
    gpu_spec: String,
}

impl Row {
    /// Returns the GPUs in thousandths.
    pub(crate) fn gpus(&self) -> i64 {
        self.num_gpu * self.gpu_milli.unwrap_or(1000)
    }

    pub(crate) fn without_gpus(&self) -> Row {
        Row { cpu_milli: self.cpu_milli, memory_mib: self.memory_mib, ..Row::default() }
    }

    fn amounts(&self) -> Value {
        json!({"cpu": format!("{}m", self.cpu_milli), "memory": format!("{}Mi", self.memory_mib)})
    }

    fn node(&self, name: &str) -> Node {
        let mut allocatable = self.amounts();
        allocatable["pods"] = "1000".into();
        allocatable[GPU] = self.num_gpu.to_string().into();
        allocatable[GPU_MILLI] = self.gpus().to_string().into();
        let status = json!({"allocatable": allocatable, "runtimeHandlers": [{"name": "process"}]});
        let node = json!({"metadata": {"name": name, "labels": {MODEL: self.gpu_spec}}, "status": status});
        serde_json::from_value(node).expect("a node")
    }

    fn pod(&self, profile: &str) -> Pod {
        let mut requests = self.amounts();
        match self.gpus() {
            0 => {}
            milli @ ..1000 => requests[GPU_MILLI] = milli.to_string().into(),
            _ => requests[GPU] = self.num_gpu.to_string().into(),
        }
        let mut spec = json!({"schedulerName": profile, "containers": [{"resources": {"requests": requests}}]});
        if !self.gpu_spec.is_empty() {
            let models =
                json!([{"key": MODEL, "operator": "In", "values": self.gpu_spec.split('|').collect::<Vec<_>>()}]);
            let terms = json!({"nodeSelectorTerms": [{"matchExpressions": models}]});
            spec["affinity"] = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}});
        }
        serde_json::from_value(json!({"spec": spec})).expect("a pod")
    }
}

pub(crate) fn read(path: &Path) -> Result<Vec<Row>, String> {
    let rows = csv::Reader::from_path(path).and_then(|mut reader| reader.deserialize().collect());
    match rows.map_err(|error| format!("cannot read {}: {error}", path.display()))? {
        rows if Vec::is_empty(&rows) => Err(format!("{} has no rows", path.display())),
        rows => Ok(rows),
    }
}

/// Returns the nodes with names in random order, which breaks ties.
pub(crate) fn nodes(rows: &[Row], rng: &mut fastrand::Rng) -> Vec<Arc<Node>> {
    let mut rows: Vec<&Row> = rows.iter().collect();
    rng.shuffle(&mut rows);
    rows.iter().enumerate().map(|(at, row)| Arc::new(row.node(&format!("node-{at:06}")))).collect()
}

/// Returns pods for a profile. Equal ones share their parts, as in a store.
pub(crate) fn pods(rows: &[Row], profile: &str) -> Vec<Arc<Pod>> {
    let mut templates = BTreeMap::new();
    let pod = |(at, row): (usize, &Row)| {
        let mut pod = templates.entry(row.clone()).or_insert_with(|| row.pod(profile)).clone();
        pod.metadata.name = format!("pod-{at}").into();
        Arc::new(pod)
    };
    rows.iter().enumerate().map(pod).collect()
}

/// Shuffles the pods, and drops some or appends random ones until they request [`LOAD`] percent of the capacity.
pub(crate) fn arrivals(rows: &[Row], capacity: i64, size: fn(&Row) -> i64, rng: &mut fastrand::Rng) -> Vec<Row> {
    let mut shuffled: Vec<&Row> = rows.iter().collect();
    rng.shuffle(&mut shuffled);
    let random = std::iter::repeat_with(|| &rows[rng.usize(..rows.len())]);
    let mut arrived = 0;
    let is_within_load = |row: &&Row| {
        arrived += size(row);
        arrived * 100 <= capacity * LOAD
    };
    let can_grow = rows.iter().any(|row| size(row) > 0);
    shuffled.into_iter().chain(random.take_while(|_| can_grow)).take_while(is_within_load).cloned().collect()
}
