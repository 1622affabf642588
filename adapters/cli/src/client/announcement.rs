//! Tells the user which remote cluster a command is about to change, once per process.

use super::connect::is_loopback;
use crate::out;
use std::sync::atomic::{AtomicBool, Ordering};

/// True until the announcement is made. It starts out false, because servers and read-only commands make none.
static IS_DUE: AtomicBool = AtomicBool::new(false);

/// Makes this process announce a remote cluster before it first changes anything there.
pub fn announce_changes() {
    IS_DUE.store(true, Ordering::Relaxed);
}

/// Prints the announcement if it is due. An environment counts as remote even on a loopback address, which may be a tunnel.
pub(super) fn announce(server: &str, environment: Option<&str>, namespace: Option<&str>, files: &[String]) {
    if (environment.is_none() && is_loopback(server)) || !IS_DUE.swap(false, Ordering::Relaxed) {
        return;
    }
    let mut parts = Vec::from_iter(environment.map(|name| format!("environment {name}")));
    parts.push(format!("cluster {server}"));
    parts.extend(namespace.map(|name| format!("namespace {name}")));
    if !files.is_empty() {
        parts.push(format!("files {}", files.join(" ")));
    }
    out::eprintln(format!("using {}", parts.join(", ")));
}

/// Returns the namespace in a request's path.
pub(super) fn namespace_in(path: &str) -> Option<&str> {
    path.split_once("/namespaces/")?.1.split('/').next()
}
