//! Where test clusters follow Kubernetes and other clusters stay compatible with earlier releases.

use crate::fixture::{DEPLOYMENTS, PODS, TestEnv, deployment, pod};
use serde_json::{Value, json};

const JOBS: &str = "/apis/batch/v1/namespaces/default/jobs";

async fn cluster(is_strict: bool) -> TestEnv {
    TestEnv::with_api("process", |api| api.strict(is_strict)).await
}

fn template(policy: &str) -> Value {
    let spec = json!({"restartPolicy": policy, "containers": [{"name": "main", "image": "one"}]});
    json!({"metadata": {"labels": {"app": "a"}}, "spec": spec})
}

#[tokio::test]
async fn only_a_strict_api_demands_images_and_consistent_counts() {
    let mut imageless = pod("a");
    imageless["spec"]["containers"] = json!([{"name": "main", "command": ["true"]}]);
    for (is_strict, [created, patched]) in [(false, [201, 200]), (true, [422, 422])] {
        let env = cluster(is_strict).await;
        env.post(PODS, &imageless).await.expect(created);
        env.post(DEPLOYMENTS, &deployment("web")).await.expect(201);
        let status = json!({"status": {"replicas": 1, "readyReplicas": 2}});
        env.patch(&format!("{DEPLOYMENTS}/web/status"), "merge", &status).await.expect(patched);
    }
}

#[tokio::test]
async fn only_a_strict_api_orphans_the_pods_of_a_job_by_default() {
    for is_strict in [false, true] {
        let env = cluster(is_strict).await;
        let path = format!("{JOBS}/a");
        env.post(JOBS, &json!({"metadata": {"name": "a"}, "spec": {"template": template("Never")}})).await.expect(201);
        let response = env.delete(&path).await;
        assert_eq!(response.expect(200)["metadata"]["finalizers"] == json!(["orphan"]), is_strict);
        assert_eq!(response.warnings().len(), usize::from(is_strict));
        env.delete(&format!("{path}?propagationPolicy=Background")).await.expect(if is_strict { 200 } else { 404 });
        env.get(&path).await.expect(404);
    }
}

#[tokio::test]
async fn every_api_orphans_the_pods_of_a_replication_controller_by_default() {
    const CONTROLLERS: &str = "/api/v1/namespaces/default/replicationcontrollers";
    let env = cluster(false).await;
    for (name, query, finalizer) in [("a", "", "orphan"), ("b", "?propagationPolicy=Foreground", "foregroundDeletion")]
    {
        let controller = json!({"metadata": {"name": name}, "spec": {"template": template("Always")}});
        env.post(CONTROLLERS, &controller).await.expect(201);
        env.delete(&format!("{CONTROLLERS}/{name}{query}")).await.expect(200);
        let again = env.delete(&format!("{CONTROLLERS}/{name}")).await.expect(200);
        assert_eq!(again["metadata"]["finalizers"], json!([finalizer]));
    }
}
