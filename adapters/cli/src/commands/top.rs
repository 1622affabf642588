//! `steer top`: shows the resource usage of pods and nodes, as measured by the nodes, and the past of workloads.

mod hour;
mod workloads;

use crate::client::{Api, ApiRequest, ScopeFlags};
use crate::out;
use clap::{Args, ValueEnum};
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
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

/// CPU in thousandths of a core, and memory in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Usage {
    cpu_milli: i64,
    memory_bytes: i64,
}

impl Usage {
    fn of(usage: &Value) -> Self {
        let amount = |name: &str| usage[name].as_str().and_then(|text| Quantity::parse(text).ok());
        Usage {
            cpu_milli: amount("cpu").map_or(0, |cpu| cpu.milli()),
            memory_bytes: amount("memory").map_or(0, |memory| memory.value()),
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
            nodes.iter().map(|node| (name(node), Usage::of(&node["status"]["allocatable"]))).collect()
        }
    };
    let line = |metrics: &Value| -> Line {
        let containers = metrics["containers"].as_array().into_iter().flatten().map(|c| Usage::of(&c["usage"]));
        let used = containers.fold(Usage::of(&metrics["usage"]), Usage::plus);
        let namespace = metrics["metadata"]["namespace"].as_str().unwrap_or_default().to_owned();
        let hour = if top.last_hour { hour::cells(metrics).to_vec() } else { Vec::new() };
        (namespace, name(metrics), used, allocatable.get(&name(metrics)).copied(), hour)
    };
    let mut lines: Vec<Line> = measured.iter().map(line).collect();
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

fn name(object: &Value) -> String {
    object["metadata"]["name"].as_str().unwrap_or_default().to_owned()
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
        let used = Usage::of(&json!({"cpu": "250000000n", "memory": "2048Ki"}));
        assert_eq!(used, Usage { cpu_milli: 250, memory_bytes: 2 << 20 });
        assert_eq!(Usage::of(&json!({"cpu": "1"})), Usage { cpu_milli: 1000, memory_bytes: 0 });
        let allocatable = Some(Usage { cpu_milli: 1000, memory_bytes: 8 << 20 });
        let line = |name: &str, allocatable| ("d".to_owned(), name.to_owned(), used, allocatable, Vec::new());
        let lines = [line("n", allocatable), line("m", None)];
        let nodes = table(TopTarget::Nodes, false, &lines);
        assert_eq!(nodes[1], ["n", "250m", "25%", "2Mi", "25%"]);
        assert_eq!(nodes[2], ["m", "250m", "<unknown>", "2Mi", "<unknown>"]);
        assert_eq!(table(TopTarget::Pods, true, &lines)[1], ["d", "n", "250m", "2Mi"]);
    }
}
