//! The requests of servers and nodes during a replacement of the cluster's authority.

use super::{RemoteClient, connection};
use crate::auth::pki::rotation::{StageKeys, fingerprints};
use crate::auth::pki::{self, roots};
use bytes::Bytes;
use http::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::authority::{NODE_AUTHORITIES, NODE_AUTHORITIES_SINCE, Stage, announcement};
use steersman_application::client::{ApiError, Client, Part, Selection, WriteOptions};
use steersman_domain::ports::{Clock, Scope};
use steersman_domain::selector::{FieldRequirement, FieldSelector};
use steersman_domain::{Key, Kind, Node, Object, Time};

const SERVER_PATH: &str = "/apis/steersman.io/v1/authority/server";
const CERTIFICATES_PATH: &str = "/apis/steersman.io/v1/authority/certificates";
/// Time for a server to report. The status of the authority waits for it.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before a node looks for an announcement again after an error.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Attempts to write a Node that its agent and the controllers write too.
const MAX_ATTEMPTS: usize = 5;

/// The authorities of one server.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ServerReport {
    pub(crate) stage: Stage,
    /// The fingerprints of the trusted authorities. The first one issues.
    pub(crate) trusted: Vec<String>,
    /// True if all certificates of the server belong to this stage.
    pub(crate) is_confirmed: bool,
    pub(crate) outdated_clients: Vec<String>,
}

#[derive(Deserialize)]
struct Trusted {
    certificates: String,
}

/// Records in a Node that it trusts these authorities, and has a certificate of the first one.
pub(crate) async fn confirm_authorities(
    client: &dyn Client,
    node: &str,
    certificates: &str,
    now: Time,
) -> Result<(), ApiError> {
    let key = Key::cluster(Kind::Node, node);
    let trusted = fingerprints(certificates).join(",");
    let mut attempts = 1..MAX_ATTEMPTS;
    loop {
        let stored = client.get(&key).await?;
        let mut node = Node::clone(stored.typed::<Node>().ok_or_else(|| ApiError::NotFound(key.clone()))?);
        let annotations = &mut node.metadata.annotations;
        if annotations.get(NODE_AUTHORITIES).is_some_and(|known| known.as_str() == trusted) {
            return Ok(());
        }
        annotations.insert(NODE_AUTHORITIES, trusted.as_str().into());
        annotations.insert(NODE_AUTHORITIES_SINCE, now.to_string().into());
        match client.update(Object::Node(Arc::new(node)), Part::Main, &WriteOptions::default()).await {
            Err(ApiError::Conflict { .. }) if attempts.next().is_some() => {}
            result => return result.map(drop),
        }
    }
}

impl RemoteClient {
    async fn get_decoded<T: DeserializeOwned>(&self, path: &str) -> Result<T, ApiError> {
        let response = self.exchange(Method::GET, path, Bytes::new(), &announcement()).await?;
        serde_json::from_slice(&response).map_err(connection::lost)
    }

    pub(crate) async fn server_report(&self) -> Result<ServerReport, ApiError> {
        match tokio::time::timeout(REPORT_TIMEOUT, self.get_decoded(SERVER_PATH)).await {
            Ok(report) => report,
            Err(_) => Err(ApiError::Unavailable("no response".into())),
        }
    }

    /// Has the server enter a stage.
    pub(crate) async fn send_stage(&self, keys: &StageKeys) -> Result<(), ApiError> {
        let body = serde_json::to_string(keys).expect("strings always serialize");
        self.exchange(Method::POST, SERVER_PATH, body.into(), &announcement()).await.map(drop)
    }

    /// Waits until the servers have other authorities than those of this client, and returns their certificates. Until
    /// then it confirms each announcement in the Node.
    #[doc(hidden)]
    pub async fn next_authorities(&self, node: &str, clock: &dyn Clock) -> String {
        loop {
            let error = match self.follow_announcement(node, clock).await {
                Ok(Some(certificates)) => return certificates,
                Ok(None) => continue,
                Err(error) => error,
            };
            tracing::debug!(%error, "failed to check for changes to the cluster CA");
            clock.sleep(RETRY_INTERVAL).await;
        }
    }

    /// Responds to the present announcement. Returns other certificates, or `None` at the next announcement.
    async fn follow_announcement(&self, node: &str, clock: &dyn Clock) -> Result<Option<String>, ApiError> {
        let key = announcement();
        let name = FieldRequirement { path: "metadata.name".into(), value: key.name.clone(), equal: true };
        let scope = Scope::namespaced(key.kind, &key.namespace);
        let selection = Selection { scope, fields: FieldSelector(vec![name]), ..Selection::default() };
        let page = self.list(&selection).await?;
        if !page.items.is_empty() {
            let Trusted { certificates } = self.get_decoded(CERTIFICATES_PATH).await?;
            roots(&certificates).map_err(connection::lost)?;
            if certificates != self.0.authority().as_str() {
                return Ok(Some(certificates));
            }
            confirm_authorities(self, node, &certificates, clock.now()).await?;
        }
        let mut changes = self.watch(&selection, page.revision).await?;
        while changes.next().await?.is_empty() {}
        Ok(None)
    }

    /// Closes the open connection if these authorities have another issuer than the `former` ones. The connection has
    /// the old certificate then, which the servers are going to refuse.
    #[doc(hidden)]
    pub async fn reconnect_after_switch(&self, former: &str) {
        if pki::fingerprint(former) != pki::fingerprint(&self.0.authority()) {
            self.0.close().await;
        }
    }
}
