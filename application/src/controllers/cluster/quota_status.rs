//! Restores `status.hard` of a ResourceQuota after a client has changed it. The API keeps the rest of
//! the status exact, and enforces only the spec.

use crate::client::{Part, Write};
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Kind, Resource as _, ResourceQuota};

/// The controller of the status of quotas. Stateless.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct QuotaStatus;

impl Reconciler for QuotaStatus {
    fn name(&self) -> &'static str {
        "resourcequota-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        if key.kind == Kind::ResourceQuota && stale(snapshot, key).is_some() { vec![key.clone()] } else { Vec::new() }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<ResourceQuota>().map(|quota| quota.key()).filter(|key| stale(snapshot, key).is_some()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, _: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        if let Some(mut quota) = stale(snapshot, key).cloned() {
            Arc::make_mut(&mut quota).status.hard = quota.spec.hard.clone();
            outcome.writes.push(Write::Update(ResourceQuota::into_object(quota), Part::Status));
        }
        outcome
    }
}

fn stale<'a>(snapshot: &'a Snapshot, key: &Key) -> Option<&'a Arc<ResourceQuota>> {
    snapshot.get::<ResourceQuota>(&key.namespace, &key.name).filter(|quota| quota.status.hard != quota.spec.hard)
}
