//! Tells the shutdown of the host from a stop of the service. systemd sends the same signal for both.

use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;

/// Maximum wait for the answer of systemd, within the time that it gives a service to stop.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Returns whether this process is a service of systemd, and the host is shutting down or rebooting.
pub(crate) async fn has_begun() -> bool {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return false;
    }
    let mut question = Command::new("systemctl");
    // It would report its own exit status on the socket of this service.
    question.arg("is-system-running").env_remove("NOTIFY_SOCKET").stdin(Stdio::null()).kill_on_drop(true);
    let error = match tokio::time::timeout(TIMEOUT, question.output()).await {
        Ok(Ok(output)) => return output.stdout.trim_ascii() == b"stopping",
        Ok(Err(error)) => error,
        Err(elapsed) => elapsed.into(),
    };
    tracing::warn!(%error, "failed to ask systemctl whether the host is shutting down; leaving pods running");
    false
}
