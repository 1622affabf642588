//! The connection of a mirror to its cluster, with credentials that are read again when they fail.

use crate::client::{Api, ClientFlags, ContextId};
use anyhow::ensure;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// The time for which credentials, or the failure to get them, stand. A plugin takes a second, and may ask the user.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// A client, or why there is none.
type Client = Result<Arc<Api>, String>;

/// A context of a kubeconfig.
pub struct Source {
    /// The context at the start. `kubectl config use-context` does not move a mirror to another cluster.
    pub context: ContextId,
    flags: ClientFlags,
    current: Mutex<Option<(Instant, Client)>>,
}

impl Source {
    /// Selects a context, without reading its credentials.
    ///
    /// # Errors
    /// When the kubeconfig does not have it.
    pub fn new(flags: &ClientFlags) -> anyhow::Result<Self> {
        let context = ContextId::of(flags)?;
        let flags = ClientFlags { context: Some(context.name.clone()), ..flags.clone() };
        Ok(Source { context, flags, current: Mutex::default() })
    }

    /// Returns the client. `has_failed` asks for fresh credentials.
    ///
    /// # Errors
    /// When the kubeconfig or its plugin gives none.
    pub async fn api(&self, has_failed: bool) -> anyhow::Result<Arc<Api>> {
        let mut current = self.current.lock().await;
        let is_good = |(read, api): &(Instant, Client)| read.elapsed() < RENEWAL_INTERVAL || api.is_ok() && !has_failed;
        let (_, api) = match current.take().filter(is_good) {
            Some(good) => current.insert(good),
            None => {
                let api = self.read().await.map_err(|error| format!("{error:#}"));
                current.insert((Instant::now(), api))
            }
        };
        api.clone().map_err(anyhow::Error::msg)
    }

    async fn read(&self) -> anyhow::Result<Arc<Api>> {
        let flags = self.flags.clone();
        let api = tokio::task::spawn_blocking(move || Api::new(&flags)).await??;
        let ContextId { name, server, .. } = &self.context;
        ensure!(api.server() == server, "the context {name} no longer names {server}");
        Ok(Arc::new(api.without_warnings()))
    }
}
