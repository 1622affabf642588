//! The known content of a cluster's repositories, and the writes that change it.
//!
//! Repositories have no transactions. If a commit fails halfway, or its caller drops it, they may be ahead
//! of the store. Its keys then stay *unsettled* until the repositories have the store's version again.

use super::calls::{CallError, Repositories};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use steersman_domain::ports::Op;
use steersman_domain::{Key, Object, Revision};

/// Calls for different keys may overlap. The caller ensures that calls for one key do not.
pub(super) struct Content {
    repositories: Repositories,
    /// The revisions that the repositories have assigned. They are unrelated to those of the store.
    revisions: Mutex<BTreeMap<Key, Revision>>,
    /// Keys for which a repository may have a change that the store lacks. The value is true if an attempt to revert that
    /// change has failed.
    unsettled: Mutex<BTreeMap<Key, bool>>,
}

impl Content {
    pub(super) fn new(repositories: Repositories, objects: &[Object]) -> Self {
        let revisions = objects.iter().map(|object| (object.key(), object.meta().resource_version)).collect();
        Content { repositories, revisions: Mutex::new(revisions), unsettled: Mutex::default() }
    }

    /// Returns the unsettled keys, first those for which no attempt has failed.
    pub(super) fn unsettled(&self, includes_failed: bool) -> Vec<Key> {
        let mut keys = self.unsettled_keys(false);
        if includes_failed {
            keys.extend(self.unsettled_keys(true));
        }
        keys
    }

    /// Returns the unsettled keys for which an attempt has failed, or those for which none has.
    fn unsettled_keys(&self, has_failed: bool) -> Vec<Key> {
        self.unsettled.lock().iter().filter(|(_, it)| **it == has_failed).map(|(key, _)| key.clone()).collect()
    }

    /// Notes that the store has what was written for a key.
    pub(super) fn confirm(&self, key: &Key) {
        self.unsettled.lock().remove(key);
    }

    /// Performs an operation in its repository, and leaves the key unsettled unless nothing has changed.
    pub(super) async fn write(&self, op: &Op) -> Result<(), CallError> {
        let key = op.key();
        let was_settled = self.unsettled.lock().insert(key.clone(), false).is_none();
        let object = match op {
            Op::Put(_, object) => Some(object),
            Op::Delete(_) => None,
        };
        match self.store(key, object).await {
            // After a conflict, the version in the repository belongs to another writer, and must not be reverted.
            Err(error) if was_settled && (error.is_conflict() || matches!(error, CallError::Rejected(_))) => {
                self.confirm(key);
                Err(error)
            }
            // An earlier write has taken effect although it was reported as failed.
            Err(error) if error.is_conflict() => {
                self.refresh(key).await?;
                self.store(key, object).await
            }
            result => result,
        }
    }

    /// Gives the repository the store's version of a key.
    pub(super) async fn settle(&self, key: &Key, wanted: Option<&Object>) -> Result<(), CallError> {
        self.unsettled.lock().insert(key.clone(), true);
        let found = self.refresh(key).await?;
        if found.as_ref().map(without_revision) != wanted.map(without_revision) {
            self.store(key, wanted).await?;
        }
        self.confirm(key);
        Ok(())
    }

    /// Saves the object of a key, or removes it for `None`.
    async fn store(&self, key: &Key, object: Option<&Object>) -> Result<(), CallError> {
        match object {
            Some(object) => {
                let expected = self.revisions.lock().get(key).copied().unwrap_or_default();
                let revision = self.repositories.save(object.clone(), expected).await?;
                self.revisions.lock().insert(key.clone(), revision);
            }
            None => {
                self.repositories.remove(key).await?;
                self.revisions.lock().remove(key);
            }
        }
        Ok(())
    }

    /// Reads an object from its repository, and notes its revision.
    async fn refresh(&self, key: &Key) -> Result<Option<Object>, CallError> {
        let found = self.repositories.find(key).await?;
        match &found {
            Some(object) => self.revisions.lock().insert(key.clone(), object.meta().resource_version),
            None => self.revisions.lock().remove(key),
        };
        Ok(found)
    }
}

/// Returns the JSON of an object without its revision. Times in memory are more precise than in JSON.
fn without_revision(object: &Object) -> Vec<u8> {
    let mut object = object.clone();
    object.meta_mut().resource_version = Revision(0);
    object.encode()
}
