//! Starts the holder of a host's router, or finds the one that an earlier agent has left.

use super::record::{self, ProcessId, SandboxFile};
use crate::layout;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fs, io};
use steersman_network::router::Holder;

/// Returns for each running pod of the runtimes with these data directories whether it is routed, or `None`
/// if it has no network of its own.
pub fn running_pods(runtimes: &[PathBuf]) -> impl Iterator<Item = Option<bool>> {
    let is_routed = |dir: &Path| {
        let sandbox = record::read_json::<SandboxFile>(&dir.join(layout::SANDBOX)).ok()??;
        let has_own_network = sandbox.isolation.is_some() && !sandbox.is_on_host_network();
        has_own_network.then_some(sandbox.spec.options.is_routed)
    };
    let is_running = |dir: &PathBuf| {
        record::read_json::<ProcessId>(&dir.join(layout::SHIM)).is_ok_and(|shim| shim.is_some_and(|it| it.is_alive()))
    };
    let pods = runtimes.iter().flat_map(|dir| fs::read_dir(dir.join("pods")).into_iter().flatten().flatten());
    pods.map(|pod| pod.path()).filter(is_running).map(move |dir| is_routed(&dir))
}

/// Returns the holder whose socket is in `dir`. Blocks for a few milliseconds.
///
/// # Errors
/// When the host cannot create the namespace.
pub fn hold_router(dir: &Path, shim: &[OsString]) -> io::Result<Holder> {
    Holder::connect(dir).or_else(|_| {
        let (program, args) = shim.split_first().ok_or_else(|| io::Error::other("there is no shim command"))?;
        let output =
            Command::new(program).args(args).arg("router").arg(dir).env_clear().stdin(Stdio::null()).output()?;
        match output.status.success() {
            true => Holder::connect(dir),
            false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim())),
        }
    })
}
