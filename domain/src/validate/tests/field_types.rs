//! Tests that a new write cannot contain a preserved field of the wrong type.

use super::*;

#[test]
fn readiness_gates_and_load_balancer_addresses_must_have_their_types() {
    assert_invalid(
        Kind::Pod,
        json!({"spec": {"readinessGates": "a"}}),
        r#"spec.readinessGates: Invalid value: invalid type: string "a", expected a sequence"#,
    );
    assert_invalid(
        Kind::Service,
        json!({"status": {"loadBalancer": {"ingress": [{"ip": 7}]}}}),
        "status.loadBalancer: Invalid value: ingress.ip: invalid type: integer `7`",
    );
}

#[test]
fn a_stored_value_of_the_wrong_type_does_not_block_updates() {
    let with_gates = |gates: Value| {
        let mut value = valid(Kind::Deployment);
        value["spec"]["template"]["spec"]["readinessGates"] = gates;
        object(Kind::Deployment, &value)
    };
    let stored = with_gates(json!(7));
    assert!(validate_update(&stored, &stored).is_empty());
    assert!(validate_update(&with_gates(json!([])), &stored).is_empty());
    assert_eq!(validate_update(&stored, &with_gates(json!([]))).len(), 1);
}
