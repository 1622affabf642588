//! The connection of a mirror to its cluster, with credentials that are read again when they expire or fail.

use super::record::now;
use crate::client::{Api, ClientFlags, ContextId, has_status, user_fingerprint};
use anyhow::ensure;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// The time for which credentials, or the failure to get them, stand. A plugin takes a second, and may ask the user.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
/// The least time for which credentials stand that have expired, as they seem to have if the clock is wrong.
const MIN_LIFETIME: Duration = Duration::from_secs(1);

/// The result of reading the credentials.
struct Credentials {
    read: Instant,
    /// A client, or why there is none.
    api: Result<Arc<Api>, String>,
}

impl Credentials {
    fn are_due(&self, has_failed: bool) -> bool {
        let age = self.read.elapsed();
        match &self.api {
            Ok(api) if api.expiry.is_some_and(|expiry| expiry <= now()) => age >= MIN_LIFETIME,
            Ok(_) => has_failed && age >= RENEWAL_INTERVAL,
            Err(_) => age >= RENEWAL_INTERVAL,
        }
    }
}

/// A context of a kubeconfig.
pub struct Source {
    /// The context at the start. `kubectl config use-context` does not move a mirror to another cluster.
    pub context: ContextId,
    flags: ClientFlags,
    /// The fingerprint of the user at the start, to whom the recording belongs.
    user: u64,
    current: Mutex<Option<Credentials>>,
}

impl Source {
    /// Selects a context, without reading its credentials.
    ///
    /// # Errors
    /// When the kubeconfig does not have it.
    pub fn new(flags: &ClientFlags) -> anyhow::Result<Self> {
        let context = ContextId::of(flags)?;
        let flags = ClientFlags { context: Some(context.name.clone()), ..flags.clone() };
        Ok(Source { context, user: user_fingerprint(&flags)?, flags, current: Mutex::default() })
    }

    /// Returns the client. `has_failed` asks for fresh credentials.
    ///
    /// # Errors
    /// When the kubeconfig or its plugin gives none.
    pub async fn api(&self, has_failed: bool) -> anyhow::Result<Arc<Api>> {
        let mut current = self.current.lock().await;
        let credentials = match current.take() {
            Some(credentials) if !credentials.are_due(has_failed) => credentials,
            _ => {
                let api = self.read().await.map_err(|error| format!("{error:#}"));
                Credentials { read: Instant::now(), api }
            }
        };
        current.insert(credentials).api.clone().map_err(anyhow::Error::msg)
    }

    /// Returns a client with other credentials if the error is a refusal of those of `used`.
    ///
    /// # Errors
    /// The given error, if it is of another kind or the credentials were read just now.
    pub(super) async fn renewed(&self, used: &Arc<Api>, error: anyhow::Error) -> anyhow::Result<Arc<Api>> {
        if !has_status(&error, 401) {
            return Err(error);
        }
        // All followers meet the same refusal, and the first one renews the credentials for the others.
        let mut api = self.api(false).await?;
        if Arc::ptr_eq(&api, used) {
            api = self.api(true).await?;
        }
        if Arc::ptr_eq(&api, used) { Err(error) } else { Ok(api) }
    }

    async fn read(&self) -> anyhow::Result<Arc<Api>> {
        let flags = self.flags.clone();
        let api = tokio::task::spawn_blocking(move || Api::new(&flags)).await??;
        let ContextId { name, server, .. } = &self.context;
        ensure!(api.server() == server, "the context {name} no longer points to {server}");
        ensure!(user_fingerprint(&self.flags)? == self.user, "the context {name} now uses a different user");
        Ok(Arc::new(api.without_warnings()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::StatusError;

    fn status(code: u16) -> anyhow::Error {
        StatusError { code, reason: String::new(), message: String::new() }.into()
    }

    #[tokio::test]
    async fn refused_credentials_are_read_again_once_for_all_followers() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let kubeconfig = "{current-context: a, contexts: [{name: a, context: {cluster: a}}], \
            clusters: [{name: a, cluster: {server: 'http://127.0.0.1:1'}}]}";
        std::fs::write(&file, kubeconfig).unwrap();
        let source = Source::new(&ClientFlags::of_file(file.path())).unwrap();
        let first = source.api(false).await.unwrap();
        source.current.lock().await.as_mut().unwrap().read -= RENEWAL_INTERVAL;

        assert!(source.renewed(&first, status(403)).await.is_err());
        let second = source.renewed(&first, status(401)).await.unwrap();
        assert!(!Arc::ptr_eq(&first, &second));
        assert!(Arc::ptr_eq(&source.renewed(&first, status(401)).await.unwrap(), &second));
        assert!(has_status(&source.renewed(&second, status(401)).await.unwrap_err(), 401));
    }
}
