//! The controllers without their event loop: changes go in, writes come out, results go back in.
//! Every step is a pure function of its input, so that the simulator can run the same steps in
//! seeded order.

use super::events::{EventCorrelator, outdated_template_note, rejection_note};
use super::meter::{ControllerCounters, ControllerMeter};
use super::queue::Queue;
use super::quota_waits::QuotaWaits;
use super::reason_log::ReasonLog;
use crate::supervision::{Panic, catch};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Write};
use steersman_application::controllers::{Heal, Moment, Note, Outcome, Reconciler};
use steersman_application::snapshot::Snapshot;
use steersman_domain::ports::{Change, ListPage};
use steersman_domain::{Key, Kind, Revision, Stored};

/// Number of keys after which a pass starts no further turn; limits the delay until the next change is seen.
const MAX_KEYS_PER_PASS: usize = 500;
/// Number of writes after which a pass takes no more keys; limits the group in the store. One key
/// adds at most a few hundred.
const MAX_WRITES_PER_PASS: usize = 2000;
/// Number of keys taken from one controller at a time.
const KEYS_PER_STEP: usize = 50;
/// Number of writes after which the turn of a controller ends, so that a long queue does not delay the others. Keys that
/// write nothing take little time. If they counted too, the heartbeats of thousands of nodes would queue up during a
/// rollout, and a lost node would be noticed late.
const MAX_WRITES_PER_TURN: usize = 50;
/// Maximum number of Events for one reconciliation, and of those for its writes beyond one for each write. An object can
/// have a problem in each item of a long list.
const MAX_NOTES_PER_KEY: usize = 100;

struct Controller {
    reconciler: Box<dyn Reconciler>,
    queue: Queue,
    counters: Arc<ControllerCounters>,
}

/// The reconciliation of one key.
struct Reconciliation {
    controller: usize,
    key: Key,
    writes: Range<usize>,
    notes: Vec<Note>,
    notes_of_writes: Vec<(usize, Note)>,
    heals: Vec<Heal>,
    requeue_after: Option<Duration>,
    /// The error expected for a write that was not attempted.
    quota_error: Option<ApiError>,
    has_panicked: bool,
}

/// One pass: the writes for the decisions on one snapshot.
pub struct Pass {
    /// Writes to send as one group, in this order.
    pub writes: Vec<Write>,
    reconciled: Vec<Reconciliation>,
    /// The snapshot of the pass, and its time.
    snapshot: Snapshot,
    now: Moment,
}

impl Pass {
    /// Returns whether no key was reconciled.
    pub fn is_empty(&self) -> bool {
        self.reconciled.is_empty()
    }

    /// Returns the number of reconciled keys.
    pub fn len(&self) -> usize {
        self.reconciled.len()
    }
}

impl std::fmt::Debug for Pass {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pass").field("keys", &self.reconciled.len()).field("writes", &self.writes).finish()
    }
}

/// All controllers of a cluster, with a shared snapshot.
pub struct ControllerHost {
    snapshot: Snapshot,
    controllers: Vec<Controller>,
    events: EventCorrelator,
    reason_log: ReasonLog,
    quota_waits: QuotaWaits,
    /// Metrics only; no decision depends on them.
    meter: Option<Arc<ControllerMeter>>,
    /// Index of the first controller in the next pass.
    first: usize,
    /// True if a write of a pod or node may hang while other writes succeed.
    has_repositories: bool,
}

impl std::fmt::Debug for ControllerHost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names: Vec<_> = self.controllers.iter().map(|c| c.reconciler.name()).collect();
        f.debug_struct("ControllerHost").field("controllers", &names).finish_non_exhaustive()
    }
}

impl ControllerHost {
    /// Creates controllers without state. `reason_log` is shared with the explainer.
    pub fn new(reconcilers: Vec<Box<dyn Reconciler>>, reason_log: ReasonLog) -> Self {
        let controller = |reconciler| Controller { reconciler, queue: Queue::default(), counters: Arc::default() };
        let controllers = reconcilers.into_iter().map(controller).collect();
        ControllerHost {
            snapshot: Snapshot::default(),
            controllers,
            events: EventCorrelator::default(),
            reason_log,
            quota_waits: QuotaWaits::default(),
            meter: None,
            first: 0,
            has_repositories: false,
        }
    }

