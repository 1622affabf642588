//! The server's part in the copy of an image: it checks the pod of the node that asks, collects the offers of the other
//! nodes, and passes on their blobs.
//!
//! A rollout can make thousands of nodes ask at the same time. So the server bounds this work, and leaves out first
//! what a registry can replace.

use super::Api;
use super::node_request::NodeRequest;
use super::read::page::PageQuery;
use crate::replies;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_application::image_sharing::{
    ImageCommand, ImageRequest, Offer, Search, Suppliers, is_trusted, secret_names, uses_image,
};
use steersman_domain::ports::{PodStream, Scope};
use steersman_domain::sent_images::owner;
use steersman_domain::{ImageReference, Key, Kind, Node, Pod, Str};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The wait for a node whose load may come before the registry. Without its offer, a pod could get the wrong image.
const OFFER_TIMEOUT: Duration = Duration::from_secs(5);
/// The wait for any other node. A pod whose pull fails looks for its image again.
const STAND_IN_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of one node's description: twice that of an image with the most layers.
const MAX_OFFER_BYTES: usize = 64 * 1024;
/// Maximum age of the list of suppliers. Without that list, each search would go through all nodes.
const MAX_SUPPLIERS_AGE: Duration = Duration::from_secs(1);
/// Maximum number of concurrent searches on all nodes. Further searches ask only the trusted nodes.
const MAX_WIDE_SEARCHES: usize = 16;
/// Maximum number of blobs that pass through this server at the same time, each with a buffer of a megabyte.
const MAX_TRANSFERS: usize = 32;

/// The state of a server for the images of its nodes.
pub(super) struct ImageRelay {
    /// The suppliers, with the monotonic time at which they were listed.
    suppliers: Mutex<Option<(Duration, Arc<Suppliers>)>>,
    wide_searches: Semaphore,
    transfers: Arc<Semaphore>,
}

impl ImageRelay {
    pub(super) fn new() -> Self {
        ImageRelay {
            suppliers: Mutex::default(),
            wide_searches: Semaphore::new(MAX_WIDE_SEARCHES),
            transfers: Arc::new(Semaphore::new(MAX_TRANSFERS)),
        }
    }

    fn recent_suppliers(&self, now: Duration) -> Option<Arc<Suppliers>> {
        let (listed_at, suppliers) = self.suppliers.lock().clone()?;
        (now < listed_at + MAX_SUPPLIERS_AGE).then_some(suppliers)
    }

    fn keep_suppliers(&self, suppliers: Arc<Suppliers>, now: Duration) {
        *self.suppliers.lock() = Some((now, suppliers));
    }

    /// Waits for the turn of a blob. An optional blob does not wait, since its node can ask the registry.
    async fn admit_transfer(&self, is_optional: bool) -> Result<OwnedSemaphorePermit, ApiError> {
        let transfers = Arc::clone(&self.transfers);
        let permit =
            if is_optional { transfers.try_acquire_owned().ok() } else { transfers.acquire_owned().await.ok() };
        permit.ok_or_else(|| {
            ApiError::Unavailable(format!("the server is already relaying {MAX_TRANSFERS} other layers"))
        })
    }
}

impl Api {
    /// Serves an image request from the agent of `node`.
    pub(super) async fn serve_image(&self, node: &str, request: &ImageRequest) -> Result<PodStream, ApiError> {
        let pod = &request.pod;
        match request.command.clone() {
            ImageCommand::Offers { image, search } => {
                let secrets = self.pull_secrets(node, pod, &image).await?;
                let is_sent = image.parse::<ImageReference>().is_ok_and(|name| owner(&name).is_some());
                let offers = self.offers(node, search, is_sent, &ImageCommand::Describe { image, secrets }).await?;
                Ok(replies::json(&offers))
            }
            ImageCommand::Fetch { image, node: holder, digest, is_optional } => {
                let secrets = self.pull_secrets(node, pod, &image).await?;
                // The name becomes part of a path for other servers, so it must be that of a node.
                self.get_local(&Key::cluster(Kind::Node, &holder)).await?;
                let turn = self.image_relay.admit_transfer(is_optional).await?;
                let blob = self.command_node(&holder, &ImageCommand::Send { image, secrets, digest }).await?;
                Ok(replies::holding(blob, turn))
            }
            _ => Err(ApiError::BadRequest("a node may request only an image's offers and blobs".into())),
        }
    }

