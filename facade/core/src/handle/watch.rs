//! Gap-free watches, which relist if the store has compacted the revision they need.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Selection};
use steersman_domain::ports::{Change, StoreError, WatchStream};
use steersman_domain::{Key, Resource};

/// An event from a [`Watch`].
#[derive(Clone, Debug, PartialEq)]
pub enum WatchEvent<T> {
    /// The object exists, and is either new or changed.
    Applied(Arc<T>),
    /// The object was deleted or no longer matches the query. Contains its last state.
    Deleted(Arc<T>),
}

impl<T> WatchEvent<T> {
    /// Returns the object that this event is about.
    pub fn object(&self) -> &Arc<T> {
        match self {
            WatchEvent::Applied(object) | WatchEvent::Deleted(object) => object,
        }
    }
}

/// A watch on the objects that match a query. It yields the existing objects first, then every change.
///
/// If you don't call `next` for a long time, the store may compact the revision that the watch needs. The watch then
/// relists and yields the differences. You only miss objects that were both created and deleted in the meantime.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
/// use steersman::{Query, domain::Secret};
///
/// # let cluster = steersman::Cluster::builder().start().await?;
/// let mut secrets = cluster.watch::<Secret>(&Query::namespace("default"))?;
/// cluster.apply("{apiVersion: v1, kind: Secret, metadata: {name: key}}").await?;
/// assert_eq!(secrets.next().await?.object().metadata.name, "key");
/// # Ok(()) }
/// ```
pub struct Watch<T> {
    client: Arc<dyn Client>,
    selection: Selection,
    changes: Option<Box<dyn WatchStream>>,
    known: BTreeMap<Key, Arc<T>>,
    events: VecDeque<WatchEvent<T>>,
}

impl<T> std::fmt::Debug for Watch<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watch")
            .field("selection", &self.selection)
            .field("known", &self.known.len())
            .finish_non_exhaustive()
    }
}

impl<T: Resource> Watch<T> {
    pub(super) fn new(client: Arc<dyn Client>, selection: Selection) -> Self {
        Watch { client, selection, changes: None, known: BTreeMap::new(), events: VecDeque::new() }
    }

    /// Waits for the next event. This method is cancel safe.
    ///
    /// # Errors
    /// Fails if the API is unavailable. The next call resumes from the same revision.
    pub async fn next(&mut self) -> Result<WatchEvent<T>, ApiError> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            let Some(changes) = &mut self.changes else {
                self.ensure_listed().await?;
                continue;
            };
            match changes.next().await {
                Ok(changes) => changes.iter().for_each(|change| self.apply(change)),
                Err(StoreError::Compacted { .. }) => self.changes = None,
                Err(error) => {
                    self.changes = None;
                    return Err(error.into());
                }
            }
        }
    }

    /// Returns the matching objects as of the last event.
    pub(super) fn objects(&self) -> impl Iterator<Item = &Arc<T>> {
        self.known.values()
    }

    /// Lists the objects, unless the watch can resume without a list.
    pub(super) async fn ensure_listed(&mut self) -> Result<(), ApiError> {
        if self.changes.is_some() {
            return Ok(());
        }
        let page = self.client.list(&self.selection).await?;
        let changes = self.client.watch(&self.selection, page.revision).await?;
        let items = page.items.iter().filter_map(|stored| Some((stored.key.clone(), stored.typed::<T>()?.clone())));
        let mut before = std::mem::replace(&mut self.known, items.collect());
        for (key, object) in &self.known {
            if before.remove(key).is_none_or(|before| before.meta().resource_version != object.meta().resource_version)
            {
                self.events.push_back(WatchEvent::Applied(object.clone()));
            }
        }
        self.events.extend(before.into_values().map(WatchEvent::Deleted));
        self.changes = Some(changes);
        Ok(())
    }

    fn apply(&mut self, change: &Change) {
        match change {
            Change::Put { after, .. } => {
                if let Some(object) = after.typed::<T>() {
                    self.known.insert(after.key.clone(), object.clone());
                    self.events.push_back(WatchEvent::Applied(object.clone()));
                }
            }
            Change::Delete { last, .. } => {
                self.known.remove(&last.key);
                self.events.extend(last.typed::<T>().cloned().map(WatchEvent::Deleted));
            }
        }
    }
}
