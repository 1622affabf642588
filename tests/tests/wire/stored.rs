//! The storage format of objects: defaults, canonical values, and objects of an earlier release
//! without both.

use crate::fixture::{DEPLOYMENTS, PODS, TestEnv, deployment, pod};
use http::{Method, header};
use serde_json::{Value, json};
use steersman_domain::ports::{Op, Precondition, Store as _, Txn};
use steersman_domain::{Key, Kind, Object};

impl TestEnv {
    /// Stores an object unchanged, as an earlier release did.
    pub(crate) async fn store_raw(&self, kind: Kind, mut value: Value) {
        value["metadata"]["namespace"] = json!("default");
        value["metadata"]["uid"] = json!("of-old-times");
        value["metadata"]["generation"] = json!(1);
        let name = value["metadata"]["name"].as_str().expect("a name").to_owned();
        let key = Key::new(kind, "default", &name);
        let object = Object::from_value(kind, value).expect("decodes");
        let preconditions = vec![Precondition::Absent(key.clone())];
        let ops = vec![Op::Put(key, object)];
        let txn = Txn { preconditions, ops, at: Default::default(), by: Default::default() };
        self.store
            .commit(vec![txn])
            .await
            .expect("the store is there")
            .pop()
            .expect("an answer")
            .expect("it is stored");
    }
}

/// A controller's pod as stored by 790b5b7: only with the defaults of its template.
fn legacy_pod() -> Value {
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "r", "uid": "u", "controller": true});
    let container = json!({"name": "c", "image": "x", "imagePullPolicy": "Always", "tty": false, "bogus": 1,
        "terminationMessagePath": "/dev/termination-log", "terminationMessagePolicy": "File",
        "ports": [{"containerPort": 80, "protocol": "TCP"}], "resources": {"limits": {"cpu": "0.5", "memory": "1024Ki"}}});
    json!({"metadata": {"name": "p", "ownerReferences": [owner], "labels": {"app": "w"}}, "spec": {
        "hostNetwork": true, "runtimeClassName": "process", "serviceAccountName": "default", "restartPolicy": "Always",
        "dnsPolicy": "ClusterFirst", "schedulerName": "default-scheduler", "securityContext": {}, "terminationGracePeriodSeconds": 30,
        "imagePullSecrets": [], "containers": [container]}, "status": {"phase": "Pending"}})
}

#[tokio::test]
async fn an_unchanged_pod_of_a_controller_can_be_labelled_and_put_back() {
    let env = TestEnv::new().await;
    env.store_raw(Kind::Pod, legacy_pod()).await;
    let path = format!("{PODS}/p");
    let before = env.get(&path).await.expect(200);
    assert_eq!(env.put(&path, &before).await.expect(200), before);
    let labels =
        json!({"metadata": {"labels": {"a": "b"}, "annotations": {"c": "d"}, "finalizers": ["example.com/hold"]}});
    let labelled = env.patch(&path, "strategic-merge", &labels).await.expect(200);
    assert_eq!((&labelled["metadata"]["labels"]["a"], &labelled["spec"]), (&json!("b"), &before["spec"]));
    let image = json!({"spec": {"containers": [{"name": "c", "image": "y"}]}});
    let changed = env.patch(&path, "strategic-merge", &image).await.expect(200);
    assert_eq!(changed["spec"]["containers"][0]["image"], "y");
    let command = json!({"spec": {"containers": [{"name": "c", "command": ["z"]}]}});
    env.patch(&path, "strategic-merge", &command).await.failure(422, "Invalid");
}

#[tokio::test]
async fn pods_get_kubernetes_defaults_regardless_of_their_creator() {
    let env = TestEnv::new().await;
    let mut mine = pod("a");
    mine["spec"]["containers"][0]["resources"] = json!({"limits": {"cpu": "1"}});
    let spec = &env.post(PODS, &mine).await.expect(201)["spec"];
    for (field, value) in [
        ("priority", json!(0)),
        ("preemptionPolicy", json!("PreemptLowerPriority")),
        ("serviceAccountName", json!("default")),
        ("serviceAccount", json!("default")),
        ("enableServiceLinks", json!(true)),
    ] {
        assert_eq!(spec[field], value, "{field}");
    }
    assert_eq!(spec["containers"][0]["resources"]["requests"], json!({"cpu": "1"}));
    let again = env.get(&format!("{PODS}/a")).await.expect(200);
    assert_eq!(env.put(&format!("{PODS}/a"), &again).await.expect(200), again);
}

