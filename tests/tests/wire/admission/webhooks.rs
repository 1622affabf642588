//! Mutating and validating webhooks, against a server on loopback.

use super::{collection, config_map, define_widgets, rule, with};
use crate::fixture::{CONFIG_MAPS, DEPLOYMENTS, PODS, TestEnv, deployment, node, pod};
use crate::tls_server::TlsServer;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use steersman_application::client::{Write, WriteOptions};
use steersman_domain::{Kind, Object};

const MUTATING: &str = "MutatingWebhookConfiguration";
const VALIDATING: &str = "ValidatingWebhookConfiguration";

/// A cluster and a server whose paths respond as `respond` says.
struct Hooks {
    env: TestEnv,
    server: TlsServer,
    calls: Arc<Mutex<Vec<(String, Value)>>>,
}

fn patch(operations: Value) -> Value {
    json!({"allowed": true, "patchType": "JSONPatch", "patch": STANDARD.encode(operations.to_string())})
}

fn respond(path: &str, object: &Value) -> Value {
    match path {
        "/deny" => json!({"allowed": false, "status": {"code": 403, "reason": "Forbidden", "message": "no"}}),
        "/silent" => json!({"allowed": false}),
        "/warn" => json!({"allowed": true, "warnings": ["careful"]}),
        "/stranger" => json!({"allowed": true, "uid": "other"}),
        "/a" | "/b" => patch(json!([{"op": "add", "path": format!("/data{path}"), "value": "set"}])),
        "/size" => patch(json!([{"op": "add", "path": "/spec", "value": {"size": 2, "unknown": 1}}])),
        "/replicas" => patch(json!([{"op": "add", "path": "/spec/replicas", "value": 5}])),
        "/urgent" if object["kind"] == "Pod" => {
            patch(json!([{"op": "add", "path": "/spec/priorityClassName", "value": "urgent"}]))
        }
        "/tolerate" => {
            patch(json!([{"op": "add", "path": "/spec/tolerations/-", "value": {"key": "gpu", "operator": "Exists"}}]))
        }
        "/sidecar" if object["spec"]["containers"][1].is_null() => {
            patch(json!([{"op": "add", "path": "/spec/containers/-", "value": {"name": "proxy", "image": "p"}}]))
        }
        _ => json!({"allowed": true}),
    }
}

impl Hooks {
    async fn new() -> Self {
        let calls = Arc::new(Mutex::new(Vec::new()));
        let recorded = calls.clone();
        let server = TlsServer::start(move |parts, review| {
            let path = parts.uri.path();
            let request = &review["request"];
            recorded.lock().expect("not poisoned").push((path.to_owned(), request.clone()));
            let response = with(json!({"uid": request["uid"]}), respond(path, &request["object"]));
            json!({"apiVersion": review["apiVersion"], "kind": "AdmissionReview", "response": response})
        });
        Hooks { env: TestEnv::new().await, server: server.await, calls }
    }

    /// Registers the webhook of a path for resources, under the name of the path.
    async fn register(&self, kind: &str, path: &str, resources: &[&str], fields: Value) {
        let webhook = json!({"name": format!("{path}.example.com"), "rules": [rule(resources)], "sideEffects": "None",
            "clientConfig": self.server.client_config(&format!("/{path}")), "admissionReviewVersions": ["v1"],
            "timeoutSeconds": 30});
        let configuration = json!({"metadata": {"name": path}, "webhooks": [with(webhook, fields)]});
        assert!(self.env.post(&collection(kind), &configuration).await.expect(201)["webhooks"].is_array());
    }

    /// Returns the requests since the last call.
    fn requests(&self) -> Vec<Value> {
        self.calls.lock().expect("not poisoned").drain(..).map(|(_, request)| request).collect()
    }

    /// Returns a line for each request since the last call.
    fn operations(&self) -> Vec<String> {
        let words =
            |r: &Value| [&r["operation"], &r["kind"]["kind"], &r["subResource"]].map(|v| v.as_str().map(String::from));
        self.requests()
            .iter()
            .map(|request| words(request).into_iter().flatten().collect::<Vec<_>>().join(" "))
            .collect()
    }
}

