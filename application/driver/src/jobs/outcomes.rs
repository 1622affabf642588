//! Delivers the outcomes of one namespace's jobs from a single watch.
//!
//! A subscription starts before its Job is created, and keeps the outcome in memory. A caller can therefore submit any
//! number of jobs and collect the results later, even after the finished Jobs have been cleaned up.

use super::{JobPorts, stopped_error};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Selection};
use steersman_application::jobs::{JobEnd, end};
use steersman_domain::ports::{Change, Scope, SpawnHandle, StoreError};
use steersman_domain::{Job, Kind, Revision, Stored, Str, Uid};
use tokio::sync::watch;

/// The delay before listing again after an API error.
const RELIST_DELAY: Duration = Duration::from_millis(200);

/// How the wait for a job ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The job finished.
    Finished(JobEnd),
    /// The Job was deleted before its outcome was seen.
    Deleted,
    /// The cluster stopped first.
    Stopped,
}

/// One subscriber's view of a Job name.
#[derive(Debug)]
struct Subscriber {
    /// The Job's UID, and a revision at which it existed. `None` until the API has answered.
    job: Option<(Uid, Revision)>,
    /// Endings seen before `job` was known. They may belong to an earlier Job with the same name.
    early: Vec<(Uid, Ending)>,
    ending: watch::Sender<Option<Ending>>,
}

impl Subscriber {
    /// Only the first ending counts, because a finished Job is deleted later.
    fn settle(&self, ending: Ending) {
        if self.ending.borrow().is_none() {
            self.ending.send_replace(Some(ending));
        }
    }

    fn observe(&mut self, uid: &Uid, ending: &Ending) {
        match &self.job {
            Some((own, _)) if own == uid => self.settle(ending.clone()),
            Some(_) => {}
            None => self.early.push((uid.clone(), ending.clone())),
        }
    }
}

#[derive(Debug, Default)]
struct Subscribers {
    by_name: BTreeMap<(Str, u64), Subscriber>,
    next_id: u64,
    is_stopped: bool,
}

fn ending_of(stored: &Stored) -> Option<Ending> {
    end(stored.typed::<Job>()?).map(Ending::Finished)
}

impl Subscribers {
    fn observe(&mut self, stored: &Stored, is_deleted: bool) {
        let name = &stored.key.name;
        for (_, subscriber) in self.by_name.range_mut((name.clone(), 0)..=(name.clone(), u64::MAX)) {
            if let Some(ending) = ending_of(stored).or(is_deleted.then_some(Ending::Deleted)) {
                subscriber.observe(&stored.object.meta().uid, &ending);
            }
        }
    }

    /// Catches up after a gap in the watch.
    fn observe_list(&mut self, jobs: &[Arc<Stored>], listed_at: Revision) {
        jobs.iter().for_each(|stored| self.observe(stored, false));
        let uids: BTreeMap<&Str, &Uid> = jobs.iter().map(|job| (&job.key.name, &job.object.meta().uid)).collect();
        for ((name, _), subscriber) in &self.by_name {
            if let Some((uid, seen_at)) = &subscriber.job
                && *seen_at <= listed_at
                && uids.get(name) != Some(&uid)
            {
                subscriber.settle(Ending::Deleted);
            }
        }
    }

    fn stop(&mut self) {
        self.is_stopped = true;
        self.by_name.values().for_each(|subscriber| subscriber.settle(Ending::Stopped));
    }
}

/// The state that the watch task shares with the subscriptions.
#[derive(Debug, Default)]
struct Shared {
    subscribers: Mutex<Subscribers>,
    /// The result of the first list. `None` while it is in progress.
    first_list: watch::Sender<Option<Result<(), ApiError>>>,
}

/// The watch on one namespace's Jobs. It ends when the last subscription and the client are dropped.
#[derive(Debug)]
pub(super) struct Outcomes {
    shared: Arc<Shared>,
    _task: SpawnHandle,
}

/// Tells subscribers that no more outcomes will arrive, however the watch task ends.
struct StopGuard(Arc<Shared>);

impl Drop for StopGuard {
    fn drop(&mut self) {
        self.0.subscribers.lock().stop();
        self.0.first_list.send_replace(Some(Err(stopped_error())));
    }
}

