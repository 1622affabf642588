//! Starts the holder of a host's router, or finds the one that an earlier agent has left.

use super::config::OpenError;
use super::layout;
use super::record::{self, ProcessId, SandboxFile};
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use steersman_network::router::Holder;

/// Returns for each running pod with a network of its own whether it is routed.
fn running_pods(runtimes: &[PathBuf]) -> Vec<bool> {
    let is_routed = |dir: &Path| {
        record::read_json::<ProcessId>(&dir.join(layout::SHIM)).ok()?.filter(|shim| shim.is_alive())?;
        let options = record::read_json::<SandboxFile>(&dir.join(layout::SANDBOX)).ok()??.isolation?.options;
        options.host_network.is_none().then_some(options.is_routed)
    };
    let pods = runtimes.iter().flat_map(|dir| fs::read_dir(dir.join("pods")).into_iter().flatten().flatten());
    pods.filter_map(|pod| is_routed(&pod.path())).collect()
}

/// Returns the router of the container runtimes with these data directories, if it is wanted or
/// running pods depend on it. Its socket is in `dir`. Blocks for a few milliseconds.
///
/// # Errors
/// When the host cannot create the namespace, or pods without a router are running.
pub fn hold_router(
    dir: &Path,
    runtimes: &[PathBuf],
    shim: &[OsString],
    is_wanted: bool,
) -> Result<Option<Holder>, OpenError> {
    let running = running_pods(runtimes);
    if !is_wanted && !running.contains(&true) {
        return Ok(None);
    }
    let failed = |reason: &str| OpenError::Invalid(format!("cannot route the network of pods: {reason}"));
    if running.contains(&false) {
        return Err(failed("containers without a router are running: end them with `steer down`"));
    }
    if !is_wanted {
        tracing::warn!("the network of pods stays routed, since running containers depend on it");
    }
    if let Ok(holder) = Holder::connect(dir) {
        return Ok(Some(holder));
    }
    let (program, args) = shim.split_first().ok_or_else(|| failed("there is no shim command"))?;
    let output = Command::new(program).args(args).arg("router").arg(dir).env_clear().stdin(Stdio::null()).output();
    match output.map_err(|error| failed(&error.to_string()))? {
        output if output.status.success() => Holder::connect(dir).map(Some).map_err(|error| failed(&error.to_string())),
        output => Err(failed(String::from_utf8_lossy(&output.stderr).trim())),
    }
}
