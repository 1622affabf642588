//! The state that one attempt for a Secret leaves for the next. It is stored, so that a restart or a new leader
//! neither ends a wait nor loses a certificate.

use super::dns::TxtRecord;
use super::error::Error;
use super::limits::{Action, Charge};
use super::periods::{DAY, HOUR, THREE_HOURS, WEEK};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_application::gateway::{KeyPair, Source, hosts};
use steersman_application::wall_clock::before;
use steersman_domain::{Backoff, Key, Kind, Str, Time};

/// The delays between attempts, which grow fourfold. Let's Encrypt asks clients to back off to once a day.
const RETRY: Backoff = Backoff::new(Duration::from_secs(5), DAY);
/// The delays after failed validations, in seconds. Four validations fit into the first hour.
const VALIDATION_DELAYS: [u64; 7] = [10, 120, 900, 3600, 4 * 3600, 12 * 3600, 24 * 3600];
/// The time between two lookups of a name that has no address.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(60);
/// The charges in one record, which must fit into a Secret. Four failures of a hundred names need 400.
const MAX_CHARGES: usize = 1000;

/// The certificate that objects want in one Secret.
#[derive(Clone, Debug)]
pub(super) struct DesiredCertificate {
    /// The names, sorted.
    pub(super) names: Vec<Str>,
    /// An object that asks for it.
    pub(super) source: Source,
    /// The creation of that object, in seconds.
    pub(super) created: i64,
}

impl DesiredCertificate {
    /// Leaves out the names that a wildcard among them covers, since Let's Encrypt refuses such an order.
    pub(super) fn new(all: &BTreeSet<Str>, source: Source, created: i64) -> Self {
        let wildcards: Vec<&Str> = all.iter().filter(|name| name.starts_with('*')).collect();
        let mut names = Vec::from_iter(all.iter().cloned());
        names.retain(|name| !wildcards.iter().any(|wildcard| **wildcard != *name && hosts::certifies(wildcard, name)));
        DesiredCertificate { names, source, created }
    }

    fn digest(&self) -> Str {
        digest(&self.names.join(","))
    }
}

/// Returns a short text that stands for a longer one, and may be part of the name of an object.
pub(super) fn digest(text: &str) -> Str {
    let hash = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    let first: [u8; 16] = std::array::from_fn(|index| hash.as_ref()[index]);
    format!("{:032x}", u128::from_be_bytes(first)).into()
}

/// A certificate on its way into its Secret.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Progress {
    /// The names of the order at this URL are proved. The authority may have issued a certificate for this key.
    Proved {
        url: String,
        key: String,
        at: Time,
    },
    Issued(KeyPair),
}

/// The state of the attempts for one Secret.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    pub(super) namespace: Str,
    pub(super) secret: Str,
    /// The digest of the names of the last attempt.
    pub(super) names: Str,
    /// The creation of the object that has asked for them.
    created: i64,
    /// The time of the next attempt.
    pub(super) next: Time,
    /// True if the authority has issued no certificate in the last attempt.
    has_failed: bool,
    /// The number of attempts in a row that have ended in that way.
    pub(super) streak: u32,
    /// A name whose validation has failed, and that had no address. The wait ends when it gets one.
    unresolved: Option<Str>,
    /// The time of the next lookup of that name.
    next_lookup: Time,
    pub(super) progress: Option<Progress>,
    /// The records of DNS-01 that may have been added, and are yet to be removed.
    pub(super) txt_records: Vec<TxtRecord>,
    pub(super) charges: Vec<Charge>,
}

/// Returns the time after a wait. It is rounded up, since times are stored in whole seconds.
fn deadline(now: Time, wait: Duration) -> Time {
    now.after(wait + Duration::from_micros(999_999)).truncated()
}

/// Returns the delay after this many earlier attempts in a row.
fn delay(streak: u32) -> Duration {
    RETRY.delay(streak.saturating_mul(2))
}

fn validation_delay(streak: u32) -> Duration {
    VALIDATION_DELAYS.get(streak as usize).map_or(DAY, |seconds| Duration::from_secs(*seconds))
}

impl Record {
    pub(super) fn new(secret: &Key) -> Self {
        Record { namespace: secret.namespace.clone(), secret: secret.name.clone(), ..Record::default() }
    }

    /// Returns the key of the Secret for the certificate.
    pub(super) fn target(&self) -> Key {
        Key::new(Kind::Secret, &self.namespace, &self.secret)
    }

    /// Returns whether the last attempt has failed for another request. A user who corrects a name, or creates the
    /// object again, does not wait for those failures.
    fn has_failed_for_other(&self, wanted: &DesiredCertificate) -> bool {
        self.has_failed && (self.created != wanted.created || self.names != wanted.digest())
    }

