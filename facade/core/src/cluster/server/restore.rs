//! Restores a stopped cluster from a saved state.

use super::backup::service_address;
use super::{ClusterBuilder, DataDirLease, StartError, Storage, storage, store_files};
use crate::DataDirError;
use steersman_application::cluster_settings::Setting;
use steersman_backup::DiskQueue;
use steersman_domain::Time;
#[cfg(feature = "replication")]
use steersman_raft::member_dir;
use steersman_store::{InitialState, KeyRing, StateFile};

/// Result of a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    /// Where the old state was kept, if there was any. This is a directory or a database schema.
    pub former: Option<String>,
    /// Names of the other servers that replicated the store. They must join again.
    pub others: Vec<String>,
}

impl ClusterBuilder {
    /// Replaces a stopped cluster's objects with a saved state.
    ///
    /// The old state is kept, regardless of which version wrote it. A replicated cluster starts over with just this
    /// server, and the others must rejoin with new data directories.
    ///
    /// If the restore crashes or is cancelled, no server will start until you run it again.
    ///
    /// # Errors
    /// Fails if the state or its keys are unusable, a server is using the store, or a write fails. In that case, the
    /// old state stays in place.
    pub async fn restore_state(self, state: &StateFile, now: Time) -> Result<Restored, StartError> {
        Box::pin(self.replace_state(state, now, true)).await
    }

    /// Like [`ClusterBuilder::restore_state`], but for the server's own state. Any volumes that it still has to restore
    /// therefore stay in its queue.
    #[doc(hidden)]
    pub async fn continue_alone(self, state: &StateFile, now: Time) -> Result<Restored, StartError> {
        Box::pin(self.replace_state(state, now, false)).await
    }

    /// Returns the names of the other servers that replicate a stopped server's store.
    #[doc(hidden)]
    pub async fn other_servers_of_store(&self) -> Result<Vec<String>, StartError> {
        storage::ensure_exists(self)?;
        let _only_reader = self.data_dir.as_deref().map(|path| DataDirLease::open(path, None)).transpose()?;
        Ok(self.other_servers(&crate::cluster::storage::keys(self).ok_or(StartError::NoPlace)??).await)
    }

    async fn replace_state(self, state: &StateFile, now: Time, is_other: bool) -> Result<Restored, StartError> {
        if self.repositories.is_some() {
            let problem = "the next start would replace the restored pods and nodes with those in the `repositories`: \
                remove that setting";
            return Err(steersman_application::client::ApiError::BadRequest(problem.into()).into());
        }
        let keys = crate::cluster::storage::keys(&self).ok_or(StartError::NoPlace)??;
        #[cfg(any(feature = "postgres", feature = "replication"))]
        let state = &super::shared_config::without_shared_config(state);
        let restored = is_other.then(|| without_declarations(state));
        let state = restored.as_ref().unwrap_or(state);
        let initial = state.beginning(&keys)?;
        if self.store.is_some() || matches!(self.storage, Storage::Memory) {
            return Err(StartError::NoPlace);
        }
        let services = service_address(state, &keys);
        let data_dir =
            self.data_dir.as_deref().map(|path| DataDirLease::open_any_version(path, services)).transpose()?;
        #[cfg(feature = "postgres")]
        if let Storage::Postgres(url) = &self.storage {
            let former = steersman_store::SqlStore::replace_postgres(url, keys, &initial, now).await?;
            if is_other {
                discard_pending_volumes(data_dir.as_ref())?;
            }
            return Ok(Restored { former: former.map(|name| format!("schema {name}")), others: Vec::new() });
        }
        #[cfg(feature = "sqlite")]
        if let Storage::Sqlite(path) = &self.storage {
            steersman_store::SqlStore::sqlite_is_free(path).await?;
        }
        let others = self.other_servers(&keys).await;
        let old = store_files::move_aside(&self, now)?;
        if let Err(error) = self.initialize(data_dir.as_ref(), initial).await {
            old.undo()?;
            return Err(error);
        }
        if is_other {
            discard_pending_volumes(data_dir.as_ref())?;
        }
        let former = old.finish()?.map(|dir| dir.display().to_string());
        Ok(Restored { former, others })
    }

    async fn initialize(&self, data_dir: Option<&DataDirLease>, initial: InitialState) -> Result<(), StartError> {
        storage::open_local(self, data_dir, Some(initial)).await?.lease.release().await;
        Ok(())
    }

    /// Returns the names of the other servers that replicate the store, according to its files.
    async fn other_servers(&self, keys: &KeyRing) -> Vec<String> {
        #[cfg(feature = "replication")]
        if let Some(path) = self
            .data_dir
            .as_deref()
            .filter(|path| crate::cluster::storage::is_replicated(self) && member_dir::has_files(path))
        {
            return member_dir::other_server_names(path, keys).await;
        }
        let _unused = keys;
        Vec::new()
    }
}

/// Returns a state without the settings that its servers have handed to each other. A restore may be a trial beside the
/// running cluster, so it must not send alerts to its receivers, or write to its repository.
fn without_declarations(state: &StateFile) -> StateFile {
    let keys = Setting::ALL.map(Setting::secret_key);
    let mut state = state.clone();
    state.objects.retain(|object| !keys.contains(&object.key));
    state
}

/// Removes the archives that an earlier restore has left for the server. They belong to another state.
fn discard_pending_volumes(data_dir: Option<&DataDirLease>) -> Result<(), StartError> {
    let Some(queue) = data_dir.map(|data_dir| DiskQueue::new(data_dir.dir.path(), None)) else { return Ok(()) };
    Ok(queue.clear().map_err(|source| DataDirError::Io { path: queue.path().to_owned(), source })?)
}
