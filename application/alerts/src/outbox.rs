//! The alerts that one webhook has yet to get. It holds the latest state of each finding and no queue of events, so it
//! does not grow while the receiver is away.

use crate::labels::{MAX_FINDINGS, labels};
use crate::open::OpenFindings;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_diagnosis::{Finding, FindingId};
use steersman_domain::Time;

/// The time after which an open alert is sent again, as in Prometheus. Alertmanager forgets its alerts at a restart.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
/// The time after which a receiver ends an alert that is not repeated. It allows for a restart or a new leader.
const LIFETIME: Duration = Duration::from_secs(300);
/// The time for which the end of an alert is offered to a receiver that does not take it, as in Prometheus.
const RESOLVED_RETENTION: Duration = Duration::from_secs(900);
/// The alerts of one request.
const MAX_BATCH: usize = 100;

/// An item of a request to Alertmanager's `/api/v2/alerts`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Alert<'a> {
    labels: BTreeMap<&'a str, &'a str>,
    annotations: Annotations<'a>,
    starts_at: Time,
    ends_at: Time,
}

#[derive(Debug, Serialize)]
struct Annotations<'a> {
    summary: String,
    description: String,
    remedy: &'a str,
}

#[derive(Debug)]
struct Entry {
    finding: Finding,
    began: Time,
    resolved: Option<Time>,
    /// The last time at which the receiver has accepted the present state.
    delivered: Option<Time>,
}

impl Entry {
    fn is_due(&self, now: Time) -> bool {
        // The clock may have been set back.
        self.delivered.is_none_or(|at| now < at || now.since(at) >= REPEAT_INTERVAL)
    }

    fn alert<'a>(&'a self, further_labels: &[(&'a str, &'a str)], now: Time) -> Alert<'a> {
        let finding = &self.finding;
        let mut labels = BTreeMap::from_iter(labels(finding));
        labels.retain(|_, value| !value.is_empty());
        labels.insert("alertname", "SteersmanFinding");
        labels.extend(further_labels.iter().copied());
        let summary = format!("{}: {}", finding.title(), finding.headline());
        let annotations = Annotations { summary, description: finding.to_string(), remedy: &finding.remedy };
        let ends_at = self.resolved.unwrap_or(now.after(LIFETIME));
        // Alertmanager refuses an alert that ends before it starts.
        Alert { labels, annotations, starts_at: self.began.min(ends_at), ends_at }
    }
}

/// The alerts for one Alertmanager.
#[derive(Debug, Default)]
pub struct Outbox(BTreeMap<FindingId, Entry>);

impl Outbox {
    /// Takes the findings of the last diagnosis.
    pub fn take(&mut self, known: &OpenFindings, now: Time) {
        self.set_placed(&known.placed, |id| known.tracker.is_open(id), now);
    }

    fn set_placed(&mut self, placed: &[Finding], is_open: impl Fn(&FindingId) -> bool, now: Time) {
        let placed: BTreeMap<FindingId, &Finding> = placed.iter().map(|finding| (finding.into(), finding)).collect();
        let mut ends = 0;
        self.0.retain(|id, entry| {
            if placed.contains_key(id) {
                return entry.resolved.is_none();
            }
            // A finding that has only lost its place is not reported as resolved. Its alert expires.
            if is_open(id) {
                return false;
            }
            if entry.resolved.is_none() {
                entry.delivered = None;
            }
            ends += 1;
            now.since(*entry.resolved.get_or_insert(now)) < RESOLVED_RETENTION && ends <= MAX_FINDINGS
        });
        for (id, finding) in placed {
            let finding = finding.clone();
            match self.0.get_mut(&id) {
                Some(entry) => entry.finding = finding,
                None => _ = self.0.insert(id, Entry { finding, began: now, resolved: None, delivered: None }),
            }
        }
    }

    /// Returns the alerts for the next request, each with some further labels.
    pub fn batch<'a>(&'a self, labels: &[(&'a str, &'a str)], now: Time) -> Vec<Alert<'a>> {
        let due = self.0.values().filter(|entry| entry.is_due(now));
        due.take(MAX_BATCH).map(|entry| entry.alert(labels, now)).collect()
    }

    /// Notes that the receiver has accepted the [batch](Self::batch) of this time.
    pub fn confirm(&mut self, now: Time) {
        for entry in self.0.values_mut().filter(|entry| entry.is_due(now)).take(MAX_BATCH) {
            entry.delivered = Some(now);
        }
        self.0.retain(|_, entry| entry.resolved.is_none() || entry.delivered.is_none());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_diagnosis::server_not_live;

    /// Delivers all that is due, and returns the end of each alert.
    fn deliver(outbox: &mut Outbox, open: &[Finding], second: i64) -> Vec<i64> {
        let now = Time::from_secs(second);
        outbox.set_placed(open, |_| false, now);
        let mut ends = Vec::new();
        while !outbox.batch(&[], now).is_empty() {
            ends.extend(outbox.batch(&[], now).iter().map(|alert| alert.ends_at.secs()));
            outbox.confirm(now);
        }
        ends
    }

    #[test]
    fn an_alert_is_repeated_while_it_is_open_and_ends_once() {
        let open = [server_not_live("a", "it hangs")];
        let mut outbox = Outbox::default();
        assert_eq!(deliver(&mut outbox, &open, 0), [300]);
        assert!(deliver(&mut outbox, &open, 59).is_empty());
        assert_eq!(deliver(&mut outbox, &open, 60), [360]);
        // The receiver is away when the finding ends.
        outbox.set_placed(&[], |_| false, Time::from_secs(70));
        assert_eq!(deliver(&mut outbox, &[], 100), [70]);
        assert!(deliver(&mut outbox, &[], 200).is_empty());
    }

    #[test]
    fn a_finding_that_loses_its_place_is_not_reported_as_resolved() {
        let open = [server_not_live("a", "it hangs"), server_not_live("b", "it hangs")];
        let mut outbox = Outbox::default();
        assert_eq!(deliver(&mut outbox, &open, 0), [300; 2]);
        outbox.set_placed(&open[1..], |_| true, Time::from_secs(1));
        assert!(deliver(&mut outbox, &open[1..], 1).is_empty());
        // The receiver stays away for longer than the ends are kept.
        outbox.set_placed(&[], |_| false, Time::from_secs(2));
        assert_eq!(deliver(&mut outbox, &open[..1], 1000), [1300]);
    }
}
