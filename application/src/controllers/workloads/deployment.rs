//! The Deployment controller: rolls out a new template through ReplicaSets. Each template has one
//! ReplicaSet. The newest is scaled up and the others down, within the limits of the strategy. The
//! controller changes no pod itself. Source of the algorithm: Kubernetes
//! `pkg/controller/deployment` (1.32).

mod conditions;
mod lost_sets;
mod proportion;
pub(crate) mod revision;
mod rolling;
mod sets;
mod status;
#[cfg(test)]
mod tests;

use super::awaited_jobs;
use crate::client::{ApiError, Part, Write};
use crate::controllers::{Moment, Note, Outcome, Reconciler};
use crate::rollout::bounds;
use crate::snapshot::Snapshot;
use sets::Set;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::ports::Change;
use steersman_domain::selector::Selector;
use steersman_domain::{Deployment, Key, Kind, Object, Pod, ReplicaSet, Resource, Stored, Time};

/// The Deployment controller. It remembers rejected create requests, to report them in the status.
#[derive(Clone, Debug, Default)]
pub struct Deployments {
    last_errors: BTreeMap<Key, String>,
}

impl Reconciler for Deployments {
    fn name(&self) -> &'static str {
        "deployment-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        match change.key().kind {
            Kind::Deployment => vec![change.key().clone()],
            Kind::ReplicaSet => {
                let versions = versions(change).filter_map(|s| s.typed::<ReplicaSet>());
                versions.flat_map(|set| affected_deployments(set, snapshot)).collect()
            }
            // Only the `Recreate` strategy waits for the deletion of pods. Otherwise the
            // ReplicaSets report all relevant changes.
            Kind::Pod => {
                let versions = versions(change).filter_map(|s| s.typed::<Pod>());
                versions.filter_map(|pod| recreating(pod, snapshot)).take(1).collect()
            }
            Kind::Job if awaited_jobs::is_turning_point(change) => {
                let all = snapshot.in_namespace::<Deployment>(&change.key().namespace);
                let waiting = all.filter(|deployment| awaited_jobs::concerns(change, &deployment.spec.template));
                waiting.map(|deployment| deployment.key()).collect()
            }
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<Deployment>().map(|deployment| deployment.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let Some(deployment) = snapshot.get::<Deployment>(&key.namespace, &key.name) else {
            self.last_errors.remove(key);
            return Outcome::default();
        };
        let selector = match Selector::from_labels(&deployment.spec.selector) {
            Ok(selector) if !selector.is_empty() => selector,
            Ok(_) => return explained("the selector is empty and would match every ReplicaSet: skipping"),
            Err(error) => return explained(&format!("invalid selector: {error}")),
        };
        let mut rollout = Rollout {
            before: deployment,
            deployment: Deployment::clone(deployment),
            key,
            snapshot,
            sets: Vec::new(),
            new: None,
            now: now.time,
            last_error: self.last_errors.get(key).map(String::as_str),
            outcome: Outcome::default(),
        };
        rollout.claim(&selector);
        if !rollout.restore_lost_sets(&selector) {
            rollout.sync();
        }
        rollout.finish()
    }

    fn answered(&mut self, key: &Key, last_error: Option<&ApiError>) {
        match last_error {
            Some(error) => self.last_errors.insert(key.clone(), error.to_string()),
            None => self.last_errors.remove(key),
        };
    }
}

fn explained(reason: &str) -> Outcome {
    Outcome { why: vec![reason.to_owned()], ..Outcome::default() }
}

/// Returns the object before and after a change.
fn versions(change: &Change) -> impl Iterator<Item = &Arc<Stored>> {
    let (before, after) = match change {
        Change::Put { before, after } => (before.as_ref(), Some(after)),
        Change::Delete { before, .. } => (Some(before), None),
    };
    [before, after].into_iter().flatten()
}

/// Returns the Deployments affected by a ReplicaSet: its controller, or all that could adopt it.
fn affected_deployments(set: &ReplicaSet, snapshot: &Snapshot) -> Vec<Key> {
    if set.metadata.controller().is_some() {
        return snapshot.manager::<Deployment>(&set.metadata).map(|deployment| deployment.key()).into_iter().collect();
    }
    let matches = |d: &Deployment| {
        Selector::from_labels(&d.spec.selector).is_ok_and(|s| !s.is_empty() && s.matches(&set.metadata.labels))
    };
    snapshot
        .in_namespace::<Deployment>(&set.metadata.namespace)
        .filter(|d| matches(d))
        .map(|deployment| deployment.key())
        .collect()
}

/// Returns the Deployment of a pod if it uses the `Recreate` strategy.
fn recreating(pod: &Pod, snapshot: &Snapshot) -> Option<Key> {
    let set = snapshot.manager::<ReplicaSet>(&pod.metadata)?;
    let deployment = snapshot.manager::<Deployment>(&set.metadata)?;
    (!bounds::is_rolling(deployment)).then(|| deployment.key())
}

/// One pass over a Deployment. Decisions change working copies; `finish` turns the differences into
/// one write per object.
struct Rollout<'a> {
    before: &'a Arc<Deployment>,
    deployment: Deployment,
    key: &'a Key,
    snapshot: &'a Snapshot,
    /// ReplicaSets of the Deployment, oldest first.
    sets: Vec<Set>,
    /// Index of the ReplicaSet with the current template.
    new: Option<usize>,
    now: Time,
    /// Error of the last rejected writes.
    last_error: Option<&'a str>,
    outcome: Outcome,
}

impl Rollout<'_> {
    fn sync(&mut self) {
        self.find_new();
        if self.before.metadata.is_deleting() {
            self.explain("terminating: only the status is updated".into());
            return self.sync_status();
        }
        self.check_paused();
        if self.deployment.spec.paused {
            self.sync_new();
            self.scale();
            self.clean_up();
            self.explain("paused: template changes are not rolled out".into());
            return self.sync_status();
        }
        if self.is_scaling() {
            self.sync_new();
            self.scale();
            return self.sync_status();
        }
        if bounds::is_rolling(&self.deployment) { self.roll() } else { self.recreate() }
    }

    fn explain(&mut self, reason: String) {
        self.outcome.why.push(reason);
    }

    fn note(&self, reason: &'static str, message: String) -> Note {
        let uid = self.before.metadata.uid.clone();
        Note { about: self.key.clone(), uid, is_warning: false, reason, message }
    }

    /// Returns the writes for all changed objects.
    fn finish(mut self) -> Outcome {
        for set in std::mem::take(&mut self.sets) {
            if let Some((write, note)) = set.into_write() {
                match note {
                    Some(note) => self.outcome.write_with_event(write, note),
                    None => self.outcome.writes.push(write),
                }
            }
        }
        if self.deployment != **self.before {
            let changed = Object::Deployment(Arc::new(self.deployment));
            self.outcome.writes.push(Write::Update(changed, Part::Status));
        }
        self.outcome
    }
}
