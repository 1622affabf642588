//! The server side of image uploads through the API (ADR 0063).
//!
//! The server stores nothing itself. One trusted node receives the image, and the other trusted nodes copy it from
//! there before the upload completes. `command` defines the requests to nodes, `inventory` collects their image lists,
//! and `upkeep` removes the images that are not `in_use`.

mod backup;
pub(crate) mod command;
mod download;
mod in_use;
mod inventory;
pub(crate) mod lookup;
mod upkeep;

use super::Api;
use crate::api::node_request::SentCommand;
pub(crate) use backup::{LocalImage, namespaces_with_images};
use bytes::Bytes;
use command::{Reply, WORK_TIMEOUT, read_reply, within};
use inventory::ImageInventory;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _};
use steersman_application::image_sharing::sent::{Begun, Finished, GRACE_WITHOUT_ROOM, SentImages, Upload, is_garbage};
use steersman_application::image_sharing::{Suppliers, TRUST_LABEL, TRUSTED};
use steersman_application::releases::PREVIEW_OF;
use steersman_domain::ports::{HeldImage, Image, ImageBlob, ImageDetails, ImageOrigin, StreamInput};
use steersman_domain::sent_images::{IMAGE_QUOTA, MissingBlob, UploadError, audience, stored_name, written_name};
use steersman_domain::{ImageReference, Key, Kind, MicroTime, Quantity, Str};
pub use upkeep::keep_up;

/// The quota of a namespace without [`IMAGE_QUOTA`]: ten revisions of a large application, on a small disk.
const DEFAULT_QUOTA: u64 = 10 << 30;
/// The time for copying a project's layers to its preview. The client waits only half a minute for the response.
const SHARING_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum number of blobs of an image: its configuration, and the most layers that a node takes.
const MAX_BLOBS: usize = 257;

/// The images that were sent to a namespace. The namespace need not exist, since an apply builds before it creates one.
#[derive(Debug)]
pub struct NamespaceImages {
    api: Arc<Api>,
    namespace: Str,
}

fn unavailable(error: ApiError) -> UploadError {
    UploadError::Unavailable(error.to_string())
}

impl NamespaceImages {
    /// Selects a namespace. The caller has checked the rights of its user.
    pub fn new(api: Arc<Api>, namespace: &str) -> Self {
        NamespaceImages { api, namespace: namespace.into() }
    }

    /// Returns the images under the names that pods write.
    pub async fn list(&self) -> Reply<SentImages> {
        let mut images = Vec::new();
        for (_, held) in self.trusted_inventory().await?.latest().into_values() {
            let Some(name) = held.image.name.parse().ok().and_then(|stored| written_name(&stored)) else { continue };
            let mut held = held.clone();
            held.image.name = name.to_string().into();
            images.push(held);
        }
        Ok(SentImages { architecture: self.suppliers().await?.architecture(), images })
    }

    /// Returns the names of the images that the objects of the namespace refer to, whether they were sent or not.
    pub async fn in_use(&self) -> Reply<BTreeSet<ImageReference>> {
        in_use::images_in_use(&self.api, &self.namespace).await.map_err(unavailable)
    }

    /// Returns the details of the image with an ID.
    pub async fn details(&self, id: &str) -> Reply<ImageDetails> {
        let inventory = self.trusted_inventory().await?;
        let found = inventory.latest().into_values().find(|(_, held)| held.image.id == id);
        let (node, image) = found.ok_or_else(|| UploadError::Refused(format!("the namespace has no image {id}")))?;
        SentCommand::Details { image: image.clone() }.run(&self.api, node).await
    }

    /// Returns the namespace of the project that this one is a preview of.
    pub async fn previewed_namespace(&self) -> Option<Str> {
        let stored = self.api.get(&Key::cluster(Kind::Namespace, &self.namespace)).await.ok()?;
        stored.object.meta().labels.get(PREVIEW_OF).cloned()
    }