#[tokio::test]
async fn another_spelling_of_a_template_is_no_change() {
    let env = TestEnv::new().await;
    let spelt = |cpu: Value, memory: &str, more: Value| {
        let mut web = deployment("web");
        let spec = &mut web["spec"]["template"]["spec"];
        spec["containers"][0]["resources"] = json!({"requests": {"cpu": cpu, "memory": memory}});
        for (field, value) in more.as_object().expect("fields") {
            spec[field] = value.clone();
        }
        web
    };
    let created = env.post(DEPLOYMENTS, &spelt(json!("0.1"), "65536Ki", json!({}))).await.expect(201);
    let requests = &created["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"];
    assert_eq!(*requests, json!({"cpu": "100m", "memory": "64Mi"}));
    let idle = json!({"hostNetwork": false, "imagePullSecrets": [], "securityContext": {"sysctls": []}});
    let path = format!("{DEPLOYMENTS}/web");
    for same in [spelt(json!(0.1), "64Mi", idle), spelt(json!("100m"), "67108864", json!({}))] {
        assert_eq!(env.put(&path, &same).await.expect(200), created);
    }
}

#[tokio::test]
async fn a_template_of_an_earlier_release_keeps_its_form_until_it_means_something_else() {
    let env = TestEnv::new().await;
    let mut old = deployment("web");
    old["spec"]["template"]["spec"]["bogus"] = json!(1);
    old["spec"]["template"]["spec"]["containers"][0]["tty"] = json!(false);
    old["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "0.1"}});
    env.store_raw(Kind::Deployment, old).await;
    let path = format!("{DEPLOYMENTS}/web");
    let before = env.get(&path).await.expect(200);
    let mut new = deployment("web");
    new["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "100m"}});
    new["spec"]["replicas"] = json!(5);
    let after = env.put(&path, &new).await.expect(200);
    assert_eq!((&after["spec"]["template"], &after["spec"]["replicas"]), (&before["spec"]["template"], &json!(5)));
}

#[tokio::test]
async fn a_field_that_the_kind_does_not_have_is_warned_of_and_dropped() {
    let env = TestEnv::new().await;
    let created = env.post(DEPLOYMENTS, &deployment("web")).await.expect(201);
    let path = format!("{DEPLOYMENTS}/web");
    let bogus = json!({"spec": {"bogus": 1, "template": {"spec": {"bogus": 2, "shareProcessNamespace": true}}}});
    let response = env.patch(&path, "merge", &bogus).await;
    assert!(
        response.warnings().iter().any(|w| w.contains(r#"unknown field \"spec.template.spec.bogus\""#)),
        "{:?}",
        response.warnings()
    );
    let spec = response.expect(200)["spec"].clone();
    assert_eq!((spec.get("bogus"), spec["template"]["spec"].get("bogus")), (None, None));
    assert_eq!(spec["template"]["spec"]["shareProcessNamespace"], true, "known Kubernetes fields are preserved");
    assert_ne!(spec, created["spec"]);
}

#[tokio::test]
async fn the_generation_counts_changes_of_the_desired_state() {
    let env = TestEnv::new().await;
    assert_eq!(env.post(DEPLOYMENTS, &deployment("web")).await.expect(201)["metadata"]["generation"], 1);
    let path = format!("{DEPLOYMENTS}/web");
    let noted =
        json!({"metadata": {"annotations": {"deployment.kubernetes.io/revision": "1"}}, "status": {"replicas": 1}});
    let status = env.patch(&format!("{path}/status"), "merge", &noted).await.expect(200);
    assert_eq!((&status["metadata"]["generation"], &status["status"]["replicas"]), (&json!(1), &json!(1)));
    let scaled = env.patch(&path, "merge", &json!({"spec": {"replicas": 1}})).await.expect(200);
    assert_eq!(scaled["metadata"]["generation"], 2);
}

#[tokio::test]
async fn a_job_has_the_labels_of_its_pods() {
    let env = TestEnv::new().await;
    let jobs = "/apis/batch/v1/namespaces/default/jobs";
    let spec = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "x"}]});
    let job = json!({"metadata": {"name": "j"}, "spec": {"template": {"spec": spec}}});
    let labels = env.post(jobs, &job).await.expect(201)["metadata"]["labels"].clone();
    assert_eq!((&labels["job-name"], &labels["batch.kubernetes.io/job-name"]), (&json!("j"), &json!("j")));
    let found = env.get(&format!("{jobs}?labelSelector=job-name%3Dj")).await.expect(200);
    assert_eq!(found["items"].as_array().map(Vec::len), Some(1));
}

