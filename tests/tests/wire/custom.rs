//! Custom resources: what the recorded exchanges do not show.

use crate::fixture::TestEnv;
use http::{Method, header};
use serde_json::{Value, json};
use steersman_tests::exchanges::with_names;

pub(crate) const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
pub(crate) const DEFINITION: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.example.com";
pub(crate) const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";

pub(crate) fn version(name: &str, spec: &Value) -> Value {
    json!({"name": name, "served": true, "storage": name == "v1",
        "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": {"type": "object", "properties": spec}}}}})
}

pub(crate) fn definition(name: &str, versions: &[Value]) -> Value {
    json!({"metadata": {"name": name}, "spec": with_names(json!({"scope": "Namespaced", "versions": versions}), name)})
}

/// Returns a cluster with widgets that have a colour, after `change` to their spec.
pub(crate) async fn with_widgets(change: impl FnOnce(&mut Value)) -> TestEnv {
    let env = TestEnv::new().await;
    let v1 = version("v1", &json!({"colour": {"type": "string"}}));
    let mut widgets = definition("widgets.example.com", &[v1]);
    change(&mut widgets["spec"]);
    env.post(DEFINITIONS, &widgets).await.expect(201);
    env
}

pub(crate) fn widget(name: &str, colour: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"colour": colour}})
}

pub(crate) fn names(list: &Value) -> Vec<&str> {
    list["items"].as_array().expect("a list").iter().filter_map(|item| item["metadata"]["name"].as_str()).collect()
}

#[tokio::test]
async fn a_definition_is_in_discovery_and_openapi_at_once() {
    let env = with_widgets(|spec| spec["names"]["shortNames"] = json!(["wd"])).await;
    assert_eq!(env.get(DEFINITION).await.expect(200)["status"]["conditions"][1]["type"], "Established");
    let resource = &env.get("/apis/example.com/v1").await.expect(200)["resources"][0];
    assert_eq!((&resource["singularName"], &resource["shortNames"]), (&json!("widget"), &json!(["wd"])));
    let aggregated = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
    let groups = env.request(Method::GET, "/apis").header(header::ACCEPT, aggregated).send().await.expect(200);
    assert_eq!(names(&groups).last(), Some(&"example.com"));
    let index = env.get("/openapi/v3").await.expect(200);
    let url = index["paths"]["apis/example.com/v1"]["serverRelativeURL"].as_str().expect("listed");
    let document = env.get(url).await.expect(200);
    let published = &document["components"]["schemas"]["com.example.v1.Widget"];
    assert_eq!(published["properties"]["spec"]["properties"]["colour"]["type"], "string");
    assert!(!document.to_string().contains("strategic-merge-patch"));
    assert!(env.get("/openapi/v2").await.expect(200)["definitions"]["com.example.v1.WidgetList"].is_object());

    env.patch(DEFINITION, "json", &json!([{"op": "add", "path": "/spec/versions/0/served", "value": false}]))
        .await
        .expect(200);
    for path in [WIDGETS, "/apis/example.com", url] {
        env.get(path).await.failure(404, "NotFound");
    }
}

#[tokio::test]
async fn lists_select_by_namespace_and_field_in_pages() {
    let env =
        with_widgets(|spec| spec["versions"][0]["selectableFields"] = json!([{"jsonPath": ".spec.colour"}])).await;
    for (name, colour) in [("a", "red"), ("b", "blue"), ("c", "red")] {
        env.post(WIDGETS, &widget(name, colour)).await.expect(201);
    }
    env.post("/apis/example.com/v1/namespaces/kube-system/widgets", &widget("d", "red")).await.expect(201);
    let first = env.get(&format!("{WIDGETS}?limit=2")).await.expect(200);
    assert_eq!((names(&first), &first["metadata"]["remainingItemCount"]), (vec!["a", "b"], &json!(1)));
    let token = first["metadata"]["continue"].as_str().expect("more");
    assert_eq!(names(&env.get(&format!("{WIDGETS}?limit=2&continue={token}")).await.expect(200)), ["c"]);
    let red = env.get("/apis/example.com/v1/widgets?fieldSelector=spec.colour%3Dred").await.expect(200);
    assert_eq!((names(&red), &red["kind"]), (vec!["a", "c", "d"], &json!("WidgetList")));
    env.get(&format!("{WIDGETS}?fieldSelector=spec.size%3D1")).await.failure(400, "BadRequest");
    assert_eq!(names(&env.delete(WIDGETS).await.expect(200)), ["a", "b", "c"]);
    assert_eq!(names(&env.get("/apis/example.com/v1/widgets").await.expect(200)), ["d"]);
}

