//! One host name of one listener: when a request has last matched a rule, and the requests without a rule since then.

use crate::paths::printable;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use steersman_application::gateway::Source;
use steersman_domain::Str;

/// The time for which a request, or the loss of a rule, says something about a site.
const RECENT: Duration = Duration::from_secs(600);

/// The reason to doubt the rules of a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// No request has ever matched on this gateway.
    Unused,
    /// A rule was changed or removed, but the site was idle then, or some requests have matched since.
    Edited,
    /// Requests have matched until a rule was changed or removed, and none since.
    Broken,
    /// The same for a route that was deleted, or no longer has the host name.
    Lost,
}

impl Doubt {
    pub(crate) fn label(self) -> &'static str {
        match self {
            Doubt::Unused => "unused",
            Doubt::Edited => "edited",
            Doubt::Broken => "broken",
            Doubt::Lost => "lost",
        }
    }
}

/// Requests without a rule, between which no request has matched.
#[derive(Clone, Debug)]
pub(crate) struct Misses {
    pub(crate) requests: u64,
    pub(crate) first: Instant,
    pub(crate) last: Instant,
    /// The path of the first one. It is empty if the gateway has refused the handshake.
    pub(crate) path: String,
}

#[derive(Debug, Default)]
pub(super) struct Site {
    /// The host name as the rules have it, which may be a wildcard or empty.
    pub(super) host: Str,
    pub(super) routes: BTreeSet<Source>,
    /// The route that has last lost a rule, or else the first one.
    pub(super) suspect: Option<Source>,
    matched: Option<Instant>,
    /// The time at which a route has last lost a rule. A rule that is only added cannot break a site.
    narrowed: Option<Instant>,
    pub(super) misses: Option<Misses>,
}

impl Site {
    pub(super) fn new(host: &Str) -> Self {
        Site { host: host.clone(), ..Site::default() }
    }

    fn is_lost(&self) -> bool {
        self.suspect.as_ref().is_some_and(|suspect| !self.routes.contains(suspect))
    }

    /// Returns `None` if requests have shown that the rules work. Those without a rule then come from scanners.
    pub(super) fn doubt(&self, now: Instant) -> Option<Doubt> {
        let Some(narrowed) = self.narrowed else {
            return if self.matched.is_none() { Some(Doubt::Unused) } else { None };
        };
        let is_fresh = now - narrowed < RECENT;
        let has_stopped = self.matched.is_some_and(|matched| matched <= narrowed && narrowed - matched < RECENT);
        if self.is_lost() {
            (has_stopped && is_fresh).then_some(Doubt::Lost)
        } else if has_stopped {
            Some(Doubt::Broken)
        } else {
            (is_fresh || self.matched <= Some(narrowed)).then_some(Doubt::Edited)
        }
    }

    pub(super) fn note_match(&mut self, now: Instant) {
        self.matched = Some(now);
        self.misses = None;
    }

    pub(super) fn note_miss(&mut self, path: Option<&str>, now: Instant) {
        // A site with a route can also refuse a handshake for want of a certificate, which has a finding of its own.
        if self.doubt(now).is_none() || (path.is_none() && !self.is_lost()) {
            return;
        }
        let misses = self.misses.get_or_insert_with(|| Misses {
            requests: 0,
            first: now,
            last: now,
            path: path.map(printable).unwrap_or_default(),
        });
        misses.requests += 1;
        misses.last = now;
    }

    /// Notes that a route has other rules for the site than before.
    pub(super) fn note_change(&mut self, route: &Source, has_lost_a_rule: bool, now: Instant) {
        self.misses = None;
        if has_lost_a_rule {
            self.narrowed = Some(now);
        } else if self.is_lost() {
            // The past of a host name does not pass to another tenant.
            if self.suspect.as_ref().is_some_and(|earlier| earlier.namespace != route.namespace) {
                self.matched = None;
                self.narrowed = None;
            }
        } else if self.suspect.is_some() {
            return;
        }
        self.suspect = Some(route.clone());
    }

    /// Drops all that is too old. Returns whether the site is still needed.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        if self.is_lost() && self.doubt(now).is_none() {
            self.suspect = self.routes.first().cloned();
            self.narrowed = None;
        }
        if self.doubt(now).is_none() || self.misses.as_ref().is_some_and(|misses| now - misses.last >= RECENT) {
            self.misses = None;
        }
        self.suspect.is_some() || !self.routes.is_empty()
    }
}
