//! The store port, which each database adapter implements. Repositories and use cases are written once, on top of it.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use crate::{Key, Kind, KindId, Object, Revision, Stored, Str, Time};
use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;
use std::sync::Arc;

/// A client request's idempotency key, which makes it safe to retry when the outcome is unknown. It is random, and
/// formatted as 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(NonZeroU64);

impl RequestId {
    /// Creates a key from a random number; zero becomes one.
    pub fn new(random: u64) -> Self {
        RequestId(NonZeroU64::new(random).unwrap_or(NonZeroU64::MIN))
    }

    /// Returns the number.
    pub fn get(self) -> u64 {
        self.0.get()
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for RequestId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = Some(text).filter(|text| text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let number = number.and_then(|text| NonZeroU64::new(u64::from_str_radix(text, 16).ok()?));
        number.map(RequestId).ok_or_else(|| format!("invalid request ID {text:?}: expected 16 hexadecimal digits"))
    }
}

/// A condition that must hold for a transaction to be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Precondition {
    /// The object exists at exactly this revision.
    Revision(Key, Revision),
    /// No object exists with this key.
    Absent(Key),
    /// The store's leader term is exactly this value. This keeps a deposed leader's controllers from writing.
    Term(u64),
    /// The request has not been applied before, as far as the retained history shows. This is checked before any other
    /// precondition. If the transaction is applied, its changes are recorded under this request ID.
    Once(RequestId),
}

impl Precondition {
    /// Returns the object's key, if the precondition applies to an object.
    pub fn key(&self) -> Option<&Key> {
        match self {
            Precondition::Revision(key, _) | Precondition::Absent(key) => Some(key),
            Precondition::Term(_) | Precondition::Once(_) => None,
        }
    }
}

/// One operation in a transaction.
#[derive(Clone, Debug, PartialEq)]
pub enum Op {
    /// Creates or replaces an object.
    Put(Key, Object),
    /// Removes an object. If it does not exist, the transaction fails with `Rejected::NotFound`.
    Delete(Key),
}

impl Op {
    /// Returns the key of the object.
    pub fn key(&self) -> &Key {
        match self {
            Op::Put(key, _) | Op::Delete(key) => key,
        }
    }
}

/// An atomic transaction, applied only if all preconditions hold. It has at most one operation per
/// key.
#[derive(Clone, Debug, PartialEq)]
pub struct Txn {
    /// Conditions that must all hold.
    pub preconditions: Vec<Precondition>,
    /// Operations in order.
    pub ops: Vec<Op>,
    /// When the writer decided on this change. `revision_at` uses this time, because stores never read a clock.
    pub at: Time,
    /// A user-facing description of the writer, or empty if unknown. It is stored with every object that is written or
    /// removed.
    pub by: Str,
}

impl Txn {
    /// Returns a transaction that creates an object, provided that it does not exist.
    pub fn create(key: Key, object: Object, at: Time) -> Self {
        Txn {
            preconditions: vec![Precondition::Absent(key.clone())],
            ops: vec![Op::Put(key, object)],
            at,
            by: Str::default(),
        }
    }

    /// Returns a transaction that replaces an object, provided that it is still at `revision`.
    pub fn replace(key: Key, revision: Revision, object: Object, at: Time) -> Self {
        let preconditions = vec![Precondition::Revision(key.clone(), revision)];
        Txn { preconditions, ops: vec![Op::Put(key, object)], at, by: Str::default() }
    }

    /// Returns a transaction that removes an object, provided that it is still at `revision`.
    pub fn remove(key: Key, revision: Revision, at: Time) -> Self {
        let preconditions = vec![Precondition::Revision(key.clone(), revision)];
        Txn { preconditions, ops: vec![Op::Delete(key)], at, by: Str::default() }
    }
}

/// The result of a successful transaction, with the stored object for each operation. For a delete, that is the
/// object's last state, with the revision at which it was removed.
#[derive(Clone, Debug)]
pub struct Committed {
    /// Stored or removed objects in the order of the operations.
    pub results: Vec<Arc<Stored>>,
    /// Whether each result is a removal, in the same order.
    pub removed: Vec<bool>,
}

impl Committed {
    /// Returns the revision of the last operation.
    pub fn revision(&self) -> Revision {
        self.results.last().map_or(Revision(0), |s| s.revision)
    }
}

