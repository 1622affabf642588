//! The series of `/metrics`, `/metrics/resource` and `/metrics/cadvisor`.

use super::reading::{MeasuredContainer, MeasuredPod, Reading};
use crate::node_agent::config::AgentConfig;
use crate::node_agent::core::Core;
use steersman_domain::Key;
use steersman_domain::ports::Statistic::*;
use steersman_domain::ports::{Family, Labels, Page, Statistic, Value, VolumeUsage};

const CPU: Family<'_> = Family::counter("container_cpu_usage_seconds", "CPU time used by a container.");
const WORKING_SET: Family<'_> = Family::gauge("container_memory_working_set_bytes", "Working set of a container.");
const START: Family<'_> = Family::gauge("container_start_time_seconds", "Unix time when the container started.");

/// The series of each container. Those of times are in seconds.
const CONTAINER: &[(Statistic, Family<'_>)] = &[
    (CpuUserNanos, Family::counter("container_cpu_user_seconds", "CPU time in user mode.")),
    (CpuSystemNanos, Family::counter("container_cpu_system_seconds", "CPU time in kernel mode.")),
    (CpuPeriods, Family::counter("container_cpu_cfs_periods", "Elapsed CPU limit periods.")),
    (CpuThrottledPeriods, Family::counter("container_cpu_cfs_throttled_periods", "Throttled CPU limit periods.")),
    (CpuThrottledNanos, Family::counter("container_cpu_cfs_throttled_seconds", "Time throttled by the CPU limit.")),
    (CpuQuotaMicros, Family::gauge("container_spec_cpu_quota", "CPU time per period in microseconds.")),
    (CpuPeriodMicros, Family::gauge("container_spec_cpu_period", "CPU limit period in microseconds.")),
    (MemoryUsageBytes, Family::gauge("container_memory_usage_bytes", "Memory usage, including the page cache.")),
    (MemoryPeakBytes, Family::gauge("container_memory_max_usage_bytes", "Peak memory usage.")),
    (MemoryRssBytes, Family::gauge("container_memory_rss", "Anonymous memory in bytes.")),
    (MemoryCacheBytes, Family::gauge("container_memory_cache", "Page cache in bytes.")),
    (MemoryLimitBytes, Family::gauge("container_spec_memory_limit_bytes", "Enforced memory limit.")),
    (OomKills, Family::counter("container_oom_events", "Processes killed by the OOM killer.")),
    (Processes, Family::gauge("container_processes", "Running processes.")),
    (Threads, Family::gauge("container_threads", "Running threads.")),
];

/// The series of each pod with a network of its own.
const NETWORK: &[(Statistic, Family<'_>)] = &[
    (ReceivedBytes, Family::counter("container_network_receive_bytes", "Received bytes.")),
    (ReceivedPackets, Family::counter("container_network_receive_packets", "Received packets.")),
    (ReceiveErrors, Family::counter("container_network_receive_errors", "Receive errors.")),
    (ReceiveDrops, Family::counter("container_network_receive_packets_dropped", "Dropped incoming packets.")),
    (SentBytes, Family::counter("container_network_transmit_bytes", "Sent bytes.")),
    (SentPackets, Family::counter("container_network_transmit_packets", "Sent packets.")),
    (SendErrors, Family::counter("container_network_transmit_errors", "Transmit errors.")),
    (SendDrops, Family::counter("container_network_transmit_packets_dropped", "Dropped outgoing packets.")),
];

fn seconds(nanos: u64) -> Value<'static> {
    Value::Amount(nanos as f64 / 1e9)
}

/// Writes one series, if it has a value.
fn put(page: &mut dyn Page, family: &Family<'_>, labels: &Labels<'_>, value: Option<Value<'_>>) {
    if let Some(value) = value {
        page.family(family, &mut |series| series.put(labels, value));
    }
}

fn pod_labels(pod: &MeasuredPod) -> [(&str, &str); 2] {
    let meta = &pod.view.pod.metadata;
    [("namespace", &meta.namespace), ("pod", &meta.name)]
}

/// Writes the series that both pages have for a container.
fn put_usage(page: &mut dyn Page, labels: &Labels<'_>, container: &MeasuredContainer) {
    put(page, &CPU, labels, Some(seconds(container.usage.cpu_nanos)));
    put(page, &WORKING_SET, labels, container.usage.memory_bytes.map(Value::Count));
    put(page, &START, labels, container.started_at().map(|at| Value::Amount(at.micros() as f64 / 1e6)));
}

pub(super) fn agent(core: &Core, page: &mut dyn Page) {
    const NAME: Family<'_> = Family::gauge("kubelet_node_name", "Name of the node; always 1.");
    const ACTIVE: Family<'_> = Family::gauge("kubelet_active_pods", "Non-terminated pods on the node.");
    const PODS: Family<'_> = Family::gauge("kubelet_running_pods", "Pods with a running sandbox.");
    const CONTAINERS: Family<'_> = Family::gauge("kubelet_running_containers", "Containers by state.");
    let count = |count: usize| Some(Value::Count(count as u64));
    let views: Vec<_> = core.registry.all().iter().filter_map(|(_, p)| core.registry.view(&p.metadata.uid)).collect();
    let active = || views.iter().filter(|view| !view.status.phase.is_terminal());
    let states = || {
        let statuses = views.iter().map(|view| &view.status);
        statuses.flat_map(|s| s.init_container_statuses.iter().chain(&s.container_statuses)).map(|c| &c.state)
    };
    put(page, &NAME, &[("node", &core.config.node_name)], count(1));
    put(page, &ACTIVE, &[("static", "")], count(active().count()));
    put(page, &PODS, &[], count(active().filter(|view| view.handler.is_some()).count()));
    let running = states().filter(|state| state.running.is_some()).count();
    put(page, &CONTAINERS, &[("container_state", "running")], count(running));
    let exited = states().filter(|state| state.terminated.is_some()).count();
    put(page, &CONTAINERS, &[("container_state", "exited")], count(exited));
}

pub(super) fn claim(claim: &Key, usage: &VolumeUsage, page: &mut dyn Page) {
    const USED: Family<'_> = Family::gauge("kubelet_volume_stats_used_bytes", "Disk space used by a claim's files.");
    const CAPACITY: Family<'_> = Family::gauge("kubelet_volume_stats_capacity_bytes", "Size of a claim's disk.");
    const FREE: Family<'_> = Family::gauge("kubelet_volume_stats_available_bytes", "Free space on a claim's disk.");
    const FILES: Family<'_> = Family::gauge("kubelet_volume_stats_inodes_used", "Files and directories in a claim.");
    const INODES: Family<'_> = Family::gauge("kubelet_volume_stats_inodes", "Total inodes on a claim's disk.");
    const FREE_INODES: Family<'_> = Family::gauge("kubelet_volume_stats_inodes_free", "Free inodes on a claim's disk.");
    let labels = [("namespace", claim.namespace.as_str()), ("persistentvolumeclaim", claim.name.as_str())];
    put(page, &USED, &labels, Some(Value::Count(usage.size.bytes)));
    put(page, &CAPACITY, &labels, usage.disk.map(|disk| Value::Count(disk.capacity)));
    put(page, &FREE, &labels, usage.disk.map(|disk| Value::Count(disk.available)));
    put(page, &FILES, &labels, Some(Value::Count(usage.size.inodes)));
    put(page, &INODES, &labels, usage.inodes.map(|inodes| Value::Count(inodes.capacity)));
    put(page, &FREE_INODES, &labels, usage.inodes.map(|inodes| Value::Count(inodes.available)));
}

pub(super) fn resource(reading: &Reading, page: &mut dyn Page) {
    const NODE_CPU: Family<'_> = Family::counter("node_cpu_usage_seconds", "CPU time used by the node.");
    const NODE_MEMORY: Family<'_> = Family::gauge("node_memory_working_set_bytes", "Working set of the node.");
    const POD_CPU: Family<'_> =
        Family::counter("pod_cpu_usage_seconds", "CPU time used by a pod's running containers.");
    const POD_MEMORY: Family<'_> = Family::gauge("pod_memory_working_set_bytes", "Working set of a pod.");
    put(page, &NODE_CPU, &[], reading.machine.map(|machine| seconds(machine.cpu_nanos)));
    put(page, &NODE_MEMORY, &[], reading.machine.map(|machine| Value::Count(machine.memory_bytes)));
    for pod in &reading.pods {
        let [namespace, name] = pod_labels(pod);
        put(page, &POD_CPU, &[namespace, name], Some(seconds(pod.cpu_nanos())));
        put(page, &POD_MEMORY, &[namespace, name], pod.working_set().map(Value::Count));
        for container in &pod.containers {
            put_usage(page, &[namespace, name, ("container", &container.usage.name)], container);
        }
    }
}

pub(super) fn cadvisor(config: &AgentConfig, reading: &Reading, page: &mut dyn Page) {
    const CORES: Family<'_> = Family::gauge("machine_cpu_cores", "CPU cores on the node.");
    const MEMORY: Family<'_> = Family::gauge("machine_memory_bytes", "Total memory on the node.");
    const SEEN: Family<'_> = Family::gauge("container_last_seen", "Unix time of the last sample.");
    put(page, &CORES, &[], Some(Value::Amount(config.capacity.cpu_milli as f64 / 1000.0)));
    put(page, &MEMORY, &[], u64::try_from(config.capacity.memory_bytes).ok().map(Value::Count));
    // The root cgroup stands for the whole machine.
    put(page, &CPU, &[("id", "/")], reading.machine.map(|machine| seconds(machine.cpu_nanos)));
    put(page, &WORKING_SET, &[("id", "/")], reading.machine.map(|machine| Value::Count(machine.memory_bytes)));
    for pod in &reading.pods {
        let [namespace, name] = pod_labels(pod);
        let pod_id = format!("/pod-{}", pod.view.pod.metadata.uid);
        for (statistic, family) in NETWORK {
            let labels = [namespace, name, ("id", &pod_id), ("interface", "eth0")];
            put(page, family, &labels, pod.network(*statistic).map(Value::Count));
        }
        for container in &pod.containers {
            let MeasuredContainer { usage, status, .. } = container;
            let id = format!("{pod_id}/{}-{}", usage.name, usage.attempt);
            let runtime_id = status.container_id.rsplit('/').next().unwrap_or_default();
            let labels = [
                namespace,
                name,
                ("container", &usage.name),
                ("id", &id),
                ("image", &status.image.0),
                ("name", runtime_id),
            ];
            put_usage(page, &labels, container);
            put(page, &SEEN, &labels, u64::try_from(reading.at.secs()).ok().map(Value::Count));
            for (statistic, family) in CONTAINER {
                let unit = if family.name.ends_with("_seconds") { seconds } else { Value::Count };
                put(page, family, &labels, container.get(*statistic).map(unit));
            }
        }
    }
}
