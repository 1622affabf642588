//! The flags that `up`, `server` and `agent` share, and the cluster builder that they configure.

use crate::config::REBALANCE_AFTER;
use crate::server::acme_flags::AcmeFlags;
use crate::server::authentication_flags::AuthenticationFlags;
use crate::server::builder_flags::BuilderFlags;
use crate::server::findings_flags::FindingsFlags;
use crate::server::repository_flags::RepositoryFlags;
use crate::server::{admission_file, token_file};
use clap::Args;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;
use steersman::domain::{CronError, Quantity};
use steersman::functions::{Registry, workers};
use steersman::http::{AuditOptions, FindingsSettings, InvalidToken, JoinToken};
use steersman::{
    Autoscaling, BackupRepository, BackupRetention, Backups, Cluster, ClusterBuilder, ClusterCidr, Healing,
    ImageSettings, Metrics, Rebalancing, Retention, Settings, Storage, TlsSan,
};
use steersman_domain::Cidr;
use steersman_serving::{DashboardAddress, PROGRAM};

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
    /// Start without these comma-separated settings from the last start, or without any of them if none is listed
    #[arg(long, value_name = "SETTINGS", num_args = 0..=1, value_delimiter = ',')]
    forget: Vec<String>,
    /// Where to store objects: `raft` (in the data directory, replicated to servers that join), `sqlite:PATH`,
    /// `postgres://USER:PASSWORD@HOST/DATABASE` or `memory`. Default: `raft`
    #[arg(long, value_name = "STORE", hide_env_values = true)]
    store: Option<Storage>,
    /// Join the cluster that the server at https://HOST:PORT belongs to, and replicate its store. Requires a new data
    /// directory. If every server's address changes later, use this to give another server's new address
    #[arg(long, value_name = "URL")]
    join: Option<String>,
    /// Join token from `steer cluster add`. Only needed the first time
    #[arg(long, value_name = "TOKEN", hide_env_values = true, value_parser = join_token)]
    token: Option<JoinToken>,
    /// Name of this server in the cluster. Default: HOST:PORT
    #[arg(long, value_name = "NAME")]
    server_name: Option<String>,
    /// Key file for encrypting Secrets. Default: `encryption.keys` in the data directory, created on the first start
    #[arg(long, value_name = "FILE")]
    encryption_keys: Option<PathBuf>,
    /// Address to serve the API on, as IP:PORT
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:6443", value_parser = steersman_serving::listen_address)]
    listen: SocketAddr,
    /// Comma-separated addresses and networks of the only hosts that may connect to the API, such as the other servers and
    /// the agents. Default: all hosts
    #[arg(long, value_name = "CIDRS", value_delimiter = ',', value_parser = network)]
    api_allow_from: Vec<Cidr>,
    /// Address to serve the dashboard on, or `off`. Non-loopback addresses use TLS. Default: 127.0.0.1:6480, or a free
    /// port if that one is in use
    #[arg(long, value_name = "ADDR")]
    dashboard: Option<DashboardAddress>,
    /// IP address that other hosts use to reach this server, including through NAT. Default: the `--listen` address,
    /// the default route's address, or this host's only address
    #[arg(long, value_name = "IP")]
    advertise_address: Option<IpAddr>,
    /// Comma-separated DNS names and IP addresses to add to the API server's certificate
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    tls_san: Vec<TlsSan>,
    /// Container IP range for a new cluster. Each node gets a /24 from it. Default: 10.216.0.0/13, or another range if
    /// this host already has a route to that one
    #[arg(long, value_name = "CIDR")]
    cluster_cidr: Option<ClusterCidr>,
    /// Runtime for pods that do not set `runtimeClassName`. `process` ignores the image and runs the pod's commands
    /// directly on this host. Default: container
    #[arg(long, value_name = "NAME", value_parser = ["task", "process", "container", "simulated"])]
    default_runtime: Option<String>,
    /// Seconds between evaluations of each autoscaler
    #[arg(long, value_name = "SECONDS", default_value_t = 15, value_parser = seconds::<1, 3600>)]
    horizontal_pod_autoscaler_sync_period: u64,
    /// Seconds over which pod usage is averaged
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = seconds::<1, 3600>)]
    usage_window: u64,
    /// Static bearer token file in kube-apiserver's format, with one TOKEN,USER,UID,"GROUP,GROUP" per line
    #[arg(long, value_name = "FILE")]
    token_auth_file: Option<PathBuf>,
    #[command(flatten)]
    authentication: AuthenticationFlags,
    /// File that sets the default levels and exemptions for Pod Security admission, in kube-apiserver's format
    #[arg(long, value_name = "FILE")]
    admission_control_config_file: Option<PathBuf>,
    /// Block all new containers from connecting to their host's loopback listeners. Default: block only containers
    /// under Pod Security
    #[arg(long)]
    no_host_loopback: bool,
    /// Audit log file, or `-` for standard output. Default: no audit log
    #[arg(long, value_name = "FILE")]
    audit_log_path: Option<PathBuf>,
    /// Audit policy file, in kube-apiserver's format. Default: log metadata for all requests except health checks and
    /// heartbeats
    #[arg(long, value_name = "FILE")]
    audit_policy_file: Option<PathBuf>,
    /// Size in MiB at which the audit log is rotated
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    audit_log_maxsize: u32,
    /// Number of rotated audit log files to keep
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=1000))]
    audit_log_maxbackup: u16,
    /// Maximum number of concurrent requests, where a list counts as 10. A single user can use at most half, and nodes
    /// are exempt
    #[arg(long, value_name = "N", default_value_t = 600, value_parser = clap::value_parser!(u16).range(2..))]
    max_requests_inflight: u16,
    /// Seconds that a client can keep paging through a list after the first page, limited by `--history-retention`
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = seconds::<1, 31_536_000>)]
    continue_token_lifetime: u64,
    #[command(flatten)]
    acme: AcmeFlags,
    #[command(flatten)]
    builder: BuilderFlags,
    #[command(flatten)]
    findings: FindingsFlags,
    /// Move pods to balance load across nodes, a few at a time and within disruption budgets
    #[arg(long)]
    rebalance: bool,
    /// Seconds a pod must have run before `--rebalance` may move it
    #[arg(long, value_name = "SECONDS", default_value_t = REBALANCE_AFTER, value_parser = seconds::<1, 86_400>)]
    rebalance_after: u64,
    /// Seconds without a heartbeat before a node is considered unreachable
    #[arg(long, value_name = "SECONDS", default_value_t = 50, value_parser = seconds::<1, 3600>)]
    node_monitor_grace_period: u64,
    /// Seconds before pods are evicted from a node that is not ready, unless they set `tolerationSeconds`
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = seconds::<0, 86_400>)]
    default_not_ready_toleration_seconds: u64,
    /// Seconds before pods are evicted from an unreachable node, unless they set `tolerationSeconds`
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = seconds::<0, 86_400>)]
    default_unreachable_toleration_seconds: u64,
    /// Seconds of change history to keep for `--at`, `steer history` and `steer diff`
    #[arg(long, value_name = "SECONDS", default_value_t = 3600, value_parser = seconds::<60, 31_536_000>)]
    history_retention: u64,
    /// Keep at most this many past changes
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1_000..))]
    history_revisions: u64,
    /// Maximum size of the change history, measured as JSON. The oldest changes are dropped first. Also limits Events
    /// to one per KiB of this size. Default: 1/32 of memory, with changes capped at 128Mi
    #[arg(long, value_name = "SIZE", value_parser = size)]
    history_size: Option<u64>,
    /// Seconds to keep an Event after it last occurred
    #[arg(long, value_name = "SECONDS", default_value_t = 3600, value_parser = seconds::<1, 31_536_000>)]
    event_ttl: u64,
    /// Backup schedule, as a cron expression in UTC, or `off`
    #[arg(long, value_name = "CRON", default_value = "0 */12 * * *", value_parser = cron_line)]
    backup_schedule_cron: String,
    /// Number of scheduled backups to keep
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    backup_retention: u16,
    /// Number of copies of each volume to keep in the backup directory. With 0, scheduled backups there leave out volumes
    #[arg(long, value_name = "N", default_value_t = 2)]
    backup_volume_retention: u16,
    /// Backup directory. Default: `backups` in the data directory
    #[arg(long, value_name = "DIR")]
    backup_dir: Option<PathBuf>,
    #[command(flatten)]
    repository: RepositoryFlags,
    /// Repository retention policy: how many of the latest backups to keep, and how many daily, weekly and monthly ones
    #[arg(long, value_name = "COUNTS", default_value = "last=5,daily=7,weekly=4,monthly=6")]
    backup_keep: BackupRetention,
    /// Whether scheduled backups and repository backups include Compose projects' writable bind mounts. Default: true
    #[arg(long, value_name = "BOOL")]
    backup_bind_mounts: Option<bool>,
    /// Start from this repository backup, or from `latest`, unless the data directory already contains that cluster
    #[arg(long, value_name = "BACKUP")]
    restore: Option<String>,
}

