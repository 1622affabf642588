use steersman::functions::{Context, RegisterError};
use steersman::compat::{KubernetesOrchestrator, Pod, Program};

fn main() -> Result<(), RegisterError> {
    let k8s = KubernetesOrchestrator::default();
    k8s.functions().register("workers/upper", async |mut ctx: Context, (): ()| {
        ctx.answer_each(|text: String| async move { Ok::<String, String>(text.to_uppercase()) }).await;
    })?;
    k8s.provide("shop/upper:2", Program::function("workers/upper"));
    k8s.schedule_pod(Pod {
        pod_id: "upper-1".into(),
        name: "upper".into(),
        container_image: "shop/upper:2".into(),
        ..Pod::default()
    });
    assert!(k8s.get_pod_status("upper-1").expect("the pod is scheduled").labels.is_empty());
    Ok(())
}
