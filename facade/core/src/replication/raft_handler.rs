//! Raft connections on the port of the API. Other servers select this handler by TLS server name
//! (SNI) and authenticate with a client certificate.

use parking_lot::Mutex;
use rustls::ServerConfig;
use std::io;
use std::sync::Arc;
use steersman_http::serve;
use steersman_raft::{Member, PeerKeys, serve_connection};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::server::TlsStream;

/// The handler that connects incoming streams to the Raft member.
pub(super) struct RaftHandler {
    member: Member,
    tls: Mutex<Arc<ServerConfig>>,
    closed: watch::Sender<bool>,
}

impl RaftHandler {
    pub(super) fn new(member: Member, keys: &PeerKeys) -> io::Result<Self> {
        let tls = Mutex::new(Arc::new(keys.server_config()?));
        Ok(RaftHandler { member, tls, closed: watch::Sender::new(false) })
    }

    /// Uses other keys for new connections.
    pub(super) fn renew(&self, keys: &PeerKeys) -> io::Result<()> {
        *self.tls.lock() = Arc::new(keys.server_config()?);
        Ok(())
    }

    /// Closes all connections and rejects new ones, or accepts connections again.
    pub(super) fn set_closed(&self, closed: bool) {
        self.closed.send_replace(closed);
    }

    pub(super) fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }
}

#[async_trait::async_trait]
impl serve::SniHandler for RaftHandler {
    fn is_called(&self, name: &str) -> bool {
        PeerKeys::is_name(name)
    }

    fn tls(&self) -> Arc<ServerConfig> {
        self.tls.lock().clone()
    }

    async fn talk(&self, stream: TlsStream<TcpStream>) {
        let mut closed = self.closed.subscribe();
        tokio::select! {
            biased;
            _ = closed.wait_for(|closed| *closed) => {}
            // The peer sees the error on its side of the connection.
            _ended = serve_connection(stream, &self.member) => {}
        }
    }
}
