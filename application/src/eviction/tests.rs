use super::*;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_domain::Pod;
use steersman_domain::ledger::Resources;
use steersman_domain::ports::{DiskUsage, Headroom, Supply, TreeSize};

const MIB: u64 = 1 << 20;

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn settings(thresholds: &[&str]) -> EvictionSettings {
    let thresholds = thresholds.iter().map(|text| text.parse().unwrap()).collect();
    EvictionSettings { thresholds, ..EvictionSettings::default() }
}

fn pod(name: &str, priority: i32, resources: Value) -> Pod {
    let spec = json!({"priority": priority, "containers": [{"name": "main", "resources": resources}]});
    serde_json::from_value(json!({"metadata": {"name": name}, "spec": spec})).unwrap()
}

/// Returns the headroom of a host with 4,000 MiB of memory.
fn memory(available: u64, stalled_millis: u64) -> Headroom {
    let mut headroom = Headroom::default();
    headroom.memory = Some(Supply::new(4000 * MIB, available * MIB));
    headroom.memory_stall = Some(Duration::from_millis(stalled_millis));
    headroom
}

#[test]
fn thresholds_are_read_as_the_kubelet_writes_them() {
    for text in ["memory.available<500Mi", "nodefs.available<7.5%", "pid.available<0", "nodefs.inodesFree<100%"] {
        assert_eq!(text.parse::<EvictionThreshold>().unwrap().to_string(), text);
    }
    let set = settings(&["memory.available<1Gi", " memory.available < 7.5 % "]);
    assert_eq!(set.threshold(Signal::Memory, 1000), 75);
    assert_eq!([400 * MIB, 1 << 40].map(|disk| set.threshold(Signal::Disk, disk)), [40 * MIB, 2048 * MIB]);
    let error = |text: &str| text.parse::<EvictionThreshold>().unwrap_err();
    assert_eq!(error("memory.available=1Gi"), InvalidThreshold::Form);
    assert_eq!(error("imagefs.available<1Gi"), InvalidThreshold::Signal("imagefs.available".into()));
    for amount in ["", "-1", "100.5%", "1GB"] {
        assert_eq!(error(&format!("pid.available<{amount}")), InvalidThreshold::Amount(amount.into()));
    }
}

#[test]
fn thresholds_and_the_reservation_are_not_allocatable() {
    let mut set = settings(&["memory.available<10%"]);
    set.system_reserved = Resources { cpu_milli: 500, memory_bytes: 7, ..Resources::default() };
    let reserved = set.reserved(&Resources { memory_bytes: 1000, storage_bytes: 500, ..Resources::default() });
    assert_eq!(reserved, Resources { cpu_milli: 500, memory_bytes: 107, storage_bytes: 50, ..Resources::default() });
}

#[test]
fn a_condition_outlasts_its_shortage_by_the_transition_period() {
    let mut monitor = PressureMonitor::new(EvictionSettings::default());
    let mut step = |available, at| {
        let age = monitor.observe(&memory(available, 0), 0, secs(at)).first().map(|shortage| shortage.age.as_secs());
        (age, monitor.pressure(secs(at)).conditions().map(|condition| condition.is_true()))
    };
    assert_eq!(step(100, 0), (None, [false; 3]));
    assert_eq!(step(99, 1), (Some(0), [true, false, false]));
    assert_eq!(step(99, 5), (Some(4), [true, false, false]));
    assert_eq!(step(500, 304), (None, [true, false, false]));
    assert_eq!(step(500, 305), (None, [false; 3]));
    assert_eq!(step(99, 306).0, Some(0));
}

#[test]
fn each_signal_has_its_condition() {
    let conditions = |change: fn(&mut Headroom, Option<Supply>)| {
        let mut headroom = Headroom::default();
        change(&mut headroom, Some(Supply::new(1000, 49)));
        let mut monitor = PressureMonitor::new(EvictionSettings::default());
        monitor.observe(&headroom, 0, secs(0));
        let pressure = monitor.pressure(secs(0));
        (pressure.conditions().map(|c| c.is_true()), pressure.obstacle(&pod("p", 0, json!({}))))
    };
    assert_eq!(conditions(|host, low| host.disk = low), ([false, true, false], Some("DiskPressure")));
    assert_eq!(conditions(|host, low| host.inodes = low), ([false, true, false], Some("DiskPressure")));
    assert_eq!(conditions(|host, low| host.pids = low), ([false, false, true], Some("PIDPressure")));
    assert_eq!(conditions(|host, low| host.memory = low), ([true, false, false], Some("MemoryPressure")));
}