    /// Returns the pull secrets of a pod, if it is on the node and uses the image.
    async fn pull_secrets(&self, node: &str, key: &Key, image: &str) -> Result<Vec<Str>, ApiError> {
        let reference = image.parse::<ImageReference>().map_err(|error| ApiError::BadRequest(error.to_string()))?;
        let stored = match self.get(key).await {
            Ok(stored) => Some(stored),
            // A node must not learn which pods exist elsewhere.
            Err(ApiError::NotFound(_)) => None,
            Err(error) => return Err(error),
        };
        match stored.as_ref().and_then(|stored| stored.typed::<Pod>()) {
            Some(pod) if pod.spec.node_name == node && uses_image(pod, &reference) => Ok(secret_names(pod)),
            _ => {
                let message = format!("node {node} may fetch only the images that its own pods use");
                Err(ApiError::Forbidden { key: key.clone(), message })
            }
        }
    }

    pub(super) async fn suppliers(&self) -> Result<Arc<Suppliers>, ApiError> {
        let now = self.clock.monotonic();
        if let Some(suppliers) = self.image_relay.recent_suppliers(now) {
            return Ok(suppliers);
        }
        let nodes = Selection { scope: Scope::kind(Kind::Node), ..Selection::default() };
        let page = self.list_page(&nodes, &PageQuery { cached: true, ..PageQuery::default() }).await?;
        let suppliers = Arc::new(Suppliers::new(page.items.iter().filter_map(|stored| stored.typed::<Node>())));
        self.image_relay.keep_suppliers(Arc::clone(&suppliers), now);
        Ok(suppliers)
    }

    /// Asks other nodes at the same time, and returns the offers that arrive in time.
    async fn offers(
        &self,
        asker: &str,
        mut search: Search,
        is_sent: bool,
        command: &ImageCommand,
    ) -> Result<Vec<Offer>, ApiError> {
        let stored = self.get_local(&Key::cluster(Kind::Node, asker)).await?;
        let Some(asker) = stored.typed::<Node>() else { return Ok(Vec::new()) };
        let suppliers = self.suppliers().await?;
        let turn = if search == Search::All { self.image_relay.wide_searches.try_acquire().ok() } else { None };
        if search == Search::All && turn.is_none() {
            search = Search::Trusted;
        }
        let mut asked = suppliers.to_ask(asker, &search, self.entropy.random());
        if is_sent {
            // A trusted node stores uploaded images regardless of its own architecture.
            let architecture = &asker.status.node_info.architecture;
            let trusted = suppliers.trusted_nodes().iter().map(|node| &**node);
            asked.extend(trusted.filter(|node| node.status.node_info.architecture != *architecture));
        }
        let pending = FuturesUnordered::new();
        for node in asked {
            let limit = if search == Search::All && !is_trusted(node) { STAND_IN_TIMEOUT } else { OFFER_TIMEOUT };
            pending.push(self.offer_within(limit, node, command));
        }
        let offers: Vec<_> = pending.collect().await;
        Ok(offers.into_iter().flatten().collect())
    }

    /// Returns the offer of a node. A node that lacks the image refuses.
    async fn offer_within(&self, limit: Duration, node: &Node, command: &ImageCommand) -> Option<Offer> {
        tokio::select! {
            biased;
            offer = self.offer(node, command) => offer.ok(),
            () = self.clock.sleep(limit) => {
                tracing::debug!(node = %node.metadata.name, "timed out waiting for a node to describe its image");
                None
            }
        }
    }

    async fn offer(&self, node: &Node, command: &ImageCommand) -> Result<Offer, ApiError> {
        let stream = self.command_node(&node.metadata.name, command).await?;
        let held = replies::read_json(stream, MAX_OFFER_BYTES).await?;
        Ok(Offer::new(node, held, self.now()))
    }

    pub(super) async fn command_node(&self, node: &str, command: &ImageCommand) -> Result<PodStream, ApiError> {
        self.dial(node, &NodeRequest::Image(command.clone())).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use std::task::Poll;

    #[tokio::test]
    async fn a_busy_server_refuses_optional_blobs_and_lets_the_others_wait() {
        let relay = ImageRelay::new();
        let mut blobs = Vec::new();
        for _ in 0..MAX_TRANSFERS {
            blobs.push(replies::holding(replies::json(&"blob"), relay.admit_transfer(true).await.unwrap()));
        }
        assert!(relay.admit_transfer(true).await.is_err());
        let mut needed = std::pin::pin!(relay.admit_transfer(false));
        assert!(poll_fn(|context| Poll::Ready(needed.as_mut().poll(context).is_pending())).await);
        blobs.pop();
        assert!(needed.await.is_ok());
    }
}
