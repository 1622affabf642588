//! The NetworkPolicy that keeps a preview out of its project's namespace.
//!
//! The controller owns the policy, so it also protects previews that are never deployed again, and a branch cannot
//! remove it.

use crate::client::Write;
use crate::controllers::Outcome;
use crate::controllers::cluster::cleanup::delete;
use crate::network::policy::denial;
use crate::snapshot::Snapshot;
use steersman_domain::Key;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::network_policy::DENIED_NAMESPACE;

const POLICY_NAME: &str = "preview-isolation";

/// Returns whether a key could belong to the policy of a preview.
pub(super) fn is_policy(key: &Key) -> bool {
    key.is_dynamic() && NETWORK_POLICY.contains(key) && key.object_name() == POLICY_NAME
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