fn join_token(text: &str) -> Result<JoinToken, InvalidToken> {
    JoinToken::parse(text)
}

/// Parses a network, or a single address.
fn network(text: &str) -> Result<Cidr, &'static str> {
    let prefix = text.parse::<IpAddr>().map_or("", |address| if address.is_ipv4() { "/32" } else { "/128" });
    Cidr::parse_strict(&format!("{text}{prefix}")).ok_or("write an address or a network, such as 192.0.2.0/24")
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
    let span = steersman_domain::spans::read(text)?;
    match span.as_secs() {
        _ if span.subsec_nanos() > 0 => Err("must be whole seconds".to_owned()),
        seconds if (MIN..=MAX).contains(&seconds) => Ok(seconds),
        seconds => Err(format!("{seconds} is not in {MIN}..={MAX}")),
    }
}

/// A size is malformed, or too small.
#[derive(Debug, thiserror::Error)]
#[error("write a size of at least 1Mi, such as 1Gi")]
pub(crate) struct InvalidSize;

/// Parses the size of a history in bytes, such as `16Mi`.
pub(crate) fn size(text: &str) -> Result<u64, InvalidSize> {
    let bytes = Quantity::parse(text).ok().and_then(|size| u64::try_from(size.value()).ok());
    bytes.filter(|bytes| *bytes >= 1 << 20).ok_or(InvalidSize)
}