    /// Records metrics in this meter, which may contain values of earlier hosts.
    #[must_use]
    pub fn with_meter(mut self, meter: Arc<ControllerMeter>) -> Self {
        for controller in &mut self.controllers {
            controller.counters = meter.counters(controller.reconciler.name());
        }
        self.meter = Some(meter);
        self
    }

    /// Says whether pods and nodes are saved in a host program's repositories. If so, the event loop does not wait for
    /// those writes, because a repository can hang for a single object.
    #[must_use]
    pub fn with_repositories(self, has_repositories: bool) -> Self {
        ControllerHost { has_repositories, ..self }
    }

    fn record_queue_depths(&self) {
        for controller in &self.controllers {
            controller.counters.depth.set(controller.queue.len());
        }
    }

    /// Returns the controllers' snapshot.
    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// Resets the state from a full list and queues every key.
    pub fn reset(&mut self, page: &ListPage) {
        self.snapshot = Snapshot::default();
        for stored in &page.items {
            self.snapshot.put(stored);
        }
        self.snapshot.advance(page.revision);
        self.quota_waits = QuotaWaits::default();
        for controller in &mut self.controllers {
            controller.queue = Queue::default();
            for key in controller.reconciler.all(&self.snapshot) {
                controller.queue.add(key);
            }
        }
        self.record_queue_depths();
    }

    /// Applies changes, in order.
    pub fn apply_changes(&mut self, changes: &[Change]) {
        for change in changes {
            self.snapshot.apply(change);
            for controller in &mut self.controllers {
                for key in controller.reconciler.triggers(change, &self.snapshot) {
                    controller.queue.add(key);
                }
            }
            for (controller, key) in self.quota_waits.take_unblocked(change, &self.snapshot) {
                self.controllers[controller].queue.add(key);
            }
        }
        self.record_queue_depths();
    }

    /// Sets the revision up to which all changes have been applied.
    pub fn advance(&mut self, revision: Revision) {
        self.snapshot.advance(revision);
    }

    /// Queues all keys that wait for a timer. Controllers compute their timers from the wall clock, so a jump of that
    /// clock makes the timers wrong.
    pub(super) fn expire_timers(&mut self) {
        for controller in &mut self.controllers {
            controller.queue.expire_timers();
        }
    }

    /// Returns the time until the next work; `None`: until the next change.
    pub fn wait(&self, monotonic: Duration) -> Option<Duration> {
        let seen = self.snapshot.revision();
        self.controllers.iter().filter_map(|c| c.queue.wait(seen, monotonic)).min()
    }

    /// Reconciles ready keys on one snapshot. Apply its results before the next pass.
    pub fn pass(&mut self, now: Moment) -> Pass {
        let mut pass = Pass { writes: Vec::new(), reconciled: Vec::new(), snapshot: self.snapshot.clone(), now };
        let count = self.controllers.len();
        let mut at = self.first;
        let mut idle = 0;
        while idle < count && pass.reconciled.len() < MAX_KEYS_PER_PASS && pass.writes.len() < MAX_WRITES_PER_PASS {
            idle = if self.take_turn(at % count, &mut pass) == 0 { idle + 1 } else { 0 };
            at += 1;
        }
        self.first = at.checked_rem(count).unwrap_or(0);
        pass
    }

    /// Moves each key with slow writes into a pass of its own. Such a key is not reconciled again before the results of
    /// its pass are applied, so other passes may run meanwhile.
    pub(super) fn detach_slow_keys(&mut self, pass: &mut Pass) -> Vec<Pass> {
        let mut detached = Vec::new();
        if !pass.reconciled.iter().any(|item| self.is_slow(item, &pass.writes[item.writes.clone()])) {
            return detached;
        }
        let mut remaining = std::mem::take(&mut pass.writes).into_iter();
        for mut item in std::mem::take(&mut pass.reconciled) {
            let writes: Vec<Write> = remaining.by_ref().take(item.writes.len()).collect();
            if self.is_slow(&item, &writes) {
                self.controllers[item.controller].queue.suspend(&item.key);
                item.writes = 0..writes.len();
                detached.push(Pass { writes, reconciled: vec![item], snapshot: pass.snapshot.clone(), now: pass.now });
            } else {
                item.writes = pass.writes.len()..pass.writes.len() + writes.len();
                pass.writes.extend(writes);
                pass.reconciled.push(item);
            }
        }
        detached
    }

