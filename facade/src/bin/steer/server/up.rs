//! `steer up`: runs a whole cluster in this process.

pub(crate) mod background;
mod folder;
mod pod_gate;
mod preparation;
mod running;

use crate::config::Start;
use crate::server::device_flags::DeviceFlags;
use crate::server::eviction_flags::{self, EvictionFlags};
use crate::server::host_check;
use crate::server::image_flags::{self, ImageFlags};
use crate::server::log_flags::LogFlags;
use crate::server::network::NetworkFlags;
use crate::server::node_store::NodeStore;
use crate::server::settings::{MAX_PODS, METRICS_SOURCES, POD_MAX_PIDS, Serve, ServeOptions, metrics};
use crate::server::sysctl_flags::SysctlFlags;
use anyhow::Context as _;
use clap::Args;
use folder::{Folder, Need};
use pod_gate::PodGate;
use preparation::Preparation;
use std::ffi::OsString;
use std::path::PathBuf;
use steersman::domain::Time;
use steersman::{Cluster, EvictionSettings, ImageSettings, Leftovers, Provisioner, RecoveryRules};
use steersman_cli::client::{Api, ApiClient, ClientFlags};
use steersman_cli::compose_flags::ComposeFlags;
use steersman_cli::develop::watch_project;
use steersman_cli::{check, local, out};
use steersman_projects::addresses::{Promise, print_addresses, verify_addresses};
use steersman_projects::apply::ApplyOptions;
use steersman_projects::follow::{self, FollowOptions, Source, progress};
use steersman_projects::project::Project;
use steersman_projects::sources::Sources;
use steersman_projects::watchdog::OnStall;
use steersman_serving::stop::{self, PodShutdown};
use steersman_serving::{dashboard, notify};

/// The arguments of `up`.
#[derive(Debug, Args)]
pub(crate) struct Up {
    /// Manifest, Compose file or directory to apply, or `-` for standard input; can be repeated. Default: the Compose
    /// file in the current directory
    #[arg(short, long = "filename", value_name = "FILE|DIR|-")]
    files: Vec<PathBuf>,
    /// Do not apply the Compose file in the current directory when `--filename` is omitted
    #[arg(long)]
    no_compose: bool,
    /// Whether every start applies the Compose file in the current directory when `--filename` is omitted. Default: true
    #[arg(long, value_name = "BOOL")]
    auto_apply: Option<bool>,
    #[command(flatten)]
    compose: ComposeFlags,
    /// Sync, restart or rebuild services according to their `develop` sections, and stream their logs
    #[arg(long, conflicts_with = "detach")]
    watch: bool,
    /// Number of nodes on this machine. The first runs inside `steer`, and `--provisioner` controls how the others run
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(0..=32))]
    nodes: u16,
    /// How additional nodes run: `processes` gives each its own supervised process, and `none` runs them inside this
    /// process
    #[arg(long, value_name = "NAME", default_value = "processes", value_parser = ["processes", "none"])]
    provisioner: String,
    /// Give up on a node and move its pods after this many failed restarts in a row
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(0..=100))]
    node_restarts: u32,
    /// Number of additional simulated nodes, for pods that use the `simulated` runtime
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u16).range(0..=10_000))]
    simulated_nodes: u16,
    /// Print `all ready` once all workloads are ready and all jobs are complete. Exits with an error if a workload
    /// cannot become ready
    #[arg(long)]
    wait: bool,
    /// Exit if a manifest is rejected; implied by `--wait`. Default: print the error and keep the cluster running
    #[arg(long)]
    strict: bool,
    /// Leave pods running when the cluster stops. The next start adopts them, or you can stop them with `steer down`
    #[arg(long)]
    leave_pods: bool,
    /// Run in the background, and return once the cluster is ready. Use `steer down` to stop it
    #[arg(long)]
    detach: bool,
    /// Comma-separated runtimes for these nodes. NAME=container adds NAME as another handler for the container runtime
    #[arg(long, value_name = "NAMES", value_delimiter = ',', default_values = ["container", "process", "task"],
          value_parser = super::settings::runtime::<true>)]
    runtimes: Vec<String>,
    /// Source of pod usage metrics
    #[arg(long, value_name = "SOURCE", default_value = "runtimes", value_parser = METRICS_SOURCES)]
    metrics_source: String,
    /// Maximum number of pods per node
    #[arg(long, value_name = "N", default_value_t = MAX_PODS, value_parser = clap::value_parser!(u16).range(1..=254))]
    max_pods: u16,
    /// Maximum number of processes and threads per container; 0 means no limit
    #[arg(long, value_name = "N", default_value_t = POD_MAX_PIDS, value_parser = clap::value_parser!(u32).range(..=1 << 22))]
    pod_max_pids: u32,
    #[command(flatten)]
    network: NetworkFlags,
    /// Port on the host's address for pod traffic from other nodes; 0 uses 6450, or a free port if 6450 is taken
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    tunnel_port: u16,
    /// Name of the first node, also used as the prefix for the other nodes' names. Changing it renames the node.
    /// Default: the hostname
    #[arg(long, value_name = "NAME")]
    node_name: Option<String>,
    #[command(flatten)]
    images: ImageFlags,
    #[command(flatten)]
    eviction: EvictionFlags,
    #[command(flatten)]
    pod_logs: LogFlags,
    #[command(flatten)]
    sysctls: SysctlFlags,
    #[command(flatten)]
    devices: DeviceFlags,
    #[command(flatten)]
    serve: Serve,
}

