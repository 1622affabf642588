//! Calls from a cluster to the repositories of its host program. That is foreign code, so a panic or a
//! missing response becomes an error of the one call.

use futures_util::FutureExt as _;
use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{Clock, NodeRepository, PodRepository, RepositoryError, RepositoryLock};
use steersman_domain::{Key, Kind, Object, Revision};

/// Time that a repository has for one call. It is far above that of a busy database, and below the time
/// after which a silent node loses its pods.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why a call has failed. The message continues a sentence that names the repository.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    #[error("failed: {0}")]
    Returned(RepositoryError),
    #[error("rejected it: {0}")]
    Rejected(String),
    #[error("panicked: {0}")]
    Panicked(String),
    #[error("did not respond within {} s", CALL_TIMEOUT.as_secs())]
    TimedOut,
    /// The call was abandoned early, so that it would not hold up other objects.
    #[error("did not respond within {} s", .0.as_secs())]
    Abandoned(Duration),
}

impl CallError {
    /// Returns whether the repository has another version of the object than the caller has assumed.
    pub(super) fn is_conflict(&self) -> bool {
        use RepositoryError::{AlreadyExists, Conflict, NotFound};
        matches!(self, CallError::Returned(NotFound(_) | AlreadyExists(_) | Conflict { .. }))
    }
}

/// Returns the name of the port that keeps a kind.
pub(super) fn port_of(kind: Kind) -> &'static str {
    if kind == Kind::Pod { "PodRepository" } else { "NodeRepository" }
}

/// Both repositories, for keys and objects of either kind.
pub(super) struct Repositories {
    pub(super) pods: Arc<dyn PodRepository>,
    pub(super) nodes: Arc<dyn NodeRepository>,
    pub(super) clock: Arc<dyn Clock>,
}

impl Repositories {
    pub(super) async fn lock(&self) -> Result<Box<dyn Send + Sync>, CallError> {
        self.call(async { self.pods.acquire_lock(RepositoryLock::Cluster).await }).await
    }

    pub(super) async fn list(&self, kind: Kind) -> Result<Vec<Object>, CallError> {
        self.call(async {
            Ok(match kind {
                Kind::Pod => self.pods.list(None).await?.into_iter().map(Object::Pod).collect(),
                _ => self.nodes.list(None).await?.into_iter().map(Object::Node).collect(),
            })
        })
        .await
    }

    pub(super) async fn find(&self, key: &Key) -> Result<Option<Object>, CallError> {
        self.call(async {
            Ok(match key.kind {
                Kind::Pod => self.pods.find(&key.namespace, &key.name).await?.map(Object::Pod),
                _ => self.nodes.find(&key.namespace, &key.name).await?.map(Object::Node),
            })
        })
        .await
    }

    /// Saves an object that the repository has at revision `expected`, and returns its new revision.
    pub(super) async fn save(&self, mut object: Object, expected: Revision) -> Result<Revision, CallError> {
        object.meta_mut().resource_version = expected;
        let save = async {
            Ok(match object {
                Object::Pod(pod) => {
                    self.pods.save(Arc::unwrap_or_clone(pod)).await.map(|it| it.metadata.resource_version)
                }
                Object::Node(node) => {
                    self.nodes.save(Arc::unwrap_or_clone(node)).await.map(|it| it.metadata.resource_version)
                }
                other => return Err(RepositoryError::Unavailable(format!("{} has no repository", other.key()))),
            })
        };
        self.call(save).await?.map_err(|error| match error {
            RepositoryError::Rejected(reason) => CallError::Rejected(reason),
            other => CallError::Returned(other),
        })
    }

    /// Removes an object unless it is gone already.
    pub(super) async fn remove(&self, key: &Key) -> Result<(), CallError> {
        let remove = async {
            match key.kind {
                Kind::Pod => self.pods.remove(&key.namespace, &key.name).await,
                _ => self.nodes.remove(&key.namespace, &key.name).await,
            }
        };
        match self.call(remove).await {
            Err(CallError::Returned(RepositoryError::NotFound(_))) => Ok(()),
            result => result,
        }
    }

    /// Runs a call. It must be an `async` block, since a mock panics before it has returned its future.
    async fn call<T>(&self, call: impl Future<Output = Result<T, RepositoryError>>) -> Result<T, CallError> {
        tokio::select! {
            biased;
            caught = AssertUnwindSafe(call).catch_unwind() => match caught {
                Ok(result) => result.map_err(CallError::Returned),
                Err(panic) => Err(CallError::Panicked(message_of(&*panic))),
            },
            () = self.clock.sleep(CALL_TIMEOUT) => Err(CallError::TimedOut),
        }
    }
}

fn message_of(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied().or(panic.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("no message").to_owned()
}
