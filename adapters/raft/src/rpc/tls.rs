//! Transport between members over TCP: mutual TLS with a CA that signs only members, and one
//! request at a time per connection. Concurrent requests use separate connections, so heartbeats
//! never wait for a slow one. The host issues the certificates.

mod pool;

use crate::member::Member;
use crate::rpc::errors::{NOT_A_MEMBER, Unreachable};
use crate::rpc::network::Peers;
use crate::types::{MemberId, Peer};
use parking_lot::Mutex;
use pool::Pool;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_rustls::client::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Maximum message size in bytes: far above a snapshot frame, and above any batch of entries that
/// fits in memory.
const MAX_MESSAGE_BYTES: usize = 256 << 20;
/// Maximum incoming connections: more than a cluster of any size needs.
const MAX_CONNECTIONS: usize = 256;
/// Timeout for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// TLS credentials of a member and the CA that it trusts, as PEM.
#[derive(Clone)]
pub struct PeerKeys {
    /// CA that signs only members, or two while one replaces the other.
    pub authority: String,
    /// Certificate of this member for server and client authentication, with the DNS name from
    /// [`PeerKeys::name`].
    pub certificate: String,
    /// Private key of the certificate.
    pub key: String,
}

impl std::fmt::Debug for PeerKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PeerKeys").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

fn invalid(error: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, format!("this member's TLS keys are invalid: {error}"))
}

impl PeerKeys {
    /// Returns the DNS name in a member's certificate.
    pub fn name(id: MemberId) -> String {
        format!("member-{id}.steersman.internal")
    }

    /// Returns whether a DNS name belongs to a member.
    pub fn is_name(name: &str) -> bool {
        name.starts_with("member-") && name.ends_with(".steersman.internal")
    }

    /// Returns the TLS server configuration, which accepts only members.
    ///
    /// # Errors
    /// If the keys are invalid.
    pub fn server_config(&self) -> io::Result<ServerConfig> {
        self.configs().map(|(server, _)| server)
    }

    fn connector(&self) -> io::Result<TlsConnector> {
        self.configs().map(|(_, client)| TlsConnector::from(Arc::new(client)))
    }

    fn configs(&self) -> io::Result<(ServerConfig, ClientConfig)> {
        let mut roots = RootCertStore::empty();
        for authority in CertificateDer::pem_slice_iter(self.authority.as_bytes()) {
            roots.add(authority.map_err(invalid)?).map_err(invalid)?;
        }
        let roots = Arc::new(roots);
        let chain = CertificateDer::pem_slice_iter(self.certificate.as_bytes()).collect::<Result<Vec<_>, _>>();
        let chain = chain.map_err(invalid)?;
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes()).map_err(invalid)?;
        #[allow(deprecated, reason = "rustls 0.23.48 deprecates ring for its lack of post-quantum algorithms")]
        let provider = rustls::crypto::CryptoProvider::get_default()
            .cloned()
            .unwrap_or_else(|| Arc::new(rustls::crypto::ring::default_provider()));
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build();
        let server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(invalid)?
            .with_client_cert_verifier(verifier.map_err(invalid)?)
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(invalid)?;
        let client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(invalid)?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)
            .map_err(invalid)?;
        Ok((server, client))
    }
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    let length = u32::try_from(message.len()).map_err(|_| io::Error::other("the message is too long"))?;
    stream.write_all(&length.to_be_bytes()).await?;
    stream.write_all(message).await?;
    stream.flush().await
}

/// Receives the next message. Returns an error if the connection closes within it, or if it exceeds
/// the size limit.
async fn receive(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = usize::try_from(stream.read_u32().await?).unwrap_or(usize::MAX);
    if length > MAX_MESSAGE_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("a message of {length} bytes is too long")));
    }
    // Grows as data arrives, so that a peer cannot allocate memory by announcing a length.
    let mut message = Vec::new();
    stream.take(length as u64).read_to_end(&mut message).await?;
    if message.len() < length { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(message) }
}

type Connection = TlsStream<TcpStream>;
/// Idle connections by member and address.
type Pools = BTreeMap<(MemberId, String), Arc<Pool<Connection>>>;

/// TLS connections to other members, whose [`Peer::address`] is `HOST:PORT` or `https://HOST:PORT`.
pub struct TlsPeers {
    connector: Mutex<TlsConnector>,
    pools: Mutex<Pools>,
}

