//! `steer up`: runs a whole cluster in this process.

pub(crate) mod background;
pub(crate) mod check;
pub(crate) mod follow;
pub(crate) mod progress;
mod state;

use crate::client::{Api, ClientFlags};
use crate::config::{DashboardAddress, REBALANCE_AFTER};
use crate::stop::PodShutdown;
use crate::{apply, dashboard, files, local, notify, out, stop, token_file};
use anyhow::Context as _;
use clap::Args;
use follow::{FollowOptions, Source};
use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman::domain::cron::CronError;
use steersman::functions::{Registry, workers};
use steersman::http::{InvalidToken, JoinToken};
use steersman::{
    Autoscaling, Backups, Cluster, ClusterBuilder, Healing, Leftovers, Metrics, Provisioner, Rebalancing,
    RecoveryRules, Retention, Storage,
};

/// The arguments of `up`.
#[derive(Debug, Args)]
pub(crate) struct Up {
    /// Manifest file, directory, or `-` for standard input to apply; can be repeated
    #[arg(short, long = "filename", value_name = "FILE|DIR|-")]
    files: Vec<PathBuf>,
    /// Number of nodes on this machine. The first runs inside `steer`, the others as
    /// `--provisioner` says
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(0..=32))]
    nodes: u16,
    /// How additional nodes run: `processes`, one supervised process each, or `none`, inside this
    /// process
    #[arg(long, value_name = "NAME", default_value = "processes", value_parser = ["processes", "none"])]
    provisioner: String,
    /// Give up on a node and move its pods after this many failed restarts in a row
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(0..=100))]
    node_restarts: u32,
    /// Number of additional simulated nodes, for pods with the runtime `simulated`
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u16).range(0..=10_000))]
    simulated_nodes: u16,
    /// Print `all ready` once all workloads are ready (jobs: complete), and exit with an error if
    /// one cannot become ready
    #[arg(long)]
    wait: bool,
    /// Exit if a manifest is rejected. Default: print the error and continue without it. `--wait`
    /// implies this
    #[arg(long)]
    strict: bool,
    /// Leave pods running when the cluster stops; the next start adopts them, `steer down` ends
    /// them
    #[arg(long)]
    leave_pods: bool,
    /// Run in the background: return when the cluster is ready. `steer down` stops it
    #[arg(long)]
    detach: bool,
    /// Runtimes of these nodes, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',', default_values = ["process", "task"],
          value_parser = ["process", "task"])]
    runtimes: Vec<String>,
    /// Source of pod usage metrics
    #[arg(long, value_name = "SOURCE", default_value = "runtimes", value_parser = METRICS_SOURCES)]
    metrics_source: String,
    /// Maximum number of pods per node
    #[arg(long, value_name = "N", default_value_t = MAX_PODS, value_parser = clap::value_parser!(u16).range(1..=254))]
    max_pods: u16,
    /// Port on the host's address for traffic from other nodes to pods; 0 picks a free one
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    tunnel_port: u16,
    /// Name of the first node, and prefix of the other names. Default: the host name
    #[arg(long, value_name = "NAME")]
    node_name: Option<String>,
    #[command(flatten)]
    serve: Serve,
}

