//! The other objects of a namespace that have changed before a failure. A workload can need what it never calls, such
//! as the worker behind a queue, and an object that is deleted is in no list.

use super::rank::Clues;
use super::related::{Candidate, MAX_RELATED, Relation};
use crate::history;
use crate::view::View;
use steersman_application::releases::RecordName;
use steersman_domain::dynamic::builtin::{NETWORK_POLICY, ROLE, ROLE_BINDING};
use steersman_domain::{Key, Kind, Time};

const KINDS: [Kind; 7] =
    [Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet, Kind::Job, Kind::Service, Kind::ConfigMap, Kind::Secret];

/// Returns the objects of each kind that have changed last.
pub(super) fn candidates(view: &View<'_>, namespace: &str, clues: &Clues) -> Vec<Candidate> {
    let Some(since) = clues.window().filter(|since| *since < view.scene.now && !namespace.is_empty()) else {
        return Vec::new();
    };
    changed_since(view, namespace, clues, since, MAX_RELATED)
}

/// Returns up to `limit` objects of each kind that have changed since a time, the latest first.
pub(super) fn changed_since(
    view: &View<'_>,
    namespace: &str,
    clues: &Clues,
    since: Time,
    limit: usize,
) -> Vec<Candidate> {
    let mut kinds = Vec::from_iter(KINDS.map(|kind| Key::new(kind, namespace, "")));
    if clues.is_about_network {
        kinds.push(NETWORK_POLICY.key(namespace, ""));
    }
    if clues.is_about_rights {
        kinds.extend([ROLE.key(namespace, ""), ROLE_BINDING.key(namespace, "")]);
    }
    let mut candidates = Vec::new();
    for like in kinds {
        let newest = history::changed(view, &like, since).iter().rev().filter(|key| !is_routine(view, key)).take(limit);
        candidates.extend(newest.map(|key| Candidate { key: key.clone(), relation: Relation::Nearby, before: None }));
    }
    candidates
}

/// Returns whether an object comes and goes by itself. That is true of a release's records, and of a Job that a CronJob
/// created or that was removed after its end.
fn is_routine(view: &View<'_>, key: &Key) -> bool {
    match key.kind {
        Kind::Job => view.peek(key).is_none_or(|job| job.meta().controller().is_some()),
        Kind::Secret => RecordName::of_secret(&key.name).is_some(),
        _ => false,
    }
}