#[tokio::test]
async fn validation_sees_the_mutated_and_completed_object() {
    let hooks = Hooks::new().await;
    hooks.register(MUTATING, "sidecar", &["pods"], json!({"admissionReviewVersions": ["v2", "v1beta1"]})).await;
    hooks.register(VALIDATING, "warn", &["pods"], json!({})).await;
    let response = hooks.env.post(PODS, &with(pod(""), json!({"metadata": {"generateName": "web-"}}))).await;
    let created = response.expect(201);
    assert_eq!(response.warnings(), [r#"299 - "careful""#]);
    assert_eq!(created["spec"]["containers"][1]["terminationMessagePolicy"], "File");
    let [mutation, validation] = <[Value; 2]>::try_from(hooks.requests()).expect("two calls");
    assert_eq!(mutation["resource"], json!({"group": "", "version": "v1", "resource": "pods"}));
    assert_eq!((&mutation["userInfo"]["username"], &mutation["namespace"]), (&json!("admin"), &json!("default")));
    assert_eq!((&mutation["options"]["kind"], &mutation["dryRun"]), (&json!("CreateOptions"), &json!(false)));
    assert_eq!((&validation["name"], &validation["object"]["spec"]), (&created["metadata"]["name"], &created["spec"]));
}

#[tokio::test]
async fn mutations_extend_the_default_lists_of_a_pod() {
    let hooks = Hooks::new().await;
    hooks.register(MUTATING, "tolerate", &["pods"], json!({})).await;
    hooks.env.post(PODS, &pod("a")).await.expect(201);
    let options = WriteOptions { field_manager: "controllers".into(), ..WriteOptions::default() };
    let mut local = pod("b");
    local["metadata"]["namespace"] = json!("default");
    let controllers = hooks.env.service.server().control_client("system:kube-controller-manager");
    controllers.create(Object::from_value(Kind::Pod, local).expect("a pod"), &options).await.expect("admitted");
    for name in ["a", "b"] {
        let tolerations = hooks.env.get(&format!("{PODS}/{name}")).await.expect(200)["spec"]["tolerations"].take();
        assert_eq!((&tolerations[2]["key"], &tolerations[3]), (&json!("gpu"), &Value::Null));
    }
    assert_eq!(hooks.requests()[0]["object"]["spec"]["serviceAccountName"], "default");
}

#[tokio::test]
async fn mutations_see_what_built_in_admission_adds() {
    let hooks = Hooks::new().await;
    let env = &hooks.env;
    env.post("/apis/scheduling.k8s.io/v1/priorityclasses", &json!({"metadata": {"name": "urgent"}, "value": 7}))
        .await
        .expect(201);
    hooks.register(MUTATING, "urgent", &["pods", "jobs", "persistentvolumeclaims"], json!({})).await;
    assert_eq!(
        env.post(PODS, &pod("a")).await.expect(201)["spec"]["priority"],
        7,
        "of the class that the webhook chose"
    );
    let template = json!({"spec": with(pod("a")["spec"].take(), json!({"restartPolicy": "Never"}))});
    let job = json!({"metadata": {"name": "a"}, "spec": {"template": template}});
    assert_eq!(
        env.post("/apis/batch/v1/namespaces/default/jobs", &job).await.expect(201)["metadata"]["labels"]["job-name"],
        "a"
    );
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}});
    env.post("/api/v1/namespaces/default/persistentvolumeclaims", &json!({"metadata": {"name": "a"}, "spec": claim}))
        .await
        .expect(201);
    let seen: Vec<Value> = hooks.requests().into_iter().map(|mut request| request["object"].take()).collect();
    assert_eq!([&seen[0]["spec"]["priority"], &seen[0]["status"]["phase"]], [&json!(0), &Value::Null]);
    assert_eq!(seen[1]["spec"]["backoffLimit"], 6);
    assert_eq!(seen[2]["metadata"]["finalizers"][0], "kubernetes.io/pvc-protection");
}

