use super::*;
use serde_json::json;

fn hidden(mut object: Value, others: &[Value]) -> Value {
    let mut known = KnownSecrets::default();
    others.iter().chain([&object]).for_each(|object| known.add_object(object.clone()));
    known.filter().hide(&mut object, Place::default());
    object
}

fn pod(password: &str, url_password: &str) -> Value {
    let container = json!({
        "name": "token-service", "image": "postgres:15",
        "command": ["serve", "--api-key", password, "--verbose", format!("--password={password}")],
        "env": [
            {"name": "DB_PASSWORD", "value": password},
            {"name": "DB_URL", "value": format!("postgres://app:{url_password}@db/shop")},
            {"name": "COPY_TOKEN", "value": "$(DB_PASSWORD)"},
            {"name": "API_KEY", "valueFrom": {"secretKeyRef": {"name": "keys", "key": "api"}}},
        ],
        "readinessProbe": {"httpGet": {"httpHeaders": [{"name": "Authorization", "value": password}]}},
    });
    json!({"kind": "Pod", "metadata": {"name": "web"}, "spec": {
        "containers": [container],
        "tolerations": [{"key": "dedicated", "value": "shop"}],
        "imagePullSecrets": [{"name": "registry"}],
        "volumes": [{"name": "keys", "secret": {"secretName": "keys", "defaultMode": 420,
            "items": [{"key": "api", "path": "api.txt"}]}}],
    }})
}

#[test]
fn a_pod_and_its_last_applied_manifest_lose_only_their_passwords() {
    let applied = |mut pod: Value| {
        pod["metadata"]["annotations"] = json!({crate::api::LAST_APPLIED: pod.to_string()});
        pod
    };
    assert_eq!(hidden(applied(pod("a b", "c")), &[]), applied(pod(HIDDEN, HIDDEN)));
}

#[test]
fn config_maps_and_custom_objects_are_hidden_by_their_keys() {
    let of = |value: &str| {
        json!({
            "data": {"key": value, "host": "db", "app.yaml": format!("port: 1\ntoken: {value}\n")},
            "spec": {"license": {"key": value}, "passwords": {"ann": value}, "tokens": [value], "size": 3,
                "secrets": [{"name": "first", "value": value}], "hard": {"secrets": "10"},
                "template": {"kind": "Secret", "stringData": {"a": value}}},
        })
    };
    assert_eq!(hidden(of("x y"), &[]), of(HIDDEN));
}

#[test]
fn values_of_secrets_are_hidden_in_any_text_unless_they_are_names() {
    let secret = json!({"kind": "Secret", "stringData": {"a": "open \"sesame\"", "user": "postgres"}});
    let event = |text: &str| json!({"message": format!("postgres refuses {text}")});
    let others = [secret, pod("hunter2", "in-a-url")];
    for text in ["open \"sesame\"", r#"open \"sesame\""#, "hunter2", "in-a-url"] {
        assert_eq!(hidden(event(text), &others), event(HIDDEN));
    }
}

#[test]
fn a_termination_message_is_withheld_if_secrets_are_unknown() {
    let mut known = KnownSecrets::default();
    known.add_object(pod("a", "b"));
    known.note_unread_secrets();
    let mut message = json!("cannot log in with sesame");
    known.filter().hide(&mut message, Place::of_path("status.containerStatuses[web].state.terminated.message", false));
    assert_eq!(message, HIDDEN);
}

#[test]
fn paths_of_differences_lead_to_the_same_places() {
    for (path, expected) in [
        ("spec.containers[web].env[DB_PASSWORD].value", true),
        ("spec.containers[web].env[DB_HOST].value", false),
        ("spec.containers[token-service].workingDir", false),
        ("spec.containers[web].env[TOKEN].valueFrom.secretKeyRef.key", false),
        ("data[db.password]", true),
        ("data.database", false),
        ("spec.auth.apiKey", true),
    ] {
        assert_eq!(Place::of_path(path, false).is_confidential(&json!("x")), expected, "{path}");
    }
    assert!(Place::of_path("metadata.annotations[example.com/copy]", true).is_confidential(&json!("x")));
}

#[test]
fn the_variables_of_a_compose_workload_are_hidden_until_their_origin_is_known() {
    let spec = |variables: &[(&str, &str)]| {
        let variables = Vec::from_iter(variables.iter().map(|(name, value)| json!({"name": name, "value": value})));
        json!({"template": {"spec": {"containers": [{"name": "web", "env": variables}]}}})
    };
    let old = spec(&[("STRIPE_SK", "sk_live_1"), ("MODE", "careful")]);
    let files = json!({"annotations": {"steersman.io/compose-files": "[]"}});
    let set = json!({"kind": "ReplicaSet", "metadata": files, "spec": old});
    let revision = json!({"kind": "ControllerRevision", "metadata": files, "data": {"spec": old}});
    let plain = json!({"kind": "ReplicaSet", "spec": old});
    let mut applied = json!({"kind": "StatefulSet", "metadata": files, "spec": spec(&[("MODE", "careful")])});
    applied["metadata"]["annotations"]["steersman.io/variables-in-secrets"] = json!("true");
    for (objects, expected) in [
        (vec![&set], "*** *** ***"),
        (vec![&revision], "*** *** ***"),
        (vec![&revision, &applied], "*** *** careful"),
        (vec![&plain], "sk_live_0 sk_live_1 careful"),
    ] {
        let mut known = KnownSecrets::default();
        objects.into_iter().for_each(|object| known.add_live_object(object.clone()));
        let place = Place::of_path("spec.template.spec.containers[web].env[STRIPE_SK].value", false);
        known.add_changed_part(&mut json!("sk_live_0"), place);
        assert_eq!(known.filter().text("sk_live_0 sk_live_1 careful"), expected);
    }
}
