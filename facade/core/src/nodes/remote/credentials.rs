//! The certificate of a joined node: obtained for a token, stored, renewed, and replaced after a
//! revocation.

use super::{JoinError, NodeOptions};
use crate::certificates::CertificateExpiries;
use crate::data_dir::{DataDir, DataDirError};
use crate::nodes::machine;
use serde::{Deserialize, Serialize};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _};
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::ports::{Clock, Entropy};
use steersman_domain::{Key, Kind, Time};
use steersman_http::auth::pki::{Identity, PkiError, lineage, names_issuer, validity, write_private};
use steersman_http::tunnel::TunnelKeys;
use steersman_http::{ClientError, JoinToken, RemoteClient, RemoteConfig, join_as_node, keep_renewed};

/// File with the node's certificate and identity.
pub(super) const CREDENTIALS_FILE: &str = "membership.json";

/// File with the last known servers, one address per line. The configured ones may be gone at the
/// next start.
pub(super) const SERVERS_FILE: &str = "servers";

/// File with the [`place`] for which the node has its registration.
const PLACE_FILE: &str = "place";

/// File with the range of the cluster's containers. A node needs it at its start, when no server may respond.
const CIDR_FILE: &str = "cluster-cidr";

/// Delay before a node asks again for a new registration, or for a certificate of the next authority.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Time for a server to refuse a stored certificate at the start. A node also starts without a
/// server, and learns of a revocation later.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The stored result of a join.
#[derive(Serialize, Deserialize)]
pub(super) struct NodeCredentials {
    node: String,
    authority: String,
    pub(super) certificate: String,
    key: String,
}

/// The result of a start.
pub(super) enum Admission {
    Accepted(RemoteConfig),
    /// The stored certificate is revoked for this reason, and no token has replaced it.
    Revoked(String),
}

/// Returns the error of a node whose certificate is revoked.
pub(super) fn revoked(server: &str, reason: &str) -> JoinError {
    let message = format!(
        "{reason}; this machine no longer runs pods. To join again, create a token (`steer token create`) and start \
            with --token; if another machine is using this name, also set a different --node-name"
    );
    JoinError::Client { server: server.to_owned(), source: ClientError::Refused(message) }
}

/// Returns why the server refuses the certificate of a node, if it does.
async fn refusal(config: &RemoteConfig, name: &str) -> Option<String> {
    let client = RemoteClient::new(config).ok()?;
    match tokio::time::timeout(CHECK_TIMEOUT, client.get(&Key::cluster(Kind::Node, name))).await {
        Ok(Err(ApiError::Unauthorized(reason))) => Some(reason),
        Ok(_) | Err(_) => None,
    }
}

/// Returns the stored certificate, or exchanges the token for a new one. A stored certificate of
/// another cluster or name is ignored.
pub(super) async fn load_or_join(
    options: &NodeOptions,
    data_dir: &DataDir,
    name: &str,
    now: Time,
) -> Result<Admission, JoinError> {
    let path = data_dir.path().join(CREDENTIALS_FILE);
    let mut refused = None;
    if let Ok(text) = std::fs::read_to_string(&path) {
        let stored: NodeCredentials = serde_json::from_str(&text).map_err(|_| corrupt(data_dir))?;
        // The settings of a node keep the token of its join, whose authority may have been replaced since.
        let is_same_cluster = |token: &JoinToken| lineage(&stored.authority).contains(&token.fingerprint);
        if stored.node == name && options.token.as_ref().is_none_or(is_same_cluster) {
            let (_, at) = validity(&stored.certificate).ok_or_else(|| corrupt(data_dir))?;
            if at <= now {
                return Err(JoinError::Expired { node: stored.node, path, at });
            }
            let identity = Identity { certificate: stored.certificate, key: stored.key };
            let server = with_stored_servers(&options.server, &data_dir.path().join(SERVERS_FILE));
            let config = RemoteConfig { server, authority: stored.authority, identity: Some(identity), token: None };
            refused = refusal(&config, name).await;
            if refused.is_none() {
                return Ok(Admission::Accepted(config));
            }
        }
    }
    let Some(token) = &options.token else {
        return refused.map(Admission::Revoked).ok_or_else(|| JoinError::NoToken { node: name.to_owned(), path });
    };
    let (config, cluster_cidr) = match (join_as_node(&options.server, token, name).await, refused) {
        (Ok(joined), _) => joined,
        (Err(error), Some(reason)) => return Ok(Admission::Revoked(format!("{reason}, and {error}"))),
        (Err(source), None) => return Err(JoinError::Client { server: options.server.clone(), source }),
    };
    if let Some(identity) = &config.identity {
        write_private(&data_dir.path().join(CIDR_FILE), &cluster_cidr.to_string())?;
        save_credentials(&path, name, &config.authority, identity)?;
        write_private(&data_dir.path().join(PLACE_FILE), &place(data_dir.path()))?;
    }
    Ok(Admission::Accepted(config))
}

/// Returns a text that differs in each copy of a directory. It has the boot, since clones of a
/// virtual machine differ in nothing else.
fn place(directory: &Path) -> String {
    let inode = std::fs::metadata(directory).map(|found| (found.dev(), found.ino()));
    format!("{} {:?}", machine::boot_id(), inode.unwrap_or_default())
}