    /// Chooses the node for an upload, and reserves the quota there. Blobs that the namespace `parent` has are copied
    /// from there, so the caller must have checked the user's rights in that namespace too.
    pub async fn begin(&self, upload: &Upload, parent: Option<&str>) -> Reply<Begun> {
        self.check(upload)?;
        let quota = self.quota_for_uploads().await?;
        let mut inventory = self.trusted_inventory().await?;
        // Ties always go to the same node, so that a retried upload finds the blobs from the first attempt.
        let best = inventory.nodes.iter().max_by_key(|entry| entry.bytes_of(&upload.blobs));
        let node = best.map(|entry| entry.node.clone()).unwrap_or_default();
        let begin = SentCommand::Begin { namespace: self.namespace.clone(), blobs: upload.blobs.clone(), quota };
        let mut missing = begin.run(&self.api, &node).await;
        if matches!(missing, Err(UploadError::Quota { .. }))
            && self.remove_unused(&mut inventory, GRACE_WITHOUT_ROOM).await?
        {
            missing = begin.run(&self.api, &node).await;
        }
        let mut missing: Vec<MissingBlob> = missing?;
        if let (Some(parent), false) = (parent, missing.is_empty()) {
            let sharing = async {
                let parent = NamespaceImages::new(Arc::clone(&self.api), parent);
                parent.trusted_inventory().await?.share(&missing, &node, &self.namespace).await
            };
            // The client sends whatever is still missing.
            if let Err(error) = within(&self.api, &node, SHARING_TIMEOUT, sharing).await {
                tracing::warn!(%error, namespace = %self.namespace, "cannot reuse the project's image layers");
            }
            missing = begin.run(&self.api, &node).await?;
        }
        Ok(Begun { node, missing })
    }

    /// Passes a part of a blob to the node of its upload.
    pub async fn write(&self, node: &str, blob: ImageBlob, offset: u64, bytes: Bytes) -> Reply<()> {
        self.check_trusted_node(node).await?;
        let command = SentCommand::Write { namespace: self.namespace.clone(), blob, offset };
        let writing = async {
            let mut stream = command.open(&self.api, node).await?;
            stream.input.send(StreamInput::Data(bytes)).await;
            stream.input.send(StreamInput::End).await;
            read_reply(node, stream).await
        };
        within(&self.api, node, WORK_TIMEOUT, writing).await
    }

    /// Tells the upload's node to verify and add the image, then copies the image to the other trusted nodes.
    pub async fn finish(&self, node: &str, upload: Upload) -> Reply<Finished> {
        let name: Str = self.check(&upload)?.to_string().into();
        self.check_trusted_node(node).await?;
        let quota = self.quota_for_uploads().await?;
        let inventory = self.trusted_inventory().await?;
        // The server that accepted the earlier image may have a clock that runs ahead.
        let same_name = inventory.nodes.iter().flat_map(|entry| &entry.images).filter(|held| held.image.name == name);
        let earlier = same_name.filter_map(|held| held.origin.loaded_at).max().unwrap_or_default();
        let mut origin = ImageOrigin::loaded(MicroTime(self.api.now().max(earlier.0.after(Duration::from_micros(1)))));
        origin.audience = audience(&self.namespace);
        let id = upload.blobs.first().map(|config| config.digest.clone()).unwrap_or_default();
        let size_bytes = upload.blobs.iter().skip(1).fold(0_u64, |sum, layer| sum.saturating_add(layer.size));
        let image = Image { name, id, digest: upload.digest, size_bytes, is_loaded: true };
        let image = HeldImage::new(image, upload.blobs, origin);
        SentCommand::Finish { image: image.clone() }.run::<()>(&self.api, node).await?;
        let failed_copies = inventory.replicate(node, &image, quota).await;
        Ok(Finished { warnings: inventory.failures.iter().chain(&failed_copies).map(ToString::to_string).collect() })
    }

