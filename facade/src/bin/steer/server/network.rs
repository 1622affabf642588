//! The flags for the network of a host, and the process that runs it.

use super::stop;
use clap::Args;
use std::ffi::OsString;
use std::fs::File;
use steersman::NetworkSettings;

/// The flags.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct NetworkFlags {
    /// Network of containers. `routed` connects those of all hosts and enforces NetworkPolicies, if the kernel can
    #[arg(long, value_name = "KIND", default_value = "routed", value_parser = ["routed", "shim"])]
    pod_network: String,
    /// Ports of the host on which no Service and no hostPort listens, separated by commas; 0 for none
    #[arg(long, value_name = "PORTS", value_delimiter = ',', default_value = "22")]
    reserved_ports: Vec<u16>,
}

impl NetworkFlags {
    /// Returns the settings.
    pub(crate) fn settings(&self) -> NetworkSettings {
        let mut settings = NetworkSettings::default();
        settings.has_process = cfg!(target_os = "linux");
        settings.is_routed = settings.has_process && self.pod_network == "routed";
        settings.reserved_ports.clone_from(&self.reserved_ports);
        settings
    }

    /// Returns the same flags for another process.
    pub(crate) fn to_flags(&self) -> impl Iterator<Item = OsString> {
        let ports = self.reserved_ports.iter().map(|port| format!("--reserved-ports={port}"));
        ports.chain([format!("--pod-network={}", self.pod_network)]).map(OsString::from)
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
    let served = runtime.block_on(Box::pin(steersman::serve_network(|| _ = rustix::stdio::dup2_stderr(&null))));
    runtime.shutdown_background();
    Ok(served?)
}
