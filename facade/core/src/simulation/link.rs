//! The simulated network link between a node and the API, with latency, jitter and outages.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Selection, Write, WriteOptions};
use steersman_application::image_sharing::ImageRequest;
use steersman_domain::ports::{Change, Clock, ListPage, PodStream, StoreError, WatchStream};
use steersman_domain::{Key, Revision, Stored};
use steersman_driver::virtual_time::SeededRng;
use tokio::sync::watch;

/// The current properties of the link.
#[derive(Clone, Copy, Debug, Default)]
struct LinkQuality {
    /// Latency of every message.
    delay: Duration,
    /// Maximum additional latency, random for each message.
    jitter: Duration,
}

struct Shared {
    quality: Mutex<LinkQuality>,
    up: watch::Sender<bool>,
    rng: SeededRng,
    clock: Arc<dyn Clock>,
}

impl Shared {
    /// Returns the latency of the next message.
    fn next_latency(&self) -> Duration {
        let LinkQuality { delay, jitter } = *self.quality.lock();
        delay.saturating_add(self.rng.duration(jitter))
    }

    fn check(&self) -> Result<(), ApiError> {
        if *self.up.borrow() {
            Ok(())
        } else {
            Err(ApiError::Unavailable("the network link to the API is down".into()))
        }
    }

    /// Delays a message by the latency of the link.
    async fn transmit(&self) -> Result<(), ApiError> {
        self.check()?;
        let latency = self.next_latency();
        if latency > Duration::ZERO {
            self.clock.sleep(latency).await;
            self.check()?;
        }
        Ok(())
    }
}

/// A client of the API behind a network link. Clones share the link.
#[derive(Clone)]
pub(super) struct NetworkLink {
    api: Arc<dyn Client>,
    shared: Arc<Shared>,
}

impl NetworkLink {
    pub(super) fn new(api: Arc<dyn Client>, clock: Arc<dyn Clock>, rng: SeededRng, jitter: Duration) -> Self {
        let quality = Mutex::new(LinkQuality { delay: Duration::ZERO, jitter });
        NetworkLink { api, shared: Arc::new(Shared { quality, up: watch::Sender::new(true), rng, clock }) }
    }

    /// Delays a message by the latency of the link, and fails if the link is down.
    pub(super) async fn transmit(&self) -> Result<(), ApiError> {
        self.shared.transmit().await
    }

    /// Cuts or restores the link.
    pub(super) fn set_up(&self, up: bool) {
        self.shared.up.send_replace(up);
    }

    /// Sets the latency of every message.
    pub(super) fn set_delay(&self, delay: Duration) {
        self.shared.quality.lock().delay = delay;
    }
}

#[async_trait::async_trait]
impl Client for NetworkLink {
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.shared.transmit().await?;
        self.api.get(key).await
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        self.shared.transmit().await?;
        self.api.list(selection).await
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        self.shared.transmit().await?;
        let inner = self.api.watch(selection, after).await?;
        let up = self.shared.up.subscribe();
        let delivered = inner.progress();
        Ok(Box::new(LinkWatch { inner, up, shared: self.shared.clone(), in_flight: None, delivered }))
    }

    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        match self.shared.transmit().await {
            Ok(()) => self.api.write(writes, options).await,
            Err(error) => writes.iter().map(|_| Err(error.clone())).collect(),
        }
    }

    async fn open_image(&self, node: &str, request: &ImageRequest) -> Result<PodStream, ApiError> {
        self.shared.transmit().await?;
        self.api.open_image(node, request).await
    }
}

/// Changes in flight: their time of arrival, and the revision that they reach.
struct InFlightChanges {
    due: Duration,
    changes: Vec<Change>,
    progress: Revision,
}

struct LinkWatch {
    inner: Box<dyn WatchStream>,
    up: watch::Receiver<bool>,
    shared: Arc<Shared>,
    in_flight: Option<InFlightChanges>,
    delivered: Revision,
}

impl LinkWatch {
    /// Cancel safe: changes that were read stay buffered until they are delivered.
    async fn receive(&mut self) -> Result<Vec<Change>, StoreError> {
        if self.in_flight.is_none() {
            let changes = self.inner.next().await?;
            let due = self.shared.clock.monotonic() + self.shared.next_latency();
            self.in_flight = Some(InFlightChanges { due, changes, progress: self.inner.progress() });
        }
        let due = self.in_flight.as_ref().map_or(Duration::ZERO, |in_flight| in_flight.due);
        let wait = due.saturating_sub(self.shared.clock.monotonic());
        if wait > Duration::ZERO {
            self.shared.clock.sleep(wait).await;
        }
        let in_flight = self.in_flight.take().expect("the changes were buffered just before");
        self.delivered = in_flight.progress;
        Ok(in_flight.changes)
    }
}

#[async_trait::async_trait]
impl WatchStream for LinkWatch {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        let mut up = self.up.clone();
        tokio::select! {
            biased;
            _ = up.wait_for(|up| !*up) => Err(StoreError::Unavailable("the network link to the API is down".into())),
            changes = self.receive() => changes,
        }
    }

    fn progress(&self) -> Revision {
        if self.in_flight.is_some() { self.delivered } else { self.inner.progress() }
    }
}
