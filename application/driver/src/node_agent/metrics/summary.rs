//! `/stats/summary`, in the format of the kubelet's `stats/v1alpha1`.

use super::disks::DiskScan;
use super::reading::{MeasuredContainer, MeasuredPod, Reading};
use crate::node_agent::config::AgentConfig;
use serde_json::{Value, json};
use steersman_domain::ports::Statistic::{self, *};
use steersman_domain::ports::{Headroom, TreeSize};
use steersman_domain::usage::PodUsage;
use steersman_domain::{Key, Kind, Str, Time};

pub(super) fn summary(config: &AgentConfig, reading: &Reading, headroom: &Headroom, disks: &DiskScan) -> Value {
    let machine = reading.machine;
    let rate = reading.window.as_ref().and_then(|window| window.machine).map(|machine| machine.cpu_nano_cores);
    let node = json!({
        "nodeName": config.node_name,
        "cpu": machine.map(|machine| cpu(reading, machine.cpu_nanos, rate)),
        "memory": (machine.is_some() || headroom.memory.is_some()).then(|| json!({
            "time": reading.at,
            "availableBytes": headroom.memory.map(|memory| memory.available),
            "workingSetBytes": machine.map(|machine| machine.memory_bytes),
        })),
        "fs": headroom.disk.map(|disk| {
            let inodes = headroom.inodes.map(|inodes| inodes.capacity - inodes.available);
            file_system(headroom, reading.at, disk.capacity - disk.available, inodes)
        }),
        "rlimit": headroom.pids.map(|pids| {
            json!({"time": reading.at, "maxpid": pids.capacity, "curproc": pids.capacity - pids.available})
        }),
    });
    let mut pods = Vec::new();
    for measured in &reading.pods {
        let mut entry = pod(reading, measured);
        add_disk_usage(&mut entry, measured, headroom, disks);
        add_claims(&mut entry, measured, reading);
        pods.push(entry);
    }
    let mut summary = json!({"node": node, "pods": pods});
    remove_nulls(&mut summary);
    summary
}

fn pod(reading: &Reading, pod: &MeasuredPod) -> Value {
    let meta = &pod.view.pod.metadata;
    let window = reading.window.iter().flat_map(|window| &window.pods).find(|usage| usage.uid == meta.uid);
    let interface = json!({
        "name": "eth0",
        "rxBytes": pod.network(ReceivedBytes),
        "rxErrors": pod.network(ReceiveErrors),
        "txBytes": pod.network(SentBytes),
        "txErrors": pod.network(SendErrors),
    });
    let mut network = interface.clone();
    network["time"] = json!(reading.at);
    network["interfaces"] = json!([interface]);
    json!({
        "podRef": {"name": meta.name, "namespace": meta.namespace, "uid": meta.uid},
        "startTime": pod.view.status.start_time,
        "containers": pod.containers.iter().map(|c| container(reading, c, window)).collect::<Vec<_>>(),
        "cpu": cpu(reading, pod.cpu_nanos(), window.map(|window| window.sum().0)),
        "memory": memory(reading, pod.working_set(), |statistic| pod.total(statistic)),
        "network": pod.network(ReceivedBytes).map(|_| network),
        "process_stats": pod.total(Processes).map(|count| json!({"process_count": count})),
    })
}

fn add_disk_usage(entry: &mut Value, pod: &MeasuredPod, headroom: &Headroom, disks: &DiskScan) {
    let Some(usage) = disks.pods.get(&pod.view.pod.metadata.uid) else { return };
    let used = |size: TreeSize| file_system(headroom, disks.at, size.bytes, Some(size.inodes));
    let volume = |(name, size): &(Str, TreeSize)| {
        let mut volume = used(*size);
        volume["name"] = json!(name);
        volume
    };
    entry["ephemeral-storage"] = used(usage.total());
    entry["volume"] = usage.volumes.iter().map(volume).collect();
    for (at, container) in pod.containers.iter().enumerate() {
        for (field, sizes) in [("rootfs", &usage.roots), ("logs", &usage.logs)] {
            let size = sizes.iter().find(|(name, _)| *name == container.usage.name);
            entry["containers"][at][field] = size.map(|(_, size)| used(*size)).into();
        }
    }
}

/// Adds the claims of a pod to its volumes.
fn add_claims(entry: &mut Value, pod: &MeasuredPod, reading: &Reading) {
    let namespace = &pod.view.pod.metadata.namespace;
    for (volume, claim) in pod.view.pod.claims() {
        let key = Key::new(Kind::PersistentVolumeClaim, namespace, &claim);
        let Some(measured) = reading.claims.get(&key) else { continue };
        let usage = measured.usage;
        let mut room = Headroom::default();
        room.disk = usage.disk;
        room.inodes = usage.inodes;
        let mut stats = file_system(&room, measured.at, usage.size.bytes, Some(usage.size.inodes));
        stats["name"] = json!(volume.name);
        stats["pvcRef"] = json!({"name": claim, "namespace": namespace});
        match &mut entry["volume"] {
            Value::Array(volumes) => volumes.push(stats),
            absent => *absent = json!([stats]),
        }
    }
}

/// Returns a usage of the file system that `headroom` describes.
fn file_system(headroom: &Headroom, at: Time, bytes: u64, inodes: Option<u64>) -> Value {
    json!({
        "time": at,
        "availableBytes": headroom.disk.map(|disk| disk.available),
        "capacityBytes": headroom.disk.map(|disk| disk.capacity),
        "usedBytes": bytes,
        "inodesFree": headroom.inodes.map(|inodes| inodes.available),
        "inodes": headroom.inodes.map(|inodes| inodes.capacity),
        "inodesUsed": inodes,
    })
}

fn container(reading: &Reading, container: &MeasuredContainer, window: Option<&PodUsage>) -> Value {
    let usage = &container.usage;
    let rate = window.iter().flat_map(|pod| &pod.containers).find(|c| c.name == usage.name).map(|c| c.cpu_nano_cores);
    json!({
        "name": usage.name,
        "startTime": container.started_at(),
        "cpu": cpu(reading, usage.cpu_nanos, rate),
        "memory": memory(reading, usage.memory_bytes, |statistic| container.get(statistic)),
    })
}

fn cpu(reading: &Reading, nanos: u64, nano_cores: Option<u64>) -> Value {
    json!({"time": reading.at, "usageNanoCores": nano_cores, "usageCoreNanoSeconds": nanos})
}

fn memory(reading: &Reading, working_set: Option<u64>, get: impl Fn(Statistic) -> Option<u64>) -> Value {
    let Some(working_set) = working_set else { return Value::Null };
    json!({
        "time": reading.at,
        "availableBytes": get(MemoryLimitBytes).map(|limit| limit.saturating_sub(working_set)),
        "usageBytes": get(MemoryUsageBytes),
        "workingSetBytes": working_set,
        "rssBytes": get(MemoryRssBytes),
        "pageFaults": get(PageFaults),
        "majorPageFaults": get(MajorPageFaults),
    })
}

/// Removes the fields that were not measured.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