    /// Removes a name, and returns whether it existed.
    pub async fn remove(&self, name: &str) -> Reply<bool> {
        let name = self.stored_name(name)?.to_string();
        let suppliers = self.suppliers().await?;
        // An unreachable trusted node would keep the image and later copy it back to the others.
        if let Some(error) = self.trusted_inventory().await?.failures.pop() {
            return Err(error);
        }
        let mut inventory = ImageInventory::query(&self.api, &self.namespace, &suppliers.to_visit(0)).await;
        inventory.remove(|held| held.image.name == name).await
    }

    /// Removes the images that no object refers to, and returns whether there were any. The objects are read after the
    /// images, so that an image and its first pod cannot both be missed.
    async fn remove_unused(&self, inventory: &mut ImageInventory<'_>, grace: Duration) -> Reply<bool> {
        let in_use = self.in_use().await?;
        let now = self.api.now();
        inventory.remove(|held| is_garbage(held, &in_use, now, grace)).await
    }

    async fn suppliers(&self) -> Reply<Arc<Suppliers>> {
        self.api.suppliers().await.map_err(unavailable)
    }

    /// Returns the images on the trusted nodes. Fails unless at least one of them replies.
    async fn trusted_inventory(&self) -> Reply<ImageInventory<'_>> {
        let suppliers = self.suppliers().await?;
        let mut inventory = ImageInventory::query(&self.api, &self.namespace, suppliers.trusted_nodes()).await;
        if inventory.nodes.is_empty() {
            return Err(inventory.failures.pop().unwrap_or_else(|| {
                UploadError::Refused(format!(
                    "no trusted node that runs containers is ready to store images: start a server's node, or ask an \
                     administrator to label a node with {TRUST_LABEL}={TRUSTED}"
                ))
            }));
        }
        Ok(inventory)
    }

    async fn check_trusted_node(&self, node: &str) -> Reply<()> {
        if self.suppliers().await?.trusted_nodes().iter().any(|trusted| trusted.metadata.name == node) {
            return Ok(());
        }
        Err(UploadError::Refused(format!("node {node:?} can no longer store images: send the image again")))
    }

    /// Returns the stored name of an upload, if it is valid.
    fn check(&self, upload: &Upload) -> Reply<ImageReference> {
        if !(1..=MAX_BLOBS).contains(&upload.blobs.len()) {
            let layers = MAX_BLOBS - 1;
            return Err(UploadError::Refused(format!(
                "an image must have a configuration and at most {layers} layers"
            )));
        }
        self.stored_name(&upload.name)
    }

    fn stored_name(&self, name: &str) -> Reply<ImageReference> {
        let name = name.parse::<ImageReference>().map_err(|error| UploadError::Refused(error.to_string()))?;
        stored_name(&self.namespace, &name).ok_or_else(|| {
            let namespace = &self.namespace;
            UploadError::Refused(format!(
                "the namespace {namespace:?} cannot store the image {name}: give it a short name with a tag, such as \
                 app:1"
            ))
        })
    }

    async fn quota(&self) -> Reply<u64> {
        let stored = match self.api.get(&Key::cluster(Kind::Namespace, &self.namespace)).await {
            Err(ApiError::NotFound(_)) => return Ok(DEFAULT_QUOTA),
            found => found.map_err(unavailable)?,
        };
        let Some(text) = stored.object.meta().annotations.get(IMAGE_QUOTA) else { return Ok(DEFAULT_QUOTA) };
        let bytes = Quantity::parse(text).ok().and_then(|quantity| u64::try_from(quantity.value()).ok());
        bytes.ok_or_else(|| {
            UploadError::Refused(format!(
                "the namespace annotation {IMAGE_QUOTA} has the invalid value {text:?}: use a size such as 20Gi"
            ))
        })
    }

    /// Like [`Self::quota`], but a quota of 0 also refuses a further name, which would take no bytes.
    async fn quota_for_uploads(&self) -> Reply<u64> {
        match self.quota().await? {
            0 => Err(UploadError::Refused(format!(
                "the namespace does not accept images, because its {IMAGE_QUOTA} annotation is 0: push the image to a \
                 registry"
            ))),
            quota => Ok(quota),
        }
    }
}
