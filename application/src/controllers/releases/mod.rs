//! The controller of releases (ADR 0062). It writes the objects of a release, judges the result, and undoes a failure.
//!
//! ```text
//! Pending → RollingOut → Observing → Succeeded
//!    ↓          ↓            ↓
//! Failed  ←     Undoing      → Undone
//! ```
//!
//! `run` moves from phase to phase. Each step begins only when the snapshot shows the one before, so any leader can
//! continue.
//!
//! | Step | Modules |
//! |---|---|
//! | Before anything changes | `start` saves the current state. `preflight` tries the new `routing` and `gateway_routes`, and visits and diagnoses what `impact` finds at risk. `pulls` fetches images. `dry_run` checks the routes for `steer deploy --dry-run` |
//! | Writing | `target` has the writes that lead to a state, which are the same for a release, a rollback and an undo |
//! | Judging | `health` and `restarts` judge the pods, and `diagnosis` looks for new errors. `site_checks` makes `visits` to the `backends` and opens their `gate`, and `requests` compares the visitors' traffic |

mod backends;
mod diagnosis;
mod dry_run;
pub(crate) mod gate;
mod gateway_routes;
mod health;
mod http_routes;
mod impact;
mod preflight;
mod preview_isolation;
mod previews;
mod pulls;
mod records;
mod requests;
mod restarts;
mod routing;
mod run;
mod site_checks;
mod start;
mod target;
mod visits;

use super::cluster::api_access::ApiBoard;
use super::cluster::cleanup::delete;
use super::{Moment, Outcome, Reconciler};
use crate::client::{ApiError, Part, Write};
use crate::releases::{RELEASE, RecordName, Release, current};
use crate::snapshot::Snapshot;
pub use dry_run::{check_routes, route_check_selections};
pub(super) use previews::Previews;
use run::{Memory, Run};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::ports::Change;
use steersman_domain::volume_copies::RESTORING;
use steersman_domain::{Key, Kind, Object};

/// The releases of a project that are kept, besides the one that runs.
const RETAINED: usize = 10;
/// The interval at which a release in progress reads the clock and the gateway's counts.
const TICK: Duration = Duration::from_millis(500);
/// The shortest wait for the reply to an inquiry. No change of an object announces a reply.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The controller. Its keys are Releases.
#[derive(Debug)]
pub(super) struct Releases {
    board: Arc<ApiBoard>,
    /// The releases in progress.
    active: BTreeMap<Key, Memory>,
}

impl Releases {
    pub(super) fn new(board: Arc<ApiBoard>) -> Self {
        Releases { board, active: BTreeMap::new() }
    }
}

impl Reconciler for Releases {
    fn name(&self) -> &'static str {
        "release-controller"
    }

    fn triggers(&self, change: &Change, _: &Snapshot) -> Vec<Key> {
        let key = change.key();
        let mut keys = Vec::new();
        if !matches!(key.kind, Kind::Event | Kind::Lease | Kind::EndpointSlice | Kind::Endpoints) {
            let neighbours = self.active.keys().filter(|release| release.namespace == key.namespace);
            keys.extend(neighbours.cloned());
        }
        if key.is_dynamic() && RELEASE.contains(key) {
            keys.push(key.clone());
        }
        keys
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.dynamic(&RELEASE).map(Object::key).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let memory = self.active.remove(key);
        let Some(object) = snapshot.object(key).filter(|object| !object.meta().is_deleting()) else {
            return Outcome::default();
        };
        let release = Release::of(object);
        // A restore is about to give it the status that it had.
        if release.metadata.annotations.contains_key(RESTORING) {
            return Outcome::default();
        }
        if release.phase().is_final() {
            return clean_up(&release, snapshot);
        }
        let mut memory = Memory::of(memory, &release, now);
        let (status, mut outcome) = Run::new(snapshot, &release, &mut memory, &self.board, now).advance();
        outcome.requeue_after(memory.last_asked().map_or(TICK, |asked| poll_interval(now.monotonic, asked)));
        self.active.insert(key.clone(), memory);
        outcome.why.push(format!("{}: {}", status.phase, status.message));
        if release.status.as_ref() != Some(&status) {
            let changed = Dynamic::of(object).map(|release| release.with_status(&json!(status)));
            outcome.writes.extend(changed.map(|release| Write::Update(release, Part::Status)));
        }
        outcome
    }

    fn answered(&mut self, key: &Key, error: Option<&ApiError>) {
        if let Some(memory) = self.active.get_mut(key) {
            memory.rejection = error.filter(|error| !is_transient(error)).map(ApiError::to_string);
        }
    }
}

/// Returns whether a write may succeed if it is simply retried.
fn is_transient(error: &ApiError) -> bool {
    matches!(
        error,
        ApiError::Unavailable(_)
            | ApiError::Late(_)
            | ApiError::TooManyRequests { .. }
            | ApiError::EvictionRefused { .. }
    )
}

/// Most replies come within milliseconds, so the interval grows with the time that one has been awaited.
fn poll_interval(now: Duration, asked: Duration) -> Duration {
    (now.saturating_sub(asked) / 2).clamp(MIN_POLL_INTERVAL, TICK)
}

/// Returns the number of a later rollback that is waiting for a release. Such a rollback interrupts it.
fn waiting_rollback(release: &Release, snapshot: &Snapshot) -> Option<u64> {
    let all = snapshot.dynamic_in(&RELEASE, &release.metadata.namespace);
    let later = all.filter(|other| {
        let (project, number) = other.meta().name.rsplit_once('-').unwrap_or_default();
        project == release.spec.project && number.parse().is_ok_and(|number: u64| number > release.spec.number)
    });
    let rollback = later.map(Release::of).find(|it| it.spec.rollback_to.is_some() && !it.phase().is_final())?;
    Some(rollback.spec.number)
}

/// Returns the releases of the same project, including this one.
fn of_project(release: &Release, snapshot: &Snapshot) -> Vec<Release> {
    let all = snapshot.dynamic_in(&RELEASE, &release.metadata.namespace);
    all.filter(|other| is_release_of(&other.meta().name, &release.spec.project)).map(Release::of).collect()
}

/// Returns whether a release name, which has the form `PROJECT-NUMBER`, belongs to a project.
fn is_release_of(name: &str, project: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(prefix, _)| prefix == project)
}

/// Deletes the saved state of a release that has ended, and the oldest releases of its project.
fn clean_up(release: &Release, snapshot: &Snapshot) -> Outcome {
    let mut outcome = Outcome::default();
    let namespace = &release.metadata.namespace;
    let saved = RecordName::Before.secret_names(&release.metadata.name);
    let saved = saved.filter_map(|name| snapshot.object(&Key::new(Kind::Secret, namespace, &name)));
    outcome.writes.extend(saved.map(delete));
    outcome.writes.extend(pulls::clean_up(release, snapshot));

    let mut all = of_project(release, snapshot);
    all.sort_by_key(|other| std::cmp::Reverse(other.spec.number));
    if all.first().is_some_and(|newest| newest.spec.number == release.spec.number) {
        let running = current(&all).map(|running| running.spec.number);
        let old = all.iter().filter(|other| Some(other.spec.number) != running).skip(RETAINED);
        let old = old.filter_map(|other| snapshot.object(&RELEASE.key(namespace, &other.metadata.name)));
        outcome.writes.extend(old.filter(|other| !other.meta().is_deleting()).map(delete));
    }
    outcome
}
