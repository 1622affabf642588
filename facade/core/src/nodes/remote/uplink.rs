//! Background tasks that connect a joined node to its server: logs, messages, metrics and the list
//! of servers.

use crate::functions::Switchboard;
use crate::nodes::local::processes::Mailboxes;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::meter::Meters;
use steersman_domain::ports::{Clock, Entropy};
use steersman_driver::api::logs::{LogRegistry, LogSource};
use steersman_driver::spawner::Task;
use steersman_driver::supervision::Supervisor;
use steersman_http::auth::pki::write_private;
use steersman_http::{PodNames, RemoteClient, Uplink};
use steersman_system::TokioSpawner;
use tokio::runtime::Handle;
use tokio::sync::watch;

/// Interval between requests for the list of servers.
const SERVER_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// The same with a single server, which waits that long for its agents before it leaves the cluster to a new one.
const SINGLE_SERVER_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Delay before the log connection is opened again after an error.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Interval between pushes of metrics, shorter than the usual scrape interval.
const METRICS_PUSH_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the loops that serve logs, push metrics and learn the servers. Each starts again after a panic.
pub(super) fn loops(
    supervisor: &Supervisor,
    client: &Arc<RemoteClient>,
    node: &str,
    logs: &Arc<LogRegistry>,
    meters: &Meters,
    servers_file: PathBuf,
) -> [Task; 3] {
    let serving = {
        let client = client.clone();
        let node = node.to_owned();
        let logs = logs.clone();
        supervisor.restarting("logs", move || Box::pin(serve_logs(client.clone(), node.clone(), logs.clone())))
    };
    let pushing = {
        let client = client.clone();
        let node = node.to_owned();
        let meters = meters.clone();
        supervisor.restarting("metrics", move || Box::pin(push_metrics(client.clone(), node.clone(), meters.clone())))
    };
    let client = client.clone();
    let polling =
        supervisor.restarting("servers", move || Box::pin(poll_servers(client.clone(), servers_file.clone())));
    [serving, pushing, polling]
}

/// Serves the log requests of the server. Reconnects after every error.
async fn serve_logs(client: Arc<RemoteClient>, node: String, logs: Arc<LogRegistry>) {
    loop {
        let source: Arc<dyn LogSource> = logs.clone();
        let error = client.serve_logs(&node, source).await;
        tracing::debug!(%error, "log connection lost, reconnecting");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Creates the mailboxes of the node's workers, and the task that connects them to workers
/// elsewhere.
pub(super) fn mailboxes(
    client: &Arc<RemoteClient>,
    node: &str,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
) -> (Mailboxes, Task) {
    let board = Switchboard::new(clock, entropy, Arc::new(TokioSpawner::new(Handle::current())));
    let open = Arc::new(watch::Sender::default());
    let uplink = Uplink::default();
    let workers = serve_workers(client.clone(), node.to_owned(), open.subscribe(), board.clone(), uplink.clone());
    (Mailboxes { board, remote: Some(Arc::new(uplink)), open: Some(open) }, Box::pin(workers))
}

/// Exchanges messages between the workers of this node and the server. Reconnects after every
/// error.
async fn serve_workers(
    client: Arc<RemoteClient>,
    node: String,
    open: watch::Receiver<PodNames>,
    board: Switchboard,
    uplink: Uplink,
) {
    loop {
        let error = client.serve_workers(&node, open.clone(), Arc::new(board.clone()), &uplink).await;
        tracing::debug!(%error, "worker connection lost, reconnecting");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Pushes the metrics of this node to the server at regular intervals. The server exports them with
/// its own.
async fn push_metrics(client: Arc<RemoteClient>, node: String, meters: Meters) {
    loop {
        if let Err(error) = client.deliver_metrics(&node, &meters.record()).await {
            tracing::debug!(%error, "pushing node metrics failed");
        }
        tokio::time::sleep(METRICS_PUSH_INTERVAL).await;
    }
}

/// Fetches the list of servers, and stores it for the next start.
async fn poll_servers(client: Arc<RemoteClient>, file: PathBuf) {
    let mut stored = Vec::new();
    loop {
        match client.learn_servers().await {
            Ok(servers) if servers != stored => match write_private(&file, &servers.join("\n")) {
                Ok(()) => stored = servers,
                Err(error) => tracing::warn!(%error, "cannot store the addresses of the servers"),
            },
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "cannot fetch the list of servers"),
        }
        tokio::time::sleep(if stored.len() > 1 { SERVER_POLL_INTERVAL } else { SINGLE_SERVER_POLL_INTERVAL }).await;
    }
}
