//! Start and shutdown of long-running commands: the ready line with the API address, a graceful
//! shutdown at the first signal, and an immediate one at the second.

use crate::BACKGROUND_ENV;
use crate::log_file::LogWriter;
use crate::{host_shutdown, notify};
use anyhow::Context as _;
use std::future::Future;
use std::io::IsTerminal as _;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use steersman_cli::out;
use steersman_core::domain::Pod;
use steersman_core::{Cluster, ClusterBuilder, GroupError, Query, StartError};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

/// The stop signals: Ctrl-C, SIGTERM, and the end of the terminal.
#[derive(Debug)]
pub struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
}

impl StopSignals {
    fn new() -> std::io::Result<Self> {
        let [interrupt, terminate, hangup] =
            [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()].map(signal);
        Ok(Self { interrupt: interrupt?, terminate: terminate?, hangup: hangup? })
    }

    /// Waits for the next signal. Cancel safe.
    pub async fn signalled(&mut self) {
        tokio::select! {
            biased;
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.hangup.recv() => {}
        }
    }
}

/// Runs a long-running command, with its log on standard error. `RUST_LOG` selects the log level,
/// by default warnings.
///
/// # Errors
/// When the command fails, or the runtime cannot be created.
pub fn block_on<T, F>(serve: impl FnOnce(StopSignals) -> F) -> anyhow::Result<T>
where
    F: Future<Output = anyhow::Result<T>>,
{
    init_log();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let result = runtime.block_on(async { Box::pin(serve(StopSignals::new()?)).await });
    // Blocked threads, such as a DNS lookup, must not delay the exit.
    runtime.shutdown_background();
    result
}

/// Sends the log to standard error.
pub fn init_log() {
    // An error means that a logger is already installed, which is sufficient.
    let _logs = tracing_subscriber::fmt()
        .with_max_level(Level::TRACE)
        .with_writer(log_writer())
        // Internal errors occur when standard error is broken. Reporting them there would end the
        // program.
        .log_internal_errors(false)
        .with_ansi(std::io::stderr().is_terminal())
        .finish()
        .with(log_filter(std::env::var("RUST_LOG").ok().as_deref()))
        .try_init();
}

fn log_writer() -> BoxMakeWriter {
    if std::env::var_os(BACKGROUND_ENV).is_some()
        && let Ok(writer) = LogWriter::start(std::io::stderr())
    {
        return BoxMakeWriter::new(Arc::new(writer));
    }
    BoxMakeWriter::new(std::io::stderr)
}

/// Parses the value of `RUST_LOG`: levels, also by target, as in `info,hyper=warn`. A value that is
/// missing or invalid means the default.
fn log_filter(value: Option<&str>) -> Targets {
    let directives = value.map(|value| value.split(',').map(str::trim).filter(|part| !part.is_empty()));
    let directives = directives.map(|parts| parts.collect::<Vec<_>>().join(","));
    let chosen = directives.and_then(|text| if text.is_empty() { "error" } else { &text }.parse().ok());
    chosen.unwrap_or_else(|| {
        let quiet = Targets::new().with_default(Level::WARN).with_target("openraft", Level::ERROR);
        quiet.with_target("steersman::events", Level::INFO)
    })
}

/// Starts a cluster and prints the ready line. Returns `None` if a stop signal comes first.
///
/// # Errors
/// When the cluster cannot start.
pub async fn start(builder: ClusterBuilder, stop: &mut StopSignals) -> anyhow::Result<Option<Cluster>> {
    let cluster = tokio::select! {
        biased;
        () = stop.signalled() => return Ok(None),
        cluster = builder.start() => cluster?,
    };
    let url = cluster.url().context("the cluster has no API listener")?;
    let kubeconfig = cluster.kubeconfig_path().context("no kubeconfig was written")?;
    let ready = format!("ready: {url} kubeconfig: {}", kubeconfig.display());
    if let Err(error) = out::println(ready) {
        out::eprintln(format!("cannot write to standard output ({error:#}): the cluster keeps running"));
    }
    Ok(Some(cluster))
}

/// Waits for a stop signal, or until this server is removed from the cluster.
///
/// # Errors
/// When the server was removed.
pub async fn wait_for_stop(cluster: &Cluster, stop: &mut StopSignals) -> anyhow::Result<()> {
    tokio::select! {
        biased;
        () = stop.signalled() => Ok(()),
        () = cluster.removed() => Err(cluster.removal_reason().into()),
    }
}

