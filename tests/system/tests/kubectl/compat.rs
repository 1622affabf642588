//! The compatibility interface and kubectl see the same cluster.

use crate::{TIMEOUT, has};
use std::net::{Ipv4Addr, SocketAddr};
use steersman::Cluster;
use steersman::compat::{AutoScalingConfig, KubernetesOrchestrator, Pod, PodPhase};
use steersman_tests::kubectl::{Kubectl, binaries};
use steersman_tests::wait;

fn pod(pod_id: &str, name: &str) -> Pod {
    Pod { pod_id: pod_id.into(), name: name.into(), container_image: "nginx:latest".into(), ..Pod::default() }
}

/// Returns the words of the single table line that starts with a name.
#[track_caller]
fn line(table: &str, name: &str) -> Vec<String> {
    let mut lines = table.lines().filter(|line| line.split_whitespace().next() == Some(name));
    let found = lines.next().unwrap_or_else(|| panic!("no {name} in:\n{table}"));
    assert_eq!(lines.next(), None, "{table}");
    found.split_whitespace().map(str::to_owned).collect()
}

#[test]
fn pods_of_the_compat_orchestrator_are_visible_to_kubectl() {
    let data_dir = tempfile::tempdir().expect("a folder");
    let cluster = Cluster::builder().data_dir(data_dir.path()).listen(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
    let k8s = KubernetesOrchestrator::start("node-1", cluster).expect("starts");
    for binary in binaries() {
        let k = Kubectl::new(binary, &data_dir.path().join("kubeconfig"));
        let [id, name] = ["pod", "app"].map(|word| format!("{word}-{}", k.minor()));

        let nodes = k.ok(&["get", "nodes", "-L", "zone,node-type"]);
        for node in ["node-1", "node-2", "node-3"] {
            assert_eq!(line(&nodes, node)[1], "Ready", "{nodes}");
            assert_eq!(line(&nodes, node).last().map(String::as_str), Some("worker"), "{nodes}");
        }

        assert!(k8s.schedule_pod(pod(&id, &name)));
        let status = k8s.get_pod_status(&id).expect("scheduled");
        let pods = k.ok(&["get", "pods", "-o", "wide"]);
        assert_eq!(line(&pods, &id)[1..3], ["1/1", "Running"], "{pods}");
        assert_eq!(line(&pods, &id)[6], status.node_id, "{pods}");
        let requests = k.ok(&["get", "pod", &id, "-o", "jsonpath={.spec.containers[0].resources.requests}"]);
        assert_eq!(requests, r#"{"cpu":"500m","memory":"512M"}"#);
        assert_eq!(k.ok(&["get", "replicaset", "--ignore-not-found", &name]), "", "a pod stands for itself");

        let config = AutoScalingConfig { deployment_name: name.clone(), ..AutoScalingConfig::default() };
        k8s.configure_autoscaling(config).expect("taken");
        k.wait_for(TIMEOUT, &format!("replicaset/{name}"), "{.status.readyReplicas}", "2");
        let sets = k.ok(&["get", "replicasets"]);
        assert_eq!(line(&sets, &name)[1..4], ["2", "2", "2"], "{sets}");
        // It returns the result of the last evaluation.
        k8s.check_autoscaling();
        k.wait_for(TIMEOUT, &format!("hpa/{name}"), "{.status.currentReplicas}", "2");
        let scalers = k.ok(&["get", "hpa"]);
        let scaler = line(&scalers, &name);
        assert_eq!(scaler[1], format!("ReplicaSet/{name}"), "{scalers}");
        has(&scalers, "/70%");
        has(&scalers, "/80%");
        let [.., min, max, now, _age] = &scaler[..] else { panic!("{scalers}") };
        assert_eq!([min, max, now], ["2", "10", "2"], "{scalers}");
        let running = k8s.get_cluster_stats().running_pods;
        assert_eq!(k.ok(&["get", "pods", "-o", "name"]).lines().count(), running, "as many as the service counts");

        // An object missing in one interface is missing in the other.
        assert!(!k8s.schedule_pod(Pod { cpu_request: 15.5, ..pod("large", "large") }));
        k.fails(&["get", "pod", "large"], &["not found"]);
        k.ok(&["delete", "hpa,replicaset", &name]);
        let left = || k.ok(&["get", "pod", &id, "--ignore-not-found"]);
        wait::until(TIMEOUT, "the pod goes with its set", || left().is_empty(), left);
        assert_eq!(k8s.get_pod_status(&id), None);
        let by_hand = ["run", "by-hand", "--image=nginx", r#"--overrides={"spec":{"runtimeClassName":"simulated"}}"#];
        k.ok(&by_hand);
        k.wait_for(TIMEOUT, "pod/by-hand", "{.status.phase}", "Running");
        assert_eq!(k8s.get_pod_status("by-hand").map(|pod| pod.phase), Some(PodPhase::Running));
        k.ok(&["delete", "pod", "by-hand"]);
    }
}