    /// Returns the time of the next attempt or lookup.
    pub(super) fn due(&self, wanted: &DesiredCertificate) -> Time {
        if self.has_failed_for_other(wanted) {
            Time::default()
        } else if self.unresolved.is_some() {
            self.next.min(self.next_lookup)
        } else {
            self.next
        }
    }

    /// Returns the name that must have an address for an attempt at this time.
    pub(super) fn awaited_name(&self, wanted: &DesiredCertificate, now: Time) -> Option<Str> {
        if now < self.next && !self.has_failed_for_other(wanted) { self.unresolved.clone() } else { None }
    }

    /// Notes the result of a lookup of the awaited name. An address is a new start.
    pub(super) fn note_lookup(&mut self, has_address: bool, now: Time) {
        self.next_lookup = now.after(LOOKUP_INTERVAL);
        if has_address {
            self.streak = 0;
        }
    }

    /// Prepares for an attempt.
    pub(super) fn begin(&mut self, wanted: &DesiredCertificate, now: Time) {
        // The delays after certificates grow only while something asks for the next one at once.
        let was_idle = !self.has_failed && now >= self.next.after(delay(self.streak.saturating_sub(1)).min(HOUR));
        if was_idle || self.has_failed_for_other(wanted) {
            self.streak = 0;
        }
        let names = wanted.digest();
        if self.names != names {
            self.progress = None;
        }
        self.names = names;
        self.created = wanted.created;
        self.unresolved = None;
    }

    /// Sets the time of the next attempt after one has ended.
    pub(super) fn finish(&mut self, error: Option<&Error>, now: Time) {
        let has_failed = !matches!(error, None | Some(Error::Unstored { .. }));
        if has_failed != self.has_failed {
            self.has_failed = has_failed;
            self.streak = 0;
        }
        let mut wait = match error {
            // The authority was not asked, so the delays do not grow.
            Some(Error::Limit { until, .. }) => {
                self.next = *until;
                return;
            }
            Some(Error::HttpValidation { .. } | Error::DnsValidation { .. }) => validation_delay(self.streak),
            // The authority may know a name that this host does not, so such a name still gets a few orders.
            Some(Error::NoAddress { name, .. }) => {
                self.unresolved = Some(name.clone());
                self.next_lookup = now.after(LOOKUP_INTERVAL);
                let wait = validation_delay(self.streak);
                if self.streak == 0 { wait } else { wait.max(HOUR) }
            }
            // These cost no validation, and an administrator who has mended the cause should not wait for a day.
            None | Some(Error::Unstored { .. } | Error::Api(_) | Error::Dns(_)) => delay(self.streak).min(HOUR),
            Some(_) => delay(self.streak),
        };
        if let Some(refusal) = error.and_then(Error::throttled) {
            wait = wait.max(refusal.wait);
            self.charge(Action::Refusal(self.names.clone()), now, refusal.wait);
            if refusal.is_outage || matches!(error, Some(Error::Registration(_))) {
                self.charge(Action::Outage, now, refusal.wait.min(THREE_HOURS));
            }
        }
        self.next = deadline(now, wait);
        self.streak = self.streak.saturating_add(1);
    }

    /// Counts an action against its limit for a period.
    pub(super) fn charge(&mut self, action: Action, now: Time, period: Duration) {
        self.charges.retain(|charge| charge.until > now);
        if self.charges.len() >= MAX_CHARGES {
            self.charges.remove(0);
        }
        self.charges.push(Charge { action, until: deadline(now, period) });
    }

    /// Takes back the last charge for an action.
    pub(super) fn refund(&mut self, action: &Action) {
        if let Some(index) = self.charges.iter().rposition(|charge| charge.action == *action) {
            self.charges.remove(index);
        }
    }

    /// Shortens all waits to a week. A longer wait was set by a server with a wrong clock.
    pub(super) fn limit_waits(&mut self, now: Time) {
        let latest = deadline(now, WEEK);
        self.next = self.next.min(latest);
        self.next_lookup = self.next_lookup.min(now);
        for charge in &mut self.charges {
            charge.until = charge.until.min(latest);
        }
    }

    /// Keeps the length of all waits after the clock was set back.
    pub(super) fn set_back(&mut self, by: Duration) {
        self.next = before(self.next, by);
        self.next_lookup = before(self.next_lookup, by);
        for charge in &mut self.charges {
            charge.until = before(charge.until, by);
        }
    }

    /// Returns whether the record can be deleted, if no object wants its certificate.
    pub(super) fn is_obsolete(&self, now: Time) -> bool {
        now > self.next.after(HOUR) && self.charges.iter().all(|charge| charge.until <= now)
    }
}
