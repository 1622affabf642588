//! Connections that carry the packets of pods. They use the port and the certificates of tunnels, with a
//! protocol name of their own.

use super::keys::TunnelKeys;
use crate::auth::pki;
use std::pin::Pin;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_rustls::TlsStream;
use x509_parser::extensions::GeneralName;

pub(super) const PROTOCOL: &[u8] = b"steersman-packets/1";

/// A socket below TLS, which by itself reads only 4 KiB at a time.
pub(super) type Buffered = BufReader<TcpStream>;

pub(super) fn buffered(socket: TcpStream) -> Buffered {
    BufReader::with_capacity(64 * 1024, socket)
}

/// A connection to another host, whichever side has opened it.
#[non_exhaustive]
pub struct Link {
    /// The nodes that the certificate of that host names.
    pub nodes: Vec<String>,
    /// The connection.
    pub stream: TlsStream<Buffered>,
    /// Resolves with the reason once that certificate is revoked.
    pub revoked: Pin<Box<dyn Future<Output = String> + Send>>,
}

impl std::fmt::Debug for Link {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Link").field("nodes", &self.nodes).finish_non_exhaustive()
    }
}

fn nodes_of(certificate: &[u8]) -> Option<Vec<String>> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let suffix = pki::node_dns_name("");
    let node = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => name.strip_suffix(&suffix).map(str::to_owned),
        _ => None,
    };
    Some(certificate.subject_alternative_name().ok()??.value.general_names.iter().filter_map(node).collect())
}

impl TunnelKeys {
    pub(super) fn link(&self, stream: TlsStream<Buffered>) -> Link {
        let (socket, tls) = stream.get_ref();
        // A loss delays every connection of the link, and BBR recovers from it best. The host may not allow it.
        #[cfg(target_os = "linux")]
        let _ = socket2::SockRef::from(socket.get_ref()).set_tcp_congestion(b"bbr");
        #[cfg(not(target_os = "linux"))]
        let _ = socket;
        let nodes = tls.peer_certificates().and_then(|chain| nodes_of(chain.first()?)).unwrap_or_default();
        let revoked = Box::pin(self.revocations.of_peer(tls));
        Link { nodes, stream, revoked }
    }

    /// Passes the links that other nodes open to a channel. Without one, they are closed.
    pub fn accept_links(&self, links: mpsc::Sender<Link>) {
        self.links.get_or_init(|| links);
    }
}
