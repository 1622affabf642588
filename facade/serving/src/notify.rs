//! Messages to the service manager, by the protocol of systemd (`sd_notify`). Without
//! `NOTIFY_SOCKET` in the environment, these functions do nothing.

use crate::stop::PodShutdown;
use sd_notify::NotifyState;
use std::time::Duration;
use tokio::task::JoinHandle;

/// Interval at which a stopping service asks for more time, and the time that it asks for.
const EXTENSION_INTERVAL: Duration = Duration::from_secs(5);
const EXTENSION_MICROS: u32 = 60_000_000;

/// Sends keep-alive pings to the service manager until it is dropped.
#[derive(Debug)]
pub struct Watchdog(Option<JoinHandle<()>>);

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

fn send(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot notify the service manager (NOTIFY_SOCKET)");
    }
}

/// Returns whether standard output is the journal of the machine, which other users may read.
pub fn has_journal() -> bool {
    // Terminals may inherit the variable, so it must name this very stream.
    let Ok(stream) = std::env::var("JOURNAL_STREAM") else { return false };
    rustix::fs::fstat(std::io::stdout()).is_ok_and(|stat| stream == format!("{}:{}", stat.st_dev, stat.st_ino))
}

/// Reports that the command is ready, with a status for people.
pub fn ready(status: &str) -> Watchdog {
    send(&[NotifyState::Ready, NotifyState::Status(status)]);
    // Half of the time after which the manager restarts the service, as systemd recommends.
    let interval = sd_notify::watchdog_enabled().map(|timeout| timeout / 2);
    Watchdog(interval.map(|interval| {
        // It runs among the cluster's own tasks: if they are stuck, it is too.
        tokio::spawn(async move {
            loop {
                send(&[NotifyState::Watchdog]);
                tokio::time::sleep(interval).await;
            }
        })
    }))
}

/// Reports that the command keeps running although part of its start failed. Call it before [`ready`].
pub fn incomplete() {
    send(&[NotifyState::Errno(rustix::io::Errno::INVAL.raw_os_error().cast_unsigned())]);
}

/// Reports that the command is stopping.
pub fn stopping(pods: PodShutdown) {
    let status = match pods {
        PodShutdown::Terminate => "stopping, along with all pods",
        PodShutdown::Leave => "stopping; pods keep running",
    };
    // After `up --detach`, the listener has ended with the command that waited for the start.
    let _no_listener = sd_notify::notify(&[NotifyState::Stopping, NotifyState::Status(status)]);
}

/// Keeps the service manager from killing this process while its pods use their grace periods. The agent of each node
/// limits that time itself.
pub(crate) fn extend_stop_timeout() -> Watchdog {
    Watchdog(Some(tokio::spawn(async {
        loop {
            let _no_listener = sd_notify::notify(&[NotifyState::ExtendTimeoutUsec(EXTENSION_MICROS)]);
            tokio::time::sleep(EXTENSION_INTERVAL).await;
        }
    })))
}
