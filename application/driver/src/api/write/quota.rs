//! Resource quotas. Every write that changes the usage of a namespace updates its ledger and the
//! status of its quotas in the same transaction. The status is therefore exact at every revision,
//! and two writes never use the same capacity. Namespaces without a quota have no ledger: writes
//! only add a precondition that this is still so.

use super::namespace_quotas::{NamespaceQuotas, QuotaEntry};
use super::open_ledger::OpenLedger;
use crate::api::Api;
use crate::api::write::batch::{MAX_ATTEMPTS, MODIFIED, WriteBatch};
use crate::api::write::keys::{key_of, unchanged};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::client::{ApiError, Part};
use steersman_domain::dynamic::Dynamic;
use steersman_domain::ports::{ListQuery, Op, Precondition, Scope, Txn};
use steersman_domain::quota::{charge, is_counted, same};
use steersman_domain::{Key, Kind, Object, QuotaLedger, Resource, ResourceQuota, Revision, Stored, Uid};

fn ledger_key(namespace: &str) -> Key {
    Key::cluster(Kind::QuotaLedger, namespace)
}

impl WriteBatch<'_> {
    /// Opens the ledger for a usage change in a namespace. `None`: the change does not count, or
    /// the namespace has no quota, which the plan then requires as a precondition.
    pub(crate) async fn open_quota_ledger(
        &mut self,
        old: Option<&Object>,
        new: Option<&Object>,
        preconditions: &mut Vec<Precondition>,
    ) -> Result<Option<usize>, ApiError> {
        let Some(object) = new.or(old) else { return Ok(None) };
        let namespace = object.meta().namespace.clone();
        let quota = object.kind() == Kind::ResourceQuota;
        let is_same = |(old, new): (&Object, &Object)| old.meta().uid == new.meta().uid && same(old, new);
        let unchanged = !quota && old.zip(new).is_some_and(is_same);
        let is_dynamic = Dynamic::of(object).is_some() && !namespace.is_empty();
        if unchanged || !is_dynamic && !is_counted(object.kind(), &namespace) {
            return Ok(None);
        }
        let key = ledger_key(&namespace);
        if let Some(index) = self.ledger_indexes.get(&key) {
            return Ok(Some(*index));
        }
        let existing = if quota && !self.dry_run {
            // Read at the revision of the ledger: since then, it may have been deleted with the
            // last quota and replaced by one that is not counted yet.
            Some(self.api.ensure_ledger(&namespace).await?)
        } else {
            self.get_cached(&key).await?
        };
        if existing.is_none() && !quota {
            preconditions.push(Precondition::Absent(key));
            return Ok(None);
        }
        let ledger = match existing.as_ref().and_then(|stored| stored.typed::<QuotaLedger>()) {
            Some(ledger) => QuotaLedger::clone(ledger),
            // Only a dry run has no ledger: compute the usage.
            None => QuotaLedger { counted: true, ..self.api.compute_usage(&namespace).await?.0 },
        };
        let mut quotas = BTreeMap::new();
        for name in &ledger.quotas {
            let stored = self.api.store.get(&Key::new(Kind::ResourceQuota, &namespace, name), None).await?;
            // A quota deleted since the ledger was read has changed the ledger, so the transaction
            // will fail.
            if let Some(quota) = stored.as_ref().and_then(|stored| stored.typed::<ResourceQuota>()) {
                quotas.insert(name.clone(), QuotaEntry { quota: quota.clone(), written: false });
            }
        }
        let opened = OpenLedger::of_quotas(key.clone(), existing, NamespaceQuotas { ledger, quotas });
        Ok(Some(self.add_ledger(key, opened)))
    }

    /// Records a change in an open quota ledger. Deletes the ledger with its last quota.
    pub(crate) fn record_quota_usage(&mut self, ledger: Option<usize>, old: Option<&Object>, new: Option<&Object>) {
        let Some(ledger) = ledger.and_then(|index| self.ledger_mut(index)) else { return };
        let Some(quotas) = ledger.quotas() else { return };
        quotas.record(old, new);
        if let Some(Object::ResourceQuota(_)) = new.or(old) {
            let last = quotas.quotas.is_empty();
            ledger.discard(last);
        }
    }

    /// Sets the status of a quota from the usage recorded so far. A write of the status keeps its
    /// `hard`.
    pub(crate) fn set_quota_status(&mut self, ledger: Option<usize>, object: &mut Object, part: Part) {
        let quotas = ledger.and_then(|index| self.ledger_mut(index)).and_then(OpenLedger::quotas);
        if let (Some(quotas), Object::ResourceQuota(quota)) = (quotas, object) {
            let mut status = quotas.ledger.status(quota);
            if part == Part::Status {
                status.hard = quota.status.hard.clone();
            }
            Arc::make_mut(quota).status = status;
        }
    }

    /// Deletes the remaining ledger of a deleted namespace, left by a quota whose creation failed.
    pub(crate) async fn delete_quota_ledger(&mut self, namespace: &str) -> Result<Option<usize>, ApiError> {
        let key = ledger_key(namespace);
        let Some(existing) = self.get_cached(&key).await? else { return Ok(None) };
        let quotas = NamespaceQuotas { ledger: QuotaLedger::default(), quotas: BTreeMap::new() };
        let index = self.add_ledger(key.clone(), OpenLedger::of_quotas(key, Some(existing), quotas));
        if let Some(ledger) = self.ledger_mut(index) {
            ledger.discard(true);
        }
        Ok(Some(index))
    }

    /// Rejects a change that exceeds a quota of the namespace.
    pub(crate) fn admit_to_quotas(
        &mut self,
        ledger: Option<usize>,
        old: Option<&Object>,
        new: &Object,
    ) -> Result<(), ApiError> {
        let quotas = ledger.and_then(|index| self.ledger_mut(index)).and_then(OpenLedger::quotas);
        quotas.map_or(Ok(()), |quotas| quotas.admit(&key_of(new), old, new))
    }
}

