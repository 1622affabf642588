//! The fields of the Gateway API reach entries and statuses. A misspelt field of a struct would read as absent.

use super::World;
use super::routes::{port, route, rule, unusual, with_gateway};
use crate::gateway::{Condition, Cors, Filter, HeaderChanges, PathChange, PathMatch, Redirect, Rule};
use serde_json::{Value, json};
use std::time::Duration;

const AUTHORITY: &str = "-----BEGIN CERTIFICATE-----";

fn compile(kind: &str, rule: Value) -> Rule {
    let mut world = with_gateway();
    let name = format!("{kind}/a/r");
    world.put(&name, route(json!([rule])));
    world.entry(&name).unwrap().rules.remove(0)
}

#[test]
fn filters_that_add_response_headers_come_before_a_redirect() {
    let redirect = json!({"statusCode": 301, "scheme": "https", "hostname": "y", "port": 8443,
        "path": {"replacePrefixMatch": "/new"}});
    let cors = json!({"allowOrigins": ["https://y"], "allowMethods": ["GET", "PUT"], "allowHeaders": ["a"],
        "exposeHeaders": ["b"], "allowCredentials": true, "maxAge": 9});
    let filters = json!([
        {"type": "RequestHeaderModifier", "requestHeaderModifier": {"set": [{"name": "A", "value": "1"}]}},
        {"type": "URLRewrite", "urlRewrite": {"hostname": "z", "path": {"replaceFullPath": "/full"}}},
        {"type": "RequestRedirect", "requestRedirect": redirect},
        {"type": "ResponseHeaderModifier", "responseHeaderModifier": {"remove": ["B"]}},
        {"type": "CORS", "cors": cors},
    ]);
    let expected = [
        Filter::Cors(Box::new(Cors {
            origins: vec!["https://y".into()],
            methods: "GET, PUT".into(),
            headers: "a".into(),
            exposed: "b".into(),
            allows_credentials: true,
            max_age: 9,
        })),
        Filter::ResponseHeaders(HeaderChanges { remove: vec!["b".into()], ..HeaderChanges::default() }),
        Filter::RequestHeaders(HeaderChanges { set: vec![("a".into(), "1".into())], ..HeaderChanges::default() }),
        Filter::RewriteHost("z".into()),
        Filter::RewritePath(PathChange::Full("/full".into())),
        Filter::Redirect(Box::new(Redirect {
            status: 301,
            scheme: Some("https".into()),
            host: Some("y".into()),
            port: Some(8443),
            path: Some(PathChange::Prefix("/new".into())),
        })),
    ];
    assert_eq!(compile("HTTPRoute", json!({"filters": filters})).filters, expected);
}

#[test]
fn a_backend_has_its_weight_and_its_own_mirror() {
    let mirror = json!({"backendRef": {"name": "other", "port": 80}, "fraction": {"numerator": 1, "denominator": 3}});
    let filters = json!([{"type": "RequestMirror", "requestMirror": mirror}]);
    let rule =
        compile("HTTPRoute", json!({"backendRefs": [{"name": "web", "port": 80, "weight": 4, "filters": filters}]}));
    assert_eq!(rule.backends[0].weight, 4);
    assert!(matches!(&rule.backends[0].filters[..], [Filter::Mirror(to, [1, 3])] if to.service.name == "other"));
}

#[test]
fn the_shorter_time_out_applies_and_zero_is_no_limit() {
    for (timeouts, seconds) in [
        (json!({"request": "1m30s"}), Some(90)),
        (json!({"request": "1h", "backendRequest": "2000ms"}), Some(2)),
        (json!({"request": "0s"}), None),
    ] {
        let compiled = compile("HTTPRoute", json!({"timeouts": timeouts})).timeouts;
        assert_eq!(compiled.total, seconds.map(Duration::from_secs), "{timeouts}");
        assert_eq!(compiled.silence, None);
    }
    assert_eq!(compile("HTTPRoute", json!({})).timeouts.silence, Some(Duration::from_secs(300)));
}