/// Storage and network options of a server.
#[derive(Debug, Args)]
pub(crate) struct Serve {
    /// Settings file. Default: ~/.config/steersman/steersman.toml, then
    /// /etc/steersman/steersman.toml, if one exists
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Data directory. Default: $XDG_STATE_HOME/steersman
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Store for objects: `raft` (in the data directory, replicated to servers that join),
    /// `sqlite:PATH`, `postgres://USER:PASSWORD@HOST/DATABASE` or `memory`. Default: `raft`
    #[arg(long, value_name = "STORE", hide_env_values = true)]
    store: Option<Storage>,
    /// Join the cluster of this server, given as https://HOST:PORT, and replicate its store; needs
    /// a new data directory
    #[arg(long, value_name = "URL")]
    join: Option<String>,
    /// Join token from `steer cluster add`; needed only the first time
    #[arg(long, value_name = "TOKEN", hide_env_values = true, value_parser = join_token)]
    token: Option<JoinToken>,
    /// Name of this server in the cluster. Default: HOST:PORT
    #[arg(long, value_name = "NAME")]
    server_name: Option<String>,
    /// Key file for the encryption of Secrets. Default: `encryption.keys` in the data directory,
    /// created at the first start
    #[arg(long, value_name = "FILE")]
    encryption_keys: Option<PathBuf>,
    /// Address of the API, as IP:PORT
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:6443", value_parser = crate::config::listen_address)]
    listen: SocketAddr,
    /// Address of the dashboard, or `off`. Default: 127.0.0.1:6480, or a free port if that is in
    /// use. Any address other than loopback uses TLS
    #[arg(long, value_name = "ADDR")]
    dashboard: Option<DashboardAddress>,
    /// IP address that other hosts use for this server. Default: that of `--listen`, or of the
    /// default route
    #[arg(long, value_name = "IP")]
    advertise_address: Option<IpAddr>,
    /// Runtime of pods without `runtimeClassName`. `process` runs their commands on this host,
    /// whatever the image. Default: pods without an image run as processes, others need a node that
    /// runs containers
    #[arg(long, value_name = "NAME", value_parser = ["task", "process", "container", "simulated"])]
    default_runtime: Option<String>,
    /// Seconds between two evaluations of each autoscaler
    #[arg(long, value_name = "SECONDS", default_value_t = 15, value_parser = seconds::<1, 3600>)]
    horizontal_pod_autoscaler_sync_period: u64,
    /// Seconds over which pod usage is averaged
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = seconds::<1, 3600>)]
    usage_window: u64,
    /// File with static bearer tokens: lines of TOKEN,USER,UID,"GROUP,GROUP", as for kube-apiserver
    #[arg(long, value_name = "FILE")]
    token_auth_file: Option<PathBuf>,
    /// Move pods to balance the load of the nodes, a few at a time and within disruption budgets
    #[arg(long)]
    rebalance: bool,
    /// Seconds a pod must have run before `--rebalance` may move it
    #[arg(long, value_name = "SECONDS", default_value_t = REBALANCE_AFTER, value_parser = seconds::<1, 86_400>)]
    rebalance_after: u64,
    /// Seconds without a heartbeat until a node counts as unreachable
    #[arg(long, value_name = "SECONDS", default_value_t = 50, value_parser = seconds::<1, 3600>)]
    node_monitor_grace_period: u64,
    /// Seconds until pods leave a node that is not ready, unless they set `tolerationSeconds`
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = seconds::<0, 86_400>)]
    default_not_ready_toleration_seconds: u64,
    /// Seconds until pods leave an unreachable node, unless they set `tolerationSeconds`
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = seconds::<0, 86_400>)]
    default_unreachable_toleration_seconds: u64,
    /// Seconds for which past changes are kept, for `--at`, `steer history` and `steer diff`
    #[arg(long, value_name = "SECONDS", default_value_t = 3600, value_parser = seconds::<60, 31_536_000>)]
    history_retention: u64,
    /// Keep at most this many past changes
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1_000..))]
    history_revisions: u64,
    /// Schedule of backups: a cron line in UTC, or `off`
    #[arg(long, value_name = "CRON", default_value = "0 */12 * * *", value_parser = cron_line)]
    backup_schedule_cron: String,
    /// Number of scheduled backups to keep
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    backup_retention: u16,
    /// Directory of backups. Default: `backups` in the data directory
    #[arg(long, value_name = "DIR")]
    backup_dir: Option<PathBuf>,
}

fn join_token(text: &str) -> Result<JoinToken, InvalidToken> {
    JoinToken::parse(text)
}

/// Checks a cron line, or [`OFF`].
fn cron_line(text: &str) -> Result<String, CronError> {
    if text != OFF {
        Backups::at(text)?;
    }
    Ok(text.to_owned())
}

