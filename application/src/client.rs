//! The API client interface, implemented in the same process (`usecase::Api`) and over the network.
//! Agents, controllers and host programs depend only on this trait.

use crate::image_sharing::ImageRequest;
use crate::service_account::{Token, TokenRequest};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{ListPage, PodStream, Precondition, RequestId, Scope, StoreError, WatchStream};
use steersman_domain::quota::ExceededQuota;
use steersman_domain::selector::{FieldSelector, Selector};
use steersman_domain::validate::FieldError;
use steersman_domain::{Key, MetricReport, Object, Revision, Stored, Str, Uid};

/// The `Status` message of a refused eviction. The cause is sent separately, in the details.
pub const EVICTION_REFUSED: &str = "Cannot evict pod as it would violate the pod's disruption budget.";

/// An API error. Each variant maps to a Kubernetes `Status`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApiError {
    /// The object does not exist.
    #[error("{} \"{}\" not found", .0.qualified_plural(), .0.name)]
    NotFound(Key),
    /// The object exists already.
    #[error("{} \"{}\" already exists", .0.qualified_plural(), .0.name)]
    AlreadyExists(Key),
    /// The object has changed since the caller read it, or a precondition does not hold.
    #[error("Operation cannot be fulfilled on {} \"{}\": {message}", .key.qualified_plural(), .key.name)]
    Conflict {
        /// The object.
        key: Key,
        /// The cause of the conflict.
        message: String,
    },
    /// The object is invalid; every violation is listed.
    #[error("{} \"{}\" is invalid: {}", kind_name(.key), .key.name, join(.errors))]
    Invalid {
        /// The object.
        key: Key,
        /// One error per field.
        errors: Vec<FieldError>,
    },
    /// The request is malformed.
    #[error("{0}")]
    BadRequest(String),
    /// The operation is not allowed.
    #[error("{} \"{}\" is forbidden: {message}", .key.qualified_plural(), .key.name)]
    Forbidden {
        /// The object.
        key: Key,
        /// The reason.
        message: String,
    },
    /// A resource quota of the namespace is exceeded. Sent over the network as `Forbidden`, as in
    /// Kubernetes.
    #[error("{} \"{}\" is forbidden: {exceeded}", .key.qualified_plural(), .key.name)]
    QuotaExceeded {
        /// The object.
        key: Key,
        /// The quota and the missing amount.
        exceeded: ExceededQuota,
    },
    /// The object cannot be created, because its namespace is being deleted.
    #[error(
        "{} \"{}\" is forbidden: unable to create new content in namespace {} because it is being terminated",
        .0.qualified_plural(), .0.name, .0.namespace
    )]
    NamespaceTerminating(Key),
    /// The revision does not exist yet. The text gives the requested and the newest revision. As in
    /// Kubernetes, this is sent over the network as a timeout, so a remote client returns `Late`.
    #[error("Too large resource version: {0}")]
    ResourceVersionTooLarge(String),
    /// The revision is no longer retained: list again.
    #[error("{0}")]
    Expired(String),
    /// The caller exceeded a limit, and should retry after a delay.
    #[error("{message}")]
    TooManyRequests {
        /// The limit that was reached.
        message: String,
        /// Time until a retry, in seconds.
        retry_after_secs: u32,
    },
    /// The pod's disruption budget does not allow an eviction at the moment.
    #[error("{} {cause}", EVICTION_REFUSED)]
    EvictionRefused {
        /// Why the budget refuses.
        cause: String,
        /// Time until a retry, in seconds, or 0 if it is unknown.
        retry_after_secs: u32,
    },
    /// The pod cannot be evicted, because several disruption budgets select it.
    #[error("This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.")]
    MultipleDisruptionBudgets,
    /// The store or the server is unreachable. The write was not performed.
    #[error("{0}")]
    Unavailable(String),
    /// The request timed out: the outcome of a write is unknown. Retry only if the write is
    /// idempotent, as with [`WriteOptions::request`].
    #[error("{0}")]
    Late(String),
    /// The server does not support the operation. The message names an alternative.
    #[error("{0}")]
    NotSupported(String),
    /// The caller is not authenticated.
    #[error("{0}")]
    Unauthorized(String),
}

/// Returns the kind of an object. Dynamic kinds are unique only with their group.
fn kind_name(key: &Key) -> String {
    let names = key.kind_names();
    if !names.group.is_empty() { format!("{}.{}", names.kind, names.group) } else { names.kind.into() }
}

