use super::*;
use serde_json::{Value, json};

/// Returns the restrictions of the container `c`, which is added to the spec.
fn of(annotations: Value, mut spec: Value, mut container: Value) -> Result<Restrictions, InvalidRestriction> {
    container["name"] = json!("c");
    spec["containers"] = json!([container]);
    let pod: Pod = serde_json::from_value(json!({"metadata": {"annotations": annotations}, "spec": spec})).unwrap();
    Restrictions::of(&pod, &pod.spec.containers[0])
}

fn secured(context: Value) -> Value {
    json!({"securityContext": context})
}

#[test]
fn the_settings_of_ordinary_charts_restrict_nothing_extra() {
    let context = secured(json!({
        "seccompProfile": {"type": "RuntimeDefault"},
        "appArmorProfile": {"type": "RuntimeDefault"},
        "seLinuxOptions": {},
    }));
    let annotations = json!({format!("{APP_ARMOR_PREFIX}c"): "runtime/default"});
    assert_eq!(of(annotations, context.clone(), context), Ok(Restrictions::default()));
    let relaxed = secured(json!({"seLinuxOptions": {"type": "spc_t"}}));
    assert_eq!(of(json!({}), json!({"hostUsers": true}), relaxed), Ok(Restrictions::default()));
}

#[test]
fn the_closest_app_armor_setting_wins() {
    let local = secured(json!({"appArmorProfile": {"type": "Localhost", "localhostProfile": "field"}}));
    let default = secured(json!({"appArmorProfile": {"type": "RuntimeDefault"}}));
    let annotated = |name: &str, value: &str| json!({format!("{APP_ARMOR_PREFIX}{name}"): value});
    for (annotations, spec, container, expected) in [
        (json!({}), local.clone(), json!({}), Some("field")),
        (json!({}), local.clone(), default.clone(), None),
        (json!({}), default.clone(), local.clone(), Some("field")),
        (annotated("c", "localhost/noted"), default, json!({}), Some("noted")),
        (annotated("c", "unconfined"), local, json!({}), None),
        (annotated("other", "localhost/noted"), json!({}), json!({}), None),
    ] {
        assert_eq!(of(annotations, spec, container).unwrap().app_armor_profile.as_deref(), expected);
    }
}

#[test]
fn a_seccomp_profile_comes_from_the_nodes_directory_or_the_annotation() {
    let local = |name: &str| secured(json!({"seccompProfile": {"type": "Localhost", "localhostProfile": name}}));
    let file = of(json!({}), local("a/b.json"), json!({})).unwrap();
    assert_eq!(file.seccomp, Some(SeccompSource::File("a/b.json".into())));
    for name in ["", "/etc/passwd", "a/../../b", SECCOMP_PROFILE] {
        assert!(of(json!({}), json!({}), local(name)).is_err(), "{name}");
    }

    let mut annotations = json!({SECCOMP_PROFILE: r#"{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": null}"#});
    assert_eq!(of(annotations.clone(), json!({}), json!({})).unwrap().seccomp, None);
    for is_tenant in [false, true] {
        if is_tenant {
            annotations[NO_HOST_LOOPBACK] = json!("true");
        }
        let source = of(annotations.clone(), json!({}), local(SECCOMP_PROFILE)).unwrap().seccomp;
        assert!(matches!(source, Some(SeccompSource::Annotation { keeps_default, .. }) if keeps_default == is_tenant));
    }
}

#[test]
fn mount_options_come_from_the_annotation_and_the_fields() {
    let annotations = json!({MOUNT_OPTIONS: r#"{"/a": "noexec,uid=70", "/other": "noexec"}"#});
    let spec = json!({"volumes": [{"name": "a", "emptyDir": {"mode": 0o700}}, {"name": "b", "emptyDir": {}}]});
    let mounts = json!({"volumeMounts": [
        {"name": "a", "mountPath": "/a", "bindMountOptions": ["nosuid"]},
        {"name": "b", "mountPath": "/b", "readOnly": true, "recursiveReadOnly": "IfPossible"},
        {"name": "b", "mountPath": "/c", "readOnly": true, "recursiveReadOnly": "Enabled"},
        {"name": "b", "mountPath": "/d", "readOnly": true},
    ]});
    let found = of(annotations, spec, mounts).unwrap().mounts;
    let shown: Vec<String> = found.iter().map(|(path, it)| format!("{path} {} {it}", it.is_required())).collect();
    assert_eq!(shown, ["/a true noexec,nosuid,mode=700,uid=70", "/b false ", "/c true "]);
}

#[test]
fn a_malformed_annotation_is_an_error() {
    let rule = |rule: &str| format!(r#"{{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{rule}]}}"#);
    let seventh = r#"{"names": ["a"], "action": "SCMP_ACT_ERRNO", "args": [{"index": 6, "op": "SCMP_CMP_EQ"}]}"#;
    for (key, value) in [
        (PIDS_LIMIT, "0"),
        (PIDS_LIMIT, "ten"),
        (ULIMITS, "files=1:1"),
        (ULIMITS, "nofile=-1:5"),
        (MOUNT_OPTIONS, r#"{"/a": "noexce"}"#),
        (MOUNT_OPTIONS, r#"{"/a": "mode=999"}"#),
        (MOUNT_OPTIONS, r#"{"/a": "uid=4294967295"}"#),
        (DISCARD_OUTPUT, "yes"),
        (SECCOMP_PROFILE, "{}"),
        (SECCOMP_PROFILE, r#"{"defaultAction": "SCMP_ACT_ALLOW", "syscall": []}"#),
        (SECCOMP_PROFILE, rule(r#"{"names": ["mkdir"], "action": "SCMP_ACT_NOTIFY"}"#).as_str()),
        (SECCOMP_PROFILE, rule(seventh).as_str()),
    ] {
        assert_eq!(of(json!({key: value}), json!({}), json!({})).map_err(|error| error.key), Err(key), "{value}");
    }
}
