use super::*;

fn document(value: &Value) -> Document {
    Document::read(value).expect("a document")
}

fn echo() -> Value {
    json!({"kind": "Container", "metadata": {"name": "echo"},
        "spec": {"module": "workers", "function": "echo_worker", "parameters": {"prefix": "HI"}}})
}

#[test]
fn a_container_is_a_pod_that_runs_the_function() {
    let echo = document(&echo());
    let pod = echo.object(None).expect("a pod");
    assert_eq!((&pod["kind"], &pod["spec"]["runtimeClassName"]), (&json!("Pod"), &json!("task")));
    let container = &pod["spec"]["containers"][0];
    assert_eq!(
        (&container["image"], &container["args"]),
        (&json!("workers/echo_worker"), &json!([r#"{"prefix":"HI"}"#]))
    );
    assert_eq!(Document::of_object(&pod), Some(echo));
}

#[test]
fn a_command_is_a_process_with_a_mailbox() {
    let spec = json!({"command": ["python3", "w.py"], "env": {"A": 1}, "parameters": {"n": 2}});
    let pod =
        document(&json!({"kind": "Container", "metadata": {"name": "p"}, "spec": spec})).object(None).expect("a pod");
    assert_eq!(pod["spec"]["runtimeClassName"], "process");
    assert_eq!(pod["metadata"]["annotations"][MAILBOX], MAILBOX_SIZE);
    let env = json!([{"name": "A", "value": "1"}, {"name": PARAMETERS, "value": r#"{"n":2}"#}]);
    assert_eq!(pod["spec"]["containers"][0]["env"], env);
}

#[test]
fn a_replica_set_copies_its_container_and_has_no_replicas_without_it() {
    let set = json!({"kind": "ReplicaSet", "metadata": {"name": "rs"}, "spec": {"container": "echo", "replicas": 3}});
    let set = document(&set);
    let with = set.object(Some(&document(&echo()))).expect("a set");
    assert_eq!(with["spec"]["replicas"], 3);
    let pod = &with["spec"]["template"];
    assert_eq!(pod["spec"]["containers"][0]["image"], "workers/echo_worker");
    let mut child = pod.clone();
    child["metadata"]["name"] = "rs-0".into();
    let child = Document::of_object(&child).expect("a container").original();
    assert_eq!((&child["metadata"]["replicaset"], &child["spec"]), (&json!("rs"), &echo()["spec"]));
    assert_eq!(set.object(None).expect("a set")["spec"]["replicas"], 0);
}

#[test]
fn a_service_selects_by_name() {
    let service = json!({"kind": "Service", "metadata": {"name": "s"}, "spec": {"selector": "rs-*"}});
    let service = document(&service).object(None).expect("a service");
    assert_eq!(service["metadata"]["annotations"][POD_NAMES], "rs-*");
    assert_eq!(service["metadata"]["annotations"][BALANCE], "random");
}

#[test]
fn other_documents_are_not_recognized() {
    for other in [
        json!({"apiVersion": "v1", "kind": "Service", "spec": {"selector": "a"}}),
        json!({"kind": "Service", "spec": {"selector": {"app": "a"}}}),
        json!({"kind": "ReplicaSet", "spec": {"replicas": 1, "template": {}}}),
        json!({"kind": "Pod"}),
        json!({"metadata": {"name": "a"}}),
    ] {
        assert_eq!(kind_of(&other), None, "{other}");
    }
}

#[test]
fn errors_name_the_field() {
    let named = |kind: &str, spec: Value| json!({"kind": kind, "metadata": {"name": "a"}, "spec": spec});
    for (value, expected) in [
        (json!({"kind": "Container", "spec": {}}), "metadata.name is missing"),
        (json!({"kind": "Container", "metadata": {"name": 7}}), "metadata.name is 7"),
        (named("Container", Value::Null), "nothing to run"),
        (named("Container", json!({"module": "w"})), "spec.function is missing"),
        (named("Container", json!({"modul": "w"})), "unknown field spec.modul:"),
        (named("Container", json!({"module": "w", "function": "f", "parameters": [1]})), "spec.parameters is [1]"),
        (named("Container", json!({"command": "python3 w.py"})), "spec.command must be a list"),
        (named("ReplicaSet", json!({"container": "a", "replicas": "three"})), "spec.replicas is \"three\""),
        (named("ReplicaSet", json!({"container": "a", "replicas": -1})), "spec.replicas is -1"),
        (named("ReplicaSet", json!({"container": "a", "replicas": 1.5})), "spec.replicas is 1.5"),
        (named("Service", json!({"selector": " "})), "spec.selector is empty"),
    ] {
        let error = Document::read(&value).expect_err(expected);
        assert!(error.contains(expected), "{value}: {error}");
    }
}
