use super::*;
use crate::process::record::ContainerState;
use serde_json::{Value, json};

/// All features, in the order in which releases added them.
const FEATURES: [Feature<'static>; 8] = [
    Feature::Streams,
    Feature::Resize,
    Feature::Pause,
    Feature::ImageVolumes,
    Feature::FilledVolumes,
    Feature::BinaryVariable("KEY"),
    Feature::Actions,
    Feature::Restrictions("ulimits"),
];

/// Returns the `sandbox.json` that release 0.1.`patch` wrote for a process pod.
fn process_sandbox(patch: u32) -> Value {
    let mut file = json!({
        "spec": {"uid": "u", "namespace": "shop", "name": "web", "hostname": "web", "service_account": "default"},
        "ip": "10.216.0.2", "cgroups": {"hierarchies": []}, "log_max_bytes": 1024, "log_max_files": 5,
    });
    if patch >= 4 {
        file["sets_binary_variables"] = json!(true);
    }
    file
}

/// Returns the `sandbox.json` that release 0.1.`patch` wrote for a container pod.
fn container_sandbox(patch: u32) -> Value {
    let mut file = process_sandbox(patch);
    file["isolation"] = json!({"options": {"host_network": "192.0.2.7"}, "lowest_service_port": 1024});
    if patch >= 3 {
        file["isolation"]["mounts_images"] = json!(true);
    }
    file
}

/// Returns the `container.json` that release 0.1.`patch` wrote.
fn container(patch: u32) -> Value {
    let mut file = json!({
        "name": "main", "attempt": 0, "id": "u.main.0", "pid": 7, "start_time": 1, "started_at_micros": 2, "order": 0,
    });
    for (flag, since) in [("is_resizable", 2), ("is_pausable", 3), ("has_actions", 5)] {
        if patch >= since {
            file[flag] = json!(true);
        }
    }
    file
}

fn read_sandbox(file: Value) -> SandboxFile {
    serde_json::from_value(file).unwrap()
}

fn read_container(file: Value) -> ContainerState {
    serde_json::from_value(file).unwrap()
}

#[test]
fn a_pod_has_the_features_of_the_release_that_started_it() {
    for (patch, count) in [(0, 1), (1, 1), (2, 2), (3, 5), (4, 6), (5, 7)] {
        for sandbox in [process_sandbox(patch), container_sandbox(patch)] {
            let version = read_sandbox(sandbox).shim_version_with(&[read_container(container(patch))]);
            for (index, feature) in FEATURES.into_iter().enumerate() {
                assert_eq!(version.supports(feature), index < count, "0.1.{patch}: {feature}");
            }
        }
    }
}

#[test]
fn launch_features_are_known_before_the_first_container_starts() {
    for patch in 0..=5 {
        let version = read_sandbox(container_sandbox(patch)).shim_version_with(&[]);
        assert_eq!(version.supports(Feature::ImageVolumes), patch >= 3, "0.1.{patch}");
        assert_eq!(version.supports(Feature::BinaryVariable("KEY")), patch >= 4, "0.1.{patch}");
        assert!(!version.supports(Feature::Restrictions("ulimits")), "0.1.{patch}");
    }
}

#[test]
fn the_current_version_and_later_ones_have_every_feature() {
    for version in [ShimVersion::CURRENT.0, ShimVersion::CURRENT.0 + 1] {
        let mut file = process_sandbox(5);
        file["shim_version"] = json!(version);
        let found = read_sandbox(file).shim_version_with(&[read_container(container(5))]);
        assert_eq!(found, ShimVersion(version));
        assert!(FEATURES.into_iter().all(|feature| found.supports(feature)));
    }
}

#[test]
fn new_records_include_everything_that_the_last_release_reads() {
    let sandbox = SandboxFile { shim_version: ShimVersion::CURRENT, ..read_sandbox(container_sandbox(1)) };
    assert!(sandbox.is_on_host_network());
    let written = serde_json::to_value(&sandbox).unwrap();
    assert_eq!(written["sets_binary_variables"], true);
    assert_eq!(written["isolation"]["mounts_images"], true);
    assert_eq!(written["isolation"]["lowest_service_port"], 1024);
    assert_eq!(written["isolation"]["options"]["host_network"], "192.0.2.7");
    assert_eq!(written["spec"].get("options"), None);
    let read = read_sandbox(written);
    assert_eq!((read.spec, read.shim_version), (sandbox.spec, ShimVersion::CURRENT));

    let state = ContainerState { shim_flags: ShimFlags::ALL, ..read_container(container(0)) };
    assert_eq!(serde_json::to_value(&state).unwrap(), container(5));
}

#[test]
fn rewriting_an_old_record_adds_no_features() {
    let written = serde_json::to_value(read_sandbox(container_sandbox(2))).unwrap();
    assert_eq!(written["sets_binary_variables"], false);
    assert_eq!(written["isolation"]["mounts_images"], false);
    assert_eq!(read_sandbox(written).shim_version, ShimVersion::FIRST);
}

#[test]
fn an_old_exit_record_of_a_lost_container_gets_its_cause() {
    let cause = |signal: i32, message: &str| {
        let exit = json!({
            "exit_code": 137, "signal": signal, "oom_killed": false, "started_at_micros": 1, "finished_at_micros": 2,
            "message": message,
        });
        with_exit_cause(serde_json::from_value(exit).unwrap()).cause
    };
    let lost = "the exit status of the container is unknown: its shim was killed";
    assert_eq!(cause(9, lost), ExitCause::Lost);
    assert_eq!(cause(0, lost), ExitCause::Program);
    assert_eq!(cause(9, ""), ExitCause::Program);
}