/// Returns the name under which a node has joined with this directory.
pub(super) fn stored_name(data_dir: &DataDir) -> Option<String> {
    let text = std::fs::read_to_string(data_dir.path().join(CREDENTIALS_FILE)).ok()?;
    serde_json::from_str::<NodeCredentials>(&text).ok().map(|stored| stored.node)
}

/// Returns the range that the node has learnt when it joined. Earlier releases stored none, and had the default.
pub(super) fn stored_cluster_cidr(data_dir: &DataDir) -> Result<ClusterCidr, DataDirError> {
    let path = data_dir.path().join(CIDR_FILE);
    let read = match std::fs::read_to_string(&path) {
        Ok(text) => text.parse().map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(ClusterCidr::default()),
        Err(error) => Err(error),
    };
    read.map_err(|source| DataDirError::Io { path, source })
}

/// Stores the certificate and the identity of a node, and replaces older ones.
pub(super) fn save_credentials(path: &Path, node: &str, authority: &str, identity: &Identity) -> Result<(), PkiError> {
    let stored = NodeCredentials {
        node: node.to_owned(),
        authority: authority.to_owned(),
        certificate: identity.certificate.clone(),
        key: identity.key.clone(),
    };
    write_private(path, &serde_json::to_string(&stored).expect("strings always serialize"))
}

/// A node cannot get, store or use its next certificate.
#[derive(Debug, thiserror::Error)]
enum RenewalError {
    #[error(transparent)]
    Request(#[from] ApiError),
    #[error("the certificate was issued by a server in a different CA rotation stage")]
    OtherStage,
    #[error(transparent)]
    Keys(#[from] PkiError),
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// The task that renews the node's certificate.
pub(super) struct Renewal {
    pub(super) directory: PathBuf,
    pub(super) node: String,
    pub(super) config: RemoteConfig,
    pub(super) keys: Arc<TunnelKeys>,
    pub(super) expiries: CertificateExpiries,
}

impl Renewal {
    /// Stores a certificate with the trusted authorities, and then uses both.
    fn install(&self, client: &RemoteClient, authority: &str, identity: &Identity) -> Result<(), RenewalError> {
        save_credentials(&self.directory.join(CREDENTIALS_FILE), &self.node, authority, identity)?;
        self.expiries.put("node", &identity.certificate);
        self.keys.replace(authority, identity)?;
        Ok(client.show(authority, identity)?)
    }

    /// Installs other authorities with a new certificate, and returns that certificate.
    async fn adopt(&self, client: &RemoteClient, authority: &str) -> Result<String, RenewalError> {
        let identity = client.renew().await?;
        if !names_issuer(&identity.certificate, authority) {
            return Err(RenewalError::OtherStage);
        }
        self.install(client, authority, &identity)?;
        Ok(identity.certificate)
    }

    /// Renews the certificate when it is due, and in each stage of a replacement of the authority.
    ///
    /// A directory in a new place first gets a new registration, which ends that of its original.
    pub(super) async fn run(self, client: Arc<RemoteClient>, clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>) {
        // The released `keep_renewed` takes the error as text.
        let install = |identity: &Identity| {
            self.install(&client, &self.keys.authority(), identity).map_err(|error| error.to_string())
        };
        let mut certificate = self.config.identity.as_ref().map(|i| i.certificate.clone()).unwrap_or_default();
        let file = self.directory.join(PLACE_FILE);
        let here = place(&self.directory);
        if !std::fs::read_to_string(&file).is_ok_and(|stored| stored == here) {
            certificate = loop {
                match client.register_again(&install).await {
                    Ok(identity) => break identity.certificate,
                    Err(error) => tracing::debug!(%error, "failed to re-register the node"),
                }
                clock.sleep(RETRY_INTERVAL).await;
            };
            if let Err(error) = write_private(&file, &here) {
                tracing::warn!(%error, "the node will register again at its next start");
            }
        }
        loop {
            let former = self.keys.authority();
            let authority = tokio::select! {
                () = keep_renewed(&client, (&*clock, &*entropy), certificate.clone(), &install) => return,
                authority = client.next_authorities(&self.node, &*clock) => authority,
            };
            match self.adopt(&client, &authority).await {
                Ok(issued) => {
                    tracing::info!("this node is following a rotation of the cluster's certificate authority");
                    certificate = issued;
                    client.reconnect_after_switch(&former).await;
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot follow the rotation of the cluster's certificate authority");
                    clock.sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }
}

/// Returns these servers, and those stored in a file.
fn with_stored_servers(servers: &str, file: &Path) -> String {
    let stored = std::fs::read_to_string(file).unwrap_or_default();
    let configured = servers.split(',').map(|server| server.trim_end_matches('/'));
    let configured: Vec<&str> = configured.collect();
    let stored = stored.lines().filter(|server| !configured.contains(server));
    configured.iter().copied().chain(stored).collect::<Vec<_>>().join(",")
}

pub(super) fn corrupt(data_dir: &DataDir) -> JoinError {
    JoinError::Kept { path: data_dir.path().join(CREDENTIALS_FILE) }
}
