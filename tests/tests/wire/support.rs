//! Generates the table of kinds in `docs/support.md` from what the server does.

use crate::fixture::TestEnv;
use http::{Method, header};
use serde_json::Value;
use steersman_tests::support_page::check_table;

fn items<'a>(value: &'a Value, field: &str) -> impl Iterator<Item = &'a Value> {
    value[field].as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Tries the verbs of a resource on a missing object, and returns its cell.
async fn describe(env: &TestEnv, base: &str, resource: &Value) -> String {
    let namespace = if resource["scope"] == "Namespaced" { "/namespaces/default" } else { "" };
    let collection = format!("{base}{namespace}/{}", text(&resource["resource"]));
    let verbs: Vec<&str> = items(resource, "verbs").map(text).collect();
    for verb in &verbs {
        let (method, path, expected) = match *verb {
            "list" => (Method::GET, "", 200),
            "watch" => (Method::GET, "?watch=true", 200),
            "deletecollection" => (Method::DELETE, "?labelSelector=missing", 200),
            "get" => (Method::GET, "/missing", 404),
            "delete" => (Method::DELETE, "/missing", 404),
            "patch" => (Method::PATCH, "/missing", 404),
            // The empty body is rejected.
            "update" => (Method::PUT, "/missing", 400),
            _ => (Method::POST, "", 400),
        };
        let mut request = env.request(method, &format!("{collection}{path}"));
        if *verb == "patch" {
            request = request.body("application/merge-patch+json", "{}");
        }
        assert_eq!(request.open().await.status(), expected, "{verb} {collection}");
    }
    let mut notes: Vec<String> =
        items(resource, "subresources").map(|s| format!("`/{}`", text(&s["subresource"]))).collect();
    match verbs.len() {
        8 => {}
        7 if !verbs.contains(&"deletecollection") => notes.insert(0, "no deletecollection".into()),
        _ => notes.insert(0, verbs.join(", ")),
    }
    let kind = text(&resource["responseKind"]["kind"]);
    if notes.is_empty() { kind.into() } else { format!("{kind} ({})", notes.join(", ")) }
}

#[tokio::test]
async fn the_support_page_lists_the_served_kinds() {
    let env = TestEnv::new().await;
    let mut table = String::from("| API version | Kind, with its verbs and subresources |\n|---|---|\n");
    let accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
    for prefix in ["/api", "/apis"] {
        let groups = env.request(Method::GET, prefix).header(header::ACCEPT, accept).send().await.expect(200);
        for (group, version) in items(&groups, "items").flat_map(|g| items(g, "versions").map(move |v| (g, v))) {
            let name = format!("{}/{}", text(&group["metadata"]["name"]), text(&version["version"]));
            let name = name.trim_start_matches('/');
            let mut cells = Vec::new();
            for resource in items(version, "resources") {
                cells.push(describe(&env, &format!("{prefix}/{name}"), resource).await);
            }
            cells.sort();
            table.extend(cells.iter().map(|cell| format!("| `{name}` | {cell} |\n")));
        }
    }
    check_table("kinds", &table);
}
