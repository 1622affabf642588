//! The site checks of HTTPRoutes, on a Gateway whose plain listener redirects to its HTTPS listener.

use super::project::{entry, result, send_record, spec, status, web};
use super::sites::{assert_ends, site, with_gateway};
use crate::Web;
use crate::fixture::TestEnv;
use crate::history::image;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_application::client::{Client as _, WriteOptions};
use steersman_application::releases::{API_VERSION, Phase, RELEASE, Record, Reference, Release, Status, name_of};
use steersman_domain::dynamic::DynamicKind;
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;

const GROUP: &str = "gateway.networking.k8s.io";

/// Returns the definitions of the Gateway API's kinds, without their schemas.
pub(crate) fn definitions() -> [Value; 3] {
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let version =
        json!({"name": "v1", "served": true, "storage": true, "schema": schema, "subresources": {"status": {}}});
    let kinds = [
        ("GatewayClass", "gatewayclasses", "Cluster"),
        ("Gateway", "gateways", "Namespaced"),
        ("HTTPRoute", "httproutes", "Namespaced"),
    ];
    kinds.map(|(kind, plural, scope)| {
        json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.{GROUP}"), "annotations": {"api-approved.kubernetes.io": "unapproved"}},
            "spec": {"group": GROUP, "scope": scope, "names": {"kind": kind, "plural": plural}, "versions": [version]}})
    })
}

fn kind(kind: &str, plural: &str) -> DynamicKind {
    DynamicKind { group: GROUP.into(), kind: kind.into(), plural: plural.into(), namespaced: true }
}

async fn create_gateway(env: &TestEnv) {
    let options = WriteOptions::default();
    for definition in definitions() {
        let definition = CUSTOM_RESOURCE_DEFINITION.object(definition).expect("a definition");
        env.api.create(definition, &options).await.expect("created");
    }
    let class = json!({"apiVersion": format!("{GROUP}/v1"), "metadata": {"name": "built-in"},
        "spec": {"controllerName": "steersman.io/gateway"}});
    let classes = DynamicKind { namespaced: false, ..kind("GatewayClass", "gatewayclasses") };
    env.api.create(classes.object(class).expect("a class"), &options).await.expect("created");
    let listeners = json!([{"name": "http", "protocol": "HTTP", "port": 8080},
        {"name": "https", "protocol": "HTTPS", "port": 8443, "tls": {"certificateRefs": [{"name": "tls"}]}}]);
    let gateway = json!({"apiVersion": format!("{GROUP}/v1"), "kind": "Gateway",
        "metadata": {"name": "public", "namespace": "default"},
        "spec": {"gatewayClassName": "built-in", "listeners": listeners}});
    env.api.create(kind("Gateway", "gateways").object(gateway).expect("a Gateway"), &options).await.expect("created");
    env.advance(Duration::from_secs(1)).await;
}

fn route(name: &str, listener: &str, rule: &Value) -> Value {
    let spec = json!({"parentRefs": [{"name": "public", "sectionName": listener}], "hostnames": ["shop.example"], "rules": [rule]});
    json!({"apiVersion": format!("{GROUP}/v1"), "kind": "HTTPRoute", "metadata": {"name": name}, "spec": spec})
}

/// Returns a project with a Deployment and a Service called `app`, and routes that lead to it.
fn shop(app: &str, image: &str) -> Record {
    let renamed = |object: Value| {
        serde_json::from_str(&object.to_string().replace("\"web\"", &format!("\"{app}\""))).expect("JSON")
    };
    let redirect = json!({"filters": [{"type": "RequestRedirect", "requestRedirect": {"scheme": "https"}}]});
    let backends = json!([{"name": "blog", "port": 8080, "weight": 1}, {"name": app, "port": 8080, "weight": 9}]);
    let routes = [route("plain", "http", &redirect), route("shop", "https", &json!({"backendRefs": backends}))];
    let mut record = site("v1");
    let objects = [renamed(web(image)), renamed(Web::service())].into_iter().chain(routes);
    record.objects.extend(objects.map(|object| entry(0, object)));
    record.routes.push(Reference { kind: "HTTPRoute".to_owned(), name: "shop".to_owned() });
    record
}

async fn deploy(env: &TestEnv, number: u64, record: &Record) -> Status {
    let metadata =
        json!({"name": name_of("app", number), "namespace": "default", "annotations": record.route_checksums()});
    let object = RELEASE.object(json!({"apiVersion": API_VERSION, "metadata": metadata, "spec": spec(number)}));
    let created = env.api.create(object.expect("a release"), &WriteOptions::default()).await.expect("created");
    send_record(env, &Release::of(&created.object), record).await;
    result(env, number).await
}

fn has_passed(status: &Status) -> bool {
    status.sites.iter().any(|site| site.host == "shop.example" && site.after.is_some())
}

#[test]
fn a_backend_gets_the_requests_of_a_route_only_after_it_has_passed() {
    let scenario = async |env: &mut TestEnv| {
        create_gateway(env).await;
        let first = deploy(env, 2, &shop("shop", "v1")).await;
        assert!(first.phase == Phase::Succeeded && has_passed(&first), "{first:?}");

        let failure = "GET https://shop.example/ returned 400; before the release, it returned 200";
        assert_ends(&deploy(env, 3, &shop("shop", "rejecting")).await, Phase::Undone, failure);
        assert_ends(&deploy(env, 4, &shop("rejects", "rejecting")).await, Phase::Undone, failure);
        assert_eq!(deploy(env, 5, &shop("warms", "warming")).await.phase, Phase::Succeeded);
    };
    with_gateway(scenario, |history| {
        let key = kind("HTTPRoute", "httproutes").key("default", "shop");
        let mut has_moved = false;
        history.each(|step| {
            assert!(!step.state.pods("shop").iter().any(|pod| pod.is_ready() && image(pod) == "rejecting"));
            let route = step.state.json(&key).to_string();
            assert!(!route.contains("rejects"), "{route}");
            if route.contains("warms") {
                has_moved = true;
                assert!(has_passed(&status(step.state, 5)), "the backend responds with 503 at first");
            }
        });
        assert!(has_moved);
    });
}