/// Value that disables scheduled backups.
const OFF: &str = "off";

/// Parses a setting in seconds, such as `50`, `50s` or `1m30s`, from `MIN` to `MAX`.
pub(crate) fn seconds<const MIN: u64, const MAX: u64>(text: &str) -> Result<u64, String> {
    let span = steersman::domain::spans::read(text)?;
    match span.as_secs() {
        _ if span.subsec_nanos() > 0 => Err("must be whole seconds".to_owned()),
        seconds if (MIN..=MAX).contains(&seconds) => Ok(seconds),
        seconds => Err(format!("{seconds} is not in {MIN}..={MAX}")),
    }
}

/// The command name under which pods run this program, whatever its file name.
pub(crate) const PROGRAM: &str = "steer";

/// Default maximum number of pods per node, as in Kubernetes.
pub(crate) const MAX_PODS: u16 = 110;

/// Command-line names of the [`Metrics`] sources.
pub(crate) const METRICS_SOURCES: [&str; 4] = ["runtimes", "control-groups", "processes", "off"];

/// Converts a name from [`METRICS_SOURCES`].
pub(crate) fn metrics(source: &str) -> Metrics {
    match source {
        "control-groups" => Metrics::ControlGroups,
        "processes" => Metrics::Processes,
        "off" => Metrics::Off,
        _ => Metrics::Runtimes,
    }
}

/// Storage and network options of a server, with defaults applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServeOptions {
    pub(crate) data_dir: PathBuf,
    pub(crate) store: Storage,
    /// Address of a server in the cluster to join, and the join token if this server has not joined
    /// yet.
    pub(crate) join: Option<(String, Option<JoinToken>)>,
    /// Name of this server in the cluster.
    pub(crate) server_name: Option<String>,
    /// Key file for the encryption of Secrets, if it is not in the data directory.
    pub(crate) encryption_keys: Option<PathBuf>,
    pub(crate) listen: SocketAddr,
    /// `None`: the default address, or a free port.
    pub(crate) dashboard: Option<DashboardAddress>,
    pub(crate) address: Option<IpAddr>,
    /// `task`, `process`, `container` or `simulated`; `None` decides by whether a pod has an image.
    pub(crate) default_runtime: Option<String>,
    /// Evaluation interval of autoscalers, and the averaging window of usage.
    pub(crate) autoscaling: (Duration, Duration),
    /// File with static bearer tokens; see [`crate::token_file::read`].
    pub(crate) tokens: Option<PathBuf>,
    /// Minimum time on a node before a pod may be moved to balance the load; `None` disables moves.
    pub(crate) rebalance: Option<Duration>,
    /// Time until a silent node counts as unreachable, and times until pods leave nodes that are
    /// not ready, and unreachable ones.
    pub(crate) healing: [Duration; 3],
    /// Retention of past changes.
    pub(crate) retention: Retention,
    /// Scheduled backups; `None` disables them.
    pub(crate) backups: Option<Backups>,
}

impl ServeOptions {
    fn healing(&self) -> Healing {
        let [grace, not_ready, unreachable] = self.healing;
        Healing::default()
            .node_grace(grace)
            .default_not_ready_toleration(not_ready)
            .default_unreachable_toleration(unreachable)
    }

