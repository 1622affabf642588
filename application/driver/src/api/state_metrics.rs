//! Metrics of cluster objects: node state, pod phases, and resource usage from the heartbeats of
//! nodes. Names are those of kube-state-metrics and the kubelet where they have the same metric.

use super::{Api, PageQuery};
use std::sync::Arc;
use steersman_application::client::{ApiError, Selection};
use steersman_application::controllers::nodes::node_lifecycle::LEASE_NAMESPACE;
use steersman_domain::ports::{Family, Meter, Page, Scope, Series, Value};
use steersman_domain::usage::{ContainerUsage, NodeUsage, PodUsage};
use steersman_domain::{Lease, Map, Node, Pod, PodPhase, Quantity, Resource, Str, Time};

const NODE_INFO: Family<'_> = Family::gauge("kube_node_info", "Information about a node; always 1.");
const NODE_UNSCHEDULABLE: Family<'_> =
    Family::gauge("kube_node_spec_unschedulable", "1 if the node is cordoned and does not accept new pods.");
const NODE_CONDITION: Family<'_> =
    Family::gauge("kube_node_status_condition", "Node conditions. 1 for each condition's current status.");
const NODE_CAPACITY: Family<'_> = Family::gauge("kube_node_status_capacity", "Capacity of a node.");
const NODE_ALLOCATABLE: Family<'_> = Family::gauge("kube_node_status_allocatable", "Allocatable resources of a node.");
const HEARTBEAT_AGE: Family<'_> =
    Family::gauge("steersman_node_heartbeat_age_seconds", "Seconds since the last heartbeat of a node.");
const NODE_CPU: Family<'_> = Family::counter("node_cpu_usage_seconds", "CPU time used by a node.");
const NODE_MEMORY: Family<'_> = Family::gauge("node_memory_working_set_bytes", "Working set memory of a node.");
const PODS: Family<'_> = Family::gauge("steersman_pods", "Number of pods by phase.");
const POD_PHASE: Family<'_> = Family::gauge("kube_pod_status_phase", "Pod phase. 1 for the current phase.");
const RESTARTS: Family<'_> = Family::counter("kube_pod_container_status_restarts", "Number of container restarts.");
const CONTAINER_CPU: Family<'_> = Family::counter("container_cpu_usage_seconds", "CPU time used by a container.");
const CONTAINER_MEMORY: Family<'_> =
    Family::gauge("container_memory_working_set_bytes", "Working set memory of a container.");

const PHASES: [(PodPhase, &str); 5] = [
    (PodPhase::Pending, "Pending"),
    (PodPhase::Running, "Running"),
    (PodPhase::Succeeded, "Succeeded"),
    (PodPhase::Failed, "Failed"),
    (PodPhase::Unknown, "Unknown"),
];

/// A consistent view of the objects from which metrics are computed.
#[derive(Clone, Debug, Default)]
pub struct StateMetrics {
    /// The nodes.
    pub nodes: Vec<Arc<Node>>,
    /// Leases with the heartbeats of nodes.
    pub leases: Vec<Arc<Lease>>,
    /// The pods.
    pub pods: Vec<Arc<Pod>>,
    /// True to export series for each pod: about four per container.
    pub each_pod: bool,
    /// Time of the view.
    pub now: Time,
}

impl Api {
    /// Lists nodes and pods. The metrics are computed when the result is read.
    pub async fn state_metrics(&self, each_pod: bool) -> Result<StateMetrics, ApiError> {
        Ok(StateMetrics {
            nodes: self.list_cached(None).await?,
            leases: self.list_cached(Some(LEASE_NAMESPACE)).await?,
            pods: self.list_cached(None).await?,
            each_pod,
            now: self.now(),
        })
    }

    pub(super) async fn list_cached<T: Resource>(&self, namespace: Option<&str>) -> Result<Vec<Arc<T>>, ApiError> {
        let scope = Scope { namespace: namespace.map(Str::from), ..Scope::kind(T::KIND) };
        // Read from the local cache: monitoring must work especially while the store is
        // unavailable.
        let query = PageQuery { cached: true, ..PageQuery::default() };
        let page = self.list_page(&Selection { scope, ..Selection::default() }, &query).await?;
        Ok(page.items.iter().filter_map(|stored| stored.typed::<T>().cloned()).collect())
    }
}

impl Meter for StateMetrics {
    fn read(&self, page: &mut dyn Page) {
        self.read_nodes(page);
        let usages: Vec<(&Str, NodeUsage)> =
            self.leases.iter().filter_map(|lease| Some((&lease.metadata.name, NodeUsage::of(lease)?))).collect();
        let machines = || usages.iter().filter_map(|(node, usage)| Some((node.as_str(), usage.machine?)));
        page.family(&NODE_CPU, &mut |series| {
            machines().for_each(|(node, used)| series.put(&[("node", node)], seconds(used.cpu_nanos)));
        });
        page.family(&NODE_MEMORY, &mut |series| {
            machines().for_each(|(node, used)| series.put(&[("node", node)], Value::Count(used.memory_bytes)));
        });
        page.family(&PODS, &mut |series| {
            for (phase, name) in PHASES {
                let count = self.pods.iter().filter(|pod| pod.status.phase == phase).count();
                series.put(&[("phase", name)], Value::Count(count as u64));
            }
        });
        if self.each_pod {
            self.read_pods(page);
            read_usage(page, &usages);
        }
    }
}

