//! Values of Secrets and ConfigMaps reach a container as they are, also while they change.

use crate::{apply, cluster, has, pod, shell, start, wait_for_status, waiting_message};
use serde_json::{Value, json};

fn object(kind: &str, name: &str, data: Value) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "data": data})
}

#[test]
#[ignore = "needs root"]
fn a_variable_has_the_bytes_of_its_secret() {
    let (_up, k) = cluster();
    let from = |secret: &str| json!({"envFrom": [{"secretRef": {"name": secret}}]});
    let mut both = from("raw");
    both["env"] = json!([{"name": "COPY", "valueFrom": {"secretKeyRef": {"name": "raw", "key": "KEY"}}}]);
    apply(&k, &[object("Secret", "raw", json!({"KEY": "a+T/kHk="})), object("Secret", "zero", json!({"KEY": "YQBi"}))]);
    start(&k, &[pod("raw", json!({}), both)]);
    assert_eq!(shell(&k, "raw", r#"printf %s "$KEY" | base64; printf %s "$COPY" | base64"#), "a+T/kHk=\na+T/kHk=");

    apply(&k, &[pod("zero", json!({}), from("zero"))]);
    has(
        &waiting_message(&k, "zero", "CreateContainerConfigError"),
        "the variable KEY from Secret zero contains a NUL byte",
    );
}

#[test]
#[ignore = "needs root"]
fn a_sub_path_is_mounted_while_another_key_changes() {
    let (_up, k) = cluster();
    let settings = |round: usize| object("ConfigMap", "settings", json!({"fixed": "yes", "round": round.to_string()}));
    let spec = json!({"restartPolicy": "Never", "volumes": [{"name": "v", "configMap": {"name": "settings"}}]});
    let mounts = json!([{"name": "v", "mountPath": "/fixed", "subPath": "fixed"}]);
    let container = json!({"command": ["grep", "-q", "yes", "/fixed"], "volumeMounts": mounts});
    let names: Vec<String> = (0..8).map(|number| format!("reader-{number}")).collect();
    let mut objects = vec![settings(0)];
    for name in &names {
        objects.push(pod(name, spec.clone(), container.clone()));
        let round = objects.len();
        objects.extend((round..round + 8).map(settings));
    }
    apply(&k, &objects);
    for name in &names {
        wait_for_status(&k, name, |status| status["phase"] == "Succeeded");
    }
    assert_eq!(k.ok(&["get", "events", "--field-selector=reason=Failed", "--output=name"]), "");
}
