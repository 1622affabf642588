//! Queues in memory, indexed in the same way as the PostgreSQL table.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound::{Excluded, Unbounded};
use steersman_domain::jobs::{
    Expiry, JobRecord, JobState, Listing, Position, QueueChanges, QueueCounts, QueueId, QueueRead, QueueState,
    QueueView, StoredRecord,
};
use steersman_domain::{MicroTime, Object, Str, Time};

/// One queue.
#[derive(Debug, Default)]
pub(super) struct Table {
    pub(super) state: Option<QueueState>,
    jobs: HashMap<Str, JobRecord>,
    /// The positions of the jobs in each state. Jobs with an idempotency key have the second set, unless they are
    /// queued, so that `keep_last` never has to walk past them.
    positions: [[BTreeSet<Position>; 2]; JobState::ALL.len()],
}

fn first_position(rank: i16, time: Time) -> Position {
    Position { rank, time: MicroTime(time), sequence: i64::MIN, id: Str::default() }
}

impl Table {
    fn positions_of(&mut self, job: &JobRecord) -> &mut BTreeSet<Position> {
        &mut self.positions[job.state as usize][usize::from(job.is_keyed && job.state != JobState::Queued)]
    }

    fn queued(&self) -> &BTreeSet<Position> {
        &self.positions[JobState::Queued as usize][0]
    }

    pub(super) fn get(&self, id: &str) -> Option<&JobRecord> {
        self.jobs.get(id)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = &Str> {
        self.positions.iter().flatten().flatten().map(|position| &position.id)
    }

    /// Returns the queue in the form that backups use.
    pub(super) fn objects(&self, queue: &QueueId) -> Vec<Object> {
        let jobs = self.records(self.positions.iter().flatten().flatten()).map(StoredRecord::Job);
        self.state.clone().map(StoredRecord::Queue).into_iter().chain(jobs).map(|record| record.object(queue)).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.state.is_none() && self.jobs.is_empty()
    }

    /// Adds or replaces a job. If it comes without parameters, it keeps the ones that it had.
    pub(super) fn put(&mut self, mut job: JobRecord) {
        let old = self.remove(&job.id);
        job.parameters = job.parameters.or(old.and_then(|old| old.parameters));
        self.positions_of(&job).insert(job.position());
        self.jobs.insert(job.id.clone(), job);
    }

    pub(super) fn remove(&mut self, id: &str) -> Option<JobRecord> {
        let job = self.jobs.remove(id)?;
        self.positions_of(&job).remove(&job.position());
        Some(job)
    }

    pub(super) fn apply(&mut self, changes: QueueChanges) {
        let QueueChanges { state, insert, update, replace, delete } = changes;
        self.state = state.or(self.state.take());
        insert.into_iter().chain(update).chain(replace).for_each(|job| self.put(job));
        delete.iter().for_each(|id| drop(self.remove(id)));
    }

    /// Returns the ranks that have queued jobs, in order.
    fn ranks(&self) -> impl Iterator<Item = i16> {
        let first_from = |rank: i16| {
            self.queued().range(first_position(rank, Time::from_micros(i64::MIN))..).next().map(|first| first.rank)
        };
        std::iter::successors(first_from(i16::MIN), move |rank| first_from(rank + 1))
    }

    fn due(&self, now: Time) -> impl Iterator<Item = &Position> {
        let after_now = Time::from_micros(now.micros().saturating_add(1));
        let range = move |rank| first_position(rank, Time::from_micros(i64::MIN))..first_position(rank, after_now);
        self.ranks().flat_map(move |rank| self.queued().range(range(rank)))
    }

    fn next_due(&self, now: Time) -> Option<Time> {
        let after_now = Time::from_micros(now.micros().saturating_add(1));
        let next_of = |rank| self.queued().range(first_position(rank, after_now)..).next().filter(|it| it.rank == rank);
        self.ranks().filter_map(next_of).map(|position| position.time.0).min()
    }

    fn records<'a>(&'a self, positions: impl Iterator<Item = &'a Position>) -> impl Iterator<Item = JobRecord> {
        positions.filter_map(|position| self.jobs.get(&position.id)).cloned()
    }

    pub(super) fn view(&self, read: &QueueRead, now: Time) -> QueueView {
        let mut jobs = Vec::from_iter(read.ids.iter().filter_map(|id| self.jobs.get(id)).cloned());
        if read.running {
            jobs.extend(self.records(self.positions[JobState::Running as usize].iter().flatten()));
        }
        let due = self.records(self.due(now).take(read.due)).collect();
        let next_due = if read.due > 0 { self.next_due(now) } else { None };
        QueueView { now, state: self.state.clone(), jobs, due, next_due }
    }

    pub(super) fn list(&self, listing: &Listing) -> Vec<JobRecord> {
        let after = listing.after.as_ref().map_or(Unbounded, Excluded);
        if listing.state == JobState::Queued {
            return self.records(self.queued().range((after, Unbounded)).take(listing.limit)).collect();
        }
        let sets = self.positions[listing.state as usize].iter();
        let mut newest = Vec::from_iter(sets.flat_map(|set| set.range((Unbounded, after)).rev().take(listing.limit)));
        newest.sort_unstable();
        self.records(newest.into_iter().rev().take(listing.limit)).collect()
    }

    pub(super) fn counts(&self, now: Time) -> QueueCounts {
        let by_state = self.positions.each_ref().map(|[plain, keyed]| (plain.len() + keyed.len()) as u64);
        let first_of = |rank| self.queued().range(first_position(rank, Time::from_micros(i64::MIN))..).next();
        let oldest_due = self.ranks().filter_map(first_of).map(|first| first.time.0).filter(|due| *due <= now).min();
        QueueCounts { by_state, due: self.due(now).count() as u64, oldest_due }
    }

    /// Returns the IDs of up to `limit` expired jobs.
    pub(super) fn expired(&self, expiry: &Expiry, limit: usize) -> Vec<Str> {
        let [plain, keyed] = &self.positions[expiry.state as usize];
        let surplus = plain.len().saturating_sub(expiry.keep_last as usize);
        let plain = plain.iter().enumerate().take_while(|(index, position)| {
            position.time.0 < expiry.before || *index < surplus && position.time.0 < expiry.surplus_before
        });
        let keyed = keyed.iter().take_while(|position| position.time.0 < expiry.before);
        plain.map(|(_, position)| position).chain(keyed).take(limit).map(|position| position.id.clone()).collect()
    }
}

/// All queues.
#[derive(Debug, Default)]
pub(super) struct Tables(BTreeMap<QueueId, Table>);

impl Tables {
    /// Calls `read` with a queue's table, which is empty if the queue does not exist.
    pub(super) fn read<T>(&self, queue: &QueueId, read: impl FnOnce(&Table) -> T) -> T {
        match self.0.get(queue) {
            Some(table) => read(table),
            None => read(&Table::default()),
        }
    }

    pub(super) fn edit(&mut self, queue: &QueueId, edit: impl FnOnce(&mut Table)) {
        let table = self.0.entry(queue.clone()).or_default();
        edit(table);
        if table.is_empty() {
            self.0.remove(queue);
        }
    }

    pub(super) fn queues(&self) -> Vec<QueueId> {
        let exists = |table: &Table| table.state.is_some() || !table.queued().is_empty();
        self.0.iter().filter(|(_, table)| exists(table)).map(|(queue, _)| queue.clone()).collect()
    }
}
