//! `GET /release`: a release's objects, and the diff that `steer releases --diff` prints.

use crate::caller::Caller;
use crate::input::Query;
use crate::rejection::{Rejection, json_response};
use http::{Response, StatusCode};
use serde_json::json;
use steersman_http::Body;
use steersman_projects::{History, releases};

/// Compares release `number` of a `project` in a `namespace` with release `base`, if there is one.
pub(crate) async fn contents(caller: &Caller, query: &Query) -> Result<Response<Body>, Rejection> {
    let api = &caller.client();
    let history = History { api, namespace: query.text("namespace"), project: query.text("project") };
    let number = query.number("number")?.ok_or_else(|| Rejection::bad_request("number is required"))?;
    let contents = releases::contents(history, number, query.number("base")?).await?;
    Ok(json_response(StatusCode::OK, &json!(contents)))
}
