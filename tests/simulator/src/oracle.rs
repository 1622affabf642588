//! Global invariants of the simulation. The oracle checks all members repeatedly and sees every
//! response to a client.

use crate::clients::NAMESPACE;
use crate::invariants::Invariants;
use crate::register::Record;
use crate::sim::Server;
use crate::volumes::databases::Databases;
use std::collections::BTreeMap;
use std::future::Future;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use steersman_application::snapshot::Snapshot as Cluster;
use steersman_domain::ports::{Change, Consensus as _, ListQuery, Store as _};
use steersman_domain::{Revision, Uid};
use steersman_raft::testing::EntryDigest;
use steersman_store::Replica;

/// Observations from one lifetime of a member.
#[derive(Clone, Copy, Default)]
struct Progress {
    applied: u64,
    revision: Revision,
}

/// All facts observed so far.
#[derive(Default)]
pub(crate) struct Oracle {
    /// Leader of each term.
    leaders: BTreeMap<u64, usize>,
    log: BTreeMap<u64, EntryDigest>,
    /// Unapplied log entries by term and index: hash of the contents, and term of the previous
    /// entry.
    pending: BTreeMap<(u64, u64), (u64, u64)>,
    progress: BTreeMap<usize, Progress>,
    /// Hash of each revision's change.
    revisions: BTreeMap<Revision, u64>,
    /// Latest checked revision.
    checked: Revision,
    /// Revisions of client objects, by name.
    client_objects: BTreeMap<String, Vec<Revision>>,
    /// Invariants of the cluster.
    invariants: Invariants,
    /// The databases whose volumes move.
    pub(crate) databases: Databases,
    /// Responses to clients about shared objects.
    pub(crate) record: Record,
    /// Latest revision known to any client.
    newest: Revision,
    /// Acknowledged writes.
    written: BTreeMap<String, Revision>,
    /// Number of writes and of reads.
    pub(crate) writes: usize,
    pub(crate) reads: usize,
    /// Number of changes delivered to watches.
    pub(crate) watched: usize,
    /// Violations.
    pub(crate) violations: Vec<String>,
}

/// Hashes a change.
fn digest(change: &Change) -> u64 {
    let mut hasher = DefaultHasher::new();
    let (after, removed) = match change {
        Change::Put { after, .. } => (after, false),
        Change::Delete { last, .. } => (last, true),
    };
    (after.key.to_string(), removed, after.json()).hash(&mut hasher);
    hasher.finish()
}

/// Returns the output of a future that is immediately ready.
pub(crate) fn now_or_never<T>(future: impl Future<Output = T>) -> Option<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

/// Describes the first object that differs between two replicas.
fn difference(one: &Replica, other: &Replica) -> String {
    let objects = |replica: &Replica| {
        let page = now_or_never(replica.view().list(ListQuery::default()));
        page.and_then(Result::ok).map(|page| page.items).unwrap_or_default()
    };
    let ones = objects(one);
    let others = objects(other);
    let pair =
        ones.iter().zip(&others).find(|(one, other)| (one.revision, &one.object) != (other.revision, &other.object));
    pair.map_or_else(|| "their number".into(), |(one, other)| format!("{one:?} and {other:?}"))
}

impl Oracle {
    fn expect(&mut self, holds: bool, message: impl FnOnce() -> String) {
        if !holds {
            self.violations.push(message());
        }
    }

    /// Starts a new lifetime of a member, which may be behind its earlier state.
    pub(crate) fn on_start(&mut self, id: usize) {
        self.progress.remove(&id);
    }

    /// Checks the running members.
    pub(crate) fn check_members(&mut self, servers: &[Server]) {
        let confirmed = servers.iter().filter(|server| server.member.leadership().is_self);
        let confirmed: Vec<_> = confirmed.map(|server| server.number).collect();
        self.expect(confirmed.len() < 2, || format!("members {confirmed:?} are all confirmed leaders"));
        let mut states = BTreeMap::new();
        for Server { number: id, member, .. } in servers {
            let now = member.inspect();
            if now.is_leader {
                let leader = *self.leaders.entry(now.term).or_insert(*id);
                self.expect(leader == *id, || format!("members {leader} and {id} both lead term {}", now.term));
            }
            self.match_logs(*id, &member.pending());
            let before = self.progress.get(id).copied().unwrap_or_default();
            let revision = now.replica.revision();
            self.expect(before.applied <= now.applied && before.revision <= revision, || {
                format!("member {id} went back from revision {} to {revision}", before.revision)
            });
            if before.applied == now.applied {
                continue;
            }
            self.progress.insert(*id, Progress { applied: now.applied, revision });
            for entry in member.applied(before.applied) {
                let first = *self.log.entry(entry.index).or_insert(entry);
                self.expect(first == entry, || format!("member {id} applied {entry:?}, and another {first:?}"));
            }
            if let Some((other, replica)) = states.insert(now.applied, (*id, now.replica.clone())) {
                self.expect(replica == now.replica, || {
                    let diff = difference(&replica, &now.replica);
                    format!("members {other} and {id} have applied {} entries, and differ in {diff}", now.applied)
                });
            }
        }
    }