/// Parses the name of a runtime, or a further handler name of containers.
pub(crate) fn runtime<const HAS_TASKS: bool>(text: &str) -> Result<String, String> {
    let known = &["container", "process", "task", "simulated"];
    let offered = &known[..if HAS_TASKS { 3 } else { 2 }];
    let is_alias = |name: &str| !known.contains(&name) && steersman_domain::names::label(name).is_ok();
    match offered.contains(&text) || text.strip_suffix("=container").is_some_and(is_alias) {
        true => Ok(text.to_owned()),
        false => Err(format!("must be one of {}, or NAME=container", offered.join(", "))),
    }
}

/// Default maximum number of pods per node, as in Kubernetes.
pub(crate) const MAX_PODS: u16 = 110;

/// Default maximum number of processes and threads per container, as in the library.
pub(crate) const POD_MAX_PIDS: u32 = 4096;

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
    api_clients: Vec<Cidr>,
    tls_sans: Vec<TlsSan>,
    cluster_cidr: Option<ClusterCidr>,
    /// `task`, `process`, `container` or `simulated`; `None` decides by whether a pod has an image.
    pub(crate) default_runtime: Option<String>,
    /// Evaluation interval of autoscalers, and the averaging window of usage.
    pub(crate) autoscaling: (Duration, Duration),
    /// File with static bearer tokens; see [`crate::server::token_file::read`].
    pub(crate) tokens: Option<PathBuf>,
    authentication: AuthenticationFlags,
    /// File with the settings of Pod Security admission.
    admission: Option<PathBuf>,
    host_loopback: bool,
    acme: AcmeFlags,
    pub(crate) image_builder: BuilderFlags,
    findings: FindingsSettings,
    /// The audit log; `None` disables it.
    pub(crate) audit: Option<AuditOptions>,
    /// Maximum requests that run at once.
    pub(crate) max_requests: u16,
    continue_token_lifetime: Duration,
    /// Minimum time on a node before a pod may be moved to balance the load; `None` disables moves.
    pub(crate) rebalance: Option<Duration>,
    /// Time until a silent node counts as unreachable, and times until pods leave nodes that are
    /// not ready, and unreachable ones.
    pub(crate) healing: [Duration; 3],
    /// Retention of past changes.
    pub(crate) retention: Retention,
    /// Size of past changes in bytes; `None`: by the memory.
    history_size: Option<u64>,
    event_ttl: Duration,
    /// Scheduled backups; `None` disables them.
    pub(crate) backups: Option<Backups>,
    pub(crate) repository: Option<BackupRepository>,
    /// The backup in the repository that a new data directory starts from.
    pub(crate) restore: Option<String>,
}

