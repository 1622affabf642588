//! `steer top`: shows the resource usage of pods and nodes, as measured by the nodes, and the past of workloads.

mod hour;
mod workloads;

use crate::client::{Api, ApiRequest, ScopeFlags};
use crate::out;
use clap::{Args, ValueEnum};
use serde::Deserialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::views::decode;
use steersman_domain::{Quantity, spans};

/// The arguments of `top`.
#[derive(Debug, Args)]
pub struct Top {
    /// `pods` or `nodes` for current usage, or `workloads` for a history of requests, errors, restarts and usage
    #[arg(value_enum, value_name = "RESOURCE")]
    what: TopTarget,
    /// Show a single workload, such as `web` or `deploy/web`, with one row per time interval
    #[arg(value_name = "WORKLOAD")]
    name: Option<String>,
    #[command(flatten)]
    scope: ScopeFlags,
    /// Show only objects that match this label selector
    #[arg(short = 'l', long, value_name = "SELECTOR", default_value = "")]
    selector: String,
    /// Sort by `cpu` or `memory`, largest first. Default: by name
    #[arg(long, value_enum)]
    sort_by: Option<Resource>,
    /// Also show peak usage in the last hour, and when it occurred
    #[arg(long)]
    last_hour: bool,
    /// How much workload history to show, up to `7d`. Default: 24h
    #[arg(long, value_name = "SPAN", value_parser = spans::read, conflicts_with = "last_hour")]
    since: Option<Duration>,
    /// Output format for workloads
    #[arg(short, long, value_name = "FORMAT", value_parser = ["json"])]
    output: Option<String>,
    /// Omit the header line
    #[arg(long)]
    no_headers: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum TopTarget {
    #[value(alias = "pod", alias = "po")]
    Pods,
    #[value(alias = "node", alias = "no")]
    Nodes,
    #[value(alias = "workload")]
    Workloads,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Resource {
    Cpu,
    Memory,
}

/// The metrics of a node, which has a `usage`, or of a pod, which has `containers`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Metrics {
    metadata: Metadata,
    usage: Quantities,
    containers: Vec<Measurement>,
    samples: Vec<Measurement>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    name: String,
    namespace: String,
}

/// The usage of one container, or in one minute.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Measurement {
    usage: Quantities,
}

/// The fields of a node that its usage is compared with.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ListedNode {
    metadata: Metadata,
    status: ListedStatus,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ListedStatus {
    allocatable: Quantities,
}

/// CPU and memory as the server writes them, such as `250m` and `2048Ki`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Quantities {
    cpu: String,
    memory: String,
}

/// CPU in thousandths of a core, and memory in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Usage {
    cpu_milli: i64,
    memory_bytes: i64,
}

impl Usage {
    fn of(quantities: &Quantities) -> Self {
        Usage {
            cpu_milli: Quantity::parse(&quantities.cpu).map_or(0, |cpu| cpu.milli()),
            memory_bytes: Quantity::parse(&quantities.memory).map_or(0, |memory| memory.value()),
        }
    }

    fn plus(self, other: Usage) -> Self {
        Usage {
            cpu_milli: self.cpu_milli.saturating_add(other.cpu_milli),
            memory_bytes: self.memory_bytes.saturating_add(other.memory_bytes),
        }
    }

    fn cells(self) -> [String; 2] {
        [format!("{}m", self.cpu_milli), format!("{}Mi", self.memory_bytes >> 20)]
    }
}

/// A line: namespace, name, usage, capacity, and the cells of the last hour.
type Line = (String, String, Usage, Option<Usage>, Vec<String>);

