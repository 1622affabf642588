//! The parts of a running server that backups and restores use.

use crate::api::Api;
use crate::events::Recorder;
use async_trait::async_trait;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Part, Selection, WriteOptions};
use steersman_domain::backups::Report;
use steersman_domain::ports::{Clock, ClusterAdminError, Entropy, SavedState, Scope};
use steersman_domain::{Key, Kind, Object, ObjectReference, Resource, Str, Time};

/// Maximum number of attempts to update an object that a controller changes too.
const MAX_WRITES: u32 = 5;

/// All objects of a cluster at one revision.
#[allow(missing_debug_implementations, reason = "it may have Secrets in plain text")]
pub struct StateWithObjects {
    /// Their text. For a repository, Secrets are in plain text.
    pub text: SavedState,
    /// The objects of the kinds that decide the contents of a backup.
    pub objects: Vec<Object>,
}

/// Saves the objects of a cluster, whose format is that of the store.
#[async_trait]
pub trait SavedStates: Send + Sync {
    /// Returns the present state.
    async fn save(&self) -> Result<StateWithObjects, ClusterAdminError>;
}

/// The ports of a server.
#[derive(Clone)]
pub struct Server {
    /// Its name in the cluster.
    pub name: Str,
    /// Opens the streams to nodes, and writes the server's own records.
    pub api: Arc<Api>,
    /// Writes restored objects, which pass admission.
    pub client: Arc<dyn Client>,
    /// Clock.
    pub clock: Arc<dyn Clock>,
    /// Gives new volumes their names.
    pub entropy: Arc<dyn Entropy>,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Returns the options of writes. `manager` is `backup` or `restore`.
pub(super) fn options(manager: &str) -> WriteOptions {
    WriteOptions { field_manager: manager.into(), ..WriteOptions::default() }
}

/// Reads an object, changes it, and writes it unless it is the same. Returns false if it does not exist.
pub(super) async fn change(
    client: &dyn Client,
    key: &Key,
    part: Part,
    options: &WriteOptions,
    edit: &(dyn Fn(&mut Object) + Sync),
) -> Result<bool, ApiError> {
    let mut attempts = 1;
    loop {
        let stored = match client.get(key).await {
            Err(ApiError::NotFound(_)) => return Ok(false),
            stored => stored?,
        };
        let mut object = stored.object.clone();
        edit(&mut object);
        if object == stored.object {
            return Ok(true);
        }
        match client.update(object, part, options).await {
            Err(ApiError::Conflict { .. }) if attempts < MAX_WRITES => attempts += 1,
            result => return result.map(|_| true),
        }
    }
}

impl Server {
    /// Returns the identity of the cluster, which a restore on another machine keeps, and the time of its creation.
    pub(super) async fn cluster(&self) -> Result<(String, Time), ApiError> {
        let namespace = self.api.get(&Key::cluster(Kind::Namespace, "kube-system")).await?;
        let meta = namespace.object.meta();
        Ok((meta.uid.to_string(), meta.creation_timestamp.unwrap_or_else(|| self.clock.now())))
    }

    /// Returns an object if it exists.
    pub(super) async fn find<T: Resource>(&self, key: &Key) -> Result<Option<Arc<T>>, ApiError> {
        match self.api.get(key).await {
            Err(ApiError::NotFound(_)) => Ok(None),
            stored => Ok(stored?.typed::<T>().cloned()),
        }
    }

    /// Returns the objects of a kind, in one namespace or in all.
    pub(super) async fn all<T: Resource>(&self, namespace: Option<Str>) -> Result<Vec<Arc<T>>, ApiError> {
        let scope = Scope { namespace, ..Scope::kind(T::KIND) };
        let page = self.api.list(&Selection { scope, ..Selection::default() }).await?;
        Ok(page.items.iter().filter_map(|stored| stored.typed::<T>().cloned()).collect())
    }

    /// Records an Event, or logs why it cannot.
    pub(super) async fn event(&self, about: ObjectReference, kind: &'static str, reason: &'static str, message: &str) {
        let recorder = Recorder {
            client: &*self.api,
            clock: &*self.clock,
            options: options("backup"),
            component: "backup",
            host: Str::default(),
        };
        if let Err(error) = recorder.record(about, kind, reason, message).await {
            tracing::debug!(%error, reason, "failed to record a backup Event");
        }
    }
}

/// Reports to the log of the process.
#[derive(Clone, Copy, Debug)]
pub struct Log;

impl Report for Log {
    fn note(&self, text: String) {
        tracing::info!(target: "steersman::backups", "{text}");
    }

    fn warn(&self, text: String) {
        tracing::warn!(target: "steersman::backups", "{text}");
    }
}