/// The reason a transaction was rejected. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    /// The object has changed.
    #[error("{key} is at revision {found}, not {expected}")]
    Conflict {
        /// Key of the object.
        key: Key,
        /// Expected revision.
        expected: Revision,
        /// Current revision.
        found: Revision,
    },
    /// The object already exists.
    #[error("{0} exists already")]
    Exists(Key),
    /// The object does not exist.
    #[error("{0} does not exist")]
    NotFound(Key),
    /// Another server is the leader.
    #[error("the leader term is {found}, not {expected}: another server is the leader")]
    Term {
        /// Expected term.
        expected: u64,
        /// Current term.
        found: u64,
    },
    /// The request was already applied.
    #[error("request {request} was already applied at revision {revision}")]
    Done {
        /// Idempotency key of the request.
        request: RequestId,
        /// Revision of the last change made for the request.
        revision: Revision,
    },
}

/// The reason one transaction in [`Store::commit_each`] was not applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TxnError {
    /// A precondition does not hold.
    #[error(transparent)]
    Rejected(#[from] Rejected),
    /// The store refuses to accept an object. Retrying with the same object will fail again.
    #[error("{key}: {reason}")]
    Refused {
        /// Key of the object.
        key: Key,
        /// The reason.
        reason: String,
    },
    /// The store failed.
    #[error("{error}")]
    Failed {
        /// The object that caused the failure, if any. The transaction may succeed without it.
        key: Option<Key>,
        /// The failure.
        error: StoreError,
    },
}

/// An error from a store operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The revision was compacted. List again and continue from there.
    #[error("revision {wanted} has been compacted: the oldest retained is {oldest}")]
    Compacted {
        /// Requested revision.
        wanted: Revision,
        /// Oldest retained revision.
        oldest: Revision,
    },
    /// The revision does not exist yet.
    #[error("revision {wanted} is in the future: the newest is {newest}")]
    Future {
        /// Requested revision.
        wanted: Revision,
        /// Newest revision.
        newest: Revision,
    },
    /// The store is unreachable or full. If this was a commit, it was not applied.
    #[error("store unavailable: {0}")]
    Unavailable(String),
    /// A quorum was not reached in time, so the commit's outcome is unknown. Only retry if it is safe to do so, for
    /// example with [`Precondition::Once`].
    #[error("the store did not respond in time: {0}")]
    Late(String),
}

/// The set of objects that a list or watch covers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    /// The kind to select, or `None` for all kinds.
    pub kind: Option<Kind>,
    /// Narrows [`Kind::Dynamic`] to one dynamic kind.
    pub dynamic: Option<KindId>,
    /// The namespace to select, or `None` for all namespaces.
    pub namespace: Option<Str>,
    /// Selects only the pods that are bound to this node, or were bound to it before the change. Every node watches its
    /// pods this way. A store without a node index may return other pods too, in both watches and lists, so callers
    /// must still filter.
    pub node: Option<Str>,
}

impl Scope {
    /// Selects all objects of a kind.
    pub fn kind(kind: Kind) -> Self {
        Scope { kind: Some(kind), ..Scope::default() }
    }

    /// Selects the objects of a kind in a namespace.
    pub fn namespaced(kind: Kind, namespace: &str) -> Self {
        Scope { namespace: Some(namespace.into()), ..Scope::kind(kind) }
    }

    /// Selects all objects of a dynamic kind.
    pub fn dynamic(kind: KindId) -> Self {
        Scope { dynamic: Some(kind), ..Scope::kind(Kind::Dynamic) }
    }

    /// Selects the objects with a key's kind and namespace. If the key has no namespace, selects all namespaces.
    pub fn around(key: &Key) -> Self {
        let namespace = Some(key.namespace.clone()).filter(|namespace| !namespace.is_empty());
        Scope { kind: Some(key.kind), dynamic: key.dynamic_kind().cloned(), namespace, node: None }
    }

    /// Returns the lowest possible key of a kind in this scope. Its name is empty.
    pub fn first_key(&self, kind: Kind) -> Key {
        let namespace = self.namespace.clone().unwrap_or_default();
        match &self.dynamic {
            Some(id) => Key::dynamic(id.clone(), namespace, Str::default()),
            None => Key::from_parts(kind, namespace, Str::default()),
        }
    }

    /// Returns whether the scope includes a key.
    pub fn contains(&self, key: &Key) -> bool {
        self.kind.is_none_or(|kind| kind == key.kind)
            && self.dynamic.as_ref().is_none_or(|id| key.dynamic_kind() == Some(id))
            && self.namespace.as_ref().is_none_or(|namespace| *namespace == key.namespace)
    }
}

/// A request for one page of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListQuery {
    /// The objects to list.
    pub scope: Scope,
    /// The page starts after this key. Pass the last key of the previous page, or `None` for the first page.
    pub after: Option<Key>,
    /// The maximum number of objects, or 0 for no limit.
    pub limit: usize,
    /// Revision to read; `None` reads the latest.
    pub at: Option<Revision>,
}

/// A page of a list, consistent at `revision`, in key order.
#[derive(Clone, Debug)]
pub struct ListPage {
    /// Objects in key order.
    pub items: Vec<Arc<Stored>>,
    /// Revision of the list.
    pub revision: Revision,
    /// Number of objects after this page.
    pub remaining: usize,
}

