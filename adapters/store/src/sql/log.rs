//! Interface between a store and its database.

#[cfg(feature = "postgres")]
use super::load::LoadedState;
use crate::keys::{KeyError, KeyRing};
use crate::memory::TimedChange;
use async_trait::async_trait;
use steersman_domain::ports::{Change, Txn};
use steersman_domain::{Key, Kind, Revision, StoredKey, Str, Time};

/// Database errors, by what is known about the outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LogError {
    /// Nothing was changed. A retry may succeed.
    Refused(String),
    /// Nothing was changed, since other servers have written in the meantime: [`Log::updates`] returns
    /// their changes.
    #[cfg(feature = "postgres")]
    Outdated,
    /// There was no response. The outcome will be known when the database is reachable again.
    #[cfg(feature = "postgres")]
    OutcomeUnknown(String),
    /// The outcome and its durability are unknown until a restart.
    Fatal(String),
}

impl LogError {
    /// Returns whether the change may have been made.
    pub(super) fn is_outcome_unknown(&self) -> bool {
        match self {
            LogError::Refused(_) => false,
            #[cfg(feature = "postgres")]
            LogError::Outdated => false,
            #[cfg(feature = "postgres")]
            LogError::OutcomeUnknown(_) => true,
            LogError::Fatal(_) => true,
        }
    }
}

/// Changes by other servers.
pub(super) enum LogUpdate {
    /// Changes since a revision, in order.
    Since {
        txns: Vec<Txn>,
        /// The controllers' term.
        term: u64,
        /// Oldest readable revision.
        oldest: Revision,
    },
    /// The whole state, since some changes are already compacted.
    #[cfg(feature = "postgres")]
    Reload(Box<LoadedState>),
}

/// Log of a store in a database. All methods return only after their changes are durable.
#[async_trait]
pub(super) trait Log: Send + 'static {
    /// True if other servers also write to it.
    const SHARED: bool = false;

    /// Appends changes atomically. They must directly follow the existing ones.
    async fn append(&mut self, changes: &[TimedChange]) -> Result<(), LogError>;

    /// Returns the changes that other servers made after a revision. With `exclusive`, others
    /// cannot write until the next [`Log::append`] or [`Log::release`].
    async fn updates(&mut self, after: Revision, _exclusive: bool) -> Result<LogUpdate, LogError> {
        Ok(LogUpdate::Since { txns: Vec::new(), term: 0, oldest: after })
    }

    /// Allows other servers to write again.
    async fn release(&mut self) {}

    /// Stores the controllers' term.
    async fn set_term(&mut self, term: u64) -> Result<(), LogError>;

    /// Stores the oldest readable revision and its time.
    async fn set_oldest(&mut self, oldest: Revision, time: Time) -> Result<(), LogError>;

    /// Removes rows that are no longer readable.
    async fn delete_rows(&mut self, revisions: &[Revision]) -> Result<(), LogError>;

    /// Activates the next key of the key ring and re-encrypts all Secrets.
    async fn rotate_key(&mut self) -> Result<(), LogError>;

    /// Closes the database.
    async fn close(self)
    where
        Self: Sized;
}

/// A row with a change.
pub(super) struct Row<'a> {
    pub(super) revision: i64,
    /// Microseconds since the Unix epoch.
    pub(super) time: i64,
    pub(super) kind: &'a str,
    pub(super) namespace: &'a str,
    pub(super) name: &'a str,
    /// JSON, encrypted for Secrets; `None`: a deletion.
    pub(super) object: Option<&'a str>,
    /// Author of the change; empty if unknown.
    pub(super) actor: &'a str,
    /// ID of the request, if this is its last change; otherwise 0.
    pub(super) request: i64,
}

/// Columns of the log, in the order of [`Row`].
pub(super) const COLUMNS: &str = "revision, time, kind, namespace, name, object, actor, request";

/// Returns the re-encrypted text for a Secret that is in plain text or uses an older key.
pub(super) fn reencrypted(
    keys: &KeyRing,
    namespace: &str,
    name: &str,
    written: &str,
) -> Result<Option<String>, KeyError> {
    if keys.is_current(Kind::Secret, written.as_bytes()) {
        return Ok(None);
    }
    let key = Key::new(Kind::Secret, namespace, name);
    let json = keys.unseal(&key, written.as_bytes())?.into_owned();
    Ok(Some(String::from_utf8(keys.seal(&key, json.into()).into()).expect("encrypted objects are UTF-8")))
}

/// Converts a revision or a term to the database's signed integers, whose range is never exhausted.
pub(super) fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Number of Secrets to re-encrypt at once. Each has at most one megabyte.
pub(super) const REENCRYPT_BATCH: i64 = 64;

/// Encoded objects, which rows borrow.
pub(super) struct EncodedObjects(Vec<EncodedObject>);

struct EncodedObject {
    stored_name: Str,
    /// `None` for a deletion.
    json: Option<bytes::Bytes>,
}

impl EncodedObjects {
    pub(super) fn new(changes: &[TimedChange], keys: &KeyRing) -> Self {
        let encode = |change: &Change| {
            let json = match change {
                Change::Put { after, .. } => Some(keys.seal(&after.key, after.json())),
                Change::Delete { .. } => None,
            };
            EncodedObject { stored_name: StoredKey::of(change.key()).name, json }
        };
        EncodedObjects(changes.iter().map(|timed| encode(&timed.change)).collect())
    }

    /// Returns the rows of the same changes.
    pub(super) fn rows<'a>(&'a self, changes: &'a [TimedChange]) -> impl Iterator<Item = Row<'a>> {
        changes.iter().zip(&self.0).map(|(TimedChange { time, change, request }, encoded)| {
            let StoredKey { kind, namespace, .. } = StoredKey::of(change.key());
            let name = &encoded.stored_name;
            let (Change::Put { after: stored, .. } | Change::Delete { last: stored, .. }) = change;
            let object = encoded.json.as_ref().map(|text| std::str::from_utf8(text).expect("JSON is UTF-8"));
            let revision = signed(change.revision().0);
            let time = time.micros();
            let actor = &*stored.by;
            let request = request.map_or(0, |request| request.get().cast_signed());
            Row { revision, time, kind, namespace, name, object, actor, request }
        })
    }
}
