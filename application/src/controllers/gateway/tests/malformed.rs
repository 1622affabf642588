//! Objects with fields of wrong types, which a definition without a schema lets through.

use super::routes::{port, route, rule, unusual, with_gateway};
use crate::gateway::CONTROLLER;
use serde_json::json;

#[test]
fn a_malformed_rule_fails_alone_and_its_requests_go_to_no_broader_rule() {
    let mut world = with_gateway();
    let malformed = json!({
        "matches": [{"path": {"value": "/admin"}, "headers": "none"}],
        "backendRefs": [{"name": 7, "port": 80, "weight": "all"}],
        "timeouts": 5,
    });
    world.put("HTTPRoute/a/r", route(json!([rule(json!({}), "web"), malformed])));
    assert_eq!(["x/", "x/admin"].map(|url| world.backend(&port(80), url)), ["a/web", "500"]);
    assert_eq!(unusual(&world.status("HTTPRoute/a/r")["parents"][0]["conditions"]), ["ResolvedRefs=BackendNotFound"]);
}

#[test]
fn a_parent_reference_is_repeated_in_the_status_as_it_was_written() {
    let mut world = with_gateway();
    let reference = json!({"name": "gw", "namespace": 5, "sectionName": null, "unknown": [1]});
    world.put("HTTPRoute/a/r", json!({"spec": {"parentRefs": [reference], "rules": [rule(json!({}), "web")]}}));
    assert_eq!(world.backend(&port(80), "x/"), "a/web");
    assert_eq!(world.status("HTTPRoute/a/r")["parents"][0]["parentRef"], reference);
}

#[test]
fn a_malformed_selector_admits_no_namespace() {
    let mut world = with_gateway();
    world.put("Namespace//b", json!({"metadata": {"labels": {"team": "1"}}}));
    world.put("HTTPRoute/b/r", route(json!([rule(json!({}), "web")])));
    for (labels, expected) in [(json!({"team": "1"}), "b/web"), (json!({"team": 1}), "404"), (json!("team"), "404")] {
        let allowed = json!({"namespaces": {"from": "Selector", "selector": {"matchLabels": labels}}});
        let listeners = json!([{"name": "http", "port": 80, "protocol": "HTTP", "allowedRoutes": allowed}]);
        world.put("Gateway/a/gw", json!({"spec": {"gatewayClassName": "own", "listeners": listeners}}));
        assert_eq!(world.backend(&port(80), "x/"), expected, "{labels}");
    }
}

#[test]
fn a_label_that_is_no_string_is_reported_by_the_gateway() {
    let mut world = with_gateway();
    let listeners = json!([{"name": "http", "port": 80, "protocol": "HTTP"}]);
    let infrastructure = json!({"labels": {"team": 1}});
    let spec = json!({"gatewayClassName": "own", "listeners": listeners, "infrastructure": infrastructure});
    world.put("Gateway/a/second", json!({"spec": spec}));
    assert_eq!(unusual(&world.status("Gateway/a/second")["conditions"]), ["Programmed=Invalid"]);
    assert!(!world.has_service("a", "second-steersman"));
}

#[test]
fn a_malformed_status_is_replaced_but_the_conditions_of_other_programs_stay() {
    let mut world = with_gateway();
    let foreign = json!({"type": "example.com/Ready", "status": true, "detail": {}});
    let status = json!({"conditions": [7, foreign, {"type": "Accepted"}]});
    world.put("GatewayClass//second", json!({"spec": {"controllerName": CONTROLLER}, "status": status}));
    let conditions = &world.status("GatewayClass//second")["conditions"];
    assert_eq!(conditions[0]["status"], "True");
    assert_eq!(conditions.as_array().unwrap()[1..], [foreign]);
}
