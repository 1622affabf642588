//! Gap-free watches, which relist if the store has compacted the revision they need.

use super::Handle;
use futures_util::Stream;
use futures_util::future::BoxFuture;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use steersman_application::client::{ApiError, Selection};
use steersman_domain::ports::{Change, StoreError, WatchStream};
use steersman_domain::{Key, Resource};

/// The delay before a watch repeats that its cluster has stopped. Without it, a caller that retries on every error would
/// never yield to the executor.
const STOPPED_DELAY: Duration = Duration::from_millis(100);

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
/// A watch is also a [`Stream`]. When the cluster stops, the stream yields one error and then ends.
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
    /// `None` while `pending` owns it.
    follower: Option<Follower<T>>,
    pending: Option<BoxFuture<'static, (Follower<T>, NextEvent<T>)>>,
}

type NextEvent<T> = Result<WatchEvent<T>, ApiError>;

impl<T> std::fmt::Debug for Watch<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let selection = self.follower.as_ref().map(|follower| &follower.selection);
        f.debug_struct("Watch").field("selection", &selection).finish_non_exhaustive()
    }
}

impl<T: Resource> Watch<T> {
    pub(super) fn new(follower: Follower<T>) -> Self {
        Watch { follower: Some(follower), pending: None }
    }

    /// Waits for the next event. This method is cancel safe.
    ///
    /// # Errors
    /// Fails if the API is unavailable. The next call resumes from the same revision. Also fails if the cluster has
    /// stopped and there are no more events.
    pub async fn next(&mut self) -> Result<WatchEvent<T>, ApiError> {
        match &mut self.follower {
            Some(follower) => follower.next().await,
            None => poll_fn(|context| self.poll_event(context)).await,
        }
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<NextEvent<T>> {
        if let Some(mut follower) = self.follower.take() {
            self.pending = Some(Box::pin(async move {
                let event = follower.next().await;
                (follower, event)
            }));
        }
        let pending = self.pending.as_mut().expect("a watch without a follower has a pending event");
        let (follower, event) = ready!(pending.as_mut().poll(context));
        *self = Watch::new(follower);
        Poll::Ready(event)
    }
}

impl<T: Resource> Stream for Watch<T> {
    type Item = Result<WatchEvent<T>, ApiError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.follower.as_ref().is_some_and(|follower| follower.has_reported_stop) {
            return Poll::Ready(None);
        }
        self.poll_event(context).map(Some)
    }
}

/// Keeps a copy of the matching objects, and turns their changes into events.
pub(super) struct Follower<T> {
    cluster: Handle,
    selection: Selection,
    changes: Option<Box<dyn WatchStream>>,
    known: BTreeMap<Key, Arc<T>>,
    events: VecDeque<WatchEvent<T>>,
    has_reported_stop: bool,
}

impl<T: Resource> Follower<T> {
    pub(super) fn new(cluster: Handle, selection: Selection) -> Self {
        let known = BTreeMap::new();
        Follower { cluster, selection, changes: None, known, events: VecDeque::new(), has_reported_stop: false }
    }

    /// Waits for the next event, or for the cluster to stop. Cancel safe.
    pub(super) async fn next(&mut self) -> NextEvent<T> {
        if self.has_reported_stop {
            self.cluster.clock.sleep(STOPPED_DELAY).await;
        }
        let shared = self.cluster.shared.clone();
        let error = tokio::select! {
            biased;
            event = self.next_event() => return event,
            error = shared.stopped() => error,
        };
        self.has_reported_stop = true;
        Err(error)
    }

    async fn next_event(&mut self) -> NextEvent<T> {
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
        let page = self.cluster.client.list(&self.selection).await?;
        let changes = self.cluster.client.watch(&self.selection, page.revision).await?;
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
