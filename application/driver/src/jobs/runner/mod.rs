//! A runner: the loop that works through one queue on one host. Each pass of the loop is one [`Turn`], which covers
//! everything that has happened since the last one. The busier the queue, the more jobs share a transaction.

mod functions;
mod host_state;

use super::client::JobClient;
use super::local_queue::{Batches, Inbox, LocalQueue};
use super::logs::RunKey;
use functions::Functions;
pub use host_state::HostPorts;
pub(super) use host_state::{HostPhase, HostState};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::jobs::leases::{LeaseObserver, RENEW_INTERVAL, STOP_AFTER, STOP_GRACE};
use steersman_application::jobs::{Demand, HeldRun, Report, Turn, TurnResult, is_suspect};
use steersman_domain::jobs::{JobOptions, JobRecord, RunOutcome, RunSpec};
use steersman_domain::ports::StoreError;
use steersman_domain::{Backoff, Str};
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};

/// The delay after a failed turn. It stays well below the renewal interval, so that a lease survives a short outage.
const RETRY: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));

/// The most outcomes that one turn records. Each can have 64 KiB.
const MAX_REPORTS: usize = 256;

/// How often a draining runner looks for jobs that a running job has started to wait for, and how many it considers.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_AWAITED: usize = 256;

/// The runner's own state for a held run. Turns do not need it.
struct Run {
    log: RunKey,
    started_at: Duration,
    /// The host's only permit, if the job is a suspect. It is held until the outcome is recorded.
    _suspect: Option<OwnedSemaphorePermit>,
}

pub(super) struct Runner {
    id: Str,
    options: JobOptions,
    client: JobClient,
    queue: Arc<LocalQueue>,
    host: Arc<HostState>,
    phase: watch::Receiver<HostPhase>,
    functions: Arc<Functions>,
    held: BTreeMap<Str, HeldRun>,
    runs: BTreeMap<Str, Run>,
    /// It has no limit of its own, because each held run sends one outcome.
    outcomes: mpsc::UnboundedReceiver<Report>,
    outcome_sender: mpsc::UnboundedSender<Report>,
    reports: Vec<Report>,
    inbox: Inbox,
    batches: Batches,
    leases: LeaseObserver,
    /// The result of the last successful turn. Its `next_due` is a time on the monotonic clock.
    last: Option<TurnResult>,
    renewal: u64,
    next_heartbeat: Duration,
    /// The number of the queue's last change that a turn has seen.
    seen_change: u64,
}

impl Runner {
    pub(super) fn new(client: JobClient, queue: Arc<LocalQueue>, options: JobOptions, host: Arc<HostState>) -> Self {
        let (sender, inbox) = mpsc::unbounded_channel();
        *queue.runner.lock() = Some(sender);
        let (outcome_sender, outcomes) = mpsc::unbounded_channel();
        Runner {
            id: format!("{:016x}", client.ports().entropy.random()).into(),
            options,
            client,
            queue,
            phase: host.phase.subscribe(),
            host,
            functions: Arc::default(),
            held: BTreeMap::new(),
            runs: BTreeMap::new(),
            outcomes,
            outcome_sender,
            reports: Vec::new(),
            inbox,
            batches: Batches::default(),
            leases: LeaseObserver::default(),
            last: None,
            renewal: 0,
            next_heartbeat: Duration::ZERO,
            seen_change: 0,
        }
    }

    /// Runs until the host has stopped, or the queue no longer exists.
    pub(super) async fn run(mut self) {
        let functions = self.functions.clone();
        let clock = self.client.ports().clock.clone();
        let queue = self.queue.clone();
        let mut phase = self.phase.clone();
        let stop_with_host = async {
            loop {
                if let HostPhase::Stopping { grace } = *phase.borrow_and_update() {
                    functions.stop_all(grace);
                }
                drop(phase.changed().await);
            }
        };
        tokio::select! {
            biased;
            () = self.take_turns() => {}
            never = functions.fence(&*clock, &queue.id) => match never {},
            () = stop_with_host => {}
        }
    }

    fn now(&self) -> Duration {
        self.client.ports().clock.monotonic()
    }