    /// Returns a builder for a cluster with these options and one node.
    ///
    /// # Errors
    /// When the token file cannot be read.
    pub(crate) fn builder(&self) -> anyhow::Result<ClusterBuilder> {
        let functions = Registry::new();
        workers::register(&functions).expect("all names are free in an empty registry");
        let builder = Cluster::builder()
            .data_dir(&self.data_dir)
            .storage(self.store.clone())
            .listen(self.listen)
            .program_name(PROGRAM)
            .autoscaling(Autoscaling::default().sync(self.autoscaling.0).window(self.autoscaling.1))
            .healing(self.healing())
            .retention(self.retention)
            .functions(functions)
            .tokens(self.tokens.as_deref().map(token_file::read).transpose()?.unwrap_or_default());
        let builder = match &self.default_runtime {
            Some(handler) => builder.default_runtime(handler),
            None => builder.imageless_runtime("process"),
        };
        let builder = self.backups.iter().cloned().fold(builder, ClusterBuilder::backups);
        let rebalancing = self.rebalance.map(|min_age| {
            let default = Rebalancing::default();
            // A short minimum time also implies a short pause between two moves.
            Rebalancing { settled: min_age, rest: default.rest.min(min_age), ..default }
        });
        let builder = rebalancing.into_iter().fold(builder, ClusterBuilder::rebalancing);
        let builder = match &self.join {
            Some((server, token)) => builder.join(server, token.clone()),
            None => builder,
        };
        let builder = self.server_name.iter().fold(builder, |builder, name| builder.server_name(name));
        let builder = self.encryption_keys.iter().fold(builder, ClusterBuilder::encryption_keys);
        Ok(match self.address {
            Some(address) => builder.address(address),
            None => builder,
        })
    }
}

/// Options of `up`, with defaults applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UpOptions {
    /// Manifests to apply once the API is ready; see [`crate::files::read`].
    pub(crate) files: Vec<PathBuf>,
    pub(crate) serve: ServeOptions,
    /// Number of nodes in this process, and in their own processes; 0 to 32 in total.
    pub(crate) nodes: (u16, u16),
    pub(crate) node_restarts: u32,
    /// Runtimes of the nodes: `process`, `task` or both.
    pub(crate) runtimes: Vec<String>,
    /// One of [`METRICS_SOURCES`].
    pub(crate) metrics_source: String,
    /// Number of simulated nodes, 0 to 10,000.
    pub(crate) simulated_nodes: u16,
    pub(crate) max_pods: u16,
    pub(crate) tunnel_port: u16,
    /// Name of the first node, and prefix of the others.
    pub(crate) name: Option<String>,
    /// True to report when all applied workloads are ready.
    pub(crate) wait: bool,
    /// True to exit if a manifest is rejected.
    pub(crate) strict: bool,
    /// Fate of the pods when the cluster stops.
    pub(crate) pods: PodShutdown,
    /// True to run in the background.
    pub(crate) detach: bool,
}

impl Serve {
    fn backups(&self) -> anyhow::Result<Option<Backups>> {
        if self.backup_schedule_cron == OFF {
            return Ok(None);
        }
        let backups = Backups::at(&self.backup_schedule_cron)?.retention(self.backup_retention.into());
        let dir = self.backup_dir.as_ref().map(std::path::absolute).transpose()?;
        Ok(Some(dir.into_iter().fold(backups, Backups::folder)))
    }

    /// Applies the defaults.
    ///
    /// # Errors
    /// When no data directory is set and the environment provides no default.
    pub(crate) fn options(self) -> anyhow::Result<ServeOptions> {
        let backups = self.backups()?;
        let data_dir = match self.data_dir {
            Some(dir) => std::path::absolute(dir)?,
            None => crate::client::default_state_dir()?,
        };
        let Serve {
            store,
            join,
            token,
            server_name,
            encryption_keys,
            listen,
            dashboard,
            advertise_address: address,
            default_runtime,
            usage_window,
            rebalance,
            rebalance_after,
            token_auth_file: tokens,
            history_revisions: revisions,
            ..
        } = self;
        let rebalance = rebalance.then(|| Duration::from_secs(rebalance_after));
        let autoscaling =
            (Duration::from_secs(self.horizontal_pod_autoscaler_sync_period), Duration::from_secs(usage_window));
        let healing = [
            self.node_monitor_grace_period,
            self.default_not_ready_toleration_seconds,
            self.default_unreachable_toleration_seconds,
        ];
        let healing = healing.map(Duration::from_secs);
        let retention = Retention { time: Duration::from_secs(self.history_retention), revisions };
        let (store, join) = (store.unwrap_or(Storage::Raft), join.map(|server| (server, token)));
        Ok(ServeOptions {
            data_dir,
            store,
            join,
            server_name,
            encryption_keys,
            listen,
            dashboard,
            address,
            default_runtime,
            autoscaling,
            tokens,
            rebalance,
            healing,
            retention,
            backups,
        })
    }
}

