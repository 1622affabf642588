//! Implements the ports of [`steersman_projects`] for this machine: its clock, files, image builders and terminal.

pub(crate) mod builder;
mod commit;
pub(crate) mod credentials;
mod fingerprint;
mod terminal;
mod workspace;

use std::path::Path;
use std::sync::{Arc, LazyLock};
use steersman_projects::Host;
use steersman_system::SystemClock;
use terminal::Terminal;
use workspace::LocalWorkspace;

/// Returns the ports for this process.
pub fn local() -> &'static Host {
    static LOCAL: LazyLock<Host> = LazyLock::new(|| Host {
        clock: Arc::new(SystemClock::new()),
        workspace: Arc::new(LocalWorkspace),
        output: Arc::new(Terminal),
    });
    &LOCAL
}

/// Reads a text file that a user wrote, and removes its byte order mark.
///
/// # Errors
/// If the file is unreadable, too large or not text. The message includes the path.
pub fn read_text(path: &Path) -> anyhow::Result<String> {
    Ok(steersman_projects::files::read_file(local(), path)?)
}

/// Completes when the user presses Ctrl-C. Once it has been polled, Ctrl-C no longer ends the process.
pub(crate) async fn ctrl_c() {
    if tokio::signal::ctrl_c().await.is_err() {
        std::future::pending().await
    }
}
