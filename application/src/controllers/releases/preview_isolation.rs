//! The NetworkPolicies of a preview: one that keeps it out of its project's namespace, and copies of those that an
//! administrator has put in that namespace.
//!
//! The controller owns these policies, so they also protect previews that are never deployed again, and a branch cannot
//! remove them.

use crate::client::{Part, Write};
use crate::controllers::Outcome;
use crate::controllers::cluster::cleanup::delete;
use crate::hash::fnv64;
use crate::network::policy::denial;
use crate::releases::{PREVIEW_OF, WRITTEN_BY};
use crate::snapshot::Snapshot;
use steersman_domain::compose::PROJECT_LABEL;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::network_policy::{DENIED_NAMESPACE, FALLBACK_POLICY};
use steersman_domain::{Key, Object, ObjectMeta, Str};

const POLICY_NAME: &str = "preview-isolation";
/// Keeps the names of the copies apart from those in the preview's own files.
const COPY_PREFIX: &str = "inherited-";
const MAX_NAME_BYTES: usize = 253;

/// Returns whether a key could belong to a preview's policy, or to the original of one.
pub(super) fn is_policy(key: &Key) -> bool {
    key.is_dynamic() && NETWORK_POLICY.contains(key)
}

/// Adds the writes that give a preview's namespace its policy. Returns whether the policy is in place.
pub(super) fn provide(project: &str, namespace: &str, snapshot: &Snapshot, outcome: &mut Outcome) -> bool {
    match snapshot.object(&NETWORK_POLICY.key(namespace, POLICY_NAME)) {
        Some(live) if live.meta().is_deleting() => {}
        Some(live) if live.meta().annotations.get(DENIED_NAMESPACE).is_some_and(|it| it == project) => return true,
        Some(live) => outcome.writes.push(delete(live)),
        None => outcome.writes.push(Write::Create(denial(POLICY_NAME, namespace, project))),
    }
    false
}

/// Adds the writes that keep a preview's copies equal to the project's policies. The policies of releases and Compose
/// files are left out, since the preview's own files have them.
pub(super) fn copy_policies(project: &Str, namespace: &str, snapshot: &Snapshot, outcome: &mut Outcome) {
    let originals = snapshot.dynamic_in(&NETWORK_POLICY, project).filter(|policy| {
        !policy.meta().annotations.contains_key(WRITTEN_BY) && !policy.meta().labels.contains_key(PROJECT_LABEL)
    });
    let wanted: Vec<Object> = originals.map(|policy| copy_of(policy, project, namespace)).collect();
    for live in snapshot.dynamic_in(&NETWORK_POLICY, namespace).filter(|live| !live.meta().is_deleting()) {
        if live.meta().labels.contains_key(PREVIEW_OF) && !wanted.iter().any(|copy| copy.key() == live.key()) {
            outcome.writes.push(delete(live));
        }
    }
    for mut copy in wanted {
        let Some(live) = snapshot.object(&copy.key()) else {
            outcome.writes.push(Write::Create(copy));
            continue;
        };
        // Deleting an outdated copy would leave the pods unrestricted until it is created again.
        let ObjectMeta { labels, annotations, .. } = std::mem::take(copy.meta_mut());
        *copy.meta_mut() = ObjectMeta { labels, annotations, ..live.meta().clone() };
        if copy != *live {
            outcome.writes.push(Write::Update(copy, Part::Main));
        }
    }
}

fn copy_of(policy: &Object, project: &Str, namespace: &str) -> Object {
    let original = policy.meta();
    let mut name = format!("{COPY_PREFIX}{}", original.name);
    if name.len() > MAX_NAME_BYTES {
        name = format!("{COPY_PREFIX}{:016x}", fnv64(&[original.name.as_str()]));
    }
    let mut metadata = ObjectMeta { name: name.into(), namespace: namespace.into(), ..ObjectMeta::default() };
    metadata.labels.insert(PREVIEW_OF, project.clone());
    // These annotations change what a policy means.
    for key in [DENIED_NAMESPACE, FALLBACK_POLICY] {
        if let Some(value) = original.annotations.get(key) {
            metadata.annotations.insert(key, value.clone());
        }
    }
    let mut copy = policy.clone();
    *copy.meta_mut() = metadata;
    copy
}
