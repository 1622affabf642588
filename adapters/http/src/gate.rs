//! The steps of every request before its handler: the audit record, authentication, impersonation,
//! and the wait for a seat.

use crate::audit::{Record, Target};
use crate::auth::attributes::{attributes, verb};
use crate::auth::grant::Grant;
use crate::auth::registration::NodeConnection;
use crate::auth::tokens::TokenError;
use crate::auth::user::bearer;
use crate::fair_queues::{LIST_SEATS, Ticket};
use crate::permits::Permit;
use crate::routing::endpoints::Route;
use crate::service::ApiService;
use crate::wire::query::Query;
use http::Method;
use http::request::Parts;
use std::sync::Arc;
use steersman_apiserver::access::attributes::is_stream;
use steersman_apiserver::access::user::{Identity, User};
use steersman_apiserver::status::Failure;
use steersman_application::service_account::ISSUER;

impl ApiService {
    /// Starts the audit record of a request, if there is an audit log.
    pub(crate) fn start_record(&self, route: Option<&Route>, parts: &Parts, watch: bool) -> Option<Box<Record>> {
        let log = self.audit_log()?.clone();
        let (target, is_named) = match route {
            Some(Route::Object(address)) => {
                let attrs = attributes("", address, &Query::default());
                let names = [attrs.group, address.gvk().version, attrs.resource, attrs.subresource];
                (Some(target(names, attrs.namespace, attrs.name)), address.name.is_some())
            }
            Some(Route::Endpoint(endpoint, path)) if !endpoint.label[1].is_empty() => {
                let name = ["name", "node", "path"].into_iter().find_map(|parameter| path.find(parameter));
                (Some(target(endpoint.label, path.get("namespace"), name.unwrap_or_default())), name.is_some())
            }
            Some(Route::Endpoint(..)) | None => (None, false),
        };
        let verb = match target {
            Some(_) => verb(&parts.method, is_named, watch).to_owned(),
            None => parts.method.as_str().to_lowercase(),
        };
        Some(Box::new(Record::new(log, self.api(), parts, verb, target)))
    }

    /// Returns the user of a request, or the user that it impersonates, and the grant behind its credentials.
    pub(crate) async fn authenticate(
        &self,
        route: Option<&Route>,
        parts: &Parts,
        record: &mut Option<Box<Record>>,
    ) -> Result<(Identity, Option<Box<Grant>>), Failure> {
        let identity = if is_public(route) { Identity::anonymous() } else { self.credentials(parts).await? };
        record.iter_mut().for_each(|record| record.authenticated(&identity));
        if is_public(route) {
            return Ok((identity, None));
        }
        let grant = Grant::of(self.api(), &identity);
        if let Some(connection) = parts.extensions.get::<Permit>() {
            connection.charge(|| self.shares().connections.take(&identity.user))?;
        }
        let Some(other) = self.impersonated(&identity.user, &parts.headers).await? else {
            return Ok((identity, grant));
        };
        record.iter_mut().for_each(|record| record.impersonates(&other));
        Ok((other, grant))
    }

    async fn credentials(&self, parts: &Parts) -> Result<Identity, Failure> {
        // RBAC never needs the groups of `system:masters`, which saves a copy.
        let identity = |user: &User| Identity::from(if user.is_master() { user.clone() } else { user.authenticated() });
        if let Some(node) = parts.extensions.get::<Arc<NodeConnection>>() {
            node.check(self.api()).await?;
        }
        if let Some(user) = parts.extensions.get::<User>() {
            self.check_issuer(parts, user)?;
            return Ok(identity(user));
        }
        let token = bearer(&parts.headers).ok_or_else(Failure::unauthorized)?;
        if let Some((user, uid)) = self.config().tokens.find(&token) {
            return Ok(Identity { uid: uid.clone(), ..identity(user) });
        }
        match self.tokens().authenticate(self.api(), &token, &[ISSUER]).await {
            Ok((identity, _)) => {
                self.note_token(parts, &identity.user, &token);
                Ok(identity)
            }
            Err(TokenError::Unavailable(error)) => Err(error.into()),
            Err(error) => {
                tracing::debug!(%error, "a token was refused");
                Err(Failure::unauthorized())
            }
        }
    }

    /// Waits for the seats of a request. Nodes, servers and health checks need none, and neither do
    /// requests that wait for a pod.
    pub(crate) async fn take_seats(
        &self,
        route: Option<&Route>,
        parts: &Parts,
        user: &User,
    ) -> Result<Option<Ticket<'_>>, Failure> {
        let seats = match route {
            _ if is_public(route) || user.node().is_some() || user.is_server() => return Ok(None),
            Some(Route::Object(address)) if is_stream(&address.subresource) => return Ok(None),
            Some(Route::Object(address)) if address.name.is_none() && parts.method != Method::POST => LIST_SEATS,
            _ => 1,
        };
        let ticket = self.queues().enter(&user.name, seats, &**self.api().clock()).await?;
        // A list runs to its end without waiting. Yielding first lets the other lists of a flood find
        // the seats taken, so that they leave the run queue, in which they would delay nodes.
        if seats > 1 {
            tokio::task::yield_now().await;
        }
        Ok(Some(ticket))
    }
}

fn is_public(route: Option<&Route>) -> bool {
    matches!(route, Some(Route::Endpoint(endpoint, _)) if endpoint.access.is_public())
}

/// `names` are group, version, resource and subresource.
fn target(names: [&str; 4], namespace: &str, name: &str) -> Target {
    let [api_group, api_version, resource, subresource] = names.map(str::to_owned);
    Target { api_group, api_version, resource, subresource, namespace: namespace.into(), name: name.into() }
}