    fn is_slow(&self, item: &Reconciliation, writes: &[Write]) -> bool {
        (!writes.is_empty() && self.controllers[item.controller].reconciler.has_slow_writes())
            || (self.has_repositories && writes.iter().any(reaches_a_repository))
    }

    /// Reconciles keys of one controller until it has had its share. Returns their number.
    fn take_turn(&mut self, index: usize, pass: &mut Pass) -> usize {
        let max_writes = MAX_WRITES_PER_PASS.min(pass.writes.len() + MAX_WRITES_PER_TURN);
        let mut keys = 0;
        loop {
            let taken = self.reconcile_keys(index, pass);
            keys += taken;
            if taken < KEYS_PER_STEP || keys >= MAX_KEYS_PER_PASS || pass.writes.len() >= max_writes {
                break;
            }
        }
        keys
    }

    /// Reconciles the next keys of one controller. Returns their number.
    fn reconcile_keys(&mut self, index: usize, pass: &mut Pass) -> usize {
        let controller = &mut self.controllers[index];
        let keys = controller.queue.take(KEYS_PER_STEP, pass.snapshot.revision(), pass.now.monotonic);
        let taken = keys.len();
        let mut started = self.meter.as_ref().map(|meter| meter.monotonic());
        for key in keys {
            if pass.writes.len() >= MAX_WRITES_PER_PASS {
                controller.queue.add(key);
                continue;
            }
            let result = catch(|| controller.reconciler.reconcile(&pass.snapshot, &key, pass.now));
            let has_panicked = result.is_err();
            let name = controller.reconciler.name();
            let mut outcome = result.unwrap_or_else(|panic| report_panic(name, &key, &panic, &pass.snapshot));
            if let (Some(started), Some(meter)) = (&mut started, &self.meter) {
                let now = meter.monotonic();
                controller.counters.work.took(now.saturating_sub(*started));
                *started = now;
            }
            let quota_error = self.quota_waits.suppress_writes(index, &key, &mut outcome, &pass.snapshot);
            self.reason_log.record(&key, name, outcome.why, pass.now.time);
            outcome.notes.truncate(MAX_NOTES_PER_KEY);
            outcome.notes_of_writes.truncate(outcome.writes.len() + MAX_NOTES_PER_KEY);
            let start = pass.writes.len();
            pass.writes.extend(outcome.writes);
            pass.reconciled.push(Reconciliation {
                controller: index,
                key,
                writes: start..pass.writes.len(),
                notes: outcome.notes,
                notes_of_writes: outcome.notes_of_writes,
                heals: outcome.heals,
                requeue_after: outcome.requeue_after,
                quota_error,
                has_panicked,
            });
        }
        taken
    }

    /// Applies the results of a pass, one for each write in order. Returns the events to write,
    /// whose results go to `apply_event_results`.
    pub fn apply_results(&mut self, pass: Pass, results: &[Result<Arc<Stored>, ApiError>], now: Moment) -> Vec<Write> {
        if let Some(meter) = &self.meter {
            meter.passes.took(now.monotonic.saturating_sub(pass.now.monotonic));
        }
        let mut events = Vec::new();
        for item in pass.reconciled {
            let no_response =
                || vec![Err(ApiError::Unavailable("no response from the server".into())); item.writes.len()];
            let results = results.get(item.writes.clone()).map_or_else(no_response, <[_]>::to_vec);
            let writes = pass.writes.get(item.writes.clone()).unwrap_or_default();
            events.extend(self.apply_key_results(item, writes, &results, pass.snapshot.revision(), now));
        }
        self.record_queue_depths();
        events
    }

