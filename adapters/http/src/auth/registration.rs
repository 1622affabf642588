//! Registrations of nodes, which decide whether the certificate of a node is still accepted.
//!
//! Each join, revocation and move of a node stores its time in a ConfigMap that has its name, in
//! the namespace of the leases. Certificates of earlier registrations are refused from then on. The
//! ConfigMap outlives the Node, so deleting that changes nothing. A node without one has joined under
//! an earlier release, and all its certificates are accepted.
//!
//! Times are compared, and not ids, so that a certificate stays valid when a server of an earlier
//! release renews it, or a backup from before the join is restored.

use crate::auth::pki::node::NodeCertificate;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _, Part, Selection, WriteOptions};
use steersman_application::node_registration::{REVOKED, is_revoked};
use steersman_domain::ports::Scope;
use steersman_domain::{ConfigMap, Key, Kind, Lease, Resource as _, Stored, Time};
use steersman_driver::api::Api;
use steersman_driver::node_agent::LEASE_NAMESPACE;

/// The ConfigMap's key for the time of the registration.
const SINCE: &str = "sinceMicroseconds";

/// Delay before registrations are watched again after an error.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The current registration of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Registration {
    pub(crate) since: Time,
    /// True if no machine has joined since the revocation.
    pub(crate) is_revoked: bool,
}

fn key(node: &str) -> Key {
    Key::new(Kind::ConfigMap, LEASE_NAMESPACE, node)
}

impl Registration {
    /// Selects the objects of all registrations.
    pub(crate) fn selection() -> Selection {
        Selection { scope: Scope::namespaced(Kind::ConfigMap, LEASE_NAMESPACE), ..Selection::default() }
    }

    pub(crate) fn of(stored: &Stored) -> Option<Self> {
        let record = stored.typed::<ConfigMap>()?;
        let since = Time::from_micros(record.data.get(SINCE)?.parse().ok()?);
        Some(Registration { since, is_revoked: is_revoked(record) })
    }

    /// Returns why a certificate of this node is refused, if it is.
    pub(crate) fn refusal(self, certificate: &NodeCertificate) -> Option<String> {
        let node = &certificate.node;
        let since = self.since.truncated();
        (certificate.registered < self.since).then(|| match self.is_revoked {
            true => format!("the certificate of node {node} was revoked at {since}"),
            false => format!("the certificate of node {node} is revoked: another machine joined as {node} at {since}"),
        })
    }
}

/// The registration of a node as it was read, in order to replace it.
pub(crate) struct Replacement {
    node: String,
    stored: Option<Arc<Stored>>,
    /// Time of the new registration.
    pub(crate) since: Time,
}

impl Replacement {
    pub(crate) async fn read(api: &Api, node: &str) -> Result<Self, ApiError> {
        let stored = match api.get(&key(node)).await {
            Ok(stored) => Some(stored),
            Err(ApiError::NotFound(_)) => None,
            Err(error) => return Err(error),
        };
        // Later than the old one, even if the clock of this server is behind.
        let old = stored.as_deref().and_then(Registration::of);
        let since = old.map_or(api.now(), |old| api.now().max(old.since.after(Duration::from_micros(1))));
        Ok(Replacement { node: node.to_owned(), stored, since })
    }

    pub(crate) fn old(&self) -> Option<Registration> {
        self.stored.as_deref().and_then(Registration::of)
    }

    /// Stores the registration of this time, unless it is the present one or earlier.
    pub(crate) async fn confirm(self, api: &Api, since: Time) -> Result<(), ApiError> {
        if self.old().is_some_and(|old| old.since >= since) {
            return Ok(());
        }
        Replacement { since, ..self }.store(api, false).await
    }

