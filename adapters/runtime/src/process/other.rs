//! Stub of the process runtime for systems other than Linux. Its errors say what is missing.

#[path = "config.rs"]
mod config;

pub use crate::log_archive::LogArchive;
pub use config::{LocalNodesConfig, NodeConfig, OpenError, ProcessConfig, UsageSource};
use std::convert::Infallible;
use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::Arc;
use steersman_domain::ports::{Fleet, NodeProvisioner, NodeRequest, ProvisionError, Runtime};

const NEEDS_LINUX: &str = "processes and containers need Linux: use simulated or function pods, or a Linux machine";

/// Always returns an error.
pub async fn open(_: ProcessConfig, _: Option<crate::LocalImages>) -> Result<Arc<dyn Runtime>, OpenError> {
    Err(OpenError::Unsupported(NEEDS_LINUX))
}

/// Always returns an error.
pub async fn open_in_node(
    _: ProcessConfig,
    _: Option<crate::LocalImages>,
    _: NodeConfig,
) -> Result<Arc<dyn Runtime>, OpenError> {
    Err(OpenError::Unsupported(NEEDS_LINUX))
}

/// Returns no pod, since this system has none.
pub fn running_pods(_: &[std::path::PathBuf]) -> impl Iterator<Item = Option<bool>> {
    std::iter::empty()
}

/// Fails, since this system has no network namespaces.
///
/// # Errors
/// Always.
pub fn hold_router(_: &std::path::Path, _: &[OsString]) -> std::io::Result<steersman_network::router::Holder> {
    Err(std::io::Error::other(NEEDS_LINUX))
}

/// Only waits for the response, since this system has no processes that would be watched.
pub async fn kill_if_hung<T>(_: &str, _: u32, _: u32, response: impl Future<Output = T>) -> T {
    response.await
}

/// Nodes as processes, which cannot exist on this system.
#[derive(Clone, Debug)]
pub struct LocalNodes(Infallible);

#[allow(missing_docs, reason = "the type has no values")]
impl LocalNodes {
    pub fn open(_: LocalNodesConfig) -> Result<Self, OpenError> {
        Err(OpenError::Unsupported(NEEDS_LINUX))
    }

    pub async fn stop(&self) {}

    pub async fn abandon(&self) {}

    pub async fn crash(&self, _: &str) -> Result<(), ProvisionError> {
        match self.0 {}
    }
}

#[async_trait::async_trait]
impl NodeProvisioner for LocalNodes {
    async fn nodes(&self) -> Result<Fleet, ProvisionError> {
        match self.0 {}
    }

    async fn changed(&self, _: u64) {}

    async fn provision(&self, _: &NodeRequest) -> Result<(), ProvisionError> {
        match self.0 {}
    }

    async fn restart(&self, _: &NodeRequest) -> Result<(), ProvisionError> {
        match self.0 {}
    }

    async fn remove(&self, _: &str) -> Result<(), ProvisionError> {
        match self.0 {}
    }
}

/// Returns an empty list, since no pod runs as a process on this system.
///
/// # Errors
/// Never.
pub fn claimed_addresses() -> std::io::Result<Vec<std::net::Ipv4Addr>> {
    Ok(Vec::new())
}

/// Does nothing, since no container runs on this system.
///
/// # Errors
/// Never.
pub fn set_ingress_rules(
    _: std::net::Ipv4Addr,
    _: &steersman_domain::Uid,
    _: steersman_domain::network_policy::UnroutedIngress,
) -> std::io::Result<()> {
    Ok(())
}

/// Fails, since this system has no data directories of nodes.
///
/// # Errors
/// Always.
pub fn empty_data_dir(_: &std::path::Path, _: &[&str], _: Vec<OsString>) -> std::io::Result<()> {
    Err(std::io::Error::other(NEEDS_LINUX))
}

/// Does nothing, since this system has no such scores.
pub fn protect_from_oom_killer() {}

/// Does nothing, since there are no shims on this system.
pub fn init() {}

/// Does nothing, since there are no shims on this system that could become zombies.
///
/// # Errors
/// Never.
pub fn serve_as_first_process() -> std::io::Result<()> {
    Ok(())
}

/// Fails, since there are no shims on this system.
pub fn shim_main(_args: Vec<OsString>) -> ExitCode {
    let _closed = std::io::Write::write_all(&mut std::io::stderr(), NEEDS_LINUX.as_bytes());
    ExitCode::FAILURE
}
