//! The server's part in the copy of an image: it checks the pod of the node that asks, collects the offers of the other
//! nodes, and passes on their blobs.

use super::Api;
use crate::replies;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_application::image_sharing::{ImageCommand, Offer, nodes_to_ask, secret_name, uses_image};
use steersman_domain::ports::{PodStream, Scope, StreamRequest};
use steersman_domain::{ImageReference, Key, Kind, Node, Pod, Str, Uid};

/// The wait for the offers of all nodes. A node that has just been lost delays the start of a container by this time.
const OFFER_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of one node's description: twice that of an image with the most layers.
const MAX_OFFER_BYTES: usize = 64 * 1024;

impl Api {
    /// Serves a command of the agent of `node` for one of its pods.
    pub(super) async fn serve_image(
        &self,
        node: &str,
        pod: &Key,
        request: &StreamRequest,
    ) -> Result<PodStream, ApiError> {
        match ImageCommand::of(&request.target) {
            Some(ImageCommand::Offers { image, only_trusted }) => {
                let secrets = self.pull_secrets(node, pod, &image).await?;
                let offers = self.offers(node, only_trusted, &ImageCommand::Describe { image, secrets }).await?;
                Ok(replies::json(&offers))
            }
            Some(ImageCommand::Fetch { image, node: holder, digest }) => {
                let secrets = self.pull_secrets(node, pod, &image).await?;
                // The name becomes part of a path for other servers, so it must be that of a node.
                self.get(&Key::cluster(Kind::Node, &holder)).await?;
                self.command_node(&holder, &ImageCommand::Send { image, secrets, digest }).await
            }
            _ => Err(ApiError::BadRequest("a node may ask only for the offers and the blobs of an image".into())),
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
            Some(pod) if pod.spec.node_name == node && uses_image(pod, &reference) => {
                Ok(pod.spec.image_pull_secrets().iter().map(|secret| secret_name(pod, secret)).collect())
            }
            _ => {
                let message = format!("node {node} gets only the images that its own pods use");
                Err(ApiError::Forbidden { key: key.clone(), message })
            }
        }
    }

    /// Asks the other nodes at the same time, and returns the offers that arrive in time.
    async fn offers(&self, asker: &str, only_trusted: bool, command: &ImageCommand) -> Result<Vec<Offer>, ApiError> {
        let page = self.list(&Selection { scope: Scope::kind(Kind::Node), ..Selection::default() }).await?;
        let mut nodes: Vec<&Node> = Vec::new();
        for stored in &page.items {
            nodes.extend(stored.typed::<Node>().map(|node| &**node));
        }
        let mut pending = Vec::new();
        for node in nodes_to_ask(&nodes, asker, only_trusted) {
            pending.push(Box::pin(self.offer(node, command)));
        }
        let mut offers = Vec::new();
        let all_replies = poll_fn(|context| {
            pending.retain_mut(|asking| match asking.as_mut().poll(context) {
                Poll::Ready(reply) => {
                    // A node without the image refuses, and so does one of an earlier release.
                    offers.extend(reply.ok());
                    false
                }
                Poll::Pending => true,
            });
            if pending.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        });
        tokio::select! {
            biased;
            () = all_replies => {}
            () = self.clock.sleep(OFFER_TIMEOUT) => tracing::debug!(asker, "not all nodes have replied in time"),
        }
        Ok(offers)
    }

    async fn offer(&self, node: &Node, command: &ImageCommand) -> Result<Offer, ApiError> {
        let stream = self.command_node(&node.metadata.name, command).await?;
        let held = replies::read_json(stream, MAX_OFFER_BYTES).await?;
        Ok(Offer::new(node, held, self.now()))
    }

    async fn command_node(&self, node: &str, command: &ImageCommand) -> Result<PodStream, ApiError> {
        let request = StreamRequest { pod: Uid::default(), target: command.target() };
        self.dial(node, &Key::cluster(Kind::Node, node), &request).await
    }
}
