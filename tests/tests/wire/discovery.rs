//! Requests that clients send first, and authentication.

use crate::fixture::{CONFIG_MAPS, TOKEN, TestEnv};
use http::{Method, header};
use serde_json::{Value, json};

#[tokio::test]
async fn only_health_endpoints_allow_anonymous_requests() {
    let env = TestEnv::new().await;
    for path in ["/healthz", "/livez", "/readyz", "/readyz?verbose"] {
        let response = env.anonymous(Method::GET, path).send().await;
        assert_eq!((response.code.as_u16(), &response.bytes[..]), (200, &b"ok"[..]), "{path}");
    }
    for path in ["/", "/api", "/apis", "/version", "/openapi/v2", "/openapi/v3", CONFIG_MAPS, "/nowhere"] {
        env.anonymous(Method::GET, path).send().await.failure(401, "Unauthorized");
        let with = |value: &str| env.anonymous(Method::GET, path).header(header::AUTHORIZATION, value).send();
        with("Bearer wrong").await.failure(401, "Unauthorized");
        let code = with(&format!("Bearer {TOKEN}")).await.code;
        assert_eq!(code, if path == "/nowhere" { 404 } else { 200 }, "{path}");
    }
}

#[tokio::test]
async fn groups_versions_and_resources_are_listed() {
    let env = TestEnv::new().await;
    assert_eq!(env.get("/api").await.expect(200)["versions"], json!(["v1"]));
    let groups = env.get("/apis").await.expect(200);
    assert_eq!(groups["kind"], "APIGroupList");
    let names: Vec<&str> =
        groups["groups"].as_array().into_iter().flatten().filter_map(|g| g["name"].as_str()).collect();
    for group in ["apps", "coordination.k8s.io", "discovery.k8s.io", "events.k8s.io", "node.k8s.io", "policy"] {
        assert!(names.contains(&group), "{group} in {names:?}");
        let one = env.get(&format!("/apis/{group}")).await.expect(200);
        for version in one["versions"].as_array().into_iter().flatten() {
            let path = format!("/apis/{}", version["groupVersion"].as_str().unwrap_or_default());
            assert_eq!(env.get(&path).await.expect(200)["kind"], "APIResourceList", "{path}");
        }
    }
    let policy = env.get("/apis/policy").await.expect(200);
    let versions: Vec<&Value> = policy["versions"].as_array().into_iter().flatten().map(|v| &v["version"]).collect();
    assert_eq!(versions, ["v1", "v1beta1"]);
    env.get("/apis/nothing.example/v1").await.failure(404, "NotFound");
}

fn resource<'a>(list: &'a Value, name: &str) -> &'a Value {
    list["resources"].as_array().into_iter().flatten().find(|r| r["name"] == name).unwrap_or(&Value::Null)
}

#[tokio::test]
async fn resources_have_short_names_categories_and_subresources() {
    let env = TestEnv::new().await;
    let core = env.get("/api/v1").await.expect(200);
    let pods = resource(&core, "pods");
    assert_eq!((&pods["shortNames"], &pods["categories"]), (&json!(["po"]), &json!(["all"])));
    assert_eq!((&pods["singularName"], &pods["namespaced"]), (&json!("pod"), &json!(true)));
    let eviction = resource(&core, "pods/eviction");
    assert_eq!((&eviction["group"], &eviction["version"]), (&json!("policy"), &json!("v1")));
    assert_eq!(eviction["kind"], "Eviction");
    for name in ["pods/binding", "pods/log", "pods/status", "nodes/status", "services/status", "namespaces/finalize"] {
        assert!(resource(&core, name).is_object(), "{name}");
    }
    let scale = env.get("/apis/apps/v1").await.expect(200);
    let scale = resource(&scale, "deployments/scale");
    assert_eq!(
        (&scale["group"], &scale["version"], &scale["kind"]),
        (&json!("autoscaling"), &json!("v1"), &json!("Scale"))
    );
}

#[tokio::test]
async fn aggregated_discovery_is_served() {
    let env = TestEnv::new().await;
    for version in ["v2", "v2beta1"] {
        let accept =
            format!("application/json;g=apidiscovery.k8s.io;v={version};as=APIGroupDiscoveryList,application/json");
        for (path, group, kind) in [("/api", "", "Pod"), ("/apis", "apps", "Deployment")] {
            let response = env.request(Method::GET, path).header(header::ACCEPT, &accept).send().await;
            let list = response.expect(200);
            let media = response.headers["content-type"].to_str().expect("text");
            assert!(media.contains("as=APIGroupDiscoveryList") && media.contains(&format!("v={version}")), "{media}");
            assert_eq!(list["apiVersion"], format!("apidiscovery.k8s.io/{version}"));
            let found = list["items"].as_array().into_iter().flatten().find(|g| g["metadata"]["name"] == group);
            let resources = &found.expect("the group")["versions"][0]["resources"];
            let one = resources.as_array().into_iter().flatten().find(|r| r["responseKind"]["kind"] == kind);
            let one = one.expect("the kind");
            assert_eq!(one["scope"], "Namespaced");
            assert!(one["subresources"].as_array().is_some_and(|s| !s.is_empty()), "{one}");
        }
    }
}