#[tokio::test]
async fn every_verb_and_subresource_is_reviewed() {
    let hooks = Hooks::new().await;
    let env = &hooks.env;
    env.post("/api/v1/nodes", &node("n")).await.expect(201);
    hooks.register(VALIDATING, "allow", &["*/*"], json!({})).await;
    let web = format!("{DEPLOYMENTS}/web");
    let map = format!("{CONFIG_MAPS}/a");
    env.post(DEPLOYMENTS, &deployment("web")).await.expect(201);
    env.put(&web, &deployment("web")).await.expect(200);
    env.patch(&format!("{web}/status"), "merge", &json!({"status": {"replicas": 1}})).await.expect(200);
    env.patch(&format!("{web}/scale"), "merge", &json!({"spec": {"replicas": 1}})).await.expect(200);
    env.delete(&web).await.expect(200);
    let expected = ["CREATE Deployment", "UPDATE Deployment", "UPDATE Deployment status", "UPDATE Scale scale"];
    assert_eq!(hooks.operations(), [&expected[..], &["DELETE Deployment"]].concat());

    for (value, code) in [("1", 201), ("2", 200)] {
        let applied = with(config_map("a", json!({"k": value})), json!({"apiVersion": "v1", "kind": "ConfigMap"}));
        let request = env.request(Method::PATCH, &format!("{map}?fieldManager=m"));
        request.body("application/apply-patch+yaml", applied.to_string()).send().await.expect(code);
    }
    env.delete(CONFIG_MAPS).await.expect(200);
    let requests = hooks.requests();
    let values: Vec<_> =
        requests.iter().map(|r| json!([r["oldObject"]["data"]["k"], r["object"]["data"]["k"]])).collect();
    assert_eq!(json!(values), json!([[null, "1"], ["1", "2"], ["2", null]]));

    env.post(PODS, &pod("p")).await.expect(201);
    env.post(&format!("{PODS}/p/binding"), &json!({"metadata": {"name": "p"}, "target": {"name": "n"}}))
        .await
        .expect(201);
    env.post(&format!("{PODS}/p/eviction"), &json!({"metadata": {"name": "p"}})).await.expect(201);
    assert_eq!(hooks.operations(), ["CREATE Pod", "CREATE Binding binding", "CREATE Eviction eviction"]);
}

#[tokio::test]
async fn denials_have_the_status_of_the_webhook_and_spare_configurations() {
    let hooks = Hooks::new().await;
    let env = &hooks.env;
    env.config_map("kept", "a").await;
    env.post(PODS, &pod("p")).await.expect(201);
    hooks.register(VALIDATING, "deny", &["*/*"], json!({})).await;
    hooks.register(MUTATING, "silent", &["secrets"], json!({})).await;
    let denied = r#"admission webhook "deny.example.com" denied the request: no"#;
    assert_eq!(env.post(CONFIG_MAPS, &config_map("a", json!({}))).await.failure(403, "Forbidden"), denied);
    assert_eq!(env.delete(CONFIG_MAPS).await.failure(403, "Forbidden"), denied);
    hooks.requests();
    assert_eq!(env.get(&format!("{PODS}/p/exec?command=ls&stdout=true")).await.failure(403, "Forbidden"), denied);
    let options = json!({"apiVersion": "v1", "kind": "PodExecOptions", "command": ["ls"], "stdout": true});
    assert_eq!(hooks.requests()[0]["object"], options);
    let status = env.post("/api/v1/namespaces/default/secrets", &config_map("s", json!({}))).await.expect(400);
    assert_eq!(status["message"], r#"admission webhook "silent.example.com" denied the request without explanation"#);

    env.delete(&format!("{}/deny", collection(VALIDATING))).await.expect(200);
    env.get(&format!("{CONFIG_MAPS}/a")).await.failure(404, "NotFound");
    env.delete(&format!("{CONFIG_MAPS}/kept")).await.expect(200);
}

#[tokio::test]
async fn the_failure_policy_decides_about_failed_calls() {
    let hooks = Hooks::new().await;
    hooks.register(VALIDATING, "stranger", &["configmaps"], json!({})).await;
    let message = hooks.env.post(CONFIG_MAPS, &config_map("a", json!({}))).await.failure(500, "InternalError");
    let expected =
        r#"Internal error occurred: failed calling webhook "stranger.example.com": received invalid webhook"#;
    assert!(message.starts_with(expected), "{message}");

    let mute = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let client =
        with(hooks.server.client_config(""), json!({"url": format!("https://{}", mute.local_addr().expect("bound"))}));
    let fields = json!({"clientConfig": client, "timeoutSeconds": 1, "failurePolicy": "Ignore"});
    hooks.register(MUTATING, "mute", &["pods"], fields).await;
    hooks.env.post(PODS, &pod("p")).await.expect(201);
}

#[tokio::test]
async fn selectors_and_conditions_limit_the_calls() {
    let hooks = Hooks::new().await;
    let fields = json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "default"}},
        "objectSelector": {"matchLabels": {"app": "checked"}},
        "matchConditions": [{"name": "not-exempt", "expression": "!request.name.startsWith('exempt')"}]});
    hooks.register(VALIDATING, "allow", &["configmaps"], fields).await;
    let labelled = |name: &str| json!({"metadata": {"name": name, "labels": {"app": "checked"}}});
    hooks.env.config_map("other", "unchecked").await;
    hooks.env.post(CONFIG_MAPS, &labelled("exempt")).await.expect(201);
    hooks.env.post("/api/v1/namespaces/kube-system/configmaps", &labelled("a")).await.expect(201);
    assert!(hooks.requests().is_empty());

    hooks.env.post(&format!("{CONFIG_MAPS}?dryRun=All"), &labelled("a")).await.expect(201);
    assert_eq!(hooks.requests()[0]["dryRun"], true);
    hooks.env.post(CONFIG_MAPS, &labelled("a")).await.expect(201);
    hooks.env.put(&format!("{CONFIG_MAPS}/a"), &config_map("a", json!({}))).await.expect(200);
    assert_eq!(hooks.operations(), ["CREATE ConfigMap", "UPDATE ConfigMap"]);
}

