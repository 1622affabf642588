//! `~/.kube/config`, for commands that only read.
//!
//! That file often selects a production cluster. A command that writes must not reach it only because no local cluster
//! was started, so the file counts only in a process that has asked for it.

use crate::{local, out};
use std::path::PathBuf;
use std::sync::{Once, OnceLock};

/// The file, if this process uses it by default. It is chosen once, so that a later `steer up` does not move a mirror.
static CHOSEN: OnceLock<PathBuf> = OnceLock::new();

/// Returns `~/.kube/config`, if it exists.
pub(super) fn kubectl_config() -> Option<PathBuf> {
    Some(std::env::home_dir()?.join(".kube/config")).filter(|path| path.exists())
}

/// Makes `~/.kube/config` the default of this process, if it exists.
pub fn prefer_kubectl_config() {
    if let Some(path) = kubectl_config() {
        CHOSEN.get_or_init(|| path);
    }
}

/// Makes `~/.kube/config` the default of this process, unless this machine has a cluster or a setting names one.
pub fn fall_back_to_kubectl_config() {
    if let Ok(dir) = local::data_dir(None)
        && local::default_state_dir().is_ok_and(|default| default == dir)
        && !dir.join("kubeconfig").exists()
    {
        prefer_kubectl_config();
    }
}

pub(super) fn chosen() -> Option<&'static PathBuf> {
    CHOSEN.get()
}

/// Says once which cluster is read.
pub(super) fn announce(context: &str, server: &str, file: &str) {
    static ANNOUNCED: Once = Once::new();
    ANNOUNCED.call_once(|| out::eprintln(format!("note: using context {context} ({server}) from {file}")));
}