#[test]
fn a_method_is_a_verb_in_http_and_a_path_in_grpc() {
    let headers = json!([{"name": "A", "value": "1"}, {"name": "a", "value": "2"}]);
    let http = compile("HTTPRoute", rule(json!({"method": "PUT", "headers": headers}), "web"));
    assert_eq!(http.matches[0].method.as_deref(), Some("PUT"));
    assert_eq!(http.matches[0].headers, [Condition::Exact("a".into(), "1".into())]);

    let grpc = compile("GRPCRoute", rule(json!({"method": {"service": "shop.Cart", "method": "Add"}}), "web"));
    assert_eq!(grpc.matches[0].path, PathMatch::Exact("/shop.Cart/Add".into()));
    assert!(grpc.backends[0].target.as_ref().unwrap().is_http2);
}

fn policy_conditions(world: &World, name: &str) -> Vec<String> {
    let ancestor = &world.status(name)["ancestors"][0];
    assert_eq!(ancestor["ancestorRef"]["name"], "gw");
    unusual(&ancestor["conditions"])
}

#[test]
fn the_oldest_backend_policy_applies_and_an_unusable_one_fails_requests() {
    let mut world = with_gateway();
    world.put("HTTPRoute/a/r", route(json!([rule(json!({}), "web")])));
    let targets = json!([{"group": "", "kind": "Service", "name": "web"}]);
    let validation =
        json!({"hostname": "web.x", "caCertificateRefs": [{"name": "ca"}], "subjectAltNames": [{"uri": "u"}]});
    world.put("BackendTLSPolicy/a/old", json!({"spec": {"targetRefs": targets, "validation": validation}}));
    assert_eq!(world.backend(&port(80), "x/"), "500");
    assert_eq!(
        policy_conditions(&world, "BackendTLSPolicy/a/old"),
        ["Accepted=NoValidCACertificate", "ResolvedRefs=InvalidCACertificateRef"]
    );

    world.put("ConfigMap/a/ca", json!({"data": {"ca.crt": AUTHORITY}}));
    let validation = json!({"hostname": "new.x", "wellKnownCACertificates": "System"});
    world.put("BackendTLSPolicy/a/new", json!({"spec": {"targetRefs": targets, "validation": validation}}));
    let tls = world.entry("HTTPRoute/a/r").unwrap().rules[0].backends[0].target.clone().unwrap().tls.unwrap();
    assert_eq!(tls.host, "web.x");
    assert_eq!(tls.names, ["u"]);
    assert_eq!(policy_conditions(&world, "BackendTLSPolicy/a/new"), ["Accepted=Conflicted"]);

    world.delete("BackendTLSPolicy/a/old");
    assert_eq!(policy_conditions(&world, "BackendTLSPolicy/a/new"), [""; 0]);
}

#[test]
fn a_port_overrides_the_default_validation_of_clients() {
    let mut world = with_gateway();
    world.put("ConfigMap/a/ca", json!({"data": {"ca.crt": AUTHORITY}}));
    world.put_certificate("Secret/a/tls", "x", json!({}));
    let listeners = json!([
        {"name": "strict", "port": 443, "protocol": "HTTPS", "tls": {"certificateRefs": [{"name": "tls"}]}},
        {"name": "open", "port": 8443, "protocol": "HTTPS", "tls": {"certificateRefs": [{"name": "tls"}]}},
    ]);
    let strict = json!({"validation": {"caCertificateRefs": [{"name": "ca"}]}});
    let open = json!({"validation": {"caCertificateRefs": [{"name": "ca"}], "mode": "AllowInsecureFallback"}});
    let tls = json!({
        "frontend": {"default": strict, "perPort": [{"port": 8443, "tls": open}]},
        "backend": {"clientCertificateRef": {"name": "tls"}},
    });
    world.put("Gateway/a/gw", json!({"spec": {"gatewayClassName": "own", "listeners": listeners, "tls": tls}}));

    let entry = world.entry("Gateway/a/gw").unwrap();
    assert_eq!(entry.listeners[0].client_authorities.as_deref().map(str::trim), Some(AUTHORITY));
    assert_eq!(entry.listeners[1].client_authorities.as_deref(), Some(""));
    assert!(entry.listeners[0].identity.is_some());
    assert_eq!(
        unusual(&world.status("Gateway/a/gw")["conditions"]),
        ["InsecureFrontendValidationMode=ConfigurationChanged"]
    );
}
