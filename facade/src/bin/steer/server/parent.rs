//! The end of the parent process, which also ends a test cluster.

use rustix::process::{Pid, getppid};
use std::time::Duration;
use steersman_serving::stop::StopSignals;

/// Interval between checks of the parent. Linux's parent-death signal does not serve: it comes when
/// the parent's thread ends, and test runners start programs on short-lived threads.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The process that has started this one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parent(Option<Pid>);

impl Parent {
    /// Returns the current parent.
    pub(crate) fn current() -> Self {
        Parent(getppid())
    }

    /// Waits until the parent has ended, or for a stop signal.
    pub(crate) async fn ended_or_signalled(self, stop: &mut StopSignals) {
        let ended = async {
            while getppid() == self.0 {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = stop.signalled() => {}
            () = ended => {}
        }
    }
}
