//! The environment variable that lists kubeconfig files.
//!
//! Docker ignores `KUBECONFIG`, so a script that calls `docker` does not expect it to select a cluster. The shims
//! therefore have a variable of their own.

use std::ffi::OsString;
use std::sync::atomic::{AtomicBool, Ordering};

/// The variable that replaces `KUBECONFIG` for the shims.
pub(crate) const OF_SHIMS: &str = "STEER_DOCKER_KUBECONFIG";
const USUAL: &str = "KUBECONFIG";

static IS_SHIM: AtomicBool = AtomicBool::new(false);

/// Makes this process read the shims' variable.
pub(crate) fn use_that_of_shims() {
    IS_SHIM.store(true, Ordering::Relaxed);
}

fn read(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|list| !list.is_empty())
}

/// Returns the name of the variable that this process reads.
pub(crate) fn name() -> &'static str {
    if IS_SHIM.load(Ordering::Relaxed) { OF_SHIMS } else { USUAL }
}

/// Returns the list of files, unless the variable is unset or empty.
pub(crate) fn value() -> Option<OsString> {
    read(name())
}

/// Returns whether `KUBECONFIG` is set, although this process does not read it.
pub(crate) fn is_usual_ignored() -> bool {
    name() != USUAL && read(USUAL).is_some()
}