impl Up {
    /// Applies the defaults.
    ///
    /// # Errors
    /// As [`Serve::options`].
    pub(crate) fn options(self) -> anyhow::Result<UpOptions> {
        let Up {
            files,
            nodes,
            provisioner,
            node_restarts,
            simulated_nodes,
            wait,
            strict,
            leave_pods,
            detach,
            runtimes,
            metrics_source,
            node_name: name,
            ..
        } = self;
        let (tunnel_port, max_pods, serve) = (self.tunnel_port, self.max_pods, self.serve.options()?);
        // Nodes in separate processes only support the `process` runtime.
        let use_processes = provisioner == "processes" && runtimes.iter().any(|runtime| runtime == "process");
        let in_process = if use_processes { nodes.min(1) } else { nodes };
        let nodes = (in_process, nodes - in_process);
        Ok(UpOptions {
            files,
            serve,
            nodes,
            node_restarts,
            runtimes,
            metrics_source,
            simulated_nodes,
            max_pods,
            tunnel_port,
            name,
            wait,
            // `--wait` must fail if a workload cannot become ready.
            strict: strict || wait,
            pods: if leave_pods { PodShutdown::Leave } else { PodShutdown::Terminate },
            detach,
        })
    }
}

/// Runs a cluster until the first stop signal, then stops it gracefully. A second signal stops it
/// immediately.
///
/// # Errors
/// When a manifest is malformed, which is reported before anything starts. When an address or the
/// data directory is in use. With `strict`, when the API rejects a manifest; with `wait`, when a
/// workload cannot become ready. In these cases, pods from an earlier start keep running.
pub(crate) fn run_up(options: UpOptions) -> anyhow::Result<()> {
    if options.detach && !background::detach_if_background() {
        return background::start(options);
    }
    let documents = if options.files.is_empty() { Vec::new() } else { files::read(&options.files, false)? };
    if options.strict {
        check::documents(&documents)?;
    }
    let rules = RecoveryRules { restarts: options.node_restarts, ..RecoveryRules::default() };
    let builder = options.serve.builder()?.healing(options.serve.healing().recovery(rules));
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    let source = options.metrics_source.as_str();
    let max_pods = options.max_pods.to_string();
    let flags = ["--metrics-source", source, "--max-pods", &max_pods].map(OsString::from);
    let agent = [program.into(), "agent".into()].into_iter().chain(flags).collect::<Vec<OsString>>();
    stop::block_on(async move |mut stop| {
        let (in_process, provisioned) = options.nodes;
        let builder = builder
            .max_pods(options.max_pods)
            .nodes(in_process)
            .provisioned_nodes(provisioned, Provisioner::Processes(agent));
        let builder = builder.simulated_nodes(options.simulated_nodes);
        let builder = options.name.iter().fold(builder, |builder, name| builder.node_name(name));
        let runtimes: Vec<&str> = options.runtimes.iter().map(String::as_str).collect();
        let builder =
            builder.tunnel_port(options.tunnel_port).runtimes(&runtimes).metrics(metrics(&options.metrics_source));
        let has_leftovers = options.strict && has_leftover_pods(&options.serve.data_dir).await;
        let listener = dashboard::bind(&options.serve).await?;
        let Some(cluster) = stop::start(builder, &mut stop).await? else { return Ok(()) };
        let _dashboard = dashboard::open(listener, &cluster, !notify::has_journal())?;
        if let Some(kubeconfig) = cluster.kubeconfig_path() {
            let next = local::next_command(kubeconfig, !documents.is_empty());
            ignore_closed_output(out::println(format!("next: {next}")))?;
        }
        let (result, pods) = tokio::select! {
            biased;
            result = stop::wait_for_stop(&cluster, &mut stop) => (result, options.pods),
            // Pods that survived a crash must not end because of an error in a manifest.
            Err(error) = apply_and_follow(&cluster, &documents, &options) => {
                (Err(error), if has_leftovers { PodShutdown::Leave } else { options.pods })
            }
        };
        stop::shut_down(cluster, &mut stop, pods).await;
        result
    })
}

