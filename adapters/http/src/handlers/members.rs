//! The servers of a cluster. `GET /apis/steersman.io/v1/servers` lists them, and `DELETE
//! …/servers/NAME` removes one. `POST …/servers/NAME/promote` makes a learner a voter, and `POST
//! …/servers/NAME/lead` transfers the leadership. A server that has presented a join token gets its
//! configuration from `/apis/steersman.io/v1/inheritance`.

use crate::call::Call;
use crate::service::ApiService;
use crate::wire::body::Body;
use http::{Method, Response, StatusCode};
use serde_json::json;
use std::sync::Arc;
use steersman_apiserver::status::Failure;
use steersman_application::authority::Stage;
use steersman_domain::names;
use steersman_domain::ports::{Membership, MembershipError};

impl ApiService {
    /// Returns the cluster membership, if servers can join this cluster.
    pub(crate) fn membership(&self) -> Result<&Arc<dyn Membership>, Failure> {
        self.config().membership.as_ref().ok_or_else(|| {
            Failure::not_supported(
                "other servers cannot join this server: it needs a replicated store (--store raft) and an API listener",
            )
        })
    }

    /// Rejects a joining server during a replacement of the authority. It would get the keys of one authority only, and
    /// the holder of a leaked old key could fetch the new one in its place.
    pub(crate) fn check_single_authority(&self) -> Result<(), Failure> {
        if self.config().authority.as_ref().is_none_or(|authority| authority.stage() == Stage::Single) {
            return Ok(());
        }
        let message =
            "a CA rotation is in progress: finish it first (see `steer authority status`), then create a new token";
        Err(Failure::new(StatusCode::CONFLICT, "Conflict", message))
    }

    /// Rejects invalid server names and names that are taken.
    pub(crate) async fn check_server_name(&self, server: &str) -> Result<(), Failure> {
        // Default server names have the form HOST:PORT.
        names::subdomain(&server.replace(':', "-"))
            .map_err(|reason| Failure::invalid_parameter("server", format!("{server:?}: {reason}")))?;
        let status = self.membership()?.status().await;
        if status.servers.iter().any(|other| other.member.name == server) {
            let message = format!(
                "a server named {server:?} is already in the cluster: use another name (--server-name), or remove that \
                    server first (`steer cluster remove {server}`)"
            );
            return Err(Failure::new(StatusCode::CONFLICT, "AlreadyExists", message));
        }
        Ok(())
    }
}

impl Call<'_> {
    /// Returns the configuration for a server that has presented a join token.
    pub(crate) async fn join_bundle(self) -> Result<Response<Body>, Failure> {
        let bundle = self.service.membership()?.inheritance().await.map_err(failure)?;
        // The check follows the read of the files, since a replacement may begin meanwhile.
        self.service.check_single_authority()?;
        Ok(self.json(StatusCode::OK, &json!(bundle)))
    }

    /// Lists the servers, or changes one.
    pub(crate) async fn servers(self, path: &[&str]) -> Result<Response<Body>, Failure> {
        // Nodes may list the servers for failover.
        let is_list = path.is_empty() && matches!(*self.method, Method::GET | Method::HEAD);
        let allowed = is_list && self.user.node().is_some() || self.server().is_admin(self.user).await?;
        if !allowed {
            let message = format!("User \"{}\" may not view or change the servers of the cluster", self.user.name);
            return Err(Failure::forbidden(message));
        }
        let membership = self.service.membership()?;
        match (self.method, path) {
            (&Method::GET | &Method::HEAD, []) => {
                return Ok(self.json(StatusCode::OK, &servers_json(&**membership).await));
            }
            (&Method::DELETE, [name]) => membership.remove(name, self.query.flag("force")?).await,
            (&Method::POST, [name, "promote"]) => membership.promote(name).await,
            (&Method::POST, [name, "lead"]) => membership.transfer_leader(name).await,
            (_, [] | [_] | [_, "promote" | "lead"]) => return Err(Failure::method_not_allowed()),
            _ => return Err(Failure::no_such_path()),
        }
        .map_err(failure)?;
        Ok(self.json(StatusCode::OK, &servers_json(&**membership).await))
    }
}

async fn servers_json(membership: &dyn Membership) -> serde_json::Value {
    let status = membership.status().await;
    let problems = membership.troubles().await;
    let server = |server: &steersman_domain::ports::ServerStatus| {
        let mut entry = json!({
            "id": server.id, "name": server.member.name, "address": server.member.address, "role": server.role,
            "behind": server.behind, "heardSeconds": server.heard.map(|age| age.as_secs_f64()),
        });
        if let Some(problem) = problems.get(&server.id) {
            entry["message"] = problem.as_str().into();
        }
        entry
    };
    json!({"term": status.term, "servers": status.servers.iter().map(server).collect::<Vec<_>>()})
}

fn failure(error: MembershipError) -> Failure {
    let message = error.to_string();
    match error {
        MembershipError::NotFound(_) => Failure::new(StatusCode::NOT_FOUND, "NotFound", message),
        MembershipError::Refused(_) => Failure::new(StatusCode::CONFLICT, "Conflict", message),
        MembershipError::Unavailable(_) => Failure::new(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable", message),
    }
}
