//! `steer agent`: a node that joins a cluster.

use crate::config::Start;
use crate::server::device_flags::DeviceFlags;
use crate::server::eviction_flags::EvictionFlags;
use crate::server::image_flags::ImageFlags;
use crate::server::log_flags::LogFlags;
use crate::server::network::NetworkFlags;
use crate::server::settings::{MAX_PODS, METRICS_SOURCES, POD_MAX_PIDS, metrics, seconds};
use crate::server::sysctl_flags::SysctlFlags;
use crate::server::up::background;
use anyhow::Context as _;
use clap::Args;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use steersman::http::JoinToken;
use steersman::{EvictionSettings, ImageSettings, JoinedNode, NodeOptions, NodeSettings};
use steersman_cli::out;
use steersman_serving::stop::PodShutdown;
use steersman_serving::{PROGRAM, notify, stop};

/// The arguments of `agent`.
#[derive(Args)]
pub(crate) struct Agent {
    /// Settings file. Default: ~/.config/steersman/steersman.toml, then
    /// /etc/steersman/steersman.toml, if one exists
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Server to join, as https://HOST:PORT, or a comma-separated list of servers. Only needed the first time
    #[arg(long, value_name = "URL", value_parser = parse_server_urls)]
    server: String,
    /// Join token from `steer token create`. Only needed the first time
    #[arg(long, value_name = "TOKEN", env = "STEERSMAN_TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// IP address that other nodes use to reach this node, including through NAT. Default: the source address of the
    /// route to the server
    #[arg(long, value_name = "IP")]
    node_ip: Option<IpAddr>,
    /// Port on the node IP for pod traffic from other nodes; 0 uses 6450, or a free port if 6450 is taken
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    tunnel_port: u16,
    #[command(flatten)]
    network: NetworkFlags,
    /// Node name. Default: the hostname
    #[arg(long, value_name = "NAME")]
    node_name: Option<String>,
    /// Data directory. Default: $XDG_STATE_HOME/steersman/agent
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Start without these comma-separated settings from the last start, or without any of them if none is listed
    #[arg(long, value_name = "SETTINGS", num_args = 0..=1, value_delimiter = ',')]
    forget: Vec<String>,
    /// Source of pod usage metrics
    #[arg(long, value_name = "SOURCE", default_value = "runtimes", value_parser = METRICS_SOURCES)]
    metrics_source: String,
    /// Number of nodes that share this machine equally, including this one
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=64))]
    machine_parts: u16,
    /// Leave pods running when the agent stops. The next start adopts them, or you can stop them with `steer down`
    #[arg(long)]
    leave_pods: bool,
    /// Run in the background, and return once the node has joined. Use `steer down` to stop it
    #[arg(long)]
    detach: bool,
    /// Seconds over which pod usage is averaged
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = seconds::<1, 3600>)]
    usage_window: u64,
    /// Maximum number of pods on this node
    #[arg(long, value_name = "N", default_value_t = MAX_PODS, value_parser = clap::value_parser!(u16).range(1..=254))]
    max_pods: u16,
    /// Maximum number of processes and threads per container; 0 means no limit
    #[arg(long, value_name = "N", default_value_t = POD_MAX_PIDS, value_parser = clap::value_parser!(u32).range(..=1 << 22))]
    pod_max_pids: u32,
    /// Comma-separated runtimes for this node. NAME=container adds NAME as another handler for the container runtime
    #[arg(long, value_name = "NAMES", value_delimiter = ',', default_values = ["container", "process"],
          value_parser = super::settings::runtime::<false>)]
    // Not `runtimes`: agents have always ignored the variable of that setting of `up`.
    node_runtimes: Vec<String>,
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
}

impl std::fmt::Debug for Agent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Agent").field("server", &self.server).finish_non_exhaustive()
    }
}

/// A join token, `<ca-fingerprint>.<id>.<secret>`. Never printed.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Token(pub(crate) String);

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token(…)")
    }
}

/// Options of a node agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AgentOptions {
    /// `https://HOST:PORT`.
    pub(crate) server: String,
    pub(crate) token: Option<Token>,
    pub(crate) address: Option<IpAddr>,
    pub(crate) tunnel_port: u16,
    pub(crate) name: Option<String>,
    pub(crate) data_dir: PathBuf,
    pub(crate) machine_parts: u16,
    pub(crate) usage_window: Duration,
    /// One of [`METRICS_SOURCES`].
    pub(crate) metrics_source: String,
    pub(crate) max_pods: u16,
    pub(crate) pod_max_pids: u32,
    pub(crate) network: NetworkFlags,
    pub(crate) runtimes: Vec<String>,
    pub(crate) images: ImageSettings,
    pub(crate) eviction: EvictionSettings,
    pub(crate) sysctls: SysctlFlags,
    pub(crate) pod_logs: LogFlags,
    pub(crate) devices: DeviceFlags,
    /// What happens to the pods when the agent stops.
    pub(crate) pods: PodShutdown,
    /// True to run in the background.
    pub(crate) detach: bool,
}

