//! Serves Raft connections that arrive on a port shared with the API. Other servers select this listener by TLS server
//! name (SNI), and authenticate with a client certificate.

use crate::member::Member;
use crate::rpc::tls::{PeerKeys, serve_connection};
use parking_lot::Mutex;
use rustls::ServerConfig;
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::server::TlsStream;

/// Passes incoming connections to the Raft member.
#[derive(Debug)]
pub struct PeerListener {
    member: Member,
    tls: Mutex<Arc<ServerConfig>>,
    closed: watch::Sender<bool>,
}

impl PeerListener {
    pub(super) fn new(member: Member, keys: &PeerKeys) -> io::Result<Self> {
        let tls = Mutex::new(Arc::new(keys.server_config()?));
        Ok(PeerListener { member, tls, closed: watch::Sender::new(false) })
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

    /// Returns the TLS configuration for the next connection. It accepts only members.
    pub fn tls(&self) -> Arc<ServerConfig> {
        self.tls.lock().clone()
    }

    /// Serves a connection until either side closes it.
    pub async fn serve(&self, stream: TlsStream<TcpStream>) {
        let mut closed = self.closed.subscribe();
        tokio::select! {
            biased;
            _ = closed.wait_for(|closed| *closed) => {}
            // The peer sees the error on its side of the connection.
            _ended = serve_connection(stream, &self.member) => {}
        }
    }
}