fn join(errors: &[FieldError]) -> String {
    match errors {
        [one] => one.to_string(),
        many => format!("[{}]", many.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")),
    }
}

impl From<StoreError> for ApiError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Compacted { .. } => ApiError::Expired(format!("The resourceVersion is too old: {error}")),
            StoreError::Future { .. } => ApiError::ResourceVersionTooLarge(error.to_string()),
            StoreError::Unavailable(message) => ApiError::Unavailable(message),
            StoreError::Late(message) => ApiError::Late(message),
        }
    }
}

/// Treatment of the dependents of a deleted object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Propagation {
    /// Delete dependents afterwards.
    #[default]
    Background,
    /// Delete blocking dependents first.
    Foreground,
    /// Keep dependents, without an owner.
    Orphan,
}

/// Options of a delete request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteOptions {
    /// Grace period in seconds; `None`: that of the object.
    pub grace_period_seconds: Option<i64>,
    /// Propagation policy; `None`: the default of the kind (background).
    pub propagation: Option<Propagation>,
    /// Precondition: uid of the object.
    pub uid: Option<Uid>,
    /// Precondition: revision of the object.
    pub resource_version: Option<Revision>,
    /// Return the result without deleting.
    pub dry_run: bool,
}

/// Options of a write request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteOptions {
    /// Validate and admit, but do not store.
    pub dry_run: bool,
    /// The program that writes, as shown in the history: `kubectl-client-side-apply`, `node-agent`.
    pub field_manager: Str,
    /// The user on whose behalf the write happens; empty: the cluster's own process.
    pub user: Str,
    /// Perform all writes in one transaction: if one is rejected, none is performed, and the others
    /// return a conflict. They must be about different objects. Supported only in the cluster's own
    /// process, not over the network.
    pub atomic: bool,
    /// Idempotency key for the only write of a call. The write is performed once, and every retry
    /// returns its result, as long as the history is retained. For clients that may lose the
    /// response.
    pub request: Option<IdempotencyKey>,
    /// Perform the write only while this is the leader's term. Later writes are rejected with a
    /// conflict. Supported only in a server process, not over the network.
    pub term: Option<u64>,
}

/// Idempotency key of a client request. Its text form is the id. Retries append ` again ` and the
/// seconds since the first attempt, rounded up: `00000000000000ab again 3`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdempotencyKey {
    /// Identifier of the request.
    pub id: RequestId,
    /// Time since the first attempt, if this is a retry. The server then looks for an earlier
    /// result first.
    pub told: Option<Duration>,
}

impl IdempotencyKey {
    /// The HTTP header that carries it.
    pub const HEADER: &str = "steersman-request";
}

impl fmt::Display for IdempotencyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.told {
            None => write!(f, "{}", self.id),
            Some(ago) => write!(f, "{}{RETRY_SEPARATOR}{}", self.id, ago.as_secs() + 1),
        }
    }
}

impl FromStr for IdempotencyKey {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some((id, secs)) = text.split_once(RETRY_SEPARATOR) else {
            return Ok(IdempotencyKey { id: text.parse()?, told: None });
        };
        let invalid = |_| format!("invalid number of seconds since the first attempt: {secs:?}");
        Ok(IdempotencyKey {
            id: id.parse()?,
            told: Some(Duration::from_secs(secs.parse::<u32>().map_err(invalid)?.into())),
        })
    }
}

/// Separates the id of a retried request from the time since its first attempt.
const RETRY_SEPARATOR: &str = " again ";

impl WriteOptions {
    /// Returns the preconditions of every write.
    pub fn preconditions(&self) -> impl Iterator<Item = Precondition> {
        let once = self.request.map(|request| Precondition::Once(request.id));
        self.term.map(Precondition::Term).into_iter().chain(once)
    }

    /// Returns the author as stored in the history: `controllers`, `steersman-admin
    /// (kubectl-edit)`.
    pub fn author(&self) -> Str {
        match (&self.user, &self.field_manager) {
            (user, manager) if user.is_empty() => manager.clone(),
            (user, manager) if manager.is_empty() => user.clone(),
            (user, manager) => format!("{user} ({manager})").into(),
        }
    }
}

/// The part of an object that an update replaces. The other parts stay as stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Part {
    /// Metadata and spec; for kinds without status, the whole object.
    #[default]
    Main,
    /// The status, plus labels and annotations as Kubernetes allows.
    Status,
    /// The finalizers in the spec of a namespace (subresource `finalize`). A terminating namespace
    /// without finalizers is deleted.
    Finalize,
}

