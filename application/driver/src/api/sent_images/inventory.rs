//! Lists a namespace's images on a set of nodes, and removes or replicates images to keep those nodes in sync.

use super::command::{Reply, WORK_TIMEOUT, read_reply, unreachable, within};
use crate::api::Api;
use crate::api::node_request::SentCommand;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::image_sharing::{ImageCommand, is_trusted};
use steersman_domain::ports::{HeldImage, ImageBlob, StreamInput, StreamOutput};
use steersman_domain::sent_images::{MissingBlob, UploadError, namespace_secret};
use steersman_domain::{Node, Str};

/// A namespace's images on one node.
pub(super) struct NodeInventory {
    pub(super) node: Str,
    /// A trusted node stores every image in the namespace. Other nodes only have copies for their own pods.
    pub(super) is_trusted: bool,
    pub(super) images: Vec<HeldImage>,
}

impl NodeInventory {
    /// Returns the total size of the given blobs that the node already has.
    pub(super) fn bytes_of(&self, blobs: &[ImageBlob]) -> u64 {
        let present = blobs.iter().filter(|blob| self.images.iter().any(|image| image.blobs.contains(blob)));
        present.fold(0, |sum, blob| sum.saturating_add(blob.size))
    }
}

/// A namespace's images on each node that was queried.
pub(super) struct ImageInventory<'a> {
    api: &'a Api,
    namespace: &'a str,
    pub(super) nodes: Vec<NodeInventory>,
    /// The errors for the nodes that did not reply.
    pub(super) failures: Vec<UploadError>,
}

impl<'a> ImageInventory<'a> {
    pub(super) async fn query(api: &'a Api, namespace: &'a str, nodes: &[Arc<Node>]) -> Self {
        let command = SentCommand::List { namespace: namespace.into() };
        let mut asking = Vec::new();
        for node in nodes {
            asking.push(command.run::<Vec<HeldImage>>(api, &node.metadata.name));
        }
        let mut inventory = ImageInventory { api, namespace, nodes: Vec::new(), failures: Vec::new() };
        for (node, reply) in nodes.iter().zip(join_all(asking).await) {
            let name = node.metadata.name.clone();
            match reply {
                Ok(images) => inventory.nodes.push(NodeInventory { node: name, is_trusted: is_trusted(node), images }),
                Err(error) => inventory.failures.push(error),
            }
        }
        inventory
    }

    /// Returns the latest image for each name on the trusted nodes, along with a node that has it.
    pub(super) fn latest(&self) -> BTreeMap<&str, (&str, &HeldImage)> {
        let mut latest: BTreeMap<&str, (&str, &HeldImage)> = BTreeMap::new();
        for entry in self.nodes.iter().filter(|entry| entry.is_trusted) {
            // A copy got its name from another node, which may not be trusted.
            for image in entry.images.iter().filter(|image| image.origin.copied_from.is_none()) {
                let name = image.image.name.as_str();
                if latest.get(name).is_none_or(|(_, earlier)| earlier.origin.loaded_at < image.origin.loaded_at) {
                    latest.insert(name, (&entry.node, image));
                }
            }
        }
        latest
    }

    /// Removes the matching images from every node, and returns whether there were any.
    pub(super) async fn remove(&mut self, is_unwanted: impl Fn(&HeldImage) -> bool) -> Reply<bool> {
        let mut result = Ok(false);
        for entry in &mut self.nodes {
            for image in std::mem::take(&mut entry.images) {
                if is_unwanted(&image) {
                    let removed = SentCommand::Remove { image }.run::<()>(self.api, &entry.node).await;
                    result = result.and(removed).map(|()| true);
                } else {
                    entry.images.push(image);
                }
            }
        }
        result
    }

    /// Copies an image from the node `source` to the trusted nodes that lack it. Returns the errors.
    pub(super) async fn replicate(&self, source: &str, image: &HeldImage, quota: u64) -> Vec<UploadError> {
        let mut copies = Vec::new();
        for entry in &self.nodes {
            if entry.is_trusted && entry.node != source && !entry.images.contains(image) {
                copies.push(self.copy(source, &entry.node, image, quota));
            }
        }
        join_all(copies).await.into_iter().filter_map(Result::err).collect()
    }

    async fn copy(&self, source: &str, target: &str, image: &HeldImage, quota: u64) -> Reply<()> {
        let copying = async {
            let begin = SentCommand::Begin { namespace: self.namespace.into(), blobs: image.blobs.clone(), quota };
            for missing in begin.run::<Vec<MissingBlob>>(self.api, target).await? {
                let copying = self.copy_blob(source, image, missing.blob, target, self.namespace);
                within(self.api, target, WORK_TIMEOUT, copying).await?;
            }
            SentCommand::Finish { image: image.clone() }.run::<()>(self.api, target).await
        };
        copying
            .await
            .map_err(|error| UploadError::Unavailable(format!("cannot copy the image to node {target}: {error}")))
    }

    /// Copies any `wanted` blobs that this namespace has to another namespace's upload on the node `target`.
    pub(super) async fn share(&self, wanted: &[MissingBlob], target: &str, namespace: &str) -> Reply<()> {
        let images = self.latest();
        for MissingBlob { blob, .. } in wanted {
            if let Some((source, image)) = images.values().find(|(_, image)| image.blobs.contains(blob)) {
                self.copy_blob(source, image, blob.clone(), target, namespace).await?;
            }
        }
        Ok(())
    }

    /// Copies one of an image's blobs from the node `source` to an upload for `namespace` on the node `target`.
    async fn copy_blob(
        &self,
        source: &str,
        image: &HeldImage,
        blob: ImageBlob,
        target: &str,
        namespace: &str,
    ) -> Reply<()> {
        let secrets = vec![namespace_secret(self.namespace)];
        let send = ImageCommand::Send { image: image.image.name.clone(), secrets, digest: blob.digest.clone() };
        let mut from = self.api.command_node(source, &send).await.map_err(|error| unreachable(source, error))?;
        let write = SentCommand::Write { namespace: namespace.into(), blob, offset: 0 };
        let mut to = write.open(self.api, target).await?;
        while let StreamOutput::Data(bytes) = from.output.next().await.map_err(|error| unreachable(source, error))? {
            to.input.send(StreamInput::Data(bytes)).await;
        }
        to.input.send(StreamInput::End).await;
        read_reply(target, to).await
    }
}
