//! Port for stores, implemented by each database adapter. Repositories and use cases are
//! implemented once on top of it.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use crate::{Key, Kind, Object, Revision, Stored, Str, Time};
use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;
use std::sync::Arc;

/// Idempotency key of a client request, which allows a retry when the outcome is unknown. It is
/// random and written as 16 hexadecimal digits.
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

/// Condition for applying a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Precondition {
    /// The object exists at exactly this revision.
    Revision(Key, Revision),
    /// No object exists with this key.
    Absent(Key),
    /// The leader term of the controllers is exactly this.
    Term(u64),
    /// No retained change was made for this request. This is checked before all other
    /// preconditions, and the changes are then recorded for the request.
    Once(RequestId),
}

impl Precondition {
    /// Returns the key of the object, if the precondition concerns one.
    pub fn key(&self) -> Option<&Key> {
        match self {
            Precondition::Revision(key, _) | Precondition::Absent(key) => Some(key),
            Precondition::Term(_) | Precondition::Once(_) => None,
        }
    }
}

/// An operation of a transaction.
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
    /// Time of the writer's decision, which `revision_at` uses. Stores never read a clock.
    pub at: Time,
    /// Description of the writer for users; empty if unknown. It is stored with each written or
    /// removed object.
    pub by: Str,
}

impl Txn {
    /// Creates an object that must not exist.
    pub fn create(key: Key, object: Object, at: Time) -> Self {
        Txn {
            preconditions: vec![Precondition::Absent(key.clone())],
            ops: vec![Op::Put(key, object)],
            at,
            by: Str::default(),
        }
    }

    /// Replaces an object that must be at `revision`.
    pub fn replace(key: Key, revision: Revision, object: Object, at: Time) -> Self {
        let preconditions = vec![Precondition::Revision(key.clone(), revision)];
        Txn { preconditions, ops: vec![Op::Put(key, object)], at, by: Str::default() }
    }

    /// Removes an object that must be at `revision`.
    pub fn remove(key: Key, revision: Revision, at: Time) -> Self {
        let preconditions = vec![Precondition::Revision(key.clone(), revision)];
        Txn { preconditions, ops: vec![Op::Delete(key)], at, by: Str::default() }
    }
}

/// Result of a successful transaction. It contains the stored object for each operation. For a
/// delete, this is the last object with the revision of its removal.
#[derive(Clone, Debug)]
pub struct Committed {
    /// Stored or removed objects in the order of the operations.
    pub results: Vec<Arc<Stored>>,
    /// True for each result that is a removal, in the same order.
    pub removed: Vec<bool>,
}

impl Committed {
    /// Returns the revision of the last operation.
    pub fn revision(&self) -> Revision {
        self.results.last().map_or(Revision(0), |s| s.revision)
    }
}

/// Reason why a transaction was rejected. Nothing was changed.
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

/// Reason why one transaction of [`Store::commit_each`] was not applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TxnError {
    /// A precondition does not hold.
    #[error(transparent)]
    Rejected(#[from] Rejected),
    /// The store does not take an object, and a retry with it fails again.
    #[error("{key}: {reason}")]
    Refused {
        /// Key of the object.
        key: Key,
        /// The reason.
        reason: String,
    },
    /// The store has failed.
    #[error("{error}")]
    Failed {
        /// The object without which the transaction may succeed, if there is one.
        key: Option<Key>,
        /// The failure.
        error: StoreError,
    },
}

/// Reason why a store operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The revision was compacted: list again and continue from there.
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
    /// The store is unreachable or full. A commit was not applied.
    #[error("store unavailable: {0}")]
    Unavailable(String),
    /// There was no quorum in time, so the outcome of a commit is unknown. Retry only if that is
    /// safe, as with [`Precondition::Once`].
    #[error("the store did not respond in time: {0}")]
    Late(String),
}

/// Selection of objects for a list or a watch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    /// Kind of the objects; `None` selects all.
    pub kind: Option<Kind>,
    /// Namespace of the objects; `None` selects all.
    pub namespace: Option<Str>,
    /// Selects only pods that are bound to this node, or were before the change. Each node has such
    /// a watch. Stores without an index by node may also deliver other pods, so callers must
    /// filter. The same holds for lists.
    pub node: Option<Str>,
}

impl Scope {
    /// Selects all objects of a kind.
    pub fn kind(kind: Kind) -> Self {
        Scope { kind: Some(kind), ..Scope::default() }
    }

    /// Selects the objects of a kind in a namespace.
    pub fn namespaced(kind: Kind, namespace: &str) -> Self {
        Scope { kind: Some(kind), namespace: Some(namespace.into()), node: None }
    }

