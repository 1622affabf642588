//! Restores the state from the rows of a log: the objects at its oldest revision, and the changes
//! since.

use super::log::Row;
use crate::keys::KeyRing;
use crate::memory::{CurrentState, State};
use steersman_domain::ports::{Op, Precondition, RequestId, Txn};
use steersman_domain::sharing::Sharing;
use steersman_domain::{Key, Object, Revision, Stored, StoredKey, Str, Time};

/// Decoder of rows.
pub(super) struct Reader {
    sharing: Sharing,
    keys: KeyRing,
    /// True if a Secret was in plain text, or encrypted with an older key.
    stale: bool,
}

/// A decoded change.
pub(super) struct Entry {
    revision: Revision,
    time: Time,
    key: Key,
    /// `None`: a deletion.
    object: Option<Object>,
    /// Author of the change.
    by: Str,
    /// ID of the request, if this is its last change.
    request: Option<RequestId>,
}

impl Reader {
    /// Creates a decoder that decrypts with these keys.
    pub(super) fn new(keys: KeyRing) -> Self {
        Reader { sharing: Sharing::default(), keys, stale: false }
    }

    /// Decodes a row, or returns what is invalid.
    pub(super) fn read(&mut self, row: &Row<'_>) -> Result<Entry, String> {
        let invalid = |reason: String| format!("revision {}: {reason}", row.revision);
        let key = StoredKey::parse(row.kind, row.namespace, row.name);
        let key = key.ok_or_else(|| invalid(format!("unknown kind {:?}", row.kind)))?;
        let mut object = None;
        if let Some(written) = row.object.map(str::as_bytes) {
            self.stale |= !self.keys.is_current(key.kind, written);
            let json = self.keys.unseal(&key, written).map_err(|error| invalid(error.to_string()))?;
            let decoded = Object::decode(key.kind, &json).map_err(|error| invalid(error.to_string()))?;
            self.sharing.share(object.insert(decoded));
        }
        Ok(Entry {
            revision: Revision(u64::try_from(row.revision).unwrap_or_default()),
            time: Time::from_micros(row.time),
            key,
            object,
            by: row.actor.into(),
            request: (row.request != 0).then(|| RequestId::new(row.request.cast_unsigned())),
        })
    }
}

impl Entry {
    /// Returns a transaction that repeats the change.
    pub(super) fn into_txn(self) -> Txn {
        let op = match self.object {
            Some(object) => Op::Put(self.key, object),
            None => Op::Delete(self.key),
        };
        let preconditions = self.request.map(Precondition::Once).into_iter().collect();
        Txn { preconditions, ops: vec![op], at: self.time, by: self.by }
    }
}

/// State that is being restored from a log.
pub(super) struct LoadedState {
    pub(super) state: State,
    /// Rows that are no longer readable. They remain after a crash between a compaction and their
    /// removal.
    pub(super) superseded: Vec<Revision>,
    reader: Reader,
}

impl LoadedState {
    /// Creates the state for a log with this oldest revision and its time.
    pub(super) fn since(oldest: Revision, time: Time, term: u64, keys: KeyRing) -> Self {
        let mut current = CurrentState::default();
        (current.revision, current.term, current.time) = (oldest, term, time);
        LoadedState { state: State::restored(current), superseded: Vec::new(), reader: Reader::new(keys) }
    }

    /// Returns the keys of its Secrets.
    pub(super) fn keys(&self) -> &KeyRing {
        &self.reader.keys
    }

    /// Returns whether Secrets must be re-encrypted.
    pub(super) fn is_stale(&self) -> bool {
        self.reader.stale
    }

    /// Returns the revision up to which the state is complete.
    pub(super) fn revision(&self) -> Revision {
        self.state.current.revision
    }

    /// Applies the next row. Rows are ordered by revision. Returns what is invalid otherwise.
    pub(super) fn apply_row(&mut self, row: &Row<'_>) -> Result<(), String> {
        let entry = self.reader.read(row)?;
        if entry.revision <= self.state.oldest {
            self.insert_base(entry);
            return Ok(());
        }
        let revision = entry.revision;
        let expected = self.revision().0 + 1;
        if revision.0 != expected {
            return Err(format!("found revision {revision}, expected {expected}"));
        }
        self.state.apply(entry.into_txn()).map(drop).map_err(|error| format!("revision {revision}: {error}"))
    }

    /// Inserts an object at the oldest revision. Later rows can change it.
    fn insert_base(&mut self, Entry { revision, key, object, by, .. }: Entry) {
        let before = match object {
            Some(object) => self.state.current.insert(Stored::new(key, revision, object).written_by(&by)),
            None => {
                self.superseded.push(revision);
                self.state.current.remove(&key)
            }
        };
        self.superseded.extend(before.map(|before| before.revision));
    }
}