#[tokio::test]
async fn mistakes_cause_errors_or_warnings() {
    let env = TestEnv::new().await;
    let with = |field: &str, value: Value| {
        let mut pod = pod("a");
        pod["spec"][field] = value;
        pod
    };
    for (wrong, message) in [
        (with("restartPolicy", json!("never")), r#"spec.restartPolicy: Unsupported value: "never": supported values"#),
        (
            with("containers", json!([{"name": "c", "ports": [{"containerPort": 80, "protocol": "tcp"}]}])),
            r#"spec.containers[0].ports[0].protocol: Unsupported value: "tcp": supported values: "SCTP", "TCP", "UDP""#,
        ),
    ] {
        let refusal = env.post(PODS, &wrong).await.failure(422, "Invalid");
        assert!(refusal.contains(message), "{refusal}");
    }
    for field in ["runtimeClassName", "serviceAccountName"] {
        let refusal = env.post(PODS, &with(field, json!("gone"))).await.failure(403, "Forbidden");
        assert!(refusal.contains(&format!(r#"spec.{field}: Not found: "gone""#)), "{refusal}");
    }
    let limits = json!([{"name": "c", "image": "none", "resources": {"limits": {"memory": "512m"}}}]);
    let response = env.post(PODS, &with("containers", limits)).await;
    assert!(response.warnings()[0].contains("did you mean"), "{:?}", response.warnings());
    response.expect(201);
    let budgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";
    let budget =
        json!({"metadata": {"name": "b"}, "spec": {"minAvailable": 1, "selector": {"matchLabels": {"a": "b"}}}});
    env.post(budgets, &budget).await.expect(201);
    let refusal = env.put(&format!("{budgets}/b"), &budget).await.failure(422, "Invalid");
    assert!(
        refusal.contains("metadata.resourceVersion: Invalid value: 0: must be specified for an update"),
        "{refusal}"
    );
}

#[tokio::test]
async fn an_object_that_breaks_a_newer_rule_can_still_be_changed_and_deleted() {
    let env = TestEnv::new().await;
    let mut old = deployment("web");
    old["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({"requests": {"example.com/gpu": "1"}});
    env.post(DEPLOYMENTS, &old).await.failure(422, "Invalid");
    env.store_raw(Kind::Deployment, old).await;
    let path = format!("{DEPLOYMENTS}/web");
    let response = env.patch(&path, "merge", &json!({"metadata": {"labels": {"a": "b"}}})).await;
    assert!(
        response.warnings().iter().any(|w| w.contains("allowed because the object already exists")),
        "{:?}",
        response.warnings()
    );
    response.expect(200);
    env.patch(&format!("{path}/scale"), "merge", &json!({"spec": {"replicas": 7}})).await.expect(200);
    env.delete(&path).await.expect(200);
}

#[tokio::test]
async fn a_host_binary_replaces_an_image_only_on_request() {
    let with = |name: &str, container: Value, class: Option<&str>| {
        let mut container = container;
        container["name"] = json!("c");
        json!({"metadata": {"name": name}, "spec": {"containers": [container], "runtimeClassName": class}})
    };
    let command = json!(["sh", "-c", "date"]);
    let bare = TestEnv::with_runtime("container", Some("process")).await;
    for (name, container, class, runtime) in [
        ("a", json!({"image": "nginx", "command": command}), None, "container"),
        ("b", json!({"image": "none", "command": command}), Some("process"), "process"),
        ("c", json!({"command": command}), Some("process"), "process"),
        ("d", json!({"image": "nginx", "command": command}), Some("process"), "process"),
    ] {
        let response = bare.post(PODS, &with(name, container, class)).await;
        assert_eq!(response.warnings(), [""; 0], "{name}");
        assert_eq!(response.expect(201)["spec"]["runtimeClassName"], runtime, "{name}");
    }
    assert_eq!(bare.post(DEPLOYMENTS, &deployment("web")).await.warnings(), [""; 0]);
    for (explicit, second) in [("process", "none"), ("container", "redis")] {
        let env = TestEnv::with_runtime(explicit, None).await;
        for (name, image) in [("a", "nginx"), ("b", second)] {
            let response = env.post(PODS, &with(name, json!({"image": image}), None)).await;
            assert_eq!(
                (response.warnings().len(), &response.expect(201)["spec"]["runtimeClassName"]),
                (0, &json!(explicit))
            );
        }
    }
}

#[tokio::test]
async fn the_creator_of_a_pod_sees_its_runtime_class_as_it_has_written_it() {
    let env = TestEnv::with_runtime("container", Some("process")).await;
    let send = async |program: &str, method: Method, path: &str, body: &Value| {
        let request = env.request(method, path).header(header::USER_AGENT, program);
        if body.is_null() {
            request.send().await
        } else {
            request.body("application/json", body.to_string()).send().await
        }
    };
    for (name, class) in [("omitted", Value::Null), ("written", json!("container"))] {
        let spec = json!({"containers": [{"name": "c", "image": "nginx"}], "runtimeClassName": class});
        let path = format!("{PODS}/{name}");
        let created = send("tofu/1", Method::POST, PODS, &json!({"metadata": {"name": name}, "spec": spec})).await;
        let mut created = created.expect(201);
        assert_eq!(created["spec"]["runtimeClassName"], class);
        created["metadata"]["labels"] = json!({"changed": "yes"});
        assert_eq!(send("tofu/1", Method::PUT, &path, &created).await.expect(200)["spec"]["runtimeClassName"], class);
        for other in ["kubectl/1", "steer/1", ""] {
            let read = send(other, Method::GET, &path, &Value::Null).await.expect(200);
            assert_eq!(read["spec"]["runtimeClassName"], "container", "{other}");
        }
    }
    let list = send("tofu/1", Method::GET, PODS, &Value::Null).await.expect(200);
    assert_eq!([0, 1].map(|at| list["items"][at]["spec"]["runtimeClassName"].as_str()), [None, Some("container")]);
}

#[tokio::test]
async fn an_update_keeps_the_stored_times_and_begins_no_deletion() {
    let env = TestEnv::new().await;
    let path = format!("{PODS}/held");
    let mut held = pod("held");
    held["metadata"]["finalizers"] = json!(["example.com/hold"]);
    let mut alive = env.post(PODS, &held).await.expect(201);
    alive["metadata"]["labels"] = json!({"changed": "yes"});
    alive["metadata"]["deletionTimestamp"] = json!("2001-01-01T00:00:00Z");
    assert!(env.put(&path, &alive).await.failure(422, "Invalid").contains("metadata.deletionTimestamp"));

    let deleted = env.delete(&path).await.expect(200);
    let mut changed = deleted.clone();
    for field in ["creationTimestamp", "deletionTimestamp"] {
        changed["metadata"][field] = json!("2001-01-01T00:00:00Z");
        assert_eq!(env.put(&path, &changed).await.expect(200)["metadata"][field], deleted["metadata"][field]);
    }
}
