//! The Gateway API. Its conformance suite covers the single features.

use super::World;
use crate::client::{Part, Write};
use crate::gateway::{CONTROLLER, GATEWAY_GROUP, ServiceRef};
use serde_json::{Value, json};
use steersman_domain::dynamic::Dynamic;

pub(super) fn port(port: u16) -> ServiceRef {
    ServiceRef { namespace: "a".into(), name: "gw-steersman".into(), port }
}

/// Returns a world with the Gateway `a/gw`, which admits the routes and sets of all namespaces.
pub(super) fn with_gateway() -> World {
    let mut world = World::new();
    world.put("GatewayClass//own", json!({"spec": {"controllerName": CONTROLLER}}));
    let all = json!({"namespaces": {"from": "All"}});
    let listeners = json!([{"name": "http", "port": 80, "protocol": "HTTP", "allowedRoutes": all}]);
    world.put(
        "Gateway/a/gw",
        json!({"spec": {"gatewayClassName": "own", "listeners": listeners, "allowedListeners": all}}),
    );
    world
}

pub(super) fn route(rules: Value) -> Value {
    json!({"spec": {"parentRefs": [{"name": "gw", "namespace": "a"}], "rules": rules}})
}

pub(super) fn rule(matched: Value, service: &str) -> Value {
    json!({"matches": [matched], "backendRefs": [{"name": service, "port": 80}]})
}

/// Returns `TYPE=REASON` of the conditions that differ from those of a healthy object.
pub(super) fn unusual(conditions: &Value) -> Vec<String> {
    let all =
        conditions.as_array().unwrap().iter().filter(|it| it["type"] != it["reason"] && it["reason"] != "NoConflicts");
    all.map(|it| format!("{}={}", it["type"], it["reason"]).replace('"', "")).collect()
}

#[test]
fn the_most_specific_and_then_the_oldest_rule_wins() {
    let mut world = with_gateway();
    let by_query = json!({"path": {"value": "/v1"}, "queryParams": [{"name": "a b", "value": "1"}]});
    let by_pattern = json!({"path": {"type": "RegularExpression", "value": "/v1/[0-9]+"}});
    world.put(
        "HTTPRoute/b/old",
        route(json!([rule(json!({}), "web"), rule(json!({"path": {"value": "/v1"}}), "other")])),
    );
    world.put(
        "HTTPRoute/a/new",
        route(json!([rule(json!({}), "web"), rule(by_query, "web"), rule(by_pattern, "other")])),
    );
    let backends =
        ["x/", "x/v1/x", "x/v1?a+b=1&a+b=2", "x/v1/12", "x/v1/12/x"].map(|url| world.backend(&port(80), url));
    assert_eq!(backends, ["b/web", "b/other", "a/web", "a/other", "b/other"]);
    assert_eq!(world.status("Gateway/a/gw")["listeners"][0]["attachedRoutes"], 2);
    world.put("HTTPRoute/b/old", json!({"spec": {"parentRefs": [{"name": "another"}]}}));
    assert_eq!(world.status("Gateway/a/gw")["listeners"][0]["attachedRoutes"], 1);
    assert_eq!((world.status("HTTPRoute/b/old"), world.entry("HTTPRoute/b/old")), (json!({"parents": []}), None));
}

#[test]
fn another_namespace_is_used_only_while_it_grants_that() {
    let mut world = with_gateway();
    world.put("HTTPRoute/a/r", route(json!([{"backendRefs": [{"name": "web", "namespace": "b", "port": 80}]}])));
    let state = |world: &World| {
        (world.backend(&port(80), "x/"), unusual(&world.status("HTTPRoute/a/r")["parents"][0]["conditions"]))
    };
    let refused = ("500".to_owned(), vec!["ResolvedRefs=RefNotPermitted".to_owned()]);
    assert_eq!(state(&world), refused);
    let from = json!([{"group": GATEWAY_GROUP, "kind": "HTTPRoute", "namespace": "a"}]);
    world.put("ReferenceGrant/b/g", json!({"spec": {"from": from, "to": [{"group": "", "kind": "Service"}]}}));
    assert_eq!(state(&world), ("b/web".into(), vec![]));
    world.delete("ReferenceGrant/b/g");
    assert_eq!(state(&world), refused);
}

#[test]
fn an_unsupported_rule_fails_and_the_status_of_another_controller_stays() {
    let mut world = with_gateway();
    let guarded = json!({"matches": [{"path": {"value": "/admin"}}], "filters": [{"type": "ExternalAuth"}]});
    world.put("HTTPRoute/a/r", route(json!([rule(json!({}), "web"), guarded])));
    assert_eq!(["x/", "x/admin"].map(|url| world.backend(&port(80), url)), ["a/web", "500"]);
    let foreign = json!({"controllerName": "example.com/other", "parentRef": {"name": "gw"}});
    let stored = world.cluster.snapshot.object(&World::key("HTTPRoute/a/r")).and_then(Dynamic::of).unwrap();
    world.cluster.write(&Write::Update(stored.with_status(&json!({"parents": [foreign]})), Part::Status)).unwrap();
    world.settle();
    let parents = &world.status("HTTPRoute/a/r")["parents"];
    assert_eq!(
        (&parents[0], unusual(&parents[1]["conditions"])),
        (&foreign, vec!["PartiallyInvalid=UnsupportedValue".into()])
    );
}

#[test]
fn a_gateway_has_the_ports_of_its_sets_until_its_class_is_another() {
    let mut world = with_gateway();
    let tls = json!({"certificateRefs": [{"name": "tls"}]});
    let listeners = json!([{"name": "taken", "port": 80, "protocol": "HTTP"},
        {"name": "https", "port": 443, "protocol": "HTTPS", "hostname": "shop.x", "tls": tls}]);
    world.put(
        "ListenerSet/b/s",
        json!({"spec": {"parentRef": {"name": "gw", "namespace": "a"}, "listeners": listeners}}),
    );
    assert_eq!(world.entry("ListenerSet/b/s").unwrap().orders[0].at, port(80));
    world.put_certificate("Secret/b/tls", "shop.x", json!({}));
    let status = world.status("ListenerSet/b/s");
    assert_eq!(unusual(&status["conditions"]), [""; 0]);
    assert!(unusual(&status["listeners"][0]["conditions"]).contains(&"Conflicted=HostnameConflict".into()));
    let service = world.cluster.snapshot.get::<steersman_domain::Service>("a", "gw-steersman").unwrap();
    assert_eq!(Vec::from_iter(service.spec.ports.iter().map(|port| port.port)), [80, 443]);
    assert_eq!(world.table().listener(&port(443), "shop.x").unwrap().id, "ListenerSet/b/s/https");
    world.put("GatewayClass//own", json!({"spec": {"controllerName": "example.com/other"}}));
    assert!(!world.has_service("a", "gw-steersman") && world.table().routes().is_empty());
}