fn parse_server_urls(text: &str) -> Result<String, String> {
    let mut servers = Vec::new();
    for server in text.split(',').map(str::trim) {
        let rest = server.strip_prefix("https://").ok_or("write https://HOST:PORT")?;
        if rest.is_empty() {
            return Err("no host given: write https://HOST:PORT".to_owned());
        }
        servers.push(server.trim_end_matches('/'));
    }
    Ok(servers.join(","))
}

fn parse_token(text: &str) -> Result<Token, String> {
    let parts: Vec<_> = text.split('.').collect();
    if parts.len() == 3 && parts.iter().all(|part| !part.is_empty()) {
        Ok(Token(text.to_owned()))
    } else {
        Err("a join token has three parts separated by dots: copy all of it from `steer token create`".to_owned())
    }
}

impl Agent {
    /// Applies the defaults.
    ///
    /// # Errors
    /// When no data directory is set and the environment provides no default.
    pub(crate) fn options(self) -> anyhow::Result<AgentOptions> {
        let data_dir = match self.data_dir {
            Some(dir) => std::path::absolute(dir)?,
            None => steersman_cli::local::default_agent_dir()?,
        };
        // Parsed here and not by clap, which would print the rejected token.
        let token = self
            .token
            .as_deref()
            .map(parse_token)
            .transpose()
            .map_err(|reason| anyhow::anyhow!("--token: {reason}"))?;
        let Agent { server, node_ip: address, tunnel_port, node_name: name, .. } = self;
        let Agent { usage_window, metrics_source, machine_parts, max_pods, .. } = self;
        let usage_window = Duration::from_secs(usage_window);
        let pods = if self.leave_pods { PodShutdown::Leave } else { PodShutdown::Terminate };
        Ok(AgentOptions {
            server,
            token,
            address,
            tunnel_port,
            name,
            data_dir,
            usage_window,
            metrics_source,
            machine_parts,
            max_pods,
            pod_max_pids: self.pod_max_pids,
            network: self.network,
            runtimes: self.node_runtimes,
            images: self.images.settings()?,
            eviction: self.eviction.settings(),
            sysctls: self.sysctls,
            pod_logs: self.pod_logs,
            devices: self.devices,
            pods,
            detach: self.detach,
        })
    }
}

/// Runs a node until the first stop signal, then stops its pods gracefully. A second signal stops
/// it immediately.
///
/// # Errors
/// When the server cannot be reached, the token is wrong, used or expired, or the node is revoked.
pub(crate) fn run_agent(options: AgentOptions, start: Option<Start>) -> anyhow::Result<()> {
    if options.detach && !background::detach_if_background() {
        return background::detach("agent", &options.data_dir, Stdio::null());
    }
    let token = options.token.map(|token| JoinToken::parse(&token.0)).transpose()?;
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    let node = NodeOptions {
        server: options.server,
        token,
        address: options.address,
        tunnel_port: options.tunnel_port,
        name: options.name,
        data_dir: options.data_dir.clone(),
        shim: vec![program.into(), "__shim".into()],
        machine_parts: options.machine_parts,
        usage_window: options.usage_window,
        metrics: metrics(&options.metrics_source),
    };
    let mut settings = NodeSettings::default();
    settings.pod_max_pids = Some(options.pod_max_pids);
    settings.log_retention = options.pod_logs.retention();
    settings.network = options.network.settings();
    settings.max_pods = Some(options.max_pods);
    (settings.runtimes, settings.images) = (Some(options.runtimes), options.images);
    settings.eviction = options.eviction;
    settings.allowed_unsafe_sysctls = options.sysctls.allowed_unsafe_sysctls;
    settings.devices = options.devices.devices;
    settings.program_name = Some(PROGRAM.to_owned());
    stop::block_on(async move |mut stop| {
        let mut joined = tokio::select! {
            biased;
            () = stop.signalled() => return Ok(()),
            joined = JoinedNode::join_with(node, settings) => joined?,
        };
        if let Some(start) = &start {
            start.save(&options.data_dir);
        }
        background::allow_stop(&options.data_dir);
        if let Err(error) = out::println(format!("joined as {}", joined.name())) {
            out::eprintln(format!("cannot write to standard output ({error:#}): the node keeps running"));
        }
        let watchdog = notify::ready(&format!("joined as {}", joined.name()));
        tokio::select! {
            biased;
            error = joined.revoked() => return Err(error.into()),
            () = stop.signalled() => {}
        }
        drop(watchdog);
        let pods = options.pods.for_this_stop().await;
        pods.announce(&[]);
        match pods {
            PodShutdown::Terminate => {
                stop::stop_with_signals(&mut stop, async |force| joined.stop_or_kill(force).await).await
            }
            PodShutdown::Leave => joined.leave().await,
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_and_tokens_are_checked_and_tokens_not_shown() {
        assert_eq!(parse_server_urls("https://h:1/"), Ok("https://h:1".to_owned()));
        assert_eq!(parse_server_urls("https://h:1/, https://i:1"), Ok("https://h:1,https://i:1".to_owned()));
        assert!(parse_server_urls("https://h:1,").is_err());
        assert!(parse_server_urls("h:1").is_err() && parse_server_urls("https://").is_err());
        assert!(parse_token("a.b").is_err() && parse_token("a..c").is_err());
        let good = parse_token("finger.id.secret").expect("good");
        assert!(!format!("{good:?}").contains("secret"));
    }
}