fn seconds(nanos: u64) -> Value<'static> {
    Value::Amount(nanos as f64 / 1e9)
}

impl StateMetrics {
    fn read_nodes(&self, page: &mut dyn Page) {
        let mut write_family = |family: &Family<'_>, put: &dyn Fn(&Node, &mut dyn Series)| {
            page.family(family, &mut |series| self.nodes.iter().for_each(|node| put(node, series)));
        };
        write_family(&NODE_INFO, &|node, series| {
            let info = &node.status.node_info;
            let address = node.status.addresses.iter().find(|address| address.kind == "InternalIP");
            let labels = [
                ("node", node.metadata.name.as_str()),
                ("internal_ip", address.map_or("", |address| &address.address)),
                ("kernel_version", &info.kernel_version),
                ("os_image", &info.os_image),
                ("container_runtime_version", &info.container_runtime_version),
                ("kubelet_version", &info.kubelet_version),
            ];
            series.put(&labels, Value::Count(1));
        });
        write_family(&NODE_UNSCHEDULABLE, &|node, series| {
            series.put(&[("node", &node.metadata.name)], Value::Count(node.spec.unschedulable.into()));
        });
        write_family(&NODE_CONDITION, &|node, series| {
            for condition in &node.status.conditions {
                for (status, written) in [("true", "True"), ("false", "False"), ("unknown", "Unknown")] {
                    let labels = [("node", &*node.metadata.name), ("condition", &*condition.kind), ("status", status)];
                    series.put(&labels, Value::Count((condition.status == written).into()));
                }
            }
        });
        write_family(&NODE_CAPACITY, &|node, series| write_quantities(node, &node.status.capacity, series));
        write_family(&NODE_ALLOCATABLE, &|node, series| write_quantities(node, &node.status.allocatable, series));
        page.family(&HEARTBEAT_AGE, &mut |series| {
            for lease in &self.leases {
                if let Some(renewed) = &lease.spec.renew_time {
                    let age = self.now.since(renewed.0).as_secs_f64();
                    series.put(&[("node", &lease.metadata.name)], Value::Amount(age));
                }
            }
        });
    }

    fn read_pods(&self, page: &mut dyn Page) {
        page.family(&POD_PHASE, &mut |series| {
            for pod in &self.pods {
                let phase = PHASES.iter().find(|(phase, _)| *phase == pod.status.phase).map_or("", |(_, name)| name);
                let meta = &pod.metadata;
                let labels = [("namespace", &*meta.namespace), ("pod", &*meta.name), ("phase", phase)];
                series.put(&labels, Value::Count(1));
            }
        });
        page.family(&RESTARTS, &mut |series| {
            for pod in &self.pods {
                let meta = &pod.metadata;
                for container in &pod.status.container_statuses {
                    let labels =
                        [("namespace", &*meta.namespace), ("pod", &*meta.name), ("container", &*container.name)];
                    series.put(&labels, Value::Count(u64::try_from(container.restart_count.0).unwrap_or(0)));
                }
            }
        });
    }
}

/// Writes resource quantities as kube-state-metrics does.
fn write_quantities(node: &Node, amounts: &Map<Quantity>, series: &mut dyn Series) {
    for (name, amount) in amounts.iter() {
        let resource: String = name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
        let (unit, amount) = match name.as_str() {
            "cpu" => ("core", Value::Amount(amount.milli() as f64 / 1000.0)),
            "memory" | "ephemeral-storage" => ("byte", Value::Amount(amount.value() as f64)),
            _ => ("integer", Value::Amount(amount.value() as f64)),
        };
        series.put(&[("node", &node.metadata.name), ("resource", &resource), ("unit", unit)], amount);
    }
}

/// Writes container usage with the names of the kubelet's resource metrics.
fn read_usage(page: &mut dyn Page, usages: &[(&Str, NodeUsage)]) {
    let mut write_family = |family: &Family<'_>, value: &dyn Fn(&ContainerUsage) -> Option<Value<'static>>| {
        page.family(family, &mut |series| {
            let pods = usages.iter().flat_map(|(node, usage)| usage.pods.iter().map(move |pod| (node.as_str(), pod)));
            for (node, PodUsage { namespace, name, containers, .. }) in pods {
                for container in containers {
                    let labels = [
                        ("namespace", &**namespace),
                        ("pod", &**name),
                        ("container", &*container.name),
                        ("node", node),
                    ];
                    if let Some(value) = value(container) {
                        series.put(&labels, value);
                    }
                }
            }
        });
    };
    write_family(&CONTAINER_CPU, &|container| Some(seconds(container.cpu_nanos)));
    write_family(&CONTAINER_MEMORY, &|container| container.memory_bytes.map(Value::Count));
}
