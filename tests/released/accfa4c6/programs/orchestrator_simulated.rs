use std::time::Duration;
use steersman::Cluster;
use steersman::compat::{KubernetesOrchestrator, Pod, StartError};

fn main() -> Result<(), StartError> {
    let k8s = KubernetesOrchestrator::simulated("node-1", Cluster::builder(), 7)?;
    assert!(k8s.schedule_pod(Pod { pod_id: "a".into(), name: "app".into(), replicas: 3, ..Pod::default() }));
    k8s.sleep(Duration::from_secs(3600));
    assert_eq!(k8s.get_cluster_stats().running_pods, 3);
    Ok(())
}
