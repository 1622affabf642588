use super::*;
use crate::{PodReadinessGate, PodSpec};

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
