use steersman::compat::{AutoScalingConfig, NotConfigured, Pod, PodPhase, get_kubernetes_orchestrator};

fn main() -> Result<(), NotConfigured> {
    let k8s = get_kubernetes_orchestrator();

    k8s.schedule_pod(Pod {
        pod_id: "pod-123".into(),
        name: "my-app".into(),
        namespace: "default".into(),
        node_id: "".into(),
        phase: PodPhase::Pending,
        container_image: "nginx:latest".into(),
        ..Pod::default()
    });

    k8s.configure_autoscaling(AutoScalingConfig {
        config_id: "config-1".into(),
        deployment_name: "my-app".into(),
        namespace: "default".into(),
        min_replicas: 2,
        max_replicas: 10,
        ..AutoScalingConfig::default()
    })?;

    let stats = k8s.get_cluster_stats();
    println!("Running pods: {}", stats.running_pods);
    assert!(stats.running_pods >= 1);
    Ok(())
}
