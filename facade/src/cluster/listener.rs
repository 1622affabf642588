//! The listener of a cluster's API. It is bound before everything else, since other servers may
//! have to reach this one for it to start.

use super::StartError;
use crate::live::spawn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use steersman_http::ApiService;
use steersman_http::serve::{SniRouter, serve};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Time that open requests have to finish at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The socket that serves the API and the other servers. Dropping it closes all connections.
pub(super) struct ApiListener {
    pub(super) address: SocketAddr,
    pub(super) router: Arc<SniRouter<ApiService>>,
    stop: watch::Sender<bool>,
    server: JoinHandle<()>,
}

impl ApiListener {
    pub(super) async fn open(address: SocketAddr) -> Result<Self, StartError> {
        let failed = |source| StartError::Listen { address, source };
        let listener = TcpListener::bind(address).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let (stop, mut stopped) = watch::channel(false);
        let router = Arc::<SniRouter<ApiService>>::default();
        let server = spawn(serve(listener, router.clone(), async move {
            // A closed channel means that the cluster was dropped.
            let _closed = stopped.wait_for(|stop| *stop).await;
        }));
        Ok(ApiListener { address, router, stop, server })
    }

    /// Stops accepting connections, and waits up to [`SHUTDOWN_TIMEOUT`] for open requests.
    pub(super) async fn close(&mut self) {
        self.stop.send_replace(true);
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, &mut self.server).await.is_err() {
            self.server.abort();
        }
    }
}

impl Drop for ApiListener {
    fn drop(&mut self) {
        self.server.abort();
    }
}
