//! The images of other nodes, as the node of a pod reaches them through its server.

use crate::node_agent::core::Context;
use crate::replies;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::image_sharing::{ImageCommand, ImageRequest, Offer, Search};
use steersman_domain::ports::{BlobSource, ImageError, PodStream, StreamReceiver};
use steersman_domain::{ImageReference, Key, Kind, Str};

/// The wait for the server: a little longer than the server waits for the other nodes.
const OFFERS_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum size of all offers, above what a server accepts from the nodes that it asks.
const MAX_OFFERS_BYTES: usize = 4 << 20;

/// Returns the offers for an image. If the server is unreachable, there are none, and the node falls back to its own
/// image or the registry.
pub(super) async fn offers(context: &Context, image: &ImageReference, search: Search) -> Vec<Offer> {
    let command = ImageCommand::Offers { image: image.to_string().into(), search };
    let asking = async { replies::read_json::<Vec<Offer>>(open(context, command).await?, MAX_OFFERS_BYTES).await };
    let reply = tokio::select! {
        biased;
        reply = asking => reply,
        () = context.core.clock.sleep(OFFERS_TIMEOUT) => Err(ApiError::Late("the server did not respond".into())),
    };
    reply.unwrap_or_else(|error| {
        tracing::debug!(%error, %image, "failed to query other nodes for an image");
        Vec::new()
    })
}

async fn open(context: &Context, command: ImageCommand) -> Result<PodStream, ApiError> {
    let meta = &context.pod.metadata;
    let pod = Key::new(Kind::Pod, &meta.namespace, &meta.name);
    let request = ImageRequest { pod, uid: meta.uid.clone(), command };
    context.core.client.open_image(&context.core.config.node_name, &request).await
}

/// The blobs of an image on another node.
pub(super) struct Peer<'a> {
    pub(super) context: &'a Context,
    pub(super) image: &'a Str,
    pub(super) node: &'a Str,
    /// True if the blobs only spare a pull its downloads.
    pub(super) is_optional: bool,
}

#[async_trait::async_trait]
impl BlobSource for Peer<'_> {
    async fn open(&self, digest: &str) -> Result<Box<dyn StreamReceiver>, ImageError> {
        let command = ImageCommand::Fetch {
            image: self.image.clone(),
            node: self.node.clone(),
            digest: digest.into(),
            is_optional: self.is_optional,
        };
        match open(self.context, command).await {
            Ok(stream) => Ok(stream.output),
            Err(error) => Err(ImageError::Unavailable(error.to_string())),
        }
    }
}
