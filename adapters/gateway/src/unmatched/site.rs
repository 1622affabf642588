//! Tracks one hostname on one listener: when a request last matched a rule, and the unmatched requests since then.

use crate::paths::printable;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use steersman_application::gateway::Source;
use steersman_domain::Str;

/// How long a request or a removed rule remains relevant to a site. A site counts as in use if a request matched
/// within this time before its rules changed, which tells a broken site from an idle one that only scanners visit.
const RECENT: Duration = Duration::from_secs(600);

/// Why the gateway suspects that a site's rules are wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnmatchedReason {
    /// No request has ever matched on this gateway.
    Unused,
    /// A rule was changed or removed, but the site was idle at the time or some requests have matched since.
    Edited,
    /// Requests matched until a rule was changed or removed, and none have matched since.
    Broken,
    /// Like `Broken`, but the route was deleted or no longer lists the hostname.
    Lost,
}

impl UnmatchedReason {
    pub(crate) fn label(self) -> &'static str {
        match self {
            UnmatchedReason::Unused => "unused",
            UnmatchedReason::Edited => "edited",
            UnmatchedReason::Broken => "broken",
            UnmatchedReason::Lost => "lost",
        }
    }
}

/// A run of consecutive requests that matched no rule.
#[derive(Clone, Debug)]
pub(crate) struct Misses {
    pub(crate) requests: u64,
    pub(crate) first: Instant,
    pub(crate) last: Instant,
    /// The first request's path. Empty if the gateway refused the TLS handshake.
    pub(crate) path: String,
}

#[derive(Debug, Default)]
pub(super) struct Site {
    /// The hostname as written in the rules. It may be a wildcard or empty.
    pub(super) host: Str,
    pub(super) routes: BTreeSet<Source>,
    /// The route that most recently lost a rule or, if none has, the first route.
    pub(super) suspect: Option<Source>,
    matched: Option<Instant>,
    /// When a route last lost a rule. Adding a rule cannot break a site.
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

    /// Returns `None` if requests have shown that the rules work. Any unmatched requests then come from scanners.
    pub(super) fn unmatched_reason(&self, now: Instant) -> Option<UnmatchedReason> {
        let Some(narrowed) = self.narrowed else {
            return if self.matched.is_none() { Some(UnmatchedReason::Unused) } else { None };
        };
        let is_fresh = now - narrowed < RECENT;
        let has_stopped = self.matched.is_some_and(|matched| matched <= narrowed && narrowed - matched < RECENT);
        if self.is_lost() {
            (has_stopped && is_fresh).then_some(UnmatchedReason::Lost)
        } else if has_stopped {
            Some(UnmatchedReason::Broken)
        } else {
            (is_fresh || self.matched <= Some(narrowed)).then_some(UnmatchedReason::Edited)
        }
    }

    pub(super) fn note_match(&mut self, now: Instant) {
        self.matched = Some(now);
        self.misses = None;
    }

    pub(super) fn note_miss(&mut self, path: Option<&str>, now: Instant) {
        // A site with a route can also refuse a handshake because it lacks a certificate. That has its own finding.
        if self.unmatched_reason(now).is_none() || (path.is_none() && !self.is_lost()) {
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

    /// Records that a route's rules for this site have changed.
    pub(super) fn note_change(&mut self, route: &Source, has_lost_a_rule: bool, now: Instant) {
        self.misses = None;
        if has_lost_a_rule {
            self.narrowed = Some(now);
        } else if self.is_lost() {
            // A hostname's history must not pass to another tenant.
            if self.suspect.as_ref().is_some_and(|earlier| earlier.namespace != route.namespace) {
                self.matched = None;
                self.narrowed = None;
            }
        } else if self.suspect.is_some() {
            return;
        }
        self.suspect = Some(route.clone());
    }

    /// Drops expired data. Returns whether the site is still needed.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        if self.is_lost() && self.unmatched_reason(now).is_none() {
            self.suspect = self.routes.first().cloned();
            self.narrowed = None;
        }
        if self.unmatched_reason(now).is_none()
            || self.misses.as_ref().is_some_and(|misses| now - misses.last >= RECENT)
        {
            self.misses = None;
        }
        self.suspect.is_some() || !self.routes.is_empty()
    }
}