/// A change delivered by a watch.
#[derive(Clone, Debug)]
pub enum Change {
    /// An object was created (`before` is `None`) or replaced.
    Put {
        /// Previous object, if any.
        before: Option<Arc<Stored>>,
        /// New object.
        after: Arc<Stored>,
    },
    /// An object was removed.
    Delete {
        /// Previous object.
        before: Arc<Stored>,
        /// The same object, stamped with the revision at which it was removed.
        last: Arc<Stored>,
    },
}

impl Change {
    /// Returns the revision of the change.
    pub fn revision(&self) -> Revision {
        match self {
            Change::Put { after, .. } => after.revision,
            Change::Delete { last, .. } => last.revision,
        }
    }

    /// Returns the key of the changed object.
    pub fn key(&self) -> &Key {
        match self {
            Change::Put { after, .. } => &after.key,
            Change::Delete { last, .. } => &last.key,
        }
    }
}

/// A stream of changes in revision order, without gaps.
#[cfg_attr(feature = "testing", mockall::automock)]
#[async_trait::async_trait]
pub trait WatchStream: Send {
    /// Waits for at least one change and returns all that are available. This method is cancel safe.
    ///
    /// The stream ends after an error. A watcher that falls behind a compaction gets `Compacted`, never a silent gap.
    async fn next(&mut self) -> Result<Vec<Change>, StoreError>;

    /// Returns the revision up to which all changes in scope have been delivered, like a watch bookmark.
    fn progress(&self) -> Revision;
}

/// The newest and oldest readable revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// Newest revision.
    pub revision: Revision,
    /// Oldest revision that can be read or watched from.
    pub oldest: Revision,
}

/// An object store with a single global revision counter.
///
/// - **Atomicity**: each transaction in a commit is applied completely or not at all, independently of the others.
///   Transactions are applied in order, and each one sees the effects of those before it. All of them are durable
///   before the call returns.
/// - **Revisions**: each applied operation gets the next revision, with no gaps, and the stored object records it.
///   Rejected transactions don't use up a revision. Readers see either all of a transaction's operations or none.
/// - **History**: data can be read at any retained revision, along with its author and time. If objects survive a
///   restart, so does their history.
/// - **No domain rules**: a store only checks preconditions.
/// - **Cancellation**: if you drop a commit future, its outcome is unknown, but never partial.
/// - **Freshness**: reading the latest state returns at least everything committed through this store. Commits from
///   other writers arrive with a delay; use [`Store::fresh`] to wait for them.
/// - **Equivalence**: all stores return the same results for the same commands. See `testing::store` for the
///   conformance suite.
#[async_trait::async_trait]
pub trait Store: Send + Sync + 'static {
    /// Applies transactions in order and returns one result for each.
    async fn commit(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError>;

    /// Like [`Self::commit`], but one transaction can fail with an error while the others succeed. Only override this
    /// method if that can happen in your store. Any wrapper around such a store must forward it.
    async fn commit_each(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, TxnError>>, StoreError> {
        Ok(self.commit(txns).await?.into_iter().map(|result| result.map_err(TxnError::from)).collect())
    }

    /// Returns an object at the latest revision, or at an earlier retained one.
    async fn get(&self, key: &Key, at: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError>;

    /// Returns a page of objects in key order, consistent at one revision.
    async fn list(&self, query: ListQuery) -> Result<ListPage, StoreError>;

    /// Watches changes in scope after a retained revision. Fails immediately with `Compacted` or
    /// `Future`.
    async fn watch(&self, scope: Scope, after: Revision) -> Result<Box<dyn WatchStream>, StoreError>;

    /// Waits until reads and watches reflect everything that any server committed before this call. Returns `true` if
    /// other servers write to the store too, in which case data that was read before the call may be stale.
    async fn fresh(&self) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Returns the newest and the oldest retained revision.
    async fn head(&self) -> Result<Head, StoreError>;

    /// Discards the history before a revision. After that, reads and watches at earlier revisions fail with
    /// `Compacted`. Returns the oldest retained revision, which never decreases.
    async fn compact(&self, before: Revision) -> Result<Revision, StoreError>;

    /// Returns the newest revision at or before a time; fails with `Compacted` if it is no longer
    /// retained.
    async fn revision_at(&self, time: Time) -> Result<Revision, StoreError>;

    /// Returns the time of a retained revision.
    async fn time_of(&self, revision: Revision) -> Result<Time, StoreError>;

    /// Sets the leader term, which never decreases. From then on, a transaction whose precondition expects a different
    /// term is rejected.
    async fn set_term(&self, term: u64) -> Result<(), StoreError>;
}
