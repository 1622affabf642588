//! Administration of the whole state. `GET /apis/steersman.io/v1/state` saves all objects. `POST`
//! to it moves them to another store. `POST /apis/steersman.io/v1/encryptionkeys` rotates the key
//! that encrypts Secrets. Servers that share a store first distribute the new key to each other
//! through the same path.

use crate::call::Call;
use crate::oldest_release::too_old;
use crate::wire::body::Body;
use http::{HeaderValue, Method, Response, StatusCode, header};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;
use steersman_apiserver::status::Failure;
use steersman_domain::ports::{ClusterAdmin, ClusterAdminError, SavedSecrets};

/// Request body for the encryption keys.
#[derive(Deserialize)]
struct RotateRequest {
    /// Key that another server is about to use for encryption.
    key: Option<String>,
}

/// Request body for moving the state.
#[derive(Deserialize)]
struct MoveRequest {
    /// Target store, as on the command line.
    to: String,
}

fn parse_body<'a, T: Deserialize<'a>>(body: &'a [u8], description: &str) -> Result<T, Failure> {
    serde_json::from_slice(body).map_err(|error| Failure::bad_request(format!("invalid {description}: {error}")))
}

impl Call<'_> {
    /// `GET` returns the text of all objects, with readable Secrets if the query has
    /// `secrets=plain`, or a node's files with `node=NAME&files=COMMAND`. `POST` moves the objects
    /// to another store.
    pub(crate) async fn state(self, body: Body) -> Result<Response<Body>, Failure> {
        let is_move = *self.method == Method::POST;
        if !self.server().is_admin(self.user).await? {
            let verb = if is_move { "move" } else { "save" };
            let message = format!("User \"{}\" may not {verb} the state of the cluster", self.user.name);
            return Err(Failure::forbidden(message));
        }
        let admin = self.admin()?;
        if is_move {
            let body = body.read().await?;
            admin.move_to(&parse_body::<MoveRequest>(&body, "store to move to")?.to).await.map_err(failure)?;
            return Ok(self.json(StatusCode::CREATED, &json!({})));
        }
        if !self.query.get("files").is_empty() {
            return self.files_of_node(self.query.get("node"), self.query.get("files"));
        }
        if !self.query.get("volume").is_empty() || !self.query.get("volumes").is_empty() {
            return Err(Failure::bad_request(too_old("this client or the volume's node")));
        }
        let secrets = match self.query.get("secrets") {
            "" | "encrypted" => SavedSecrets::Encrypted,
            "plain" => SavedSecrets::Plain,
            other => {
                let reason = format!("must be `encrypted` or `plain`, got {other:?}");
                return Err(Failure::invalid_parameter("secrets", reason));
            }
        };
        let chunks = admin.save(secrets).await.map_err(failure)?;
        let mut response = Response::new(Body::stream(futures_util::stream::iter(chunks.map(Ok))));
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
        Ok(response)
    }

    /// Responds once everything is encrypted with a new key, or once the given key is stored.
    pub(crate) async fn encryption_keys(self, body: Body) -> Result<Response<Body>, Failure> {
        let admin = self.admin()?;
        let body = body.read().await?;
        match parse_body::<RotateRequest>(if body.is_empty() { &b"{}"[..] } else { &body[..] }, "key rotation")?.key {
            Some(key) => admin.learn_key(&key).await.map_err(failure)?,
            None => admin.rotate_keys().await.map_err(failure)?,
        }
        Ok(self.json(StatusCode::CREATED, &json!({})))
    }

    fn admin(&self) -> Result<Arc<dyn ClusterAdmin>, Failure> {
        let admin = self.service.config().keeper.clone();
        admin.ok_or_else(|| Failure::not_supported("this server does not manage its own store"))
    }
}

fn failure(error: ClusterAdminError) -> Failure {
    let message = error.to_string();
    match error {
        ClusterAdminError::Refused(_) => Failure::new(StatusCode::CONFLICT, "Conflict", message),
        ClusterAdminError::Unavailable(_) => {
            Failure::new(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable", message)
        }
    }
}