/// Returns whether pods from an earlier start are running. If this cannot be determined, the start
/// itself reports the error.
async fn has_leftover_pods(data_dir: &std::path::Path) -> bool {
    let left = Leftovers::find(data_dir, None).await;
    left.is_ok_and(|left| left.pods().next().is_some() || left.nodes().next().is_some())
}

/// Ignores a closed standard output, since the cluster keeps running without it.
fn ignore_closed_output(result: anyhow::Result<()>) -> anyhow::Result<()> {
    result.or_else(|error| if crate::is_broken_pipe(&error) { Ok(()) } else { Err(error) })
}

/// Applies the manifests and shows the progress of workloads; returns only on errors.
async fn apply_and_follow(cluster: &Cluster, documents: &[files::Document], options: &UpOptions) -> anyhow::Result<()> {
    let flags = ClientFlags { kubeconfig: cluster.kubeconfig_path().map(Into::into), context: None };
    let api = Arc::new(Api::new(&flags)?);
    let notify_ready = || notify::ready(&format!("the API listens on {}", cluster.url().unwrap_or_default()));
    let mut _watchdog = if options.wait { None } else { Some(notify_ready()) };
    let mut only = None;
    if !documents.is_empty() {
        let apply_options = apply::ApplyOptions { dry_run: false, validate: apply::Validate::Strict };
        let applied = ignore_closed_output(apply::apply_documents(&api, documents, None, apply_options).await);
        if let Err(error) = applied {
            if options.strict {
                return Err(error);
            }
            if !error.is::<crate::AlreadyPrinted>() {
                out::eprintln(crate::format_error(&error));
            }
            out::eprintln("the cluster runs without the rejected objects: correct them, then run `steer apply`");
        }
        only = Some(progress::workloads(documents, &api.namespace));
    }
    let source = Source::InProcess(cluster.handle().client());
    if options.wait {
        ignore_closed_output(
            follow::follow(source.clone(), FollowOptions { only: only.clone(), until_ready: true }).await,
        )?;
        ignore_closed_output(out::println("all ready"))?;
        _watchdog = Some(notify_ready());
    }
    // The cluster keeps running when the display fails.
    if let Err(error) = follow::follow(source, FollowOptions { only, until_ready: false }).await {
        out::eprintln(format!("cannot show the progress any longer: {error:#}"));
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        up: Up,
    }

    #[test]
    fn flags_become_options() {
        let line =
            ["up", "-f", "a", "-f", "-", "--data-dir", "/d", "--listen", "127.0.0.1:0", "--nodes", "3", "--wait"];
        let options = Line::try_parse_from(line).expect("good").up.options().expect("good");
        assert_eq!(options.files, [PathBuf::from("a"), PathBuf::from("-")]);
        assert_eq!((options.nodes, options.wait, options.serve.listen.port()), ((1, 2), true, 0));
        assert_eq!((options.strict, options.pods), (true, PodShutdown::Terminate), "--wait implies --strict");
        let leaving = Line::try_parse_from(["up", "--data-dir", "/d", "--leave-pods"]).expect("good").up.options();
        assert_eq!(leaving.map(|options| (options.strict, options.pods)).expect("good"), (false, PodShutdown::Leave));
        assert_eq!((options.serve.data_dir, options.serve.default_runtime), ("/d".into(), None));
    }

    #[test]
    fn bad_flags_are_refused() {
        for bad in [
            "--store disk",
            "--nodes 33",
            "--provisioner magic",
            "--listen here",
            "--default-runtime magic",
            "--metrics-source guesses",
            "--runtimes process,x",
        ] {
            let line = std::iter::once("up").chain(bad.split(' '));
            assert!(Line::try_parse_from(line).is_err(), "{bad}");
        }
    }
}
