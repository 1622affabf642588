//! Users who may read only some namespaces. They sign in by a token, and their session ends with it.

use crate::api::{Api, body_of};
use crate::rejection::Rejection;
use bytes::Bytes;
use http::{Request, StatusCode, header};
use http_body_util::Full;
use serde_json::{Value, json};
use steersman_http::{Body, User};

/// Maximum namespaces that are shown to one user. Each takes nine watches.
const MAX_NAMESPACES: usize = 50;
const USER_REVIEWS: &str = "/apis/authentication.k8s.io/v1/selfsubjectreviews";

async fn json_of(body: Body) -> Result<Value, Rejection> {
    let bytes = body.collect_all().await.map_err(|error| Rejection::new(StatusCode::BAD_GATEWAY, error.to_string()))?;
    Ok(serde_json::from_slice(&bytes).unwrap_or_default())
}

/// Posts a review, and returns its status.
async fn review(api: &Api, request: http::request::Builder, body: Value) -> Result<Value, Rejection> {
    let request =
        request.header(header::CONTENT_TYPE, "application/json").body(Full::new(Bytes::from(body.to_string())));
    let request = request.map_err(|error| Rejection::new(StatusCode::BAD_REQUEST, error.to_string()))?;
    Ok(json_of(body_of(api.call(request).await).await?).await?["status"].take())
}

/// Returns the user of a bearer token, as the API authenticates it. `api` has no user.
pub(crate) async fn token_user(api: &Api, token: &str) -> Option<User> {
    let request = Request::post(USER_REVIEWS).header(header::AUTHORIZATION, format!("Bearer {token}"));
    let status = review(api, request, json!({})).await.ok()?;
    let info = &status["userInfo"];
    let groups: Vec<&str> = info["groups"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    Some(User::new(info["username"].as_str()?, &groups))
}

/// Returns the user of the credentials of a remote API. It has no groups, so that only that API judges its rights.
pub(crate) async fn remote_user(api: &Api) -> Result<User, Rejection> {
    let status = review(api, Request::post(USER_REVIEWS), json!({})).await?;
    Ok(User::new(status["userInfo"]["username"].as_str().unwrap_or_default(), &[]))
}

/// Returns the namespaces in which a user may have roles.
async fn candidates(api: &Api) -> Result<Vec<String>, Rejection> {
    if let Api::Remote(remote) = api {
        return Ok(vec![remote.namespace.to_string()]);
    }
    let of_viewer = api.of_user(&User::viewer("steersman-dashboard"));
    let list = json_of(of_viewer.get("/api/v1/namespaces".into()).await?).await?;
    let names = list["items"].as_array().into_iter().flatten().filter_map(|item| item["metadata"]["name"].as_str());
    Ok(names.map(str::to_owned).collect())
}

/// Returns the namespaces in which a user may do something with pods. The empty name stands for all.
pub(crate) async fn namespaces(api: &Api, user: &User, verb: &str) -> Result<Vec<String>, Rejection> {
    let of_user = api.of_user(user);
    if may(&of_user, verb, "").await? {
        return Ok(vec![String::new()]);
    }
    let mut found = Vec::new();
    for name in candidates(api).await? {
        if may(&of_user, verb, &name).await? {
            found.push(name);
        }
    }
    if found.len() > MAX_NAMESPACES {
        let message =
            format!("{} has roles in more than {MAX_NAMESPACES} namespaces: use a ClusterRoleBinding", user.name);
        return Err(Rejection::new(StatusCode::FORBIDDEN, message));
    }
    Ok(found)
}

async fn may(api: &Api, verb: &str, namespace: &str) -> Result<bool, Rejection> {
    let spec = json!({"resourceAttributes": {"verb": verb, "resource": "pods", "namespace": namespace}});
    let request = Request::post("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews");
    Ok(review(api, request, json!({"spec": spec})).await?["allowed"] == true)
}