    fn apply_key_results(
        &mut self,
        item: Reconciliation,
        writes: &[Write],
        results: &[Result<Arc<Stored>, ApiError>],
        seen: Revision,
        now: Moment,
    ) -> Vec<Write> {
        let Controller { reconciler, queue, counters } = &mut self.controllers[item.controller];
        let name = reconciler.name();
        let newest = results.iter().flatten().map(|s| s.revision).max().unwrap_or_default();
        let rejected =
            writes.iter().zip(results).find_map(|(w, a)| Some(w).zip(a.as_ref().err().filter(|e| is_reportable(e))));
        reconciler.answered(&item.key, rejected.map(|(_, error)| error).or(item.quota_error.as_ref()));
        let failed = results.iter().any(Result::is_err);
        counters.record(writes.len(), failed || item.has_panicked, rejected.is_some());
        let mut notes: Vec<Note> = if failed { Vec::new() } else { item.notes };
        let succeeded = |at: usize| results.get(at).is_some_and(Result::is_ok);
        notes.extend(item.notes_of_writes.into_iter().filter(|(at, _)| succeeded(*at)).map(|(_, note)| note));
        notes.extend(self.snapshot.object(&item.key).and_then(|owner| outdated_template_note(owner, writes, results)));
        if let Some(after) = item.requeue_after {
            queue.add_at(&item.key, now.monotonic + after);
        }
        match (rejected, failed, writes.is_empty()) {
            (Some((write, error)), ..) => {
                match self.quota_waits.record(item.controller, &item.key, write, error, &self.snapshot) {
                    // Reconciled once more to record the reason, then not until the quota has
                    // capacity.
                    true => queue.stale(&item.key, newest.max(Revision(seen.0 + 1)), now.monotonic),
                    false => queue.failed(&item.key, newest, now.monotonic),
                }
                tracing::warn!(controller = name, key = %item.key, %error, "a controller's write was rejected");
                if let Some(object) = self.snapshot.object(&item.key) {
                    notes.push(rejection_note(&item.key, object.meta().uid.clone(), write, error));
                }
            }
            (None, true, _) => queue.stale(&item.key, newest.max(Revision(seen.0 + 1)), now.monotonic),
            (None, false, false) => queue.written(&item.key, newest, now.monotonic),
            (None, false, true) if item.has_panicked => queue.failed(&item.key, newest, now.monotonic),
            (None, false, true) => queue.converged(&item.key),
        }
        if self.snapshot.object(&item.key).is_none() {
            queue.forget(&item.key);
        }
        // Failures caused by a stale snapshot are decided again.
        let heals = item.heals.into_iter().filter_map(|mut heal| {
            let result = heal.write.and_then(|at| results.get(at));
            heal.event.success = result.is_none_or(Result::is_ok);
            result.is_none_or(|result| result.as_ref().err().is_none_or(is_reportable)).then_some(heal)
        });
        let heals: Vec<Write> = heals.map(|heal| self.events.record_heal(name, heal)).collect();
        notes.into_iter().map(|note| self.events.record(name, note, now.time)).chain(heals).collect()
    }

    /// Applies the results of the events that `apply_results` returned.
    pub fn apply_event_results(&mut self, events: &[Write], results: &[Result<Arc<Stored>, ApiError>]) {
        self.events.apply_results(events, results);
    }
}

fn reaches_a_repository(write: &Write) -> bool {
    let kind = match write {
        Write::Create(object) | Write::Replace(object, _) | Write::Update(object, _) => object.kind(),
        Write::Delete(key, _) | Write::Evict(key, _) | Write::Bind { pod: key, .. } => key.kind,
    };
    matches!(kind, Kind::Pod | Kind::Node)
}

/// Logs the panic of a reconciliation, and returns an outcome that reports it on the object.
fn report_panic(controller: &str, key: &Key, panic: &Panic, snapshot: &Snapshot) -> Outcome {
    tracing::error!(controller, %key, %panic, "a reconciliation panicked: retrying after a back-off");
    let message = format!("reconciling this object panicked: {panic}");
    let note = snapshot.object(key).map(|object| Note {
        about: key.clone(),
        uid: object.meta().uid.clone(),
        is_warning: true,
        reason: "DecisionPanicked",
        message: message.clone(),
    });
    Outcome { notes: note.into_iter().collect(), why: vec![message], ..Outcome::default() }
}

/// Returns whether an error indicates more than a stale snapshot.
fn is_reportable(error: &ApiError) -> bool {
    match error {
        // An exhausted disruption budget is a concurrent change like any other.
        ApiError::Conflict { .. }
        | ApiError::AlreadyExists(_)
        | ApiError::NotFound(_)
        | ApiError::TooManyRequests { .. }
        | ApiError::EvictionRefused { .. } => false,
        ApiError::Invalid { .. }
        | ApiError::BadRequest(_)
        | ApiError::Forbidden { .. }
        | ApiError::QuotaExceeded { .. }
        | ApiError::NamespaceTerminating(_)
        | ApiError::MultipleDisruptionBudgets
        | ApiError::ResourceVersionTooLarge(_)
        | ApiError::Expired(_)
        | ApiError::Unavailable(_)
        | ApiError::Late(_)
        | ApiError::NotSupported(_)
        | ApiError::Unauthorized(_) => true,
    }
}
