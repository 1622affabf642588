//! Rollbacks, which run the same code as `steer rollback` and `steer rollout undo`, so that they keep the current secrets
//! and protect the project's data. That code calls the API as the signed-in user.

use crate::api::Api;
use crate::json_body;
use crate::rejection::{Rejection, json_response};
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_http::{Body, BoxError};
use steersman_projects::errors::format_causes;
use steersman_projects::memory::{MemoryOutput, MemoryWorkspace};
use steersman_projects::ports::{ApiRequest, ByteStream, StatusError, Transport};
use steersman_projects::releases::start_rollback;
use steersman_projects::releases::undo::Undo;
use steersman_projects::{ApiClient, Error, History, Host};
use steersman_system::SystemClock;

/// The size limit of a request, which can contain two pod templates.
const MAX_REQUEST_BYTES: usize = 4 * 1024 * 1024;

/// The body of `POST /rollback`.
#[derive(Deserialize)]
#[serde(tag = "of", rename_all = "camelCase", rename_all_fields = "camelCase")]
enum Rollback {
    /// Starts release `number`, which returns to release `target`.
    Project { namespace: String, name: String, target: u64, number: u64, dry_run: bool },
    /// Returns the `earlier` pod template with the secrets of the `current` one. The page writes the result.
    Deployment { namespace: String, name: String, current: Value, earlier: Value },
}

impl Rollback {
    async fn run(self, api: &ApiClient) -> Result<Value, Error> {
        match self {
            Rollback::Project { namespace, name, target, number, dry_run } => {
                let history = History { api, namespace: &namespace, project: &name };
                Ok(json!({"note": start_rollback(history, target, number, dry_run).await?}))
            }
            Rollback::Deployment { namespace, name, current, mut earlier } => {
                let undo = Undo { api, namespace: &namespace, kind: "Deployment", name: &name };
                let note = undo.keep_secrets(&current, &mut earlier).await?;
                Ok(json!({"note": note, "template": earlier}))
            }
        }
    }
}

/// Handles `POST /rollback` with an API that has its user.
pub(crate) async fn respond<B>(api: Api, request: Request<B>) -> Result<Response<Body>, Rejection>
where
    B: hyper::body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let rollback = json_body::read(request, MAX_REQUEST_BYTES).await?;
    // A browser that leaves must not cancel a rollback before its objects are sent.
    let result = tokio::task::spawn_blocking(move || run_blocking(api, rollback)).await;
    result.map_err(|error| Rejection::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?
}

fn run_blocking(api: Api, rollback: Rollback) -> Result<Response<Body>, Rejection> {
    // The user of a session has no access to this machine's files.
    let workspace = Arc::new(MemoryWorkspace::new("/"));
    let host = Host { clock: Arc::new(SystemClock::new()), workspace, output: Arc::new(MemoryOutput::default()) };
    let client = ApiClient::new(Arc::new(ApiTransport(api)), "default", host);
    match tokio::runtime::Handle::current().block_on(Box::pin(rollback.run(&client))) {
        Ok(result) => Ok(json_response(StatusCode::OK, &result)),
        Err(error) => {
            let code = error.status().and_then(|status| StatusCode::from_u16(status.code).ok());
            Err(Rejection::new(code.unwrap_or(StatusCode::CONFLICT), format_causes(&error)))
        }
    }
}

struct ApiTransport(Api);

impl ApiTransport {
    async fn call(&self, call: &ApiRequest) -> Result<Body, Error> {
        let request = Request::builder().method(call.method.clone()).uri(call.target());
        let request = request.header(header::ACCEPT, call.accept);
        let request = match &call.body {
            Some((media_type, body)) => request.header(header::CONTENT_TYPE, *media_type).body(Full::new(body.clone())),
            None => request.body(Full::new(Bytes::new())),
        };
        let (head, body) = self.0.call(request.map_err(failed)?).await.into_parts();
        if head.status.is_success() {
            return Ok(body);
        }
        Err(StatusError::parse(head.status, &body.collect_all().await.map_err(failed)?).into())
    }
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::connection(error.to_string())
}

#[async_trait::async_trait]
impl Transport for ApiTransport {
    fn server(&self) -> &str {
        "the cluster"
    }

    async fn send(&self, request: &ApiRequest) -> Result<Bytes, Error> {
        self.call(request).await?.collect_all().await.map_err(failed)
    }

    async fn stream(&self, request: &ApiRequest) -> Result<ByteStream, Error> {
        Ok(self.call(request).await?.into_data_stream().map_err(failed).boxed())
    }
}
