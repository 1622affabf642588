//! Listener of the dashboard: connections with or without TLS, with limits on their number and on
//! handshake time.

use crate::input::body_from;
use crate::site::Site;
use crate::tls::Tls;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use steersman_network::http_server::{self, Handler, Settings, TlsSource};
use tokio::net::TcpListener;

/// Maximum open connections. A browser opens six, and a server has tens of users at a time.
const MAX_CONNECTIONS: usize = 500;
/// Timeout for a TLS handshake, and for the headers of a request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves the dashboard. Cancelling ends all connections.
pub async fn serve(listener: TcpListener, site: Site, tls: Option<Tls>) {
    let mut settings = Settings::default();
    settings.max_connections = MAX_CONNECTIONS;
    settings.header_timeout = HEADER_TIMEOUT;
    settings.http2_and_upgrades = true;
    settings.tls = tls.map(|tls| Arc::new(tls) as Arc<dyn TlsSource>);
    let handler = Handler::new(site, |site, request| async move { site.respond(request.map(body_from)).await });
    http_server::serve(listener, settings, handler, pending()).await;
}