impl ServeOptions {
    pub(super) fn healing(&self) -> Healing {
        let [grace, not_ready, unreachable] = self.healing;
        Healing::default()
            .node_grace(grace)
            .default_not_ready_toleration(not_ready)
            .default_unreachable_toleration(unreachable)
    }

    fn settings(&self) -> Settings {
        let mut settings = Settings::default();
        settings.store = Some(self.store.clone());
        settings.data_dir = Some(self.data_dir.clone());
        settings.encryption_keys.clone_from(&self.encryption_keys);
        settings.listen = Some(self.listen);
        settings.advertise_address = self.address;
        settings.cluster_cidr = self.cluster_cidr;
        settings.server_name.clone_from(&self.server_name);
        settings.default_runtime.clone_from(&self.default_runtime);
        settings
    }

    /// Returns a builder for a cluster with these options and one node.
    ///
    /// # Errors
    /// When a file that the options name cannot be used.
    pub(crate) fn builder(&self) -> anyhow::Result<ClusterBuilder> {
        let functions = Registry::new();
        workers::register(&functions).expect("all names are free in an empty registry");
        let builder = Cluster::builder()
            .settings(self.settings())
            .api_allow_from(self.api_clients.clone())
            .image_builder(self.image_builder.settings(&ImageSettings::default()))
            .tls_sans(self.tls_sans.clone())
            .program_name(PROGRAM)
            .autoscaling(Autoscaling::default().sync(self.autoscaling.0).window(self.autoscaling.1))
            .healing(self.healing())
            .keep_pods_without_server()
            .retention(self.retention)
            .event_ttl(self.event_ttl)
            .functions(functions)
            .pod_security(admission_file::read(self.admission.as_deref())?)
            .authentication(self.authentication.settings()?)
            .findings(self.findings.clone())
            .host_loopback(self.host_loopback)
            .max_requests(self.max_requests.into())
            .continue_token_lifetime(self.continue_token_lifetime)
            .tokens(self.tokens.as_deref().map(token_file::read).transpose()?.unwrap_or_default());
        // Every image is a container, even one with the name of a built-in function. The API rejects new workloads
        // without an image, but those that are already stored run as processes.
        let builder = match self.default_runtime {
            None => builder.default_runtime("container").imageless_runtime("process"),
            Some(_) => builder,
        };
        let audit_log = self.audit.as_ref().map(AuditOptions::open).transpose()?;
        let builder = audit_log.into_iter().fold(builder, ClusterBuilder::audit_log);
        let builder = self.acme.settings()?.into_iter().fold(builder, ClusterBuilder::acme);
        let builder = self.history_size.into_iter().fold(builder, ClusterBuilder::history_size);
        let builder = self.backups.iter().cloned().fold(builder, ClusterBuilder::backups);
        let builder = self.repository.iter().cloned().fold(builder, ClusterBuilder::backup_repository);
        let rebalancing = self.rebalance.map(|min_age| {
            let default = Rebalancing::default();
            // A short minimum time also implies a short pause between two moves.
            Rebalancing { settled: min_age, rest: default.rest.min(min_age), ..default }
        });
        let builder = rebalancing.into_iter().fold(builder, ClusterBuilder::rebalancing);
        Ok(match &self.join {
            Some((server, token)) => builder.join(server, token.clone()),
            None => builder,
        })
    }
}

