//! The flags for the network of a host, and the process that runs it.

use super::stop;
use clap::Args;
use std::ffi::OsString;
use std::fs::File;
use std::path::PathBuf;
use steersman::NetworkSettings;
use steersman_domain::names;

/// The flags.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct NetworkFlags {
    /// Container network mode. `routed` connects containers across all hosts and enforces NetworkPolicies, if the
    /// kernel supports it
    #[arg(long, value_name = "KIND", default_value = "routed", value_parser = ["routed", "shim"])]
    pod_network: String,
    /// Comma-separated host ports that Services and hostPorts never listen on; 0 reserves none
    #[arg(long, value_name = "PORTS", value_delimiter = ',', default_value = "22")]
    reserved_ports: Vec<u16>,
    /// When running without root, open host ports for local clients only for these Services' ClusterIPs. Takes a
    /// comma-separated list of NAMESPACE or NAMESPACE/NAME. Default: all
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = service_name)]
    host_services: Vec<String>,
    /// File where the gateway logs Ingress and route requests, as JSON lines
    #[arg(long, value_name = "FILE")]
    gateway_access_log: Option<PathBuf>,
}

fn service_name(text: &str) -> Result<String, &'static str> {
    let is_valid = text.trim().splitn(2, '/').all(|part| names::label(part).is_ok());
    is_valid.then(|| text.trim().to_owned()).ok_or("use NAMESPACE or NAMESPACE/NAME")
}

impl NetworkFlags {
    /// Returns the settings.
    pub(crate) fn settings(&self) -> NetworkSettings {
        let mut settings = NetworkSettings::default();
        settings.has_process = cfg!(target_os = "linux");
        settings.is_routed = settings.has_process && self.pod_network == "routed";
        settings.ignores_policies = !settings.is_routed;
        settings.reserved_ports.clone_from(&self.reserved_ports);
        settings.host_services = Some(self.host_services.clone()).filter(|names| !names.is_empty());
        settings.access_log.clone_from(&self.gateway_access_log);
        settings
    }

    /// Returns the same flags for another process.
    pub(crate) fn to_flags(&self) -> impl Iterator<Item = OsString> {
        let ports = self.reserved_ports.iter().map(|port| format!("--reserved-ports={port}"));
        let services = self.host_services.iter().map(|name| format!("--host-services={name}"));
        let log = self.gateway_access_log.iter().flat_map(|path| ["--gateway-access-log".into(), path.into()]);
        ports.chain(services).chain([format!("--pod-network={}", self.pod_network)]).map(OsString::from).chain(log)
    }
}

/// Runs the network process.
///
/// # Errors
/// When it was not started by `steer`.
pub(crate) fn run() -> anyhow::Result<()> {
    let _unnamed = std::fs::write("/proc/self/comm", "steer-network");
    stop::init_log();
    let null = File::options().write(true).open("/dev/null")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let served =
        runtime.block_on(Box::pin(steersman_data_path::serve_network(|| _ = rustix::stdio::dup2_stderr(&null))));
    runtime.shutdown_background();
    Ok(served?)
}
