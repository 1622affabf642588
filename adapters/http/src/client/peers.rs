//! Clients of the other servers of the cluster.

use crate::auth::pki::{Authority, Identity, PkiError};
use crate::client::{ClientError, RemoteClient, RemoteConfig};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_apiserver::access::user::SERVER;
use steersman_application::client::ApiError;
use steersman_domain::Str;
use steersman_domain::ports::{Consensus, Member};

/// Timeout for a server to store an encryption key.
const KEY_TIMEOUT: Duration = Duration::from_secs(5);

/// Clients of the other servers, connected on demand.
pub struct Peers {
    consensus: Arc<dyn Consensus>,
    authority: Mutex<String>,
    identity: Mutex<Identity>,
    clients: Mutex<BTreeMap<Str, RemoteClient>>,
}

impl std::fmt::Debug for Peers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Peers").finish_non_exhaustive()
    }
}

/// Returns the client certificate for requests to other servers.
fn client_identity(authority: &Authority) -> Result<Identity, PkiError> {
    authority.client(SERVER, "system:masters")
}

impl Peers {
    /// Creates the clients for the servers of a cluster with this CA.
    ///
    /// # Errors
    /// If no certificate can be issued.
    pub fn new(consensus: Arc<dyn Consensus>, authority: &Authority) -> Result<Self, PkiError> {
        let identity = Mutex::new(client_identity(authority)?);
        let authority = Mutex::new(authority.certificate().to_owned());
        Ok(Peers { consensus, authority, identity, clients: Mutex::default() })
    }

    /// Presents a new client certificate to the other servers from the next connection on, and
    /// returns it (PEM).
    ///
    /// # Errors
    /// If no certificate can be issued. The old one then stays in use.
    pub fn renew_certificate(&self, authority: &Authority) -> Result<String, PkiError> {
        let identity = client_identity(authority)?;
        let mut clients = self.clients.lock();
        // Clients are recreated on demand. Requests in flight finish with the old ones.
        clients.clear();
        *self.authority.lock() = authority.certificate().to_owned();
        *self.identity.lock() = identity.clone();
        Ok(identity.certificate)
    }

    /// Returns an API client for another server.
    fn client(&self, member: &Member) -> Result<RemoteClient, ApiError> {
        let mut clients = self.clients.lock();
        if let Some(client) = clients.get(&member.address) {
            return Ok(client.clone());
        }
        let server = member.address.to_string();
        let authority = self.authority.lock().clone();
        let identity = self.identity.lock().clone();
        let config = RemoteConfig { server, authority, identity: Some(identity), token: None };
        let unusable = |error: ClientError| ApiError::Unavailable(format!("the server {}: {error}", member.name));
        let client = RemoteClient::new(&config).map_err(unusable)?;
        clients.insert(member.address.clone(), client.clone());
        Ok(client)
    }

    /// Returns an API client for the leader, or `None` if this server is the leader.
    ///
    /// # Errors
    /// [`ApiError::Unavailable`] if there is no leader.
    pub fn leader(&self) -> Result<Option<RemoteClient>, ApiError> {
        let leadership = self.consensus.leadership();
        match leadership.leader {
            _ if leadership.is_self => Ok(None),
            Some(leader) => self.client(&leader).map(Some),
            None => Err(ApiError::Unavailable("no leader elected: retry in a few seconds".into())),
        }
    }

    /// Returns all members except this server.
    async fn other_members(&self) -> Vec<Member> {
        let self_name = self.consensus.state().await.member;
        self.consensus.members().await.into_iter().filter(|member| member.name != self_name).collect()
    }

    /// Returns clients for all other members that have an API address.
    pub(crate) async fn others(&self) -> Vec<RemoteClient> {
        let members = self.other_members().await;
        let others = members.iter().filter(|member| !member.address.is_empty());
        others.filter_map(|member| self.client(member).ok()).collect()
    }

    /// Returns the name of each other member with its client, or with the reason why it has none.
    pub(crate) async fn all_others(&self) -> Vec<(Str, Result<RemoteClient, ApiError>)> {
        let mut others = Vec::new();
        for member in self.other_members().await {
            let client = match member.address.is_empty() {
                true => Err(ApiError::Unavailable("the server has no API address".into())),
                false => self.client(&member),
            };
            others.push((member.name, client));
        }
        others
    }

    /// Sends an encryption key to all other servers, which store it.
    ///
    /// # Errors
    /// The server that failed and its error. Other servers may already have the key.
    pub async fn give_key(&self, key: &str) -> Result<(), ApiError> {
        for (name, client) in self.all_others().await {
            let sent = async { client?.send_key(key).await };
            let timed_out = |_| Err(ApiError::Unavailable("no response".into()));
            let sent = tokio::time::timeout(KEY_TIMEOUT, sent).await.unwrap_or_else(timed_out);
            sent.map_err(|error| {
                ApiError::Unavailable(format!("server {name} did not store the new encryption key: {error}"))
            })?;
        }
        Ok(())
    }
}