impl Serve {
    fn backups(&self) -> anyhow::Result<Option<Backups>> {
        if self.backup_schedule_cron == OFF {
            return Ok(None);
        }
        let backups = Backups::at(&self.backup_schedule_cron)?
            .retention(self.backup_retention.into())
            .volume_retention(self.backup_volume_retention.into())
            .bind_mounts(self.backup_bind_mounts.unwrap_or(true));
        let dir = self.backup_dir.as_ref().map(std::path::absolute).transpose()?;
        Ok(Some(dir.into_iter().fold(backups, Backups::folder)))
    }

    fn audit(&self) -> anyhow::Result<Option<AuditOptions>> {
        let Some(path) = &self.audit_log_path else {
            anyhow::ensure!(self.audit_policy_file.is_none(), "--audit-policy-file needs --audit-log-path");
            return Ok(None);
        };
        let options =
            AuditOptions::new(path).rotation(u64::from(self.audit_log_maxsize) << 20, self.audit_log_maxbackup);
        Ok(Some(self.audit_policy_file.iter().fold(options, AuditOptions::policy_file)))
    }

    /// Applies the defaults.
    ///
    /// # Errors
    /// When no data directory is set and the environment provides no default.
    pub(crate) fn options(self) -> anyhow::Result<ServeOptions> {
        let backups = self.backups()?;
        let repository = self.repository.repository()?.map(|repository| repository.retention(self.backup_keep));
        let repository =
            repository.map(|it| self.backup_bind_mounts.into_iter().fold(it, BackupRepository::bind_mounts));
        if self.restore.is_some() {
            anyhow::ensure!(repository.is_some(), "--restore needs --backup-repository");
            anyhow::ensure!(
                self.join.is_none(),
                "--restore starts a cluster and --join joins an existing one: set only one of them"
            );
        }
        let audit = self.audit()?;
        let data_dir = match self.data_dir {
            Some(dir) => std::path::absolute(dir)?,
            None => steersman_cli::local::default_state_dir()?,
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
            admission_control_config_file: admission,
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
        let retention = Retention { time: Duration::from_secs(self.history_retention), revisions };
        Ok(ServeOptions {
            data_dir,
            store: store.unwrap_or(Storage::Raft),
            join: join.map(|server| (server, token)),
            server_name,
            encryption_keys,
            listen,
            dashboard,
            address,
            api_clients: self.api_allow_from,
            tls_sans: self.tls_san,
            cluster_cidr: self.cluster_cidr,
            default_runtime,
            autoscaling,
            tokens,
            authentication: self.authentication,
            admission,
            host_loopback: !self.no_host_loopback,
            acme: self.acme,
            image_builder: self.builder,
            findings: self.findings.settings()?,
            audit,
            max_requests: self.max_requests_inflight,
            continue_token_lifetime: Duration::from_secs(self.continue_token_lifetime),
            rebalance,
            healing: healing.map(Duration::from_secs),
            retention,
            history_size: self.history_size,
            event_ttl: Duration::from_secs(self.event_ttl),
            backups,
            repository,
            restore: self.restore,
        })
    }
}
