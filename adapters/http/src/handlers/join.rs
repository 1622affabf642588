//! Joining of nodes and servers. A join token is exchanged once for a certificate: that of a node,
//! which renews it until it is revoked, or that of a new server of the cluster.

use crate::auth::join::{Joins, check_join_token, create_join_token};
use crate::auth::registration::{NodeConnection, Replacement};
use crate::call::Call;
use crate::call::decode::{media_type, parse};
use crate::oldest_release::too_old;
use crate::wire::body::Body;
use crate::wire::error::json_response;
use http::{Response, StatusCode};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Part, WriteOptions};
use steersman_application::image_sharing::{TRUST_LABEL, is_trusted};
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::{Key, Kind, Node, Object, names};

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
                return Err(Failure::invalid_parameter("joins", format!("must be `node` or `server`, got {other:?}")));
            }
        };
        let token = create_join_token(self.api(), authority, (joins, Duration::from_secs(seconds))).await?;
        Ok(json_response(StatusCode::CREATED, &json!({"token": token.reveal()})))
    }

    /// `POST {token, node, csr}` returns `{certificate, certificateAuthority}`, both PEM. `token`
    /// is `<id>.<secret>`. With `server` instead of `node` the response also contains the `id` of
    /// the new server. The response includes the `clusterCidr`, and the request must set `takesClusterCidr`.
    pub(crate) async fn join(&self, body: Body) -> Result<Response<Body>, Failure> {
        let Some(authority) = &self.service.config().authority else {
            return Err(Failure::not_supported("this server has no CA key: nodes cannot join it"));
        };
        let bytes = body.read().await?;
        let (request, _) = parse(media_type(self.headers), &bytes)?;
        let text = |field: &str| request[field].as_str().unwrap_or_default().to_owned();
        let token = text("token");
        let node = text("node");
        let server = text("server");
        let csr = text("csr");
        let joins = if server.is_empty() { Joins::Node } else { Joins::Server };
        let stored = check_join_token(self.api(), &token, joins).await?;
        if request["takesClusterCidr"] != true {
            let message = format!("{}, then retry with the same token", too_old("the joining host"));
            return Err(Failure::bad_request(message));
        }
        let cluster_cidr = ClusterCidr::recorded_in(self.api().get(&ClusterCidr::key()).await?.object.meta());
        let (certificate, registration) = match joins {
            Joins::Node => {
                let registration = self.claim_node_name(&node).await?;
                (authority.sign_registered_node(&csr, &node, Some(registration.since)), Some(registration))
            }
            Joins::Server => {
                self.service.check_single_authority()?;
                self.service.check_server_name(&server).await?;
                (authority.sign_server(&csr, &server), None)
            }
        };
        let certificate = certificate.map_err(|e| Failure::invalid_parameter("csr", e.to_string()))?;
        // The request that deletes the Secret uses the token; concurrent ones fail.
        let once = DeleteOptions { resource_version: Some(stored.revision), ..DeleteOptions::default() };
        self.api().delete(&stored.key, &once).await.map_err(|error| match error {
            ApiError::Unavailable(_) | ApiError::Late(_) => Failure::from(error),
            _ => joins.invalid_token(),
        })?;
        if let Some(registration) = registration {
            registration.store(self.api(), false).await?;
        }
        let mut response = json!({"certificate": certificate, "certificateAuthority": authority.certificate()});
        response["clusterCidr"] = json!(cluster_cidr);
        if joins == Joins::Server {
            // The revision is unique to this token.
            response["id"] = json!(stored.revision.0);
        }
        Ok(json_response(StatusCode::CREATED, &response))
    }

    /// Returns the Node of a name, if there is one. Rejects invalid names.
    async fn find_node(&self, node: &str) -> Result<Option<Arc<Node>>, Failure> {
        names::subdomain(node).map_err(|reason| Failure::invalid_parameter("node", format!("{node:?}: {reason}")))?;
        match self.api().get(&Key::cluster(Kind::Node, node)).await {
            Ok(stored) => Ok(stored.typed::<Node>().cloned()),
            Err(ApiError::NotFound(_)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the registration that a joining node replaces. Rejects names that are taken.
    async fn claim_node_name(&self, node: &str) -> Result<Replacement, Failure> {
        let taken = |message| Err(Failure::new(StatusCode::CONFLICT, "AlreadyExists", message));
        // A node that is only registered has no agent yet, so its agent may join.
        let former = self.find_node(node).await?.filter(|n| !n.status.node_info.kubelet_version.is_empty());
        if self.service.is_local_node(node) {
            return taken(format!("a node named {node:?} has already joined, as part of a server: use another name"));
        }
        let replacement = Replacement::read(self.api(), node).await?;
        if former.is_some() && !replacement.old().is_some_and(|old| old.is_revoked) {
            return taken(format!(
                "a node named {node:?} has already joined: use another name, or delete that node first"
            ));
        }
        // The trust was in the former machine, which may have been a server.
        if let Some(mut former) = former.filter(|former| is_trusted(former)) {
            Arc::make_mut(&mut former).metadata.labels.remove(TRUST_LABEL);
            self.api().update(Object::Node(former), Part::Main, &WriteOptions::default()).await?;
        }
        Ok(replacement)
    }

    /// `POST` refuses all present certificates of a node from now on, and returns `{nodeExists}`. The
    /// Node stays, because its pods may still run.
    pub(crate) async fn revoke(&self, node: &str) -> Result<Response<Body>, Failure> {
        let existing = self.find_node(node).await?;
        // Only the nodes of servers run functions.
        if self.service.is_local_node(node) || existing.as_ref().is_some_and(|node| node.offers_runtime("task")) {
            return Err(Failure::bad_request(format!(
                "node {node} is part of a server, so it has no separate certificate to revoke: stop that server, or \
                 remove it with `steer cluster remove`"
            )));
        }
        Replacement::read(self.api(), node).await?.store(self.api(), true).await?;
        Ok(json_response(StatusCode::OK, &json!({"nodeExists": existing.is_some()})))
    }

    /// `POST {csr}` by a node returns `{certificate}`: a new certificate for its own name and
    /// registration, and the key of the request. With `registration: new` it belongs to a later
    /// registration, which replaces the present one once a request with that certificate says `confirm`.
    pub(crate) async fn renew(&self, body: Body) -> Result<Response<Body>, Failure> {
        let node = self.user.node().ok_or_else(Failure::unauthorized)?;
        let Some(authority) = &self.service.config().authority else {
            return Err(Failure::not_supported("this server has no CA key"));
        };
        let bytes = body.read().await?;
        let (request, _) = parse(media_type(self.headers), &bytes)?;
        let csr = request["csr"].as_str().unwrap_or_default();
        let mut registered = self.extensions.get::<Arc<NodeConnection>>().map(|node| node.certificate.registered);
        match (request["registration"].as_str().unwrap_or("keep"), registered) {
            ("keep", _) => {}
            ("new", Some(shown)) => {
                let since = Replacement::read(self.api(), node).await?.since;
                registered = Some(since.max(shown.after(Duration::from_micros(1))));
            }
            ("confirm", Some(shown)) => Replacement::read(self.api(), node).await?.confirm(self.api(), shown).await?,
            (other, _) => {
                let problem = format!(
                    "{other:?} is not allowed: expected `keep`, `new` or `confirm`; the last two require a node \
                     certificate"
                );
                return Err(Failure::invalid_parameter("registration", problem));
            }
        }
        let certificate = authority.sign_registered_node(csr, node, registered);
        let certificate = certificate.map_err(|e| Failure::invalid_parameter("csr", e.to_string()))?;
        Ok(json_response(StatusCode::CREATED, &json!({"certificate": certificate})))
    }
}
