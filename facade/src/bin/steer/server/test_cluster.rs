//! `steer test-cluster`: an isolated cluster in memory, for the tests of other programs.

mod detached;

use crate::server::parent::Parent;
use anyhow::Context as _;
use clap::{ArgGroup, Args};
use rustix::process::{Pid, Signal, kill_process};
use std::cell::Cell;
use std::ffi::OsString;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, ExitCode};
use std::time::Duration;
use steersman::domain::{Node, Service, ServiceAccount};
use steersman::{Cluster, ClusterBuilder, KubernetesVersion, Retention, Snapshot};
use steersman_cli::out;
use steersman_serving::stop::{self, StopSignals};

/// Maximum wait for the initial objects. Only an overloaded machine needs more than milliseconds.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// The arguments of `test-cluster`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("background").args(["detach", "stop"]).conflicts_with("command")))]
pub(crate) struct TestCluster {
    /// Number of simulated nodes. Their pods become ready without running anything
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(..=1000))]
    nodes: u16,
    /// Also simulate pods whose RuntimeClass uses this handler; can be repeated
    #[arg(long, value_name = "NAME", conflicts_with = "api_only")]
    runtime_handler: Vec<String>,
    /// Run only the API server, as envtest does: no nodes, controllers or garbage collection
    #[arg(long, conflicts_with = "nodes")]
    api_only: bool,
    /// Kubernetes API version to serve, such as 1.35. Default: the latest
    #[arg(long, value_name = "VERSION")]
    kubernetes_version: Option<KubernetesVersion>,
    /// Print the kubeconfig and return, leaving the cluster running in the background even after the parent process
    /// exits
    #[arg(long)]
    detach: bool,
    /// Stop a cluster that was started with `--detach`
    #[arg(long, conflicts_with_all = ["nodes", "runtime_handler", "api_only", "kubernetes_version"])]
    stop: bool,
    /// Cluster name for `--detach` and `--stop`, so that one user can run several clusters. Default: `default`
    #[arg(long, value_name = "NAME", requires = "background", value_parser = detached::name)]
    name: Option<String>,
    /// Run this command with KUBECONFIG set, and exit with its status. If you omit the command, the kubeconfig is
    /// printed and the cluster runs until its parent process exits
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// Returns a builder with the settings in which a test cluster follows Kubernetes more closely than
/// other clusters do.
pub(crate) fn like_kubernetes() -> ClusterBuilder {
    // The interval at which kube-apiserver compacts its history.
    let retention = Retention { time: Duration::from_secs(300), ..Retention::default() };
    Cluster::builder().token_volumes_in_specs().strict_api().retention(retention)
}

impl TestCluster {
    /// Starts the cluster, and waits for the objects that tests expect.
    async fn start(&self) -> anyhow::Result<Cluster> {
        let builder = like_kubernetes().listen((Ipv4Addr::LOCALHOST, 0).into());
        let builder = builder.kubernetes_version(self.kubernetes_version.unwrap_or_default());
        let builder = match self.api_only {
            true => builder.api_server_only().without_service_account_admission(),
            false => builder.nodes(0).simulated_nodes(self.nodes).default_runtime("simulated"),
        };
        let handlers = self.runtime_handler.iter().map(|name| &*name.clone().leak());
        let cluster = handlers.fold(builder, ClusterBuilder::simulated_handler).start().await?;
        if !self.api_only {
            // Simulated nodes provide its volumes without a data directory.
            cluster.api().ensure_storage_class().await?;
        }
        let is_ready = |snapshot: &Snapshot| {
            let has_nodes = snapshot.all::<Node>().filter(|node| node.is_ready()).count() >= usize::from(self.nodes);
            let has_account = snapshot.get::<ServiceAccount>("default", "default").is_some();
            snapshot.get::<Service>("default", "kubernetes").is_some() && (self.api_only || has_nodes && has_account)
        };
        cluster.until("the initial objects exist", READY_TIMEOUT, is_ready).await?;
        Ok(cluster)
    }
}

/// Runs a test cluster. It has nothing to save, so it stops at once.
///
/// # Errors
/// When the cluster or the command cannot start.
pub(crate) fn run(options: &TestCluster) -> anyhow::Result<ExitCode> {
    let name = options.name.as_deref().unwrap_or(detached::DEFAULT_NAME);
    if options.detach {
        return detached::run(options, name).map(|()| ExitCode::SUCCESS);
    }
    if options.stop {
        return steersman_cli::run_client(detached::stop(name)).map(|()| ExitCode::SUCCESS);
    }
    let parent = Parent::current();
    let code = &Cell::new(ExitCode::SUCCESS);
    stop::block_on(async move |mut stop| {
        let cluster = options.start().await?;
        let kubeconfig = cluster.kubeconfig().context("the cluster has no API listener")?;
        if let Some((program, args)) = options.command.split_first() {
            code.set(run_command(Command::new(program).args(args), kubeconfig, parent, &mut stop).await?);
        } else {
            print_and_close(kubeconfig)?;
            parent.ended_or_signalled(&mut stop).await;
        }
        Ok(())
    })?;
    Ok(code.get())
}

/// Prints the kubeconfig and closes standard output, so that the parent can read it to its end.
fn print_and_close(kubeconfig: &str) -> anyhow::Result<()> {
    out::print(kubeconfig)?;
    std::io::stdout().flush()?;
    let null = std::fs::File::options().write(true).open("/dev/null").context("cannot open /dev/null")?;
    rustix::stdio::dup2_stdout(&null).context("cannot close standard output")
}

/// Runs a command against the cluster and returns its exit code. A stop signal, or the end of the
/// parent, sends it SIGTERM; a further signal kills it.
async fn run_command(
    command: &mut Command,
    kubeconfig: &str,
    parent: Parent,
    stop: &mut StopSignals,
) -> anyhow::Result<ExitCode> {
    let mut file = tempfile::NamedTempFile::with_prefix("kubeconfig-").context("cannot create the kubeconfig")?;
    file.write_all(kubeconfig.as_bytes()).context("cannot write the kubeconfig")?;
    let program = command.get_program().display().to_string();
    let mut child = command.env("KUBECONFIG", file.path()).spawn().with_context(|| format!("cannot run {program}"))?;
    let pid = Pid::from_child(&child);
    let forward_signals = async {
        parent.ended_or_signalled(stop).await;
        // An error means that the command has just ended.
        let _sent = kill_process(pid, Signal::TERM);
        stop.signalled().await;
        let _sent = kill_process(pid, Signal::KILL);
        std::future::pending().await
    };
    let status = tokio::select! {
        biased;
        status = tokio::task::spawn_blocking(move || child.wait()) => status??,
        status = forward_signals => status,
    };
    // As shells report a signal.
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    Ok(code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from))
}