/// Runs `top`.
///
/// # Errors
/// When the server rejects the request.
pub async fn run(top: Top) -> anyhow::Result<()> {
    let api = Api::new(&top.scope.target.client)?;
    let scope = top.scope.scope(&api.namespace);
    let path = match (top.what, scope.namespace()) {
        (TopTarget::Workloads, _) => return workloads::run(&api, &top).await,
        _ if top.name.is_some() || top.since.is_some() || top.output.is_some() => {
            anyhow::bail!("a name, --since and --output can only be used with `steer top workloads`")
        }
        (TopTarget::Nodes, _) => "/apis/metrics.k8s.io/v1beta1/nodes".to_owned(),
        (TopTarget::Pods, Some(namespace)) => format!("/apis/metrics.k8s.io/v1beta1/namespaces/{namespace}/pods"),
        (TopTarget::Pods, None) => "/apis/metrics.k8s.io/v1beta1/pods".to_owned(),
    };
    let call = ApiRequest::get(path).query("labelSelector", top.selector.as_str());
    let measured = api.list(&call.query("samples", if top.last_hour { "true" } else { "" })).await?;
    let allocatable: BTreeMap<String, Usage> = match top.what {
        TopTarget::Pods | TopTarget::Workloads => BTreeMap::new(),
        TopTarget::Nodes => {
            let nodes = api.list(&ApiRequest::get("/api/v1/nodes")).await?;
            nodes
                .iter()
                .map(decode::<ListedNode>)
                .map(|node| (node.metadata.name, Usage::of(&node.status.allocatable)))
                .collect()
        }
    };
    let mut lines: Vec<Line> =
        measured.iter().map(|metrics| line_of(decode(metrics), &allocatable, top.last_hour)).collect();
    if lines.is_empty() {
        out::eprintln("no metrics yet, try again in 10s");
        return Ok(());
    }
    match top.sort_by {
        None => lines.sort_by(|a, b| (&a.0, &a.1).cmp(&(&b.0, &b.1))),
        Some(Resource::Cpu) => lines.sort_by_key(|line| Reverse(line.2.cpu_milli)),
        Some(Resource::Memory) => lines.sort_by_key(|line| Reverse(line.2.memory_bytes)),
    }
    let namespaces = top.what == TopTarget::Pods && scope.namespace().is_none();
    let mut table = table(top.what, namespaces, &lines);
    if top.last_hour {
        table[0].extend(hour::TITLES.map(str::to_owned));
    }
    let text = out::columns(&table, out::coloured());
    text.lines().skip(usize::from(top.no_headers)).try_for_each(out::println)
}

/// Returns the line of a node or pod. `allocatable` is the capacity of each node.
fn line_of(metrics: Metrics, allocatable: &BTreeMap<String, Usage>, with_last_hour: bool) -> Line {
    let containers = metrics.containers.iter().map(|container| Usage::of(&container.usage));
    let used = containers.fold(Usage::of(&metrics.usage), Usage::plus);
    let capacity = allocatable.get(&metrics.metadata.name).copied();
    let hour = if with_last_hour { hour::cells(&metrics).to_vec() } else { Vec::new() };
    (metrics.metadata.namespace, metrics.metadata.name, used, capacity, hour)
}

/// Returns the table, header first.
fn table(target: TopTarget, namespaces: bool, lines: &[Line]) -> Vec<Vec<String>> {
    let mut head = vec!["NAME", "CPU", "MEMORY"];
    if target == TopTarget::Nodes {
        head = vec!["NAME", "CPU", "CPU%", "MEMORY", "MEMORY%"];
    }
    if namespaces {
        head.insert(0, "NAMESPACE");
    }
    let mut table = vec![head.into_iter().map(str::to_owned).collect()];
    for (namespace, name, used, allocatable, hour) in lines {
        let [cpu, memory] = used.cells();
        let percent = |part: i64, of: fn(&Usage) -> i64| match allocatable.as_ref().map(of) {
            Some(whole) if whole > 0 => format!("{}%", part.saturating_mul(100) / whole),
            _ => "<unknown>".to_owned(),
        };
        let mut row = if namespaces { vec![namespace.clone()] } else { Vec::new() };
        row.push(name.clone());
        match target {
            TopTarget::Pods | TopTarget::Workloads => row.extend([cpu, memory]),
            TopTarget::Nodes => row.extend([
                cpu,
                percent(used.cpu_milli, |allocatable| allocatable.cpu_milli),
                memory,
                percent(used.memory_bytes, |allocatable| allocatable.memory_bytes),
            ]),
        }
        row.extend(hour.iter().cloned());
        table.push(row);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn usage_is_parsed_in_any_unit_and_shown_as_share_of_allocatable() {
        let used = Usage::of(&decode(&json!({"cpu": "250000000n", "memory": "2048Ki"})));
        assert_eq!(used, Usage { cpu_milli: 250, memory_bytes: 2 << 20 });
        assert_eq!(Usage::of(&decode(&json!({"cpu": "1"}))), Usage { cpu_milli: 1000, memory_bytes: 0 });
        let allocatable = Some(Usage { cpu_milli: 1000, memory_bytes: 8 << 20 });
        let line = |name: &str, allocatable| ("d".to_owned(), name.to_owned(), used, allocatable, Vec::new());
        let lines = [line("n", allocatable), line("m", None)];
        let nodes = table(TopTarget::Nodes, false, &lines);
        assert_eq!(nodes[1], ["n", "250m", "25%", "2Mi", "25%"]);
        assert_eq!(nodes[2], ["m", "250m", "<unknown>", "2Mi", "<unknown>"]);
        assert_eq!(table(TopTarget::Pods, true, &lines)[1], ["d", "n", "250m", "2Mi"]);
    }
}