#[test]
fn memory_pressure_keeps_only_best_effort_pods_from_starting() {
    let mut monitor = PressureMonitor::new(EvictionSettings::default());
    monitor.observe(&Headroom::default(), 1, secs(0));
    let pods =
        [pod("a", 0, json!({})), pod("b", 0, json!({"requests": {"cpu": "1"}})), pod("c", 2_000_000_000, json!({}))];
    assert_eq!(pods.map(|pod| monitor.pressure(secs(0)).obstacle(&pod)), [Some("MemoryPressure"), None, None]);
}

#[test]
fn a_stall_counts_only_while_the_host_is_low_on_memory() {
    let is_short = |set: &[&str], available, stalled: u64| {
        let mut monitor = PressureMonitor::new(settings(set));
        assert_eq!(monitor.observe(&memory(available, 5000), 0, secs(10)), [], "earlier stalls are over");
        !monitor.observe(&memory(available, 5000 + stalled), 0, secs(11)).is_empty()
    };
    assert!(is_short(&[], 399, 201));
    assert!(!is_short(&[], 399, 200) && !is_short(&[], 400, 1000) && !is_short(&["memory.available<0"], 399, 1000));
}

/// Returns the names of pods in the order of their eviction.
fn order(signal: Signal, age: u64, pods: &[(Pod, u64)]) -> Vec<String> {
    let shortage = Shortage { signal, threshold: 100 * MIB, available: 0, age: secs(age) };
    let mut usage: Vec<_> = pods.iter().map(|(pod, used)| (pod, *used)).collect();
    let mut names = Vec::new();
    while let Some((victim, _)) = choose_victim(&shortage, &usage) {
        names.push(victim.metadata.name.to_string());
        usage.retain(|(pod, _)| pod.metadata.name != victim.metadata.name);
    }
    names
}

#[test]
fn pods_go_by_excess_then_priority_then_usage() {
    let requests = |memory: &str| json!({"requests": {"memory": memory}});
    let pods = [
        (pod("guaranteed", -5, json!({"limits": {"memory": "1Gi", "cpu": "1"}})), 1000 * MIB),
        (pod("critical", 2_000_000_000, json!({})), 3000 * MIB),
        (pod("important", 10, json!({})), 900 * MIB),
        (pod("burstable", 0, requests("500Mi")), 510 * MIB),
        (pod("best-effort", 0, json!({})), 20 * MIB),
        (pod("frugal", -5, requests("500Mi")), MIB),
        (pod("idle", -5, json!({})), 0),
    ];
    assert_eq!(order(Signal::Memory, 29, &pods), ["best-effort", "burstable", "important"]);
    assert_eq!(order(Signal::Memory, 30, &pods), ["best-effort", "burstable", "important", "guaranteed", "frugal"]);
    assert_eq!(order(Signal::Disk, 0, &pods), ["guaranteed", "burstable", "best-effort", "important"]);
}

#[test]
fn the_message_has_the_measurements() {
    let shortage = Shortage { signal: Signal::Memory, threshold: 100 * MIB, available: 60 * MIB, age: secs(0) };
    let victim = pod("p", 0, json!({"requests": {"memory": "1Mi"}}));
    let (_, message) = choose_victim(&shortage, &[(&victim, 300 * MIB + 5)]).unwrap();
    let expected = "The node was low on resource: memory. Threshold quantity: 100Mi, available: 60Mi. The pod was \
                    using 300Mi, request is 1Mi. ";
    assert_eq!(message, expected);
    assert!(is_pressure_message(&message));
}

#[test]
fn root_logs_and_volumes_count_against_limits() {
    let limited = |name: &str| json!({"name": name, "resources": {"limits": {"ephemeral-storage": "5Mi"}}});
    let volumes = json!([{"name": "v", "emptyDir": {"sizeLimit": "8Mi"}}]);
    let limits: Pod =
        serde_json::from_value(json!({"spec": {"containers": [limited("a"), limited("b")], "volumes": volumes}}))
            .unwrap();
    let check = |root: u64, logs: u64, volume: u64| {
        let part = |name: &str, mebibytes: u64| {
            let mut size = TreeSize::default();
            size.bytes = mebibytes * MIB;
            vec![(name.into(), size)]
        };
        let mut usage = DiskUsage::default();
        usage.roots = part("a", root);
        usage.logs = part("a", logs);
        usage.volumes = part("v", volume);
        assert_eq!(exceeded_limit(&pod("free", 0, json!({})), &usage), None);
        exceeded_limit(&limits, &usage).unwrap_or_default()
    };
    assert_eq!(check(3, 2, 5), "");
    assert_eq!(check(3, 3, 0), "Container a exceeded its local ephemeral storage limit \"5Mi\". ");
    assert_eq!(check(3, 2, 6), "Pod ephemeral local storage usage exceeds the total limit of containers 10Mi. ");
    assert_eq!(check(0, 0, 9), "Usage of EmptyDir volume \"v\" exceeds the limit \"8Mi\". ");
    assert!(has_storage_limit(&limits) && !has_storage_limit(&pod("free", 0, json!({}))));
}
