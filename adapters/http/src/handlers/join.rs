//! Joining of nodes and servers. A join token is exchanged once for a certificate: that of a node,
//! which renews it while it is valid, or that of a new server of the cluster.

use crate::auth::join::{Joins, check_join_token, create_join_token};
use crate::service::Call;
use crate::wire::body::Body;
use crate::wire::decode::{media_type, parse};
use crate::wire::error::{Failure, json_response};
use http::{Response, StatusCode};
use serde_json::json;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _, DeleteOptions};
use steersman_domain::{Key, Kind, Node, names};

/// Maximum lifetime of a token, in seconds: one year.
const MAX_LIFETIME_SECONDS: u64 = 365 * 24 * 3600;

impl Call<'_> {
    /// `POST {lifetimeSeconds, joins}` returns `{token}`, for users with full access. `joins` is
    /// `node` (the default) or `server`.
    pub(crate) async fn new_token(&self, body: Body) -> Result<Response<Body>, Failure> {
        let Some(authority) = &self.service.config().authority else {
            return Err(Failure::not_supported("this server has no CA key: nodes cannot join it"));
        };
        let bytes = body.read().await?;
        let (request, _) = parse(media_type(self.headers), &bytes)?;
        let seconds = request["lifetimeSeconds"]
            .as_u64()
            .filter(|s| (1..=MAX_LIFETIME_SECONDS).contains(s))
            .ok_or_else(|| {
                Failure::invalid_parameter(
                    "lifetimeSeconds",
                    format!("must be a number from 1 to {MAX_LIFETIME_SECONDS}"),
                )
            })?;
        let joins = match request["joins"].as_str().unwrap_or("node") {
            "node" => Joins::Node,
            "server" => {
                self.service.membership()?;
                Joins::Server
            }
            other => {
                return Err(Failure::invalid_parameter("joins", format!("{other:?} must be node or server")));
            }
        };
        let token = create_join_token(self.api(), authority, (joins, Duration::from_secs(seconds))).await?;
        Ok(json_response(StatusCode::CREATED, &json!({"token": token.reveal()})))
    }

    /// `POST {token, node, csr}` returns `{certificate, certificateAuthority}`, both PEM. `token`
    /// is `<id>.<secret>`. With `server` instead of `node` the response also contains the `id` of
    /// the new server.
    pub(crate) async fn join(&self, body: Body) -> Result<Response<Body>, Failure> {
        let Some(authority) = &self.service.config().authority else {
            return Err(Failure::not_supported("this server has no CA key: nodes cannot join it"));
        };
        let bytes = body.read().await?;
        let (request, _) = parse(media_type(self.headers), &bytes)?;
        let text = |field: &str| request[field].as_str().unwrap_or_default().to_owned();
        let (token, node, server, csr) = (text("token"), text("node"), text("server"), text("csr"));
        let joins = if server.is_empty() { Joins::Node } else { Joins::Server };
        let stored = check_join_token(self.api(), &token, joins).await?;
        let certificate = match joins {
            Joins::Node => {
                self.check_node_name(&node).await?;
                authority.sign_node(&csr, &node)
            }
            Joins::Server => {
                self.service.check_server_name(&server).await?;
                authority.sign_server(&csr, &server)
            }
        };
        let certificate = certificate.map_err(|e| Failure::invalid_parameter("csr", e.to_string()))?;
        // The request that deletes the Secret uses the token; concurrent ones fail.
        let once = DeleteOptions { resource_version: Some(stored.revision), ..DeleteOptions::default() };
        self.api().delete(&stored.key, &once).await.map_err(|error| match error {
            ApiError::Unavailable(_) | ApiError::Late(_) => Failure::from(error),
            _ => joins.invalid_token(),
        })?;
        let mut response = json!({"certificate": certificate, "certificateAuthority": authority.certificate()});
        if joins == Joins::Server {
            // The revision is unique to this token.
            response["id"] = json!(stored.revision.0);
        }
        Ok(json_response(StatusCode::CREATED, &response))
    }

    /// Rejects invalid node names and names that are taken.
    async fn check_node_name(&self, node: &str) -> Result<(), Failure> {
        names::subdomain(node).map_err(|reason| Failure::invalid_parameter("node", format!("{node:?}: {reason}")))?;
        let existing = self.api().get(&Key::cluster(Kind::Node, node)).await.ok();
        // A node that is only registered has no agent yet, so its agent may join.
        let existing = existing.and_then(|stored| stored.typed::<Node>().cloned());
        if existing.is_some_and(|node| !node.status.node_info.kubelet_version.is_empty()) {
            let message =
                format!("a node named {node:?} has already joined: use another name, or delete that node first");
            return Err(Failure::new(StatusCode::CONFLICT, "AlreadyExists", message));
        }
        Ok(())
    }

    /// `POST {csr}` by a node returns `{certificate}`: a new certificate for its own name and the
    /// key of the request.
    pub(crate) async fn renew(&self, body: Body) -> Result<Response<Body>, Failure> {
        let node = self.user.node().ok_or_else(Failure::unauthorized)?;
        let Some(authority) = &self.service.config().authority else {
            return Err(Failure::not_supported("this server has no CA key"));
        };
        let bytes = body.read().await?;
        let (request, _) = parse(media_type(self.headers), &bytes)?;
        let csr = request["csr"].as_str().unwrap_or_default();
        let certificate =
            authority.sign_node(csr, node).map_err(|e| Failure::invalid_parameter("csr", e.to_string()))?;
        Ok(json_response(StatusCode::CREATED, &json!({"certificate": certificate})))
    }
}
