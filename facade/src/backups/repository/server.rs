//! The parts of a running server that the operations on its repository use.

use super::protocol::RepositoryReply;
use super::settings::BackupRepository;
use crate::backups::restore_queue::RestoreQueue;
use crate::core::Core;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::ports::ClusterAdmin;
use steersman_domain::{Key, Kind, Object, Resource};
use steersman_store::SavedObject;

/// A server with a repository.
pub(super) struct Server {
    pub(super) repository: BackupRepository,
    pub(super) core: Arc<Core>,
    pub(super) admin: Arc<dyn ClusterAdmin>,
    pub(super) data_dir: PathBuf,
    pub(super) restores: Arc<RestoreQueue>,
}

impl Server {
    /// Returns the identity of the cluster, which a restore on another machine keeps.
    pub(super) async fn cluster(&self) -> Result<String, ApiError> {
        let namespace = self.core.client().get(&Key::cluster(Kind::Namespace, "kube-system")).await?;
        Ok(namespace.object.meta().uid.to_string())
    }

    /// Returns an object if it exists.
    pub(super) async fn find<T: Resource>(&self, key: &Key) -> Result<Option<Arc<T>>, ApiError> {
        match self.core.client().get(key).await {
            Err(ApiError::NotFound(_)) => Ok(None),
            stored => Ok(stored?.typed::<T>().cloned()),
        }
    }
}

/// Takes the messages of an operation, for a client or for the log.
pub(super) trait Report: Send + Sync {
    fn reply(&self, reply: RepositoryReply);

    fn note(&self, text: String) {
        self.reply(RepositoryReply::Note(text));
    }

    fn warn(&self, text: String) {
        self.reply(RepositoryReply::Warning(text));
    }
}

/// Decodes an object of a state whose Secrets are in plain text.
pub(super) fn decode(saved: &SavedObject) -> io::Result<Object> {
    Object::from_value(saved.key.kind, saved.value()?)
        .map_err(|error| io::Error::other(format!("{}: {error}", saved.key)))
}