    async fn take_turns(&mut self) {
        let mut delay = RETRY.first;
        loop {
            self.collect();
            match self.take_turn().await {
                Ok(_) if self.is_done() => return,
                Ok(can_continue) => {
                    delay = RETRY.first;
                    if can_continue {
                        tokio::task::coop::consume_budget().await;
                    } else {
                        self.wait().await;
                    }
                }
                Err(_) if self.held.is_empty() && self.is_stopping() => return,
                Err(error) => {
                    if delay == RETRY.first {
                        tracing::warn!(queue = %self.queue.id, %error, "failed to reach the job store, retrying");
                    }
                    // The turn may have been applied after all, so the next one checks which jobs this runner holds.
                    self.next_heartbeat = Duration::ZERO;
                    self.client.ports().clock.sleep(delay).await;
                    delay = RETRY.after(delay);
                }
            }
        }
    }

    fn is_stopping(&self) -> bool {
        matches!(*self.phase.borrow(), HostPhase::Stopping { .. })
    }

    fn is_done(&self) -> bool {
        let Some(state) = self.last.as_ref().and_then(|last| last.state.as_ref()) else { return self.held.is_empty() };
        self.is_stopping() && self.held.is_empty() && !state.leases.contains_key(&self.id)
    }

    /// Takes the outcomes and submissions that have arrived.
    fn collect(&mut self) {
        while self.reports.len() < MAX_REPORTS
            && let Ok(report) = self.outcomes.try_recv()
        {
            self.add_report(report);
        }
        self.batches.fill(&mut self.inbox);
    }

    fn add_report(&mut self, report: Report) {
        let function = self.functions.remove(&report.id);
        if let (Some(held), Some(run)) = (self.held.get_mut(&report.id), self.runs.get(&report.id)) {
            held.progress = function.and_then(|function| function.progress());
            self.client.logs().finish(&run.log);
            self.queue.meter.record_outcome(&report.outcome, self.now().saturating_sub(run.started_at));
        }
        self.reports.push(report);
    }

    fn demand(&mut self) -> Demand {
        let places = self.held.len() - self.reports.len();
        match *self.phase.borrow_and_update() {
            HostPhase::Running => Demand::Next(self.last.as_ref().map_or(1, |last| last.wanted(places))),
            // A running job may be waiting for another job, and this host may be the only one that can run it.
            HostPhase::Draining if *self.host.held.borrow() > self.reports.len() => {
                Demand::Only(self.queue.awaited(MAX_AWAITED))
            }
            HostPhase::Draining | HostPhase::Stopping { .. } => Demand::Only(Vec::new()),
        }
    }

    /// Returns whether another turn should follow right away.
    async fn take_turn(&mut self) -> Result<bool, StoreError> {
        let started = self.now();
        let is_heartbeat = started >= self.next_heartbeat;
        if is_heartbeat {
            self.next_heartbeat = started + RENEW_INTERVAL;
            for (id, held) in &mut self.held {
                held.progress = self.functions.progress(id).or(held.progress);
            }
        }
        self.renewal += 1;
        self.seen_change = *self.queue.changes.borrow();
        let demand = self.demand();
        let wants_suspect = self.last.as_ref().is_some_and(|last| last.has_waiting_suspect);
        let suspect = if wants_suspect { self.host.suspects.clone().try_acquire_owned().ok() } else { None };
        let turn = Turn {
            runner: &self.id,
            node: &self.host.ports.node,
            options: &self.options,
            is_first: self.last.is_none(),
            is_heartbeat,
            renewal: self.renewal,
            submitted: &Vec::from_iter(self.batches.jobs()),
            held: &self.held,
            reports: &self.reports,
            expired: &self.leases.expired(started),
            demand: demand.clone(),
            takes_suspect: suspect.is_some(),
            seed: self.client.ports().entropy.random(),
        };
        let store = &*self.host.ports.store;
        let decided = self.client.decide_on(store, &self.queue, &turn.read(), |view| turn.decide(view)).await;
        let mut decided = decided.inspect_err(|error| self.batches.reply(Err(error.clone().into())))?;
        if decided.change == Some(self.seen_change + 1) {
            self.seen_change += 1;
        }
        self.batches.reply(Ok(std::mem::take(&mut decided.value.admissions)));
        self.apply(decided.value, started, suspect);
        Ok(self.has_more_work(&demand, decided.change.is_some()))
    }