    /// Logs with an entry of the same term and index are identical up to it (the Log Matching
    /// Property of Raft).
    fn match_logs(&mut self, id: usize, pending: &[EntryDigest]) {
        for pair in pending.windows(2) {
            let entry = (pair[1].hash, pair[0].term);
            let at = (pair[1].term, pair[1].index);
            let first = *self.pending.entry(at).or_insert(entry);
            self.expect(first == entry, || format!("the log of member {id} has {pair:?}, and another something else"));
        }
    }

    /// Returns the latest checked revision.
    pub(crate) fn checked(&self) -> Revision {
        self.checked
    }

    /// Checks the next revision.
    pub(crate) fn check_revision(&mut self, change: &Change) {
        let revision = change.revision();
        self.expect(revision.0 == self.checked.0 + 1, || format!("revision {revision} is not the next"));
        self.checked = revision;
        self.check_agreement(change);
        if *change.key().namespace == *NAMESPACE {
            self.client_objects.entry(change.key().name.to_string()).or_default().push(revision);
        }
        self.databases.record(change);
        self.violations.extend(self.invariants.check(change));
    }

    /// Records that a controller of the leader requests the deletion of a pod.
    pub(crate) fn record_deletion(&mut self, pod: &Uid, by: &'static str) {
        self.invariants.record_deletion(pod, by);
    }

    /// Marks the last checked revision as the end of a transaction.
    pub(crate) fn end_transaction(&mut self) {
        self.violations.extend(self.invariants.check_transaction());
    }

    /// Returns the cluster at the latest revision.
    pub(crate) fn cluster(&self) -> Cluster {
        self.invariants.snapshot.clone()
    }

    /// Records a change delivered to a watch.
    pub(crate) fn record_watched(&mut self, change: &Change) {
        self.watched += 1;
        self.check_agreement(change);
    }

    /// All sources must report the same change for a revision.
    fn check_agreement(&mut self, change: &Change) {
        let revision = change.revision();
        let hash = digest(change);
        let first = *self.revisions.entry(revision).or_insert(hash);
        self.expect(first == hash, || format!("revision {revision} has two different changes, one of them {change:?}"));
    }

    /// Returns the latest revision known to any client; later reads must not return an older one.
    pub(crate) fn floor(&self) -> Revision {
        self.newest
    }

    /// Records an acknowledged write.
    pub(crate) fn record_write(&mut self, name: &str, revision: Revision, floor: Revision) {
        self.expect(revision > floor, || format!("{name} was written at {revision}, after {floor} was observed"));
        self.written.insert(name.into(), revision);
        self.writes += 1;
        self.newest = self.newest.max(revision);
    }

    /// Records a read that returned this latest revision.
    pub(crate) fn record_read(&mut self, revision: Revision, floor: Revision) {
        self.expect(revision >= floor, || format!("a client read revision {revision}, after {floor} was observed"));
        self.newest = self.newest.max(revision);
        self.reads += 1;
    }

    /// Returns the number of terms with a leader.
    pub(crate) fn terms(&self) -> usize {
        self.leaders.len()
    }

    /// Compares the history with all responses.
    pub(crate) fn check_history(&mut self) {
        for (name, revisions) in std::mem::take(&mut self.client_objects) {
            if name.starts_with("shared-") {
                continue;
            }
            self.expect(revisions.len() == 1, || format!("{name} was requested once, and written at {revisions:?}"));
            if let Some(acked) = self.written.remove(&name) {
                self.expect(revisions.contains(&acked), || {
                    format!("{name} was acknowledged at {acked}, but written at {revisions:?}")
                });
            }
        }
        for (name, revision) in std::mem::take(&mut self.written) {
            self.violations.push(format!("{name} was acknowledged at {revision}, but never written"));
        }
        let violations = self.record.violations();
        self.violations.extend(violations);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn diverging_unapplied_logs_are_detected() {
        let entry = |index, term, hash| EntryDigest { index, term, hash };
        let mut oracle = Oracle::default();
        oracle.match_logs(1, &[entry(4, 1, 10), entry(5, 2, 11), entry(6, 2, 12)]);
        oracle.match_logs(2, &[entry(4, 1, 10), entry(5, 2, 11)]);
        oracle.match_logs(3, &[entry(4, 1, 10), entry(5, 3, 13)]);
        assert_eq!(oracle.violations, Vec::<String>::new(), "another leader may put another entry there");
        oracle.match_logs(2, &[entry(5, 2, 11), entry(6, 2, 99)]);
        assert_eq!(oracle.violations.len(), 1, "one leader has written two entries at one place");
        oracle.match_logs(3, &[entry(5, 3, 13), entry(6, 2, 12)]);
        assert_eq!(oracle.violations.len(), 2, "the same entry follows another");
    }
}