impl std::fmt::Debug for TlsPeers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsPeers").finish_non_exhaustive()
    }
}

impl TlsPeers {
    /// Creates the transport for a member with these keys.
    ///
    /// # Errors
    /// If the keys are invalid.
    pub fn new(keys: &PeerKeys) -> io::Result<Self> {
        Ok(TlsPeers { connector: Mutex::new(keys.connector()?), pools: Mutex::default() })
    }

    /// Uses other keys for new connections. Open connections stay.
    ///
    /// # Errors
    /// If the keys are invalid. The old ones then stay in use.
    pub fn renew(&self, keys: &PeerKeys) -> io::Result<()> {
        *self.connector.lock() = keys.connector()?;
        Ok(())
    }

    async fn exchange(&self, to: MemberId, address: &str, request: Vec<u8>) -> io::Result<Vec<u8>> {
        let pool = self.pools.lock().entry((to, address.to_owned())).or_default().clone();
        let request = Arc::new(request);
        let round_trip = async |mut stream: Connection| {
            let request = request.clone();
            let work = async move {
                send(&mut stream, &request).await?;
                receive(&mut stream).await.map(|response| (stream, response))
            };
            let (stream, response) = pool.run(Box::pin(work)).await?;
            pool.put(stream);
            Ok(response)
        };
        // An idle connection may have been closed, so the request is retried on a new one. Members
        // tolerate duplicates.
        if let Some(stream) = pool.take()
            && let Ok(response) = round_trip(stream).await
        {
            return Ok(response);
        }
        let connecting = connect(self.connector.lock().clone(), to, address.to_owned());
        let (stream, ()) = pool.run(Box::pin(async { Ok((connecting.await?, ())) })).await?;
        round_trip(stream).await
    }
}

async fn connect(connector: TlsConnector, to: MemberId, address: String) -> io::Result<Connection> {
    let stream = TcpStream::connect(address.trim_start_matches("https://")).await?;
    stream.set_nodelay(true)?;
    let name = ServerName::try_from(PeerKeys::name(to)).map_err(invalid)?;
    connector.connect(name, stream).await.map_err(|error| {
        match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(cause)) if !is_about_dates(cause) => {
                io::Error::other(format!("{NOT_A_MEMBER} ({error})"))
            }
            _ => error,
        }
    })
}

/// A wrong clock makes a member's certificate invalid too.
fn is_about_dates(error: &CertificateError) -> bool {
    matches!(
        error,
        CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. }
    )
}

#[async_trait::async_trait]
impl Peers for TlsPeers {
    async fn call(&self, to: MemberId, peer: &Peer, request: Vec<u8>) -> Result<Vec<u8>, Unreachable> {
        let response = self.exchange(to, &peer.address, request).await;
        response.map_err(|error| Unreachable(format!("member {to} ({}) at {}: {error}", peer.name, peer.address)))
    }
}

/// Serves requests of other members until the future is dropped. Clients without a certificate of
/// the CA are rejected.
///
/// # Errors
/// If the keys are invalid, or the listener fails.
pub async fn serve(listener: TcpListener, member: Member, keys: &PeerKeys) -> io::Result<()> {
    let (server, _) = keys.configs()?;
    let acceptor = TlsAcceptor::from(Arc::new(server));
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let mut connections = JoinSet::new();
    loop {
        let permit = permits.clone().acquire_owned().await.map_err(io::Error::other)?;
        let (stream, _) = listener.accept().await?;
        // Removes finished connections.
        while connections.try_join_next().is_some() {}
        let acceptor = acceptor.clone();
        let member = member.clone();
        connections.spawn(async move {
            let _permit = permit;
            // An error closes the connection, and the client handles it.
            let _ignored = accept_connection(acceptor, stream, member).await;
        });
    }
}

async fn accept_connection(acceptor: TlsAcceptor, stream: TcpStream, member: Member) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await??;
    serve_connection(stream, &member).await
}

/// Serves the requests of an authenticated member until it closes the connection.
///
/// # Errors
/// The error that ended the connection.
pub async fn serve_connection(mut stream: impl AsyncRead + AsyncWrite + Unpin, member: &Member) -> io::Result<()> {
    loop {
        let request = receive(&mut stream).await?;
        let response = member.handle_rpc(&request).await;
        send(&mut stream, &response).await?;
    }
}

#[cfg(test)]
mod tests;
