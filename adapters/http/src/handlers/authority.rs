//! The status and the replacement of the cluster's authority. The server that gets the request for a stage enters it,
//! sends the keys to the other servers, and then announces the stage to nodes and controllers. The keys never reach
//! the store. A request that has failed halfway can be repeated at any server.

mod dependents;

use crate::auth::pki::key_set::RotationError;
use crate::auth::pki::rotation::{StageKeys, fingerprints};
use crate::auth::pki::{Authority, fingerprint, validity};
use crate::call::Call;
use crate::client::authority::{ServerReport, confirm_authorities};
use crate::wire::body::Body;
use http::{Method, Response, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use steersman_apiserver::status::Failure;
use steersman_application::authority::{
    AuthorityStatus, CERTIFICATES, Dependent, DependentKind, Stage, StageRequest, TrustedAuthority, announcement,
    shared_settings,
};
use steersman_application::client::{ApiError, Client as _, Part, WriteOptions};
use steersman_domain::{ConfigMap, Key, MicroTime, Resource as _};

/// Time for a server to issue its certificates again.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of dependents that a refusal names.
const MAX_NAMED: usize = 10;

impl From<RotationError> for Failure {
    fn from(error: RotationError) -> Self {
        match error {
            RotationError::Pki(error) => Failure::internal(error.to_string()),
            refused => refusal(refused.to_string()),
        }
    }
}

fn refusal(message: String) -> Failure {
    Failure::new(StatusCode::CONFLICT, "Conflict", message)
}

async fn read<T: DeserializeOwned>(body: Body) -> Result<T, Failure> {
    let bytes = body.read().await?;
    serde_json::from_slice(&bytes).map_err(|error| Failure::bad_request(format!("invalid stage: {error}")))
}

/// Returns whether a dependent holds up even a forced step. A server or node that is left behind cannot return by itself.
fn is_indispensable(dependent: &Dependent) -> bool {
    matches!(dependent.kind, DependentKind::Server | DependentKind::Node)
}

/// Refuses a stage that would break these dependents.
fn check(dependents: &[Dependent]) -> Result<(), Failure> {
    if dependents.is_empty() {
        return Ok(());
    }
    let mut lines = vec!["the cluster is not ready for this step:".to_owned()];
    lines.extend(dependents.iter().take(MAX_NAMED).map(|dependent| format!("  {dependent}")));
    if dependents.len() > MAX_NAMED {
        lines.push(format!("  and {} more; see `steer authority status`", dependents.len() - MAX_NAMED));
    }
    if !dependents.iter().any(is_indispensable) {
        lines.push("use --force to continue anyway".to_owned());
    }
    Err(refusal(lines.join("\n")))
}

impl Call<'_> {
    /// `GET` returns the [`AuthorityStatus`]. `POST` of a [`StageRequest`] has all servers enter that stage, and returns
    /// the trusted authorities.
    pub(crate) async fn authority(self, body: Body) -> Result<Response<Body>, Failure> {
        let authority = self.own_authority()?;
        let is_step = *self.method == Method::POST;
        if is_step {
            self.advance(authority, read(body).await?).await?;
        }
        let mut authorities = Vec::new();
        for certificate in authority.trusted() {
            let (_, expires) = validity(certificate).unwrap_or_default();
            authorities.push(TrustedAuthority { fingerprint: fingerprint(certificate), expires });
        }
        if is_step {
            return Ok(self.json(StatusCode::CREATED, &json!(authorities)));
        }
        let dependents = self.dependents(authority).await?;
        Ok(self.json(StatusCode::OK, &json!(AuthorityStatus { stage: authority.stage(), authorities, dependents })))
    }

    /// `GET` returns `{certificates}`: the trusted authorities as PEM, beginning with the one that issues.
    pub(crate) fn authority_certificates(&self) -> Result<Response<Body>, Failure> {
        Ok(self.json(StatusCode::OK, &json!({"certificates": self.own_authority()?.certificate()})))
    }

    /// `GET` returns the [`ServerReport`] of this server. `POST` of [`StageKeys`] has only this server enter a stage.
    pub(crate) async fn authority_of_server(self, body: Body) -> Result<Response<Body>, Failure> {
        let authority = self.own_authority()?;
        if *self.method == Method::POST {
            if !self.user.is_server() {
                return Err(Failure::forbidden("only servers may send CA keys: use `steer authority`"));
            }
            self.enter_stage(authority, &read(body).await?).await?;
        }
        Ok(self.json(StatusCode::OK, &json!(self.server_report(authority))))
    }

    fn own_authority(&self) -> Result<&Authority, Failure> {
        self.service.config().authority.as_deref().ok_or_else(|| Failure::not_supported("this server has no CA key"))
    }

    fn server_report(&self, authority: &Authority) -> ServerReport {
        ServerReport {
            stage: authority.stage(),
            trusted: fingerprints(authority.certificate()),
            is_confirmed: authority.is_confirmed(),
            outdated_clients: self.service.recent_outdated_clients(authority.generation()),
        }
    }

    async fn advance(&self, authority: &Authority, request: StageRequest) -> Result<(), Failure> {
        let keys = authority.keys_for(request.stage, self.service.config().membership.is_some())?;
        if request.stage != authority.stage() {
            let mut dependents = self.dependents(authority).await?;
            if request.force {
                dependents.retain(is_indispensable);
            }
            check(&dependents)?;
            // A server starts only if it trusts the recorded authority, which must not lag by two stages.
            self.record_certificates(&shared_settings(), authority, false).await?;
        }
        self.enter_stage(authority, &keys).await?;
        if let Some(peers) = &self.service.config().peers {
            for (name, client) in peers.all_others().await {
                let sent = async { client?.send_stage(&keys).await }.await;
                sent.map_err(|error| {
                    refusal(format!("server {name} did not apply this step: {error}; run the command again"))
                })?;
            }
        }
        self.record_certificates(&shared_settings(), authority, false).await?;
        // A cluster that has never replaced its authority needs no announcement.
        let has_changed = authority.stage() != Stage::Single || authority.generation() > 0;
        Ok(self.record_certificates(&announcement(), authority, has_changed).await?)
    }

    /// Has this server and its nodes enter a stage.
    async fn enter_stage(&self, authority: &Authority, keys: &StageKeys) -> Result<(), Failure> {
        if !authority.is_followed() {
            return Err(Failure::not_supported("this server does not renew its certificates, or is still starting"));
        }
        authority.enter(keys)?;
        if tokio::time::timeout(CONFIRMATION_TIMEOUT, authority.confirmation()).await.is_err() {
            return Err(Failure::internal("the server has not reissued all of its certificates: see the server log"));
        }
        tracing::info!(stage = ?authority.stage(), issuer = %authority.fingerprint(), "entered a new CA rotation stage");
        for node in self.service.local_nodes() {
            match confirm_authorities(&**self.api(), node, authority.certificate(), self.api().now()).await {
                Ok(()) | Err(ApiError::NotFound(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Writes the trusted certificates into a ConfigMap.
    async fn record_certificates(&self, key: &Key, authority: &Authority, may_create: bool) -> Result<(), ApiError> {
        let old = match self.api().get(key).await {
            Ok(stored) => stored.typed::<ConfigMap>().cloned(),
            Err(ApiError::NotFound(_)) if may_create => None,
            Err(ApiError::NotFound(_)) => return Ok(()),
            Err(error) => return Err(error),
        };
        let mut map = old.as_deref().cloned().unwrap_or_default();
        map.metadata.namespace = key.namespace.clone();
        map.metadata.name = key.name.clone();
        map.data.insert(CERTIFICATES, authority.certificate().into());
        // The time makes a repeated announcement a change, to which the nodes respond again.
        map.data.insert("recordedAt", MicroTime(self.api().now()).to_string().into());
        let map = ConfigMap::into_object(Arc::new(map));
        match old {
            Some(_) => self.api().update(map, Part::Main, &WriteOptions::default()).await.map(drop),
            None => self.api().create(map, &WriteOptions::default()).await.map(drop),
        }
    }
}