    /// Stores the new registration. Fails if another request has stored one since the read.
    pub(crate) async fn store(self, api: &Api, is_revoked: bool) -> Result<(), ApiError> {
        let old = self.stored.as_ref().and_then(|stored| stored.typed::<ConfigMap>());
        let mut record = old.map(|old| ConfigMap::clone(old)).unwrap_or_default();
        record.metadata.name = self.node.as_str().into();
        record.metadata.namespace = LEASE_NAMESPACE.into();
        record.data.insert(SINCE, self.since.micros().to_string().into());
        record.data.insert(REVOKED, is_revoked.to_string().into());
        let record = ConfigMap::into_object(Arc::new(record));
        match old {
            Some(_) => api.update(record, Part::Main, &WriteOptions::default()).await.map(drop),
            None => api.create(record, &WriteOptions::default()).await.map(drop),
        }
    }
}

/// Revokes the machine that has joined under a name that a server gives to a node of its own.
///
/// # Errors
/// `Conflict` if that machine still renews its lease.
pub async fn claim_for_server(api: &Api, node: &str) -> Result<(), ApiError> {
    let replacement = Replacement::read(api, node).await?;
    if replacement.old().is_none_or(|old| old.is_revoked) {
        return Ok(());
    }
    let expiry = |lease: &Lease| {
        let duration = Duration::from_secs(lease.spec.lease_duration_seconds?.unsigned_abs().into());
        Some(lease.spec.renew_time?.0.after(duration))
    };
    match api.get(&Key::new(Kind::Lease, LEASE_NAMESPACE, node)).await {
        Ok(lease) if lease.typed::<Lease>().and_then(|lease| expiry(lease)) > Some(api.now()) => {
            let message = "another running machine has already joined with this name: use a different --node-name, or \
                           stop that machine and wait a minute";
            Err(ApiError::Conflict { key: Key::cluster(Kind::Node, node), message: message.into() })
        }
        Ok(_) | Err(ApiError::NotFound(_)) => replacement.store(api, true).await,
        Err(error) => Err(error),
    }
}

/// Returns `Unauthorized` if this server knows that a certificate is revoked.
async fn check(api: &Api, certificate: &NodeCertificate) -> Result<(), ApiError> {
    let registration = match api.get_local(&key(&certificate.node)).await {
        Ok(stored) => Registration::of(&stored),
        Err(ApiError::NotFound(_)) => None,
        Err(error) => return Err(error),
    };
    let refusal = registration.and_then(|registration| registration.refusal(certificate));
    refusal.map_or(Ok(()), |refusal| Err(ApiError::Unauthorized(refusal)))
}

/// Checks a certificate again after every change of a registration.
async fn keep_checking(api: &Api, certificate: &NodeCertificate) -> Result<Infallible, ApiError> {
    let mut changes = api.watch(&Registration::selection(), api.local_revision().await?).await?;
    loop {
        check(api, certificate).await?;
        changes.next().await?;
    }
}

/// The connection of a node to the API. It is an extension of each request.
pub(crate) struct NodeConnection {
    pub(crate) certificate: NodeCertificate,
    /// Shared by the open responses, so that a node needs one watch however many it has.
    revocation: OnceLock<Shared<BoxFuture<'static, String>>>,
}

impl NodeConnection {
    /// Returns `None` unless the verified certificate (DER) is that of a node.
    pub(crate) fn of(certificate: &[u8]) -> Option<Arc<Self>> {
        let certificate = NodeCertificate::parse(certificate)?;
        Some(Arc::new(NodeConnection { certificate, revocation: OnceLock::new() }))
    }

    /// Returns `Unauthorized` if the certificate is revoked.
    pub(crate) async fn check(&self, api: &Api) -> Result<(), Failure> {
        Ok(check(api, &self.certificate).await?)
    }

    /// Resolves with the reason once the certificate is revoked.
    pub(crate) fn revoked(&self, api: &Arc<Api>) -> Shared<BoxFuture<'static, String>> {
        let watch = || {
            let api = api.clone();
            let certificate = self.certificate.clone();
            let revocation = async move {
                loop {
                    if let Err(ApiError::Unauthorized(reason)) = keep_checking(&api, &certificate).await {
                        return reason;
                    }
                    api.clock().sleep(RETRY_INTERVAL).await;
                }
            };
            revocation.boxed().shared()
        };
        self.revocation.get_or_init(watch).clone()
    }
}
