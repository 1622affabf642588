//! Finds and reads the images that only the cluster's own nodes have, so that backups can include them.

use super::NamespaceImages;
use super::command::{Reply, WORK_TIMEOUT, unreachable, within};
use super::upkeep::namespaces_on;
use crate::api::Api;
use crate::replies;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_application::image_sharing::ImageCommand;
use steersman_application::releases::{RELEASE, Release};
use steersman_domain::compose::pinned_name;
use steersman_domain::ports::{HeldImage, ImageBlob, PodStream};
use steersman_domain::sent_images::{namespace_secret, written_name};
use steersman_domain::{ImageReference, Str};

/// The wait for a node to describe an image.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Far more than the description of an image with the most layers.
const MAX_DESCRIPTION_BYTES: usize = 1 << 20;

/// An image that a namespace uses and that was never pulled from a registry.
#[derive(Clone, Debug)]
pub(crate) struct LocalImage {
    /// The name by which the namespace's pods and releases refer to it.
    pub(crate) name: Str,
    /// A trusted node that has it.
    pub(crate) node: Str,
    pub(crate) held: HeldImage,
}

async fn releases(api: &Api) -> Result<Vec<Release>, ApiError> {
    let page = api.list(&Selection { scope: RELEASE.scope(), ..Selection::default() }).await?;
    Ok(page.items.iter().map(|stored| Release::of(&stored.object)).collect())
}

/// Returns the namespaces that have uploaded images or releases.
pub(crate) async fn namespaces_with_images(api: &Api) -> Result<BTreeSet<Str>, ApiError> {
    let mut namespaces = namespaces_on(api, api.suppliers().await?.trusted_nodes()).await;
    let with_images = releases(api).await?.into_iter().filter(|release| !release.spec.images.is_empty());
    namespaces.extend(with_images.map(|release| release.metadata.namespace));
    Ok(namespaces)
}

impl NamespaceImages {
    /// Returns the uploaded images among those `in_use`, and the images of releases that were built or loaded on a
    /// trusted node. The newest comes first.
    pub(crate) async fn local_images(&self, in_use: &BTreeSet<ImageReference>) -> Reply<Vec<LocalImage>> {
        self.find_local(in_use, self.released_names().await?).await
    }

    /// Returns the uploaded images among those `in_use`, and the `released` ones that a trusted node has not pulled.
    pub(super) async fn find_local(
        &self,
        in_use: &BTreeSet<ImageReference>,
        released: BTreeSet<Str>,
    ) -> Reply<Vec<LocalImage>> {
        let inventory = self.trusted_inventory().await?;
        let mut found = Vec::new();
        for (node, held) in inventory.latest().into_values() {
            let name = held.image.name.parse().ok().and_then(|stored| written_name(&stored));
            if let Some(name) = name.filter(|name| in_use.contains(name)) {
                found.push(LocalImage { name: name.to_string().into(), node: node.into(), held: held.clone() });
            }
        }
        for name in released {
            for entry in &inventory.nodes {
                if found.iter().all(|image| image.name != name)
                    && let Some(held) = self.describe(&entry.node, &name).await.filter(|held| held.image.is_loaded)
                {
                    found.push(LocalImage { name: name.clone(), node: entry.node.clone(), held });
                }
            }
        }
        found.sort_by_key(|image| Reverse(image.held.origin.loaded_at));
        Ok(found)
    }

    /// Returns the pinned names of the images in the namespace's releases.
    pub(super) async fn released_names(&self) -> Reply<BTreeSet<Str>> {
        let all = releases(&self.api).await.map_err(super::unavailable)?;
        let images = all.iter().filter(|it| it.metadata.namespace == self.namespace).flat_map(|it| &it.spec.images);
        let names = images.filter_map(|image| pinned_name(&image.name.parse().ok()?, &self.namespace, &image.id));
        Ok(names.map(|name| name.to_string().into()).collect())
    }

    /// Returns `None` if the node does not have the image, or does not answer.
    async fn describe(&self, node: &str, image: &Str) -> Option<HeldImage> {
        let command = ImageCommand::Describe { image: image.clone(), secrets: vec![namespace_secret(&self.namespace)] };
        let asking = async {
            let stream = self.api.command_node(node, &command).await.map_err(|error| unreachable(node, error))?;
            replies::read_json(stream, MAX_DESCRIPTION_BYTES).await.map_err(|error| unreachable(node, error))
        };
        within(&self.api, node, DESCRIBE_TIMEOUT, asking).await.ok()
    }

    /// Opens one blob of an image.
    pub(crate) async fn read_blob(&self, image: &LocalImage, blob: &ImageBlob) -> Reply<PodStream> {
        let secrets = vec![namespace_secret(&self.namespace)];
        let command = ImageCommand::Send { image: image.held.image.name.clone(), secrets, digest: blob.digest.clone() };
        let opening =
            async { self.api.command_node(&image.node, &command).await.map_err(|it| unreachable(&image.node, it)) };
        within(&self.api, &image.node, WORK_TIMEOUT, opening).await
    }
}