/// Options of `up`, with defaults applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UpOptions {
    /// Sources to apply once the API is ready; see [`Sources::read`].
    pub(crate) files: Vec<PathBuf>,
    /// True if the current directory is not the default of `files`.
    pub(crate) no_compose: bool,
    /// Whether the current directory was added to `files` because `--filename` was omitted.
    folder: Folder,
    pub(crate) compose: ComposeFlags,
    /// True to bring changed files to the services of the Compose file.
    pub(crate) watch: bool,
    pub(crate) serve: ServeOptions,
    /// Number of nodes in this process, and in their own processes; 0 to 32 in total.
    pub(crate) nodes: (u16, u16),
    pub(crate) node_restarts: u32,
    /// Runtimes of the nodes, out of `container`, `process` and `task`.
    pub(crate) runtimes: Vec<String>,
    pub(crate) images: ImageSettings,
    pub(crate) eviction: EvictionSettings,
    pub(crate) sysctls: SysctlFlags,
    pub(crate) pod_logs: LogFlags,
    pub(crate) devices: DeviceFlags,
    /// One of [`METRICS_SOURCES`].
    pub(crate) metrics_source: String,
    /// Number of simulated nodes, 0 to 10,000.
    pub(crate) simulated_nodes: u16,
    pub(crate) max_pods: u16,
    pub(crate) pod_max_pids: u32,
    pub(crate) network: NetworkFlags,
    pub(crate) tunnel_port: u16,
    /// Name of the first node, and prefix of the others.
    pub(crate) name: Option<String>,
    /// True to report when all applied workloads are ready.
    pub(crate) wait: bool,
    /// True to exit if a manifest is rejected.
    pub(crate) strict: bool,
    /// What happens to the pods when the cluster stops.
    pub(crate) pods: PodShutdown,
    /// True to run in the background.
    pub(crate) detach: bool,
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
        let tunnel_port = self.tunnel_port;
        let max_pods = self.max_pods;
        let serve = self.serve.options()?;
        // All nodes share one store, so that an image is pulled or loaded once.
        let mut images = self.images.settings()?;
        images.directory.get_or_insert_with(|| serve.data_dir.join("images"));
        // Nodes in separate processes do not run functions.
        let use_processes = provisioner == "processes" && runtimes.iter().any(|runtime| runtime != "task");
        let in_process = if use_processes { nodes.min(1) } else { nodes };
        let nodes = (in_process, nodes - in_process);
        Ok(UpOptions {
            folder: Folder::Unused,
            files,
            no_compose: self.no_compose || self.auto_apply == Some(false),
            compose: self.compose,
            watch: self.watch,
            serve,
            nodes,
            node_restarts,
            runtimes,
            images,
            eviction: self.eviction.settings(),
            sysctls: self.sysctls,
            pod_logs: self.pod_logs,
            devices: self.devices,
            metrics_source,
            simulated_nodes,
            max_pods,
            pod_max_pids: self.pod_max_pids,
            network: self.network,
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

impl UpOptions {
    fn node_store(&self) -> NodeStore {
        NodeStore::Own { data_dir: self.serve.data_dir.clone(), settings: Box::new(self.images.clone()) }
    }
}

/// Runs a cluster until the first stop signal, then stops it gracefully. A second signal stops it
/// immediately.
///
/// # Errors
/// When a manifest is malformed or a build fails, which is reported before anything starts. When an address or the
/// data directory is in use. With `strict`, when the API rejects a manifest; with `wait`, when a workload cannot become
/// ready. In these cases, pods from an earlier start keep running.
pub(crate) fn run_up(mut options: UpOptions, mut start: Option<Start>) -> anyhow::Result<()> {
    options.folder = folder::add_default(&mut options, start.as_ref());
    if options.detach && !background::detach_if_background() {
        if running::takes_project(&options, start.as_ref()) {
            return running::apply(options);
        }
        return background::start(options);
    }
    let (mut sources, mut need) = folder::read(&mut options, start.as_mut())?;
    let rules = RecoveryRules { restarts: options.node_restarts, ..RecoveryRules::default() };
    let builder = options.serve.builder()?.healing(options.serve.healing().recovery(rules));
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    let source = options.metrics_source.as_str();
    let max_pods = options.max_pods.to_string();
    let runtimes: Vec<&str> = options.runtimes.iter().map(String::as_str).filter(|name| *name != "task").collect();
    // These nodes get all their settings from this start.
    let flags =
        ["--forget", "--metrics-source", source, "--max-pods", &max_pods, "--node-runtimes", &runtimes.join(",")]
            .map(OsString::from);
    let flags = flags.into_iter().chain(image_flags::to_flags(&options.images));
    let flags = flags.chain(eviction_flags::to_flags(&options.eviction)).chain(options.sysctls.to_flags());
    let flags = flags.chain([format!("--pod-max-pids={}", options.pod_max_pids).into()]);
    let flags = flags.chain(options.network.to_flags()).chain(options.pod_logs.to_flags());
    let agent = [program.into(), "agent".into()].into_iter().chain(flags).collect::<Vec<OsString>>();
    stop::block_on(async move |mut stop| {
        let preparation = tokio::select! {
            biased;
            () = stop.signalled() => return Ok(()),
            prepared = Preparation::before_start(&mut sources, &options, &mut need) => prepared?,
        };
        let (in_process, provisioned) = options.nodes;
        let gate = PodGate::new(&sources);
        let builder = builder
            .start_turns(gate.turns())
            .pod_max_pids(options.pod_max_pids)
            .log_retention(options.pod_logs.retention())
            .network(options.network.settings())
            .max_pods(options.max_pods)
            .images(options.images.clone())
            .image_builder(options.serve.image_builder.settings(&options.images))
            .eviction(options.eviction.clone())
            .allowed_unsafe_sysctls(options.sysctls.allowed_unsafe_sysctls.clone())
            .devices(options.devices.devices.clone())
            .nodes(in_process)
            .provisioned_nodes(provisioned, Provisioner::Processes(agent));
        let builder = builder.simulated_nodes(options.simulated_nodes);
        let builder = options.name.iter().fold(builder, |builder, name| builder.node_name(name));
        let runtimes: Vec<&str> = options.runtimes.iter().map(String::as_str).collect();
        let builder =
            builder.tunnel_port(options.tunnel_port).runtimes(&runtimes).metrics(metrics(&options.metrics_source));
        let has_leftovers = options.strict && has_leftover_pods(&options.serve.data_dir).await;
        let listener = dashboard::bind(options.serve.dashboard, options.serve.listen).await?;
        let began = Time::from_secs(out::now());
        let started = stop::start(builder, &mut stop).await;
        if started.as_ref().is_err_and(stop::is_removal) {
            end_leftover_pods(&options.serve.data_dir).await;
        }
        let Some(cluster) = started.map_err(|error| background::suggest_apply(error, &options))? else { return Ok(()) };
        if let Some(start) = &start {
            start.save(&options.serve.data_dir);
        }
        let _dashboard = dashboard::open(listener, &cluster, !notify::has_journal(), None)?;
        if let Some(kubeconfig) = cluster.kubeconfig_path() {
            let next = local::on_cluster(kubeconfig, &folder::next_command(&sources));
            ignore_closed_output(out::println(format!("next: {next}")))?;
        }
        let (result, pods) = tokio::select! {
            biased;
            result = stop::wait_for_stop(&cluster, &mut stop) => {
                // No next start could adopt the pods of a removed server.
                let is_removed = result.as_ref().is_err_and(stop::is_removal);
                (result, if is_removed { PodShutdown::Terminate } else { options.pods })
            }
            // Pods that survived a crash must not end because of an error in a manifest.
            Err(error) = apply_and_follow(&cluster, &mut sources, preparation, &options, began, &gate, need) => {
                (Err(error), if has_leftovers { PodShutdown::Leave } else { options.pods })
            }
        };
        stop::shut_down(cluster, &mut stop, pods).await;
        result
    })
}

/// Ends the pods of a server that was removed from its cluster while it was stopped.
async fn end_leftover_pods(data_dir: &std::path::Path) {
    /// The default grace period of pods.
    const GRACE: std::time::Duration = std::time::Duration::from_secs(30);
    let ended = async { Leftovers::find(data_dir, None).await?.end(GRACE).await };
    if let Err(error) = ended.await {
        out::eprintln(format!("the cluster's pods may still be running ({error}): run `steer down` to stop them"));
    }
}

/// Returns whether pods from an earlier start are running. If this cannot be determined, the start
/// itself reports the error.
async fn has_leftover_pods(data_dir: &std::path::Path) -> bool {
    let left = Leftovers::find(data_dir, None).await;
    left.is_ok_and(|left| left.pods().next().is_some() || left.nodes().next().is_some())
}

/// Ignores a closed standard output, since the cluster keeps running without it.
fn ignore_closed_output(result: Result<(), impl Into<anyhow::Error>>) -> anyhow::Result<()> {
    result
        .map_err(Into::into)
        .or_else(|error| if steersman_cli::errors::is_broken_pipe(&error) { Ok(()) } else { Err(error) })
}

/// Prints a step's error, unless `--strict` makes it fatal. Returns whether the step failed.
fn report_failure(result: anyhow::Result<()>, options: &UpOptions) -> anyhow::Result<bool> {
    match result {
        Ok(()) => Ok(false),
        Err(error) if options.strict => Err(error),
        Err(error) => {
            steersman_cli::errors::print_once(&error);
            Ok(true)
        }
    }
}

/// Applies the manifests and shows the progress of workloads; returns only on errors.
async fn apply_and_follow(
    cluster: &Cluster,
    sources: &mut Sources,
    preparation: Preparation,
    options: &UpOptions,
    started: Time,
    gate: &PodGate,
    mut need: Need,
) -> anyhow::Result<()> {
    gate.start_timer();
    let flags = ClientFlags { kubeconfig: cluster.kubeconfig_path().map(Into::into), ..ClientFlags::default() };
    let api = Api::new(&flags)?;
    if options.runtimes.iter().any(|name| name.ends_with("container")) {
        host_check::warn_of_gaps(cluster, started).await;
    }
    let notify_ready = || notify::ready(&format!("the API listens on {}", cluster.url().unwrap_or_default()));
    // A service is ready with its API. A terminal stays for the result of the apply, and with `--wait` for the workloads.
    let mut _watchdog = if options.wait || options.detach { None } else { Some(notify_ready()) };
    let mut only = None;
    let images = options.node_store();
    let mut is_incomplete = report_failure(folder::skip_released(&api, sources, options).await, options)?;
    let watcher = preparation.finish(sources, options, &mut need).await?;
    is_incomplete |= need == Need::Unmet;
    if sources.is_empty() {
        gate.open();
    } else {
        if let Some(compose) = &mut sources.compose {
            // The node may not have reported its status yet, by which an apply would find it.
            compose.options.node = cluster.local_nodes().next().map(str::to_owned);
            // The terminal of a start in the background does not see the progress of the pods.
            compose.is_followed = options.wait || !options.detach;
            compose.is_awaited = options.wait;
        }
        let applied =
            ignore_closed_output(steersman_projects::apply(&api, sources, None, &images, ApplyOptions::PLAIN).await);
        if let Some(compose) = &sources.compose
            && gate.is_closed()
        {
            // The pods must start even if this fails.
            drop(Project::of(&api, compose).wait_for_blocked_pods().await);
            gate.open();
        }
        if report_failure(applied, options)? {
            is_incomplete = true;
            out::eprintln(
                "the cluster is running without the rejected objects: fix them, then run `steer apply -f FILE`",
            );
        }
        let documents = sources.documents();
        // With `--wait`, the addresses are verified once the workloads are ready.
        if !options.wait
            && let Err(error) = ignore_closed_output(print_addresses(&api, &documents, &api.namespace).await)
        {
            out::eprintln(format!("cannot show the addresses of Ingresses: {error:#}"));
        }
        only = Some(progress::workloads(&documents, &api.namespace));
    }
    let source = Source::InProcess(cluster.handle().client());
    let following = FollowOptions { only, until_ready: false, explain_with: Some(ApiClient::clone(&api)) };
    if options.wait {
        ignore_closed_output(
            steersman_projects::wait(source.clone(), &api, sources, &api.namespace, OnStall::GiveUp).await,
        )?;
        verify_addresses(&api, &sources.documents(), &api.namespace, Promise::Valid).await?;
        ignore_closed_output(out::println("all ready"))?;
    }
    if options.detach && is_incomplete {
        notify::incomplete();
    }
    if options.wait || options.detach {
        _watchdog = Some(notify_ready());
    }
    // The cluster keeps running when the watch or the display fails.
    if let Some(watcher) = watcher
        && let Some(compose) = &mut sources.compose
        && let Err(error) = watch_project(&api, compose, watcher, &images, ApplyOptions::PLAIN).await
    {
        out::eprintln(format!("stopped watching the project: {error:#}"));
    }
    if let Err(error) = follow::follow(&api.host, source, following).await {
        out::eprintln(format!("stopped showing progress: {error:#}"));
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

    #[tokio::test]
    async fn a_cluster_in_this_process_is_followed_without_its_api() {
        let cluster = Cluster::builder().simulated_nodes(1).start().await.expect("it starts");
        let web = r#"{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {"replicas": 3,
            "selector": {"matchLabels": {"app": "web"}}, "template": {"metadata": {"labels": {"app": "web"}}, "spec":
            {"runtimeClassName": "simulated", "containers": [{"name": "c", "image": "none"}]}}}}"#;
        cluster.handle().apply(web).await.expect("applied");
        let following = follow::follow(
            steersman_cli::host::local(),
            Source::InProcess(cluster.handle().client()),
            FollowOptions { until_ready: true, ..FollowOptions::default() },
        );
        tokio::time::timeout(std::time::Duration::from_secs(30), following).await.expect("it ends").expect("ready");
        cluster.stop().await;
    }
}
