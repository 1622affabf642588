//! The time for which a pod keeps a token.

use crate::node_agent::core::Core;
use std::time::Duration;
use steersman_application::service_account::Token;
use steersman_application::wall_clock::{CHECK_INTERVAL, before};
use steersman_domain::{Str, Time};
use tokio::sync::watch;

/// Time by which the clock may be set back before a token is replaced. Servers tolerate twice as much.
const MAX_STEP_BACK: Duration = Duration::from_secs(30);

/// The period in which a token needs no renewal.
#[derive(Clone, Copy, Debug)]
pub(super) struct TokenRenewal {
    /// The age at which the token is replaced, whatever the wall clock says.
    pub(super) interval: Duration,
    from: Time,
    until: Time,
}

impl TokenRenewal {
    /// Returns the period of a token that has just arrived: four fifths of its lifetime, and at most a day.
    pub(super) fn of(token: &Token, lifetime: Duration, now: Time) -> Self {
        let interval = (lifetime / 5 * 4).min(Duration::from_secs(24 * 3600));
        let issued = before(token.expires, lifetime);
        // A server that is a little ahead is no reason for another token. If it is far ahead, one of the two clocks
        // has jumped and the other may follow, so the token is replaced until they agree.
        let from = if issued.since(now) > interval { issued } else { issued.min(now) };
        TokenRenewal { interval, from: before(from, MAX_STEP_BACK), until: issued.after(interval) }
    }

    /// Waits until the token is to be replaced. `authorities` has to be subscribed before the token is requested.
    pub(super) async fn due(self, core: &Core, mut authorities: watch::Receiver<Option<Str>>) {
        tokio::select! {
            biased;
            _ = authorities.changed() => {}
            () = self.end(core) => {}
        }
    }

    async fn end(self, core: &Core) {
        let clock = &core.clock;
        let end = clock.monotonic() + self.interval;
        loop {
            clock.sleep(end.saturating_sub(clock.monotonic()).min(CHECK_INTERVAL)).await;
            if clock.monotonic() >= end || !(self.from..self.until).contains(&clock.now()) {
                return;
            }
        }
    }
}
