//! Embedded use: documents with `Cluster::apply` and over HTTP, and misbehaving functions.

use super::TIMEOUT;
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use std::time::Duration;
use steersman::Cluster;
use steersman::domain::Pod;
use steersman::domain::ports::MessageError;
use steersman::functions::{Context, workers};
use steersman::http::{Body, User};
use tower_service::Service as _;

async fn start() -> Cluster {
    let cluster = Cluster::builder().start().await.expect("starts");
    workers::register(cluster.functions()).expect("all names are free");
    cluster
}

fn container(name: &str, function: &str) -> String {
    format!("kind: Container\nmetadata: {{name: {name}}}\nspec: {{module: odd, function: {function}}}\n")
}

#[tokio::test]
async fn requests_to_failing_functions_fail() {
    let cluster = start().await;
    let functions = cluster.functions();
    functions
        .register("odd/panics", async |mut ctx: Context, _: Value| {
            let message = ctx.next().await;
            assert!(message.is_none(), "it was a bomb");
        })
        .expect("free");
    functions
        .register("odd/drops", async |mut ctx: Context, _: Value| while ctx.next().await.is_some() {})
        .expect("free");
    functions.register("odd/hangs", async |ctx: Context, _: Value| ctx.stopping().await).expect("free");
    for name in ["panics", "drops", "hangs"] {
        cluster.apply(&container(name, name)).await.expect("applied");
    }
    let ask = async |name: &str| {
        let to = cluster.reach(name, "default").expect("a name");
        to.ready(TIMEOUT).await.expect("it starts");
        to.within(Duration::from_millis(300)).ask::<Value>(1).await.expect_err("nothing answers")
    };
    assert_eq!(ask("panics").await, MessageError::Panicked);
    assert_eq!(ask("drops").await, MessageError::Unanswered);
    assert!(matches!(ask("hangs").await, MessageError::Deadline { .. }));
    // The panicked function restarts.
    assert_eq!(ask("panics").await, MessageError::Panicked);
    cluster.stop().await;
}

#[tokio::test]
async fn reapplying_a_container_restarts_it_with_its_replicas() {
    let cluster = start().await;
    let documents = |prefix: &str| {
        format!(
            "kind: Container\nmetadata: {{name: a}}\nspec:\n  module: workers\n  function: echo_worker\n  \
             parameters: {{prefix: {prefix}}}\n---\nkind: ReplicaSet\nmetadata: {{name: rs}}\nspec: {{container: a}}\n"
        )
    };
    let answers = async |name: &str, expected: &str| {
        let to = cluster.reach(name, "default").expect("a name");
        let replied = async {
            while to.ask::<String>("x").await.ok().as_deref() != Some(expected) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, replied).await.unwrap_or_else(|_| panic!("{name} does not answer {expected}"));
    };
    cluster.apply(&documents("ONE")).await.expect("applied");
    answers("a", "ONE: x").await;
    answers("rs-0", "ONE: x").await;
    let uid = cluster.get::<Pod>("default", "a").await.expect("there").metadata.uid.clone();
    cluster.apply(&documents("ONE")).await.expect("applied");
    assert_eq!(cluster.get::<Pod>("default", "a").await.expect("there").metadata.uid, uid, "nothing has changed");
    cluster.apply(&documents("TWO")).await.expect("applied");
    answers("a", "TWO: x").await;
    answers("rs-0", "TWO: x").await;
    cluster.stop().await;
}

async fn call(cluster: &Cluster, method: &str, path: &str, body: &str) -> (u16, Value) {
    call_as(User::master("test"), cluster, method, path, body).await
}

async fn call_as(user: User, cluster: &Cluster, method: &str, path: &str, body: &str) -> (u16, Value) {
    let request = http::Request::builder().method(method).uri(path).body(Body::whole(body.to_owned()));
    let mut http = cluster.http().as_user(user);
    let answer = http.call(request.expect("a request")).await.expect("infallible");
    let code = answer.status().as_u16();
    let bytes = answer.into_body().collect().await.expect("whole").to_bytes();
    (code, serde_json::from_slice(&bytes).unwrap_or_default())
}

#[tokio::test]
async fn documents_are_applied_read_and_deleted_by_http() {
    let cluster = start().await;
    let good = "kind: Container\nmetadata: {name: a}\nspec: {module: workers, function: echo_worker}\n";
    let (code, answer) = call(&cluster, "POST", "/k4s/apply", good).await;
    let item = json!({"kind": "Container", "name": "a", "change": "created", "runs": "function workers/echo_worker"});
    assert_eq!((code, &answer["items"]), (200, &json!([item])));
    // Valid documents are applied, and the others return errors.
    let mixed = format!("{}---\n{}", container("b", "unknown"), good.replace("name: a", "name: c"));
    let (code, answer) = call(&cluster, "POST", "/k4s/apply", &mixed).await;
    assert_eq!(code, 422, "{answer}");
    let error = answer["items"][0]["error"].as_str().unwrap_or_default();
    assert!(error.contains("odd/unknown") && error.contains("workers/echo_worker"), "{answer}");
    assert_eq!(answer["items"][1]["change"], "created");
    assert_eq!(call(&cluster, "POST", "/k4s/apply", "kind: [").await.0, 400);
    let (_, list) = call(&cluster, "GET", "/k4s/Container", "").await;
    let names: Vec<&Value> = list["items"].as_array().expect("a list").iter().map(|c| &c["metadata"]["name"]).collect();
    assert_eq!(names, ["a", "c"]);
    assert_eq!(call(&cluster, "DELETE", "/k4s/Container/a", "").await.0, 200);
    assert_eq!(call(&cluster, "DELETE", "/k4s/Container/nobody", "").await.0, 404);
    assert_eq!(call(&cluster, "GET", "/k4s/Deployment", "").await.0, 400);
    assert_eq!(call_as(User::new("ann", &[]), &cluster, "GET", "/k4s/Container", "").await.0, 403);
    cluster
        .apply("apiVersion: v1\nkind: Pod\nmetadata: {name: own}\nspec: {containers: [{name: m, image: x}]}")
        .await
        .expect("applied");
    let (code, answer) = call(&cluster, "POST", "/k4s/apply", &good.replace("name: a", "name: own")).await;
    assert_eq!(code, 409, "{answer}");
    assert!(
        answer["message"].as_str().is_some_and(|text| text.contains("was not created from a k4s document")),
        "{answer}"
    );
    cluster.stop().await;
}