/// With an empty version in a group, `helm install --wait` never watches the kinds of the others.
#[tokio::test]
async fn aggregated_discovery_omits_the_version_for_old_evictions() {
    let env = TestEnv::new().await;
    let accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
    let list = env.request(Method::GET, "/apis").header(header::ACCEPT, accept).send().await.expect(200);
    let policy = list["items"].as_array().into_iter().flatten().find(|group| group["metadata"]["name"] == "policy");
    let versions = policy.expect("the group")["versions"].as_array().into_iter().flatten();
    assert_eq!(versions.map(|version| &version["version"]).collect::<Vec<_>>(), ["v1"]);
    assert_eq!(env.get("/apis/policy").await.expect(200)["versions"][1]["version"], "v1beta1");
}

#[tokio::test]
async fn schemas_are_given_in_the_forms_that_clients_ask_for() {
    let env = TestEnv::new().await;
    let v2 = env.get("/openapi/v2").await.expect(200);
    assert_eq!(v2["swagger"], "2.0");
    let accept = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf";
    let response = env.request(Method::GET, "/openapi/v2").header(header::ACCEPT, accept).send().await;
    assert_eq!(response.code, 200);
    assert_eq!(response.headers["content-type"], "application/com.github.proto-openapi.spec.v2.v1.0+protobuf");
    assert!(response.bytes.len() > 10_000 && response.bytes[0] != b'{');
    let index = env.get("/openapi/v3").await.expect(200);
    let url = index["paths"]["apis/apps/v1"]["serverRelativeURL"].as_str().expect("apps is listed").to_owned();
    let document = env.get(&url).await.expect(200);
    assert!(document["openapi"].as_str().is_some_and(|v| v.starts_with("3.0")), "{url}");
    let tag = env.get(&url).await.headers["etag"].to_str().expect("text").to_owned();
    let again = env.request(Method::GET, &url).header(header::IF_NONE_MATCH, &tag).send().await;
    assert_eq!((again.code.as_u16(), again.bytes.len()), (304, 0));
    env.get("/openapi/v3/apis/none/v1").await.failure(404, "NotFound");
}

#[tokio::test]
async fn the_schema_lists_each_kind_once() {
    let env = TestEnv::new().await;
    let v2 = env.get("/openapi/v2").await.expect(200);
    let mut seen = std::collections::BTreeSet::new();
    for definition in v2["definitions"].as_object().expect("the document has definitions").values() {
        for kind in definition["x-kubernetes-group-version-kind"].as_array().into_iter().flatten() {
            assert!(seen.insert(kind.to_string()), "{kind} is listed twice");
        }
    }
    assert!(seen.len() > 100, "{}", seen.len());
}

#[tokio::test]
async fn ports_and_quantities_may_be_numbers_in_version_3() {
    const PORT: &str = "io.k8s.apimachinery.pkg.util.intstr.IntOrString";
    const QUANTITY: &str = "io.k8s.apimachinery.pkg.api.resource.Quantity";
    let env = TestEnv::new().await;
    let v3 = env.get("/openapi/v3/api/v1").await.expect(200);
    let schemas = &v3["components"]["schemas"];
    assert_eq!(schemas[PORT]["oneOf"], json!([{"type": "integer"}, {"type": "string"}]));
    assert_eq!(schemas[QUANTITY]["oneOf"], json!([{"type": "string"}, {"type": "number"}]));
    assert_eq!((schemas[PORT].get("type"), schemas[QUANTITY].get("type")), (None, None));
    let v2 = env.get("/openapi/v2").await.expect(200);
    assert_eq!(v2["definitions"][PORT]["type"], "string");
}

#[tokio::test]
async fn unknown_methods_and_paths_are_refused() {
    let env = TestEnv::new().await;
    for path in ["/nowhere", "/api/v2", "/api/v1/gadgets", "/apis/apps/v1/pods", "/api/v1/nodes/n/shape"] {
        let message = env.get(path).await.failure(404, "NotFound");
        assert_eq!(message, "the server could not find the requested resource", "{path}");
    }
    for (method, path) in [
        (Method::POST, "/api/v1/configmaps"),
        (Method::PUT, CONFIG_MAPS),
        (Method::PATCH, CONFIG_MAPS),
        (Method::POST, "/api/v1/namespaces/default/configmaps/a"),
        (Method::POST, "/version"),
        (Method::DELETE, "/healthz"),
    ] {
        let response = env.request(method.clone(), path).body("application/json", "{}").send().await;
        assert_eq!(response.code, 405, "{method} {path}: {:?}", response.bytes);
    }
    env.config_map("a", "x").await;
    let head = env.request(Method::HEAD, &format!("{CONFIG_MAPS}/a")).send().await;
    assert_eq!((head.code.as_u16(), head.bytes.len()), (200, 0));
}