    /// Returns whether another turn would get further than the last one, which had this demand.
    fn has_more_work(&self, demand: &Demand, has_written: bool) -> bool {
        let Some(last) = &self.last else { return false };
        let reads_further = matches!(demand, Demand::Next(count) if last.wanted(self.held.len()) > *count);
        let can_take_suspect = last.has_waiting_suspect && self.host.suspects.available_permits() > 0;
        last.has_more && (has_written || reads_further) || can_take_suspect
    }

    /// Acts on a turn that was sent at `started`.
    fn apply(&mut self, mut result: TurnResult, started: Duration, mut suspect: Option<OwnedSemaphorePermit>) {
        let now = self.now();
        self.leases.observe(result.state.as_ref(), now);
        if result.is_renewed {
            self.functions.renewed_at.send_replace(started);
        }
        let interventions = |result: &TurnResult| result.state.as_ref().map(|state| state.interventions);
        if result.was_lease_lost || self.last.as_ref().is_some_and(|last| interventions(last) != interventions(&result))
        {
            self.next_heartbeat = Duration::ZERO;
        }
        for id in &result.revoked {
            self.functions.stop(id, STOP_GRACE);
        }
        let before = self.held.len();
        for Report { id, .. } in self.reports.drain(..) {
            self.held.remove(&id);
            self.runs.remove(&id);
        }
        let timeout = result.state.as_ref().and_then(|state| state.options.timeout);
        // If the response took that long, the lease is about to expire.
        let may_start = !self.is_stopping() && now < started + STOP_AFTER - RENEW_INTERVAL;
        for (job, waited) in std::mem::take(&mut result.claimed) {
            self.held.insert(job.id.clone(), HeldRun { number: job.details.runs, progress: None });
            if may_start {
                self.queue.meter.record_start(waited);
                let permit = if is_suspect(&job) { suspect.take() } else { None };
                self.start(job, timeout, now, permit);
            } else {
                drop(self.outcome_sender.send(Report { id: job.id, outcome: RunOutcome::Interrupted }));
            }
        }
        if self.held.len() != before {
            self.host.held.send_modify(|held| *held = *held + self.held.len() - before);
        }
        result.next_due = result.next_due.map(|wait| now.saturating_add(wait));
        self.last = Some(result);
    }

    fn start(
        &mut self,
        job: JobRecord,
        timeout: Option<Duration>,
        now: Duration,
        suspect: Option<OwnedSemaphorePermit>,
    ) {
        let log = RunKey::of(&self.queue.id.namespace, &job);
        let attempt = job.attempt();
        let JobRecord { id, parameters, .. } = job;
        let spec = RunSpec {
            queue: self.queue.id.clone(),
            id: id.clone(),
            attempt,
            parameters: parameters.unwrap_or_default(),
            timeout,
        };
        let outcomes = self.outcome_sender.clone();
        let reported = id.clone();
        let on_outcome = Box::new(move |outcome| drop(outcomes.send(Report { id: reported, outcome })));
        let function = self.host.ports.functions.start(spec, on_outcome);
        self.client.logs().start(log.clone(), function.log());
        self.functions.insert(id.clone(), function);
        self.runs.insert(id, Run { log, started_at: now, _suspect: suspect });
    }

    /// Waits until there is a reason for another turn.
    async fn wait(&mut self) {
        let now = self.now();
        let next_due = self.last.as_ref().and_then(|last| last.next_due);
        let drain_poll = (*self.phase.borrow() == HostPhase::Draining).then_some(now + DRAIN_POLL_INTERVAL);
        // A lease that has expired but is still there must not cause a busy loop.
        let next_expiry = self.leases.next_expiry().filter(|expiry| *expiry > now);
        let until = [next_due, drain_poll, next_expiry].into_iter().flatten().fold(self.next_heartbeat, Duration::min);
        let clock = self.client.ports().clock.clone();
        let mut changes = self.queue.changes.subscribe();
        let seen = self.seen_change;
        tokio::select! {
            biased;
            Some(report) = self.outcomes.recv() => self.add_report(report),
            Some(batch) = self.inbox.recv() => self.batches.push(batch),
            () = async { drop(changes.wait_for(|change| *change != seen).await) } => {}
            _ = self.phase.changed() => {}
            () = async { clock.sleep(until.saturating_sub(now)).await } => {}
        }
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.host.held.send_modify(|held| *held -= self.held.len());
        self.runs.values().for_each(|run| self.client.logs().discard(&run.log));
    }
}