impl Api {
    /// Ensures that a namespace has a complete ledger. Creates an empty one first, in which every
    /// change is recorded from then on, and then adds the earlier usage. So writes never wait, and
    /// each object counts exactly once. After a crash in between, the next quota continues from
    /// there.
    async fn ensure_ledger(&self, namespace: &str) -> Result<Arc<Stored>, ApiError> {
        let key = ledger_key(namespace);
        let mut before: Option<(Uid, QuotaLedger)> = None;
        for _ in 0..MAX_ATTEMPTS {
            let stored = self.store.get(&key, None).await?;
            let found = stored.as_ref().and_then(|stored| Some((stored, stored.typed::<QuotaLedger>()?)));
            let (precondition, ledger) = match found {
                Some((stored, ledger)) if ledger.counted => return Ok(stored.clone()),
                Some((stored, ledger)) => {
                    if before.as_ref().is_none_or(|(uid, _)| *uid != ledger.metadata.uid) {
                        before = Some(self.usage_before(&key).await?);
                    }
                    let Some((_, sum)) = before.as_ref().filter(|(uid, _)| *uid == ledger.metadata.uid) else {
                        continue;
                    };
                    let mut ledger = QuotaLedger { counted: true, ..QuotaLedger::clone(ledger) };
                    ledger.unite(sum, false);
                    (unchanged(stored), ledger)
                }
                None => {
                    let mut ledger = QuotaLedger::default();
                    (ledger.metadata.name, ledger.metadata.uid) = (namespace.into(), self.entropy.uid());
                    (Precondition::Absent(key.clone()), ledger)
                }
            };
            let op = Op::Put(key.clone(), QuotaLedger::into_object(Arc::new(ledger)));
            // On a conflict, the next iteration sees the concurrent change.
            let txn = Txn { preconditions: vec![precondition], ops: vec![op], at: self.now(), by: "api".into() };
            self.store.commit(vec![txn]).await?;
        }
        Err(ApiError::Conflict { key, message: MODIFIED.into() })
    }

    /// Returns the usage of a namespace and its revision.
    async fn compute_usage(&self, namespace: &str) -> Result<(QuotaLedger, Revision), ApiError> {
        let scope = Scope { namespace: Some(namespace.into()), ..Scope::default() };
        let page = self.store.list(ListQuery { scope, ..ListQuery::default() }).await?;
        let mut sum = QuotaLedger::default();
        for stored in
            page.items.iter().filter(|stored| stored.key.is_dynamic() || is_counted(stored.key.kind, namespace))
        {
            sum.enter(&charge(&stored.object));
        }
        Ok((sum, page.revision))
    }

    /// Returns the usage before an incomplete ledger was created, and the uid of that ledger.
    async fn usage_before(&self, key: &Key) -> Result<(Uid, QuotaLedger), ApiError> {
        let (mut sum, at) = self.compute_usage(&key.name).await?;
        let since = self.store.get(key, Some(at)).await?;
        let Some(since) = since.as_ref().and_then(|stored| stored.typed::<QuotaLedger>()) else {
            return Ok((Uid::default(), sum));
        };
        sum.unite(since, true);
        Ok((since.metadata.uid.clone(), sum))
    }
}
