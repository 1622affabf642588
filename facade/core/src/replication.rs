//! Connects the Raft adapter to the HTTP adapter, which issues the certificates, sends the join request and owns the
//! port that the servers talk through.

use crate::error::StartError;
use rustls::ServerConfig;
use std::path::Path;
use std::sync::Arc;
use steersman_http::auth::pki::Authority;
use steersman_http::serve::{SniHandler, SniRouter};
use steersman_http::{ApiService, JoinToken, join_servers};
use steersman_raft::{Group, GroupError, Listen, MemberId, PeerKeys, PeerListener, member_dir};
use steersman_store::KeyRing;
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

/// Issues the certificate that a server presents to the others.
pub(crate) fn issue_certificate(path: &Path, id: MemberId) -> Result<PeerKeys, StartError> {
    let authority = Authority::open(&member_dir::ensure_peers_dir(path)?)?;
    let issued = authority.both_ways(&PeerKeys::name(id))?;
    Ok(PeerKeys { authority: authority.certificate().to_owned(), certificate: issued.certificate, key: issued.key })
}

/// Replaces the certificate that this server presents to the others, and returns the new one as PEM.
pub(crate) fn renew_certificate(group: &Group) -> Result<String, StartError> {
    let peer_keys = issue_certificate(group.path(), group.member().id())?;
    group.renew_keys(&peer_keys)?;
    Ok(peer_keys.certificate)
}

/// Prepares a new data directory for a server that joins others, by fetching the CAs and keys that all servers share. A
/// server that has joined before needs no token.
///
/// # Errors
/// Fails if the directory belongs to another cluster, or if the others reject the server. The directory stays unchanged.
pub(crate) async fn join(
    path: &Path,
    server: &str,
    token: Option<&JoinToken>,
    name: &str,
    keys: &KeyRing,
) -> Result<(), StartError> {
    if !member_dir::needs_join(path, keys).await? {
        return Ok(());
    }
    let token = token.ok_or(GroupError::NoToken)?;
    let joined = join_servers(server, token, name).await;
    let (id, bundle) =
        joined.map_err(|error| GroupError::Join { server: server.to_owned(), source: Box::new(error) })?;
    Ok(member_dir::save_join(path, id, bundle)?)
}

/// Returns the callback that makes the API's port accept Raft connections.
pub(crate) fn listen_on(router: Arc<SniRouter<ApiService>>) -> Listen {
    Box::new(move |listener: Arc<PeerListener>| router.register(Arc::new(RaftHandler(listener))))
}

/// Handles the connections whose TLS server name is that of a Raft member.
struct RaftHandler(Arc<PeerListener>);

#[async_trait::async_trait]
impl SniHandler for RaftHandler {
    fn is_called(&self, name: &str) -> bool {
        PeerKeys::is_name(name)
    }

    fn tls(&self) -> Arc<ServerConfig> {
        self.0.tls()
    }

    async fn talk(&self, stream: TlsStream<TcpStream>) {
        self.0.serve(stream).await;
    }
}