/// Returns whether an error says that this server was removed from its cluster.
pub fn is_removal(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(StartError::Group(GroupError::Dismissed)))
}

/// What happens to the pods when the command stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PodShutdown {
    /// They end within their grace period, and the next start runs them again.
    Terminate,
    /// They keep running, and the next start adopts them.
    Leave,
}

impl PodShutdown {
    /// Returns `Terminate` if the host shuts down, since no pod outlives that. Otherwise returns `self`.
    pub async fn for_this_stop(self) -> Self {
        if self == PodShutdown::Leave && host_shutdown::has_begun().await { PodShutdown::Terminate } else { self }
    }

    /// Prints what the shutdown does to the pods. `running` is empty if they are unknown.
    pub fn announce(self, running: &[Arc<Pod>]) {
        notify::stopping(self);
        if self == PodShutdown::Leave {
            return out::eprintln(
                "stopping; pods keep running: the next start will adopt them, or run `steer down` to stop them",
            );
        }
        let pods = match running.iter().map(|pod| pod.grace_seconds()).max() {
            Some(grace) if running.len() == 1 => format!(" 1 pod (up to {grace}s)"),
            Some(grace) => format!(" {} pods (up to {grace}s)", running.len()),
            None => String::new(),
        };
        let hint = if std::io::stderr().is_terminal() { "; a second Ctrl-C stops immediately" } else { "" };
        out::eprintln(format!("stopping{pods}{hint}"));
    }
}

/// Returns the pods that end with this process, or none if they cannot be listed at once: a server
/// without a quorum must not delay its shutdown for a message.
async fn local_pods(cluster: &Cluster) -> Vec<Arc<Pod>> {
    let listed = tokio::time::timeout(Duration::from_millis(500), cluster.list::<Pod>(&Query::all())).await;
    let Ok(Ok(mut pods)) = listed else { return Vec::new() };
    pods.retain(|pod| !pod.is_terminal() && cluster.local_nodes().any(|node| node == pod.spec.node_name));
    pods
}

/// Stops a cluster gracefully. A second signal skips the grace period, and a third one exits
/// without waiting.
pub async fn shut_down(cluster: Cluster, stop: &mut StopSignals, pods: PodShutdown) {
    let pods = pods.for_this_stop().await;
    pods.announce(&local_pods(&cluster).await);
    match pods {
        PodShutdown::Terminate => stop_with_signals(stop, async |force| cluster.stop_or_kill(force).await).await,
        PodShutdown::Leave => {
            tokio::select! {
                biased;
                () = cluster.leave() => {}
                // Dropping the cluster leaves the pods running as well.
                () = stop.signalled() => {}
            }
        }
    }
}

/// Runs a shutdown that can be accelerated: the next signal resolves its future, and the one after
/// that abandons it.
pub async fn stop_with_signals(
    stop: &mut StopSignals,
    shutdown: impl AsyncFnOnce(Pin<Box<dyn Future<Output = ()> + Send>>),
) {
    let _extensions = notify::extend_stop_timeout();
    let (force, forced) = tokio::sync::oneshot::channel::<()>();
    let more_signals = async {
        stop.signalled().await;
        // The receiver is gone if the cluster has just stopped.
        let _sent = force.send(());
        stop.signalled().await;
    };
    let stopped = shutdown(Box::pin(async { drop(forced.await) }));
    tokio::select! {
        biased;
        () = stopped => {}
        () = more_signals => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_filter_follows_rust_log() {
        let shows = |value, target, level| log_filter(value).would_enable(target, &level);
        assert!(shows(None, "steersman::events", Level::INFO));
        assert!(!shows(None, "steersman", Level::INFO) && !shows(None, "openraft::core", Level::WARN));
        assert!(shows(Some("info, hyper=warn,"), "steersman", Level::INFO));
        assert!(!shows(Some("info, hyper=warn,"), "hyper::proto", Level::INFO));
        assert!(!shows(Some(""), "steersman", Level::WARN) && shows(Some(""), "steersman", Level::ERROR));
        assert!(shows(Some("=="), "steersman", Level::WARN), "an invalid value means the default");
    }
}
