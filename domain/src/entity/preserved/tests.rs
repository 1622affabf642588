use super::*;
use crate::{
    Container, ContainerStatus, ImageVolumeSource, NfsVolumeSource, PersistentVolumeClaimSpec, PersistentVolumeSpec,
    PodReadinessGate, PodSecurityContext, PodSpec, PodStatus, PullPolicy, SeccompProfile, SecurityContext,
    ServiceAccount, ServiceSpec, ServiceStatus, StorageClass, Sysctl, Volume, VolumeMount,
};

fn spec(json: &str) -> PodSpec {
    serde_json::from_str(json).unwrap()
}

fn encoded(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap()
}

#[test]
fn a_field_is_the_size_of_a_pointer() {
    assert_eq!(size_of::<Preserved<Vec<Str>>>(), size_of::<usize>());
}

#[test]
fn fields_are_written_among_the_unknown_ones_in_name_order() {
    let spec = spec(r#"{"z": 1, "readinessGates": [ ], "readiness": 2, "readinessGatesX": 3, "hostname": "h"}"#);
    assert_eq!(
        encoded(&spec),
        r#"{"restartPolicy":"Always","hostname":"h","readiness":2,"readinessGates":[],"readinessGatesX":3,"z":1}"#
    );
}

#[test]
fn any_value_survives_a_round_trip() {
    let values = [
        "[]",
        "[null]",
        r#"[{"z":1.0e3,"conditionType":"\u0061 b","a":null}]"#,
        "false",
        "0",
        r#""""#,
        "{}",
        r#"[{"conditionType":7}]"#,
    ];
    for value in values {
        let json = format!(r#"{{"restartPolicy":"Always","readinessGates":{value}}}"#);
        assert_eq!(encoded(&spec(&json)), json);
    }
}

#[test]
fn null_is_the_same_as_an_absent_field() {
    assert_eq!(spec(r#"{"readinessGates": null}"#), PodSpec::default());
    assert_ne!(spec(r#"{"readinessGates": []}"#), PodSpec::default());
}

#[test]
fn a_json_value_decodes_like_its_text() {
    let json = r#"{"readinessGates":[{"conditionType":"a"}]}"#;
    let value: serde_json::Value = serde_json::from_str(json).unwrap();
    let decoded: PodSpec = serde_json::from_value(value).unwrap();
    assert_eq!(decoded, spec(json));
    assert_eq!(decoded.readiness_gates, Preserved::new(vec![PodReadinessGate { condition_type: "a".into() }]));
    assert_eq!(decoded.readiness_gates(), ["a"]);
}

#[test]
fn a_null_item_does_not_hide_the_others() {
    let field: Preserved<Vec<Str>> = serde_json::from_str(r#"["10.0.0.0/8", null]"#).unwrap();
    assert_eq!(field.as_slice(), ["10.0.0.0/8"]);
    assert_eq!(field.type_error(), None);
}

#[test]
fn a_value_of_the_wrong_type_reads_as_absent() {
    let field: Preserved<bool> = serde_json::from_str(r#""true""#).unwrap();
    assert!(field.is_set() && !field.is_true());
    assert_eq!(field.type_error().unwrap(), r#"invalid type: string "true", expected a boolean"#);
}

#[test]
fn an_entry_in_extra_cannot_stand_in_for_the_field() {
    let mut spec = PodSpec::default();
    spec.extra.insert("readinessGates", to_raw_value(&[1]).unwrap());
    assert_eq!(encoded(&spec), r#"{"restartPolicy":"Always"}"#);
    let [(name, problem)] = &spec.invalid_fields()[..] else { panic!("expected one problem") };
    assert_eq!(*name, "readinessGates");
    assert!(problem.contains("set the struct field"), "{problem}");
}

#[test]
fn names_are_compared_byte_by_byte() {
    assert!(is_in_name_order(&["externalIPs", "externalName", "stdin", "stdinOnce"]));
    for names in [["stdinOnce", "stdin"], ["tty", "tty"], ["hostUsers", "hostPID"], ["hostname", "hostPID"]] {
        assert!(!is_in_name_order(&names), "{names:?}");
    }
}

/// Checks that each field is decoded into the struct, and is written back as it would be from `extra`: unchanged,
/// after the ordinary fields, and in name order.
#[track_caller]
fn assert_preserved<T: Default + Serialize + DeserializeOwned>(names: &str, extra_of: fn(&T) -> &Extra) {
    const UNKNOWN: [&str; 4] = ["A", "hostO", "n", "zz"];
    let empty = encoded(&T::default());
    let always = empty.strip_suffix('}').unwrap();
    let separator = if always == "{" { "" } else { "," };
    let mut names: Vec<&str> = names.split_whitespace().chain(UNKNOWN).collect();
    names.sort_unstable();
    for value in ["true", "false", "0", r#""""#, r#""a""#, "[]", "[null]", "{}", r#"{"limits":{"z":1e3,"cpu":"0.50"}}"#]
    {
        let mut fields: Vec<String> = names.iter().map(|name| format!(r#""{name}":{value}"#)).collect();
        let stored = format!("{always}{separator}{}}}", fields.join(","));
        fields.reverse();
        let decoded: T = serde_json::from_str(&format!("{{{}}}", fields.join(", "))).unwrap();
        assert_eq!(encoded(&decoded), stored);
        assert_eq!(Vec::from_iter(extra_of(&decoded).iter().map(|(name, _)| name)), UNKNOWN);
    }
}

#[test]
fn the_fields_of_pods_keep_their_stored_bytes() {
    assert_preserved::<PodSpec>(
        "hostNetwork hostIPC hostPID hostUsers resources shareProcessNamespace automountServiceAccountToken \
         ephemeralContainers imagePullSecrets readinessGates os hostnameOverride",
        |it| &it.extra,
    );
    assert_preserved::<Container>(
        "targetContainerName imagePullPolicy resizePolicy restartPolicyRules stdin stdinOnce tty",
        |it| &it.extra,
    );
    assert_preserved::<PodSecurityContext>("sysctls supplementalGroupsPolicy seccompProfile", |it| &it.extra);
    assert_preserved::<SecurityContext>("seccompProfile", |it| &it.extra);
    assert_preserved::<Volume>("image nfs", |it| &it.extra);
    assert_preserved::<VolumeMount>("subPathExpr mountPropagation recursiveReadOnly bindMountOptions", |it| &it.extra);
    assert_preserved::<PodStatus>("ephemeralContainerStatuses", |it| &it.extra);
    assert_preserved::<ContainerStatus>("resources allocatedResources", |it| &it.extra);
}

#[test]
fn the_fields_of_other_kinds_keep_their_stored_bytes() {
    assert_preserved::<ServiceSpec>(
        "allocateLoadBalancerNodePorts externalIPs loadBalancerClass loadBalancerSourceRanges healthCheckNodePort \
         externalName externalTrafficPolicy internalTrafficPolicy",
        |it| &it.extra,
    );
    assert_preserved::<ServiceStatus>("loadBalancer", |it| &it.extra);
    assert_preserved::<ServiceAccount>("automountServiceAccountToken imagePullSecrets", |it| &it.extra);
    assert_preserved::<PersistentVolumeSpec>("nfs mountOptions", |it| &it.extra);
    assert_preserved::<PersistentVolumeClaimSpec>("volumeAttributesClassName dataSource dataSourceRef", |it| &it.extra);
    assert_preserved::<StorageClass>("mountOptions", |it| &it.extra);
}

/// Compose projects are built from these types, so an added or omitted member would replace their pods.
#[test]
fn new_values_have_only_the_members_that_were_set() {
    assert_eq!(encoded(&NfsVolumeSource::new("s", "")), r#"{"path":"","server":"s"}"#);
    let image = ImageVolumeSource::new("i", PullPolicy::IfNotPresent);
    assert_eq!(encoded(&image), r#"{"pullPolicy":"IfNotPresent","reference":"i"}"#);
    assert_eq!(encoded(&Sysctl { name: "a".into(), value: "".into() }), r#"{"name":"a","value":""}"#);
    assert_eq!(
        encoded(&SeccompProfile { kind: "Unconfined".into(), localhost_profile: None }),
        r#"{"type":"Unconfined"}"#
    );
}