/// Selects objects for a list or watch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// Kind and namespace.
    pub scope: Scope,
    /// Label selector.
    pub labels: Selector,
    /// Field selector.
    pub fields: FieldSelector,
}

/// A single write. Several are sent together, so that one pass of a controller is one group in the
/// store.
#[derive(Clone, Debug, PartialEq)]
pub enum Write {
    /// Creates an object.
    Create(Object),
    /// Replaces a part of an object. The revision in the metadata is a precondition; 0 disables it.
    Update(Object, Part),
    /// Deletes an object.
    Delete(Key, DeleteOptions),
    /// Deletes a pod if its disruption budget allows, and charges the budget in the same
    /// transaction. Returns `EvictionRefused` if the budget is exhausted.
    Evict(Key, DeleteOptions),
    /// Replaces the pod of this uid by a new one with the same name, in one transaction: watches
    /// deliver a delete and a create event. A new pod that names its node is entered in the node's
    /// ledger, or rejected with a `Conflict` if it does not fit. The revision in the metadata is a
    /// precondition for the old pod; 0 disables it. Supported only in the cluster's own process, not
    /// over the network.
    Replace(Object, Uid),
    /// Binds a pod to a node through the node's ledger. Returns `Conflict` if the pod is already
    /// bound, has another uid, or no longer fits.
    Bind {
        /// The pod.
        pod: Key,
        /// Uid of the pod: protects another pod of the same name.
        uid: Uid,
        /// The node.
        node: Str,
    },
}

/// A client of the API.
///
/// Methods return the object as stored. A delete returns the object after the request, with
/// `deletionTimestamp` set while it still exists. Dropping a future leaves the outcome of its
/// writes unknown.
#[async_trait::async_trait]
pub trait Client: Send + Sync + 'static {
    /// Returns an object; `NotFound` if it does not exist.
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError>;

    /// Lists all selected objects, consistent at the returned revision.
    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError>;

    /// Watches changes of selected objects after a revision. An object that no longer matches is
    /// delivered as deleted, one that starts to match as created.
    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError>;

    /// Performs writes in order. Each is atomic and independent of the others, unless
    /// [`atomic`](WriteOptions::atomic) is set. Returns one result for each.
    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>>;

    /// Reports metrics that the cluster does not measure itself, for autoscalers. Stops at the
    /// first rejected report; earlier ones are accepted.
    async fn report(&self, _reports: Vec<MetricReport>) -> Result<(), ApiError> {
        let message = "this client cannot report metrics: report them to the server over HTTP, or in its own process";
        Err(ApiError::NotSupported(message.into()))
    }

    /// Requests a token of a service account.
    async fn request_token(&self, _request: &TokenRequest) -> Result<Token, ApiError> {
        Err(ApiError::NotSupported("this client cannot request service account tokens".into()))
    }

    /// Opens a stream through which the agent of `node` gets an image from other nodes.
    #[doc(hidden)]
    async fn open_image(&self, _node: &str, _request: &ImageRequest) -> Result<PodStream, ApiError> {
        Err(ApiError::NotSupported("this client cannot reach the images of other nodes".into()))
    }

    /// Switches to another server, if the client knows one, because the current one does not
    /// respond.
    async fn leave_server(&self) {}

    /// Creates an object.
    async fn create(&self, object: Object, options: &WriteOptions) -> Result<Arc<Stored>, ApiError> {
        only(self.write(vec![Write::Create(object)], options).await)
    }

    /// Replaces a part of an object.
    async fn update(&self, object: Object, part: Part, options: &WriteOptions) -> Result<Arc<Stored>, ApiError> {
        only(self.write(vec![Write::Update(object, part)], options).await)
    }

    /// Deletes an object, or marks it for deletion.
    async fn delete(&self, key: &Key, options: &DeleteOptions) -> Result<Arc<Stored>, ApiError> {
        self.delete_as(key, options, &WriteOptions::default()).await
    }

    /// Like [`Client::delete`], with write options.
    async fn delete_as(
        &self,
        key: &Key,
        options: &DeleteOptions,
        write_options: &WriteOptions,
    ) -> Result<Arc<Stored>, ApiError> {
        only(self.write(vec![Write::Delete(key.clone(), options.clone())], write_options).await)
    }
}

/// Returns the result of a request with a single write.
pub fn only(mut results: Vec<Result<Arc<Stored>, ApiError>>) -> Result<Arc<Stored>, ApiError> {
    results.pop().unwrap_or_else(|| Err(ApiError::Unavailable("no response from the server".into())))
}
