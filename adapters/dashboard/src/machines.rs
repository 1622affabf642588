//! Adding and deleting nodes, where the server runs their machines itself.

use crate::rejection::{Rejection, json_response};
use http::{Method, Response, StatusCode};
use serde_json::json;
use steersman_http::{Body, User};

/// The machines of a cluster. Errors are messages for the user.
#[async_trait::async_trait]
pub trait Machines: Send + Sync + std::fmt::Debug {
    /// Starts a machine, and returns once its node is ready.
    async fn add(&self, cores: u32) -> Result<(), String>;

    /// Ends the machine of a node, and deletes the node.
    async fn delete(&self, node: &str) -> Result<(), String>;
}

/// Handles `POST /machines/CORES` and `DELETE /machines/NODE`.
pub(crate) async fn respond(
    machines: std::sync::Arc<dyn Machines>,
    user: &User,
    method: Method,
    subject: String,
) -> Result<Response<Body>, Rejection> {
    if !user.can_write() {
        return Err(Rejection::new(StatusCode::FORBIDDEN, format!("{} may not change nodes", user.name)));
    }
    if !matches!(method, Method::POST | Method::DELETE) {
        return Err(Rejection::method_not_allowed());
    }
    // A browser that leaves must not cancel the change halfway.
    let change = tokio::spawn(async move {
        match method {
            Method::POST => machines.add(subject.parse().map_err(|_| "the number of cores is not valid")?).await,
            _ => machines.delete(&subject).await,
        }
    });
    let outcome = change.await.unwrap_or_else(|error| Err(error.to_string()));
    outcome.map_err(|message| Rejection::new(StatusCode::BAD_REQUEST, message))?;
    Ok(json_response(StatusCode::OK, &json!({})))
}
