use std::sync::Arc;
use steersman::Cluster;
use steersman::compat::{KubernetesOrchestrator, Pod, StartError};
use steersman::repositories::{InMemoryNodeRepository, InMemoryPodRepository};

fn main() -> Result<(), StartError> {
    let pods = Arc::new(InMemoryPodRepository::new());
    let nodes = Arc::new(InMemoryNodeRepository::new());
    let builder = Cluster::builder().repositories(pods, nodes);

    let k8s = KubernetesOrchestrator::start("host", builder.clone())?;
    assert!(k8s.schedule_pod(Pod { pod_id: "pod-123".into(), name: "my-app".into(), ..Pod::default() }));
    drop(k8s);

    let k8s = KubernetesOrchestrator::start("host", builder)?;
    assert!(k8s.get_pod_status("pod-123").is_some());
    Ok(())
}