impl Outcomes {
    pub(super) fn start(ports: &JobPorts, namespace: &Str) -> Arc<Self> {
        let shared = Arc::<Shared>::default();
        let scope = Scope { namespace: Some(namespace.clone()), ..Scope::kind(Kind::Job) };
        let task = run(ports.clone(), Selection { scope, ..Selection::default() }, StopGuard(shared.clone()));
        Arc::new(Outcomes { shared, _task: ports.spawner.spawn("job-outcomes", Box::pin(task)) })
    }

    /// Starts collecting the endings of the Job with this name. Waits for the watch to start, so that none is missed.
    pub(super) async fn subscribe(self: &Arc<Self>, name: &Str) -> Result<Subscription, ApiError> {
        let mut first_list = self.shared.first_list.subscribe();
        let listed = first_list.wait_for(Option::is_some).await.ok().and_then(|listed| listed.clone());
        listed.unwrap_or_else(|| Err(stopped_error()))?;

        let mut subscribers = self.shared.subscribers.lock();
        if subscribers.is_stopped {
            return Err(stopped_error());
        }
        subscribers.next_id += 1;
        let id = (name.clone(), subscribers.next_id);
        let (sender, ending) = watch::channel(None);
        subscribers.by_name.insert(id.clone(), Subscriber { job: None, early: Vec::new(), ending: sender });
        Ok(Subscription { outcomes: self.clone(), id, ending })
    }
}

async fn run(ports: JobPorts, selection: Selection, guard: StopGuard) {
    let shared = &guard.0;
    let follow = async {
        loop {
            let Err(error) = list_and_watch(&ports, &selection, shared).await else { continue };
            tracing::debug!(%error, "failed to watch jobs, retrying");
            if !matches!(*shared.first_list.borrow(), Some(Ok(()))) {
                shared.first_list.send_replace(Some(Err(error)));
            }
            ports.clock.sleep(RELIST_DELAY).await;
        }
    };
    let mut is_stopped = ports.is_stopped.clone();
    // The watch goes first, so that outcomes recorded just before the stop are still delivered.
    tokio::select! {
        biased;
        () = tokio::task::unconstrained(follow) => {}
        Ok(()) = async { is_stopped.wait_for(|is_stopped| *is_stopped).await.map(drop) } => {}
    }
}

/// Follows the Jobs. Returns `Ok` if the watch has fallen behind the store's history.
async fn list_and_watch(ports: &JobPorts, selection: &Selection, shared: &Shared) -> Result<(), ApiError> {
    let page = ports.client.list(selection).await?;
    let mut watch = ports.client.watch(selection, page.revision).await?;
    shared.subscribers.lock().observe_list(&page.items, page.revision);
    drop(page);
    shared.first_list.send_replace(Some(Ok(())));
    loop {
        let changes = match watch.next().await {
            Err(StoreError::Compacted { .. }) => return Ok(()),
            changes => changes?,
        };
        let mut subscribers = shared.subscribers.lock();
        for change in &changes {
            match change {
                Change::Put { after, .. } => subscribers.observe(after, false),
                Change::Delete { last, .. } => subscribers.observe(last, true),
            }
        }
    }
}

/// The future outcome of one Job.
#[derive(Debug)]
pub struct Subscription {
    outcomes: Arc<Outcomes>,
    id: (Str, u64),
    ending: watch::Receiver<Option<Ending>>,
}

impl Subscription {
    /// Ties the subscription to the Job that the API returned for its name.
    pub(super) fn attach(&self, job: &Stored) {
        let mut subscribers = self.outcomes.shared.subscribers.lock();
        let Some(subscriber) = subscribers.by_name.get_mut(&self.id) else { return };
        let uid = &job.object.meta().uid;
        subscriber.job = Some((uid.clone(), job.revision));
        let early = std::mem::take(&mut subscriber.early);
        for (uid, ending) in ending_of(job).map(|ending| (uid.clone(), ending)).into_iter().chain(early) {
            subscriber.observe(&uid, &ending);
        }
    }

    /// Returns the Job's name.
    pub fn name(&self) -> &Str {
        &self.id.0
    }

    /// Returns the ending, if it is known already.
    pub fn ending(&self) -> Option<Ending> {
        self.ending.borrow().clone()
    }

    /// Waits for the ending. This method is cancel safe, and can be called repeatedly.
    pub async fn wait(&self) -> Ending {
        let mut ending = self.ending.clone();
        let known = ending.wait_for(Option::is_some).await.ok().and_then(|ending| ending.clone());
        known.unwrap_or(Ending::Stopped)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.outcomes.shared.subscribers.lock().by_name.remove(&self.id);
    }
}