    /// Returns whether the scope includes a key.
    pub fn contains(&self, key: &Key) -> bool {
        self.kind.is_none_or(|k| k == key.kind) && self.namespace.as_ref().is_none_or(|n| *n == key.namespace)
    }
}

/// Request for a page of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListQuery {
    /// Selection of objects.
    pub scope: Scope,
    /// Key after which the page starts.
    pub after: Option<Key>,
    /// Maximum number of objects; 0: no limit.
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
        /// The same object with the revision of its removal.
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

/// Changes in revision order, without gaps.
#[cfg_attr(feature = "testing", mockall::automock)]
#[async_trait::async_trait]
pub trait WatchStream: Send {
    /// Waits for at least one change and returns all that are available. Cancel safe. The stream
    /// ends after an error. A watcher that falls behind a compaction gets `Compacted`, never a
    /// silent gap.
    async fn next(&mut self) -> Result<Vec<Change>, StoreError>;

    /// Returns the revision up to which all changes in scope were delivered, as in a bookmark.
    fn progress(&self) -> Revision;
}

/// Newest and oldest readable revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// Newest revision.
    pub revision: Revision,
    /// Oldest revision that can be read or watched from.
    pub oldest: Revision,
}

/// A store of objects with one global revision counter.
///
/// - **Atomicity**: each transaction of a commit is applied completely or not at all, independently
///   of the others. They are applied in order, and each sees the previous ones. All of them are
///   durable before the call returns.
/// - **Revisions**: each applied operation takes the next revision, without gaps, and the stored
///   object contains it. Rejected transactions take none. Readers see all operations of a
///   transaction or none.
/// - **History**: data can be read at every retained revision, with author and time. If objects
///   survive a restart, so does their history.
/// - **No domain rules**: a store only checks preconditions.
/// - **Cancellation**: dropping the future of a commit leaves its outcome unknown, but never
///   partial.
/// - **Freshness**: reads of the latest state include at least everything committed through this
///   store. Commits of other writers arrive with a delay; [`Store::fresh`] waits for them.
/// - **Equivalence**: all stores return equal results for equal commands (`testing::store` contains
///   the conformance suite).
#[async_trait::async_trait]
pub trait Store: Send + Sync + 'static {
    /// Applies transactions in order and returns one result for each.
    async fn commit(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError>;

    /// Commits as [`Self::commit`] does, but lets a transaction fail alone. Only a store for which that can happen
    /// implements this method. A wrapper of such a store must forward it.
    async fn commit_each(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, TxnError>>, StoreError> {
        Ok(self.commit(txns).await?.into_iter().map(|result| result.map_err(TxnError::from)).collect())
    }

    /// Returns an object, at the latest or at a retained revision.
    async fn get(&self, key: &Key, at: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError>;

    /// Returns a page of objects in key order, consistent at one revision.
    async fn list(&self, query: ListQuery) -> Result<ListPage, StoreError>;

    /// Like [`Store::list`], for the objects before a key. A store should override it, so that its cost does not depend
    /// on the objects that follow.
    async fn list_before(&self, query: ListQuery, end: Key) -> Result<ListPage, StoreError> {
        let mut page = self.list(query.clone()).await?;
        page.items.retain(|stored| stored.key < end);
        if page.remaining > 0 {
            let at = Some(page.revision);
            let last = self.get(&end, at).await?.filter(|last| query.scope.contains(&last.key));
            let beyond = self.list(ListQuery { after: Some(end), limit: 1, at, ..query }).await?;
            page.remaining = page.remaining.saturating_sub(last.iter().len() + beyond.items.len() + beyond.remaining);
        }
        Ok(page)
    }

    /// Watches changes in scope after a retained revision. Fails immediately with `Compacted` or
    /// `Future`.
    async fn watch(&self, scope: Scope, after: Revision) -> Result<Box<dyn WatchStream>, StoreError>;

    /// Waits until reads and watches include everything that any server committed before the call.
    /// Returns whether other writers exist, in which case data read before the call may be
    /// outdated.
    async fn fresh(&self) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Returns the newest and the oldest retained revision.
    async fn head(&self) -> Result<Head, StoreError>;

    /// Removes the history before a revision. Later reads and watches from before it fail with
    /// `Compacted`. Returns the oldest retained revision, which never decreases.
    async fn compact(&self, before: Revision) -> Result<Revision, StoreError>;

    /// Returns the newest revision at or before a time; fails with `Compacted` if it is no longer
    /// retained.
    async fn revision_at(&self, time: Time) -> Result<Revision, StoreError>;

    /// Returns the time of a retained revision.
    async fn time_of(&self, revision: Revision) -> Result<Time, StoreError>;

    /// Sets the leader term of the controllers, which never decreases. Commits with another term
    /// are then rejected.
    async fn set_term(&self, term: u64) -> Result<(), StoreError>;
}