#[tokio::test]
async fn a_webhook_is_reinvoked_only_after_a_later_change() {
    let hooks = Hooks::new().await;
    for path in ["a", "b"] {
        hooks.register(MUTATING, path, &["configmaps"], json!({"reinvocationPolicy": "IfNeeded"})).await;
    }
    let created = hooks.env.post(CONFIG_MAPS, &config_map("m", json!({"k": "v"}))).await.expect(201);
    assert_eq!(created["data"], json!({"a": "set", "b": "set", "k": "v"}));
    let paths: Vec<String> = hooks.calls.lock().expect("not poisoned").iter().map(|call| call.0.clone()).collect();
    assert_eq!(paths, ["/a", "/b", "/a"]);
}

#[tokio::test]
async fn custom_objects_are_converted_and_mutated_before_their_schema_is_checked() {
    let hooks = Hooks::new().await;
    define_widgets(&hooks.env).await;
    let rules = json!([with(rule(&["widgets"]), json!({"apiVersions": ["v1"]}))]);
    hooks.register(MUTATING, "size", &[], json!({"rules": rules})).await;
    hooks.register(VALIDATING, "deny", &[], json!({"rules": rules, "matchPolicy": "Exact"})).await;
    let widget = json!({"metadata": {"name": "w"}, "spec": {}});
    let created = hooks.env.post("/apis/example.com/v2/namespaces/default/widgets", &widget).await.expect(201);
    assert_eq!((&created["apiVersion"], &created["spec"]), (&json!("example.com/v2"), &json!({"size": 2})));
    let request = &hooks.requests()[0];
    assert_eq!(
        (&request["object"]["apiVersion"], &request["requestKind"]["version"]),
        (&json!("example.com/v1"), &json!("v2"))
    );
}

#[tokio::test]
async fn a_scale_can_be_mutated() {
    let hooks = Hooks::new().await;
    hooks.register(MUTATING, "replicas", &["deployments/scale"], json!({})).await;
    assert_eq!(hooks.env.post(DEPLOYMENTS, &deployment("web")).await.expect(201)["spec"]["replicas"], 3);
    let scale = hooks.env.patch(&format!("{DEPLOYMENTS}/web/scale"), "merge", &json!({"spec": {"replicas": 1}})).await;
    assert_eq!(scale.expect(200)["spec"]["replicas"], 5);
}

#[tokio::test]
async fn writes_of_controllers_and_documents_pass_admission() {
    let hooks = Hooks::new().await;
    hooks.register(MUTATING, "sidecar", &["pods"], json!({})).await;
    hooks.register(VALIDATING, "deny", &["pods"], json!({"objectSelector": {"matchLabels": {"app": "bad"}}})).await;
    let writes = ["bad", "good"].map(|app| {
        let metadata = json!({"metadata": {"generateName": app, "namespace": "default", "labels": {"app": app}}});
        Write::Create(Object::from_value(Kind::Pod, with(pod(""), metadata)).expect("a pod"))
    });
    let options = WriteOptions { field_manager: "controllers".into(), ..WriteOptions::default() };
    let controllers = hooks.env.service.server().control_client("system:kube-controller-manager");
    let results = controllers.write(writes.into(), &options).await;
    let error = results[0].as_ref().expect_err("denied").to_string();
    assert!(error.ends_with(r#"admission webhook "deny.example.com" denied the request: no"#), "{error}");
    assert!(results[1].is_ok());
    assert_eq!(hooks.requests()[0]["userInfo"]["username"], "system:kube-controller-manager");
    let pods = hooks.env.get(PODS).await.expect(200);
    assert_eq!(
        (&pods["items"][0]["spec"]["containers"][1]["name"], &pods["items"][1]),
        (&json!("proxy"), &Value::Null)
    );

    hooks.register(VALIDATING, "silent", &["services"], json!({})).await;
    let document = json!({"kind": "Service", "metadata": {"name": "s"}, "spec": {"selector": "web"}});
    let message = hooks.env.post("/k4s/apply", &document).await.failure(403, "Forbidden");
    assert!(message.contains("silent.example.com"), "{message}");
}