#[tokio::test]
async fn a_new_schema_ends_watches_and_applies_to_stored_objects() {
    let env = with_widgets(|_| {}).await;
    env.post(WIDGETS, &widget("a", "red")).await.expect(201);
    let mut frames = env.watch(&format!("{WIDGETS}?watch=1")).await;
    assert_eq!(frames.short(), ("ADDED".into(), "a".into()));
    env.patch(DEFINITION, "merge", &json!({"metadata": {"labels": {"a": "b"}}})).await.expect(200);
    assert_eq!(frames.poll(), None, "the spec is unchanged");
    let stricter = json!({"colour": {"type": "string", "enum": ["blue"]}, "size": {"type": "integer", "default": 1}});
    env.patch(DEFINITION, "merge", &json!({"spec": {"versions": [version("v1", &stricter)]}})).await.expect(200);
    assert_eq!(frames.next().await, None);

    let path = format!("{WIDGETS}/a");
    assert_eq!(env.get(&path).await.expect(200)["spec"], json!({"colour": "red", "size": 1}));
    let labelled = env.patch(&path, "merge", &json!({"metadata": {"labels": {"a": "b"}}})).await.expect(200);
    assert_eq!(labelled["metadata"]["generation"], 1, "a default is no change, and an unchanged value stays valid");
    env.patch(&path, "merge", &json!({"spec": {"colour": "green"}})).await.failure(422, "Invalid");
    assert!(env.put(&path, &widget("a", "blue")).await.failure(422, "Invalid").contains("metadata.resourceVersion"));
}

#[tokio::test]
async fn tables_have_the_printer_columns() {
    let columns = json!([{"name": "Colour", "type": "string", "jsonPath": ".spec.colour"},
        {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"}]);
    let env = with_widgets(|spec| spec["versions"][0]["additionalPrinterColumns"] = columns).await;
    env.post(WIDGETS, &widget("a", "red")).await.expect(201);
    let accept = "application/json;as=Table;v=v1;g=meta.k8s.io";
    let table = env.request(Method::GET, WIDGETS).header(header::ACCEPT, accept).send().await.expect(200);
    assert_eq!(table["rows"][0]["cells"], json!(["a", "red", "0s"]));
}

#[tokio::test]
async fn a_name_that_is_taken_is_not_established() {
    let env = with_widgets(|_| {}).await;
    let mut second = definition("gadgets.example.com", &[version("v1", &json!({}))]);
    second["spec"]["names"]["kind"] = json!("Widget");
    assert_eq!(env.post(DEFINITIONS, &second).await.expect(201)["status"]["conditions"][0]["status"], "False");
    env.get("/apis/example.com/v1/gadgets").await.failure(404, "NotFound");
}

#[tokio::test]
async fn the_history_names_custom_objects_and_their_fields() {
    let env = with_widgets(|_| {}).await;
    let created = env.post(WIDGETS, &widget("a", "red")).await.expect(201);
    env.patch(&format!("{WIDGETS}/a"), "merge", &json!({"spec": {"colour": "blue"}})).await.expect(200);
    let from = created["metadata"]["resourceVersion"].as_str().expect("a revision");
    let query = format!("from={from}&namespace=default&resource=widgets.example.com");
    let change = &env.get(&format!("/apis/steersman.io/v1/changes?{query}")).await.expect(200)["items"][0];
    assert_eq!(change["object"], json!({"kind": "Widget", "namespace": "default", "name": "a"}));
    assert_eq!(change["differences"], json!([{"path": "spec.colour", "from": "red", "to": "blue"}]));
}
