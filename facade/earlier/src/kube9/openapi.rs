//! Generates the OpenAPI document from the routes.

use super::fields;
use super::route::Route;
use hyper::StatusCode;
use serde_json::{Map, Value, json};

pub(super) const PATH: &str = "/openapi.json";

/// Returns the name of the variable segment of a path.
fn variable(path: &str) -> Option<&str> {
    path.split('/').find_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
}

fn operation<S>(route: &Route<S>) -> Value {
    let response = |code: u16| {
        let status = StatusCode::from_u16(code).ok().and_then(|status| status.canonical_reason()).unwrap_or_default();
        (code.to_string(), json!({"description": status}))
    };
    let checked = route.body.map(|_| 400);
    let responses: Map<String, Value> = route.codes.iter().copied().chain(checked).map(response).collect();
    let mut operation = json!({"summary": route.about, "responses": responses});
    if let Some(name) = variable(route.path) {
        let kind = if name == "id" { "integer" } else { "string" };
        let parameter = json!({"name": name, "in": "path", "required": true, "schema": {"type": kind}});
        operation["parameters"] = json!([parameter]);
    }
    if let Some(fields) = route.body {
        let content = json!({"application/json": {"schema": fields::schema(fields)}});
        operation["requestBody"] = json!({"required": true, "content": content});
    }
    operation
}

/// Returns the OpenAPI document for these routes.
pub(super) fn document<S>(routes: &[Route<S>], needs_token: bool) -> Value {
    let mut paths = Map::new();
    for route in routes {
        let path = paths.entry(route.path).or_insert_with(|| json!({}));
        path[route.method.as_str().to_ascii_lowercase()] = operation(route);
    }
    let about = json!({"summary": "This document", "responses": {"200": {"description": "OK"}}});
    paths.insert(PATH.to_owned(), json!({"get": about}));
    let info = json!({"title": "Kube-9", "version": env!("CARGO_PKG_VERSION")});
    let mut document = json!({"openapi": "3.1.0", "info": info, "paths": paths});
    if needs_token {
        document["components"] = json!({"securitySchemes": {"token": {"type": "http", "scheme": "bearer"}}});
        document["security"] = json!([{"token": []}]);
    }
    document
}
