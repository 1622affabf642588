//! Users who may read only some namespaces. They sign in by a token, and their session ends with it.

use crate::cluster::get_body;
use crate::rejection::Rejection;
use bytes::Bytes;
use http::{Request, StatusCode, header};
use http_body_util::Full;
use serde_json::{Value, json};
use steersman_http::{HttpApi, User};
use tower_service::Service as _;

/// Maximum namespaces that are shown to one user. Each takes 13 watches.
const MAX_NAMESPACES: usize = 50;

/// Posts a review, and returns its status.
async fn review(api: &HttpApi, request: http::request::Builder, body: Value) -> Option<Value> {
    let request =
        request.header(header::CONTENT_TYPE, "application/json").body(Full::new(Bytes::from(body.to_string())));
    let Ok(response) = api.clone().call(request.ok()?).await;
    response.status().is_success().then_some(())?;
    let body = response.into_body().collect_all().await.ok()?;
    Some(serde_json::from_slice::<Value>(&body).ok()?["status"].take())
}

/// Returns the user of a bearer token, as the API authenticates it. `api` has no user.
pub(crate) async fn token_user(api: &HttpApi, token: &str) -> Option<User> {
    let request = Request::post("/apis/authentication.k8s.io/v1/selfsubjectreviews");
    let status = review(api, request.header(header::AUTHORIZATION, format!("Bearer {token}")), json!({})).await?;
    let info = &status["userInfo"];
    let groups: Vec<&str> = info["groups"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    Some(User::new(info["username"].as_str()?, &groups))
}

/// Returns the namespaces in which a user may do something with pods. The empty name stands for all.
pub(crate) async fn namespaces(api: &HttpApi, user: &User, verb: &str) -> Result<Vec<String>, Rejection> {
    let of_user = api.clone().as_user(user.clone());
    let may = async |namespace: &str| {
        let spec = json!({"resourceAttributes": {"verb": verb, "resource": "pods", "namespace": namespace}});
        let request = Request::post("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews");
        review(&of_user, request, json!({"spec": spec})).await.is_some_and(|status| status["allowed"] == true)
    };
    if may("").await {
        return Ok(vec![String::new()]);
    }
    let list = get_body(&api.clone().as_user(User::viewer("steersman-dashboard")), "/api/v1/namespaces".into()).await?;
    let list = list.collect_all().await.map_err(|error| Rejection::new(StatusCode::BAD_GATEWAY, error.to_string()))?;
    let list: Value = serde_json::from_slice(&list).unwrap_or_default();
    let mut found = Vec::new();
    for name in list["items"].as_array().into_iter().flatten().filter_map(|item| item["metadata"]["name"].as_str()) {
        found.extend(may(name).await.then(|| name.to_owned()));
    }
    if found.len() > MAX_NAMESPACES {
        let message =
            format!("{} has roles in more than {MAX_NAMESPACES} namespaces: use a ClusterRoleBinding", user.name);
        return Err(Rejection::new(StatusCode::FORBIDDEN, message));
    }
    Ok(found)
}
