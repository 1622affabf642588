use std::sync::Arc;
use steersman::Cluster;
use steersman::compat::{KubernetesOrchestrator, Pod, StartError};
use steersman::domain::ports::{MockPodRepository, RepositoryError};
use steersman::repositories::InMemoryNodeRepository;

fn main() -> Result<(), StartError> {
    let mut pods = MockPodRepository::new();
    pods.expect_list().return_const(Ok(vec![]));
    pods.expect_save().return_const(Err(RepositoryError::Unavailable("the disk is full".into())));
    pods.expect_find().return_const(Ok(None));

    let builder = Cluster::builder().repositories(Arc::new(pods), Arc::new(InMemoryNodeRepository::new()));
    let k8s = KubernetesOrchestrator::simulated("host", builder, 1)?;
    let refused = k8s.try_schedule_pod(Pod { pod_id: "web-1".into(), ..Pod::default() });
    assert!(refused.is_err_and(|error| error.to_string().contains("the disk is full")));
    assert_eq!(k8s.get_cluster_stats().total_pods, 0);
    Ok(())
}
