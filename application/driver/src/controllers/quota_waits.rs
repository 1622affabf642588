//! Objects that wait for quota. A create request that exceeded a quota is not retried on a timer,
//! but when the quota has capacity or the request has changed.

use std::collections::BTreeMap;
use steersman_application::client::{ApiError, Write};
use steersman_application::controllers::Outcome;
use steersman_application::snapshot::Snapshot;
use steersman_domain::ports::{Change, Scope};
use steersman_domain::quota::ExceededQuota;
use steersman_domain::{Key, Kind, ResourceQuota};

/// A create request that exceeded a quota.
#[derive(Debug)]
struct BlockedCreate {
    error: ApiError,
    /// The kind and namespace of the rejected object.
    scope: Scope,
    namespace: String,
    exceeded: ExceededQuota,
    /// Generation of the requesting object; a later one may request less.
    generation: i64,
}

impl BlockedCreate {
    fn blocks(&self, write: &Write) -> bool {
        matches!(write, Write::Create(object) | Write::Replace(object, _) if self.scope.contains(&object.key()))
    }

    fn is_still_exceeded(&self, snapshot: &Snapshot) -> bool {
        self.exceeded.holds(snapshot.get::<ResourceQuota>(&self.namespace, &self.exceeded.quota).map(|quota| &**quota))
    }
}

/// All waiting objects, by controller and key.
#[derive(Debug, Default)]
pub(super) struct QuotaWaits(BTreeMap<(usize, Key), BlockedCreate>);

fn generation(key: &Key, snapshot: &Snapshot) -> i64 {
    snapshot.object(key).map_or(0, |object| object.meta().generation)
}

impl QuotaWaits {
    /// Records a create request that exceeded a quota. Returns whether the error was of this kind.
    pub(super) fn record(
        &mut self,
        controller: usize,
        owner: &Key,
        write: &Write,
        error: &ApiError,
        snapshot: &Snapshot,
    ) -> bool {
        let (Write::Create(object) | Write::Replace(object, _), ApiError::QuotaExceeded { key, exceeded }) =
            (write, error)
        else {
            return false;
        };
        let wait = BlockedCreate {
            error: error.clone(),
            scope: Scope::around(&object.key()),
            namespace: key.namespace.to_string(),
            exceeded: exceeded.clone(),
            generation: generation(owner, snapshot),
        };
        self.0.insert((controller, owner.clone()), wait);
        true
    }

    /// Removes writes that would be rejected again from an outcome. Returns the expected error.
    pub(super) fn suppress_writes(
        &mut self,
        controller: usize,
        owner: &Key,
        outcome: &mut Outcome,
        snapshot: &Snapshot,
    ) -> Option<ApiError> {
        if self.0.is_empty() {
            return None;
        }
        let at = (controller, owner.clone());
        let wait = self.0.get(&at)?;
        if wait.generation != generation(owner, snapshot) || !wait.is_still_exceeded(snapshot) {
            self.0.remove(&at);
            return None;
        }
        let is_allowed = |write: &Write| !wait.blocks(write);
        let allowed: Vec<bool> = outcome.writes.iter().map(is_allowed).collect();
        outcome.writes.retain(is_allowed);
        // Notes and healing events refer to their write by its index.
        let new_index = |at: usize| allowed.iter().take(at).filter(|is_allowed| **is_allowed).count();
        outcome.heals.retain(|heal| heal.write.is_none_or(|at| allowed.get(at) == Some(&true)));
        for heal in &mut outcome.heals {
            heal.write = heal.write.map(new_index);
        }
        outcome.notes_of_writes.retain(|(at, _)| allowed.get(*at) == Some(&true));
        for (at, _) in &mut outcome.notes_of_writes {
            *at = new_index(*at);
        }
        outcome.why.push(format!("waiting for quota: {}", wait.exceeded));
        Some(wait.error.clone())
    }

    /// Returns the keys that can proceed after a change.
    pub(super) fn take_unblocked(&mut self, change: &Change, snapshot: &Snapshot) -> Vec<(usize, Key)> {
        let kind = change.key().kind;
        let namespace = change.key().namespace.as_str();
        if self.0.is_empty() || !matches!(kind, Kind::ResourceQuota | Kind::LimitRange) {
            return Vec::new();
        }
        // A LimitRange sets the defaults of containers, and so the requested resources.
        let is_unblocked = |wait: &BlockedCreate| {
            wait.namespace == namespace && (kind == Kind::LimitRange || !wait.is_still_exceeded(snapshot))
        };
        let unblocked: Vec<_> =
            self.0.iter().filter(|(_, wait)| is_unblocked(wait)).map(|(waiter, _)| waiter.clone()).collect();
        unblocked.iter().for_each(|waiter| drop(self.0.remove(waiter)));
        unblocked
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use steersman_domain::dynamic::DynamicKind;
    use steersman_domain::dynamic::builtin::{ROLE, ROLE_BINDING};

    fn create(kind: &DynamicKind, name: &str) -> Write {
        let object = kind.object(json!({"metadata": {"namespace": "shop", "name": name}})).unwrap();
        Write::Create(object)
    }

    #[test]
    fn a_quota_for_one_dynamic_kind_does_not_block_another() {
        let owner = Key::new(Kind::Deployment, "shop", "web");
        let exceeded = ExceededQuota { quota: "roles".into(), resources: Vec::new() };
        let error = ApiError::QuotaExceeded { key: ROLE.key("shop", "reader"), exceeded };
        let mut waits = QuotaWaits::default();
        assert!(waits.record(0, &owner, &create(&ROLE, "reader"), &error, &Snapshot::default()));

        let wait = &waits.0[&(0, owner)];
        assert!(wait.blocks(&create(&ROLE, "writer")));
        assert!(!wait.blocks(&create(&ROLE_BINDING, "reader")));
    }
}
