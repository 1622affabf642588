//! Lets a namespace's users download the images of its releases, in order to promote a release to another namespace.

use super::NamespaceImages;
use super::backup::LocalImage;
use super::command::{Reply, unreachable};
use bytes::Bytes;
use futures_util::{Stream, stream};
use std::collections::BTreeSet;
use steersman_domain::ImageReference;
use steersman_domain::ports::{HeldImage, StreamOutput};
use steersman_domain::sent_images::UploadError;

impl NamespaceImages {
    /// Describes an image that was uploaded to the namespace, or built on a trusted node for one of its releases. Images
    /// from a registry do not count, because the user may lack the credentials that they were pulled with.
    pub async fn describe_own(&self, name: &str) -> Reply<Option<HeldImage>> {
        let Some(LocalImage { name, mut held, .. }) = self.own_image(name).await? else { return Ok(None) };
        held.image.name = name;
        Ok(Some(held))
    }

    /// Returns the content of one of such an image's blobs.
    pub async fn download(&self, name: &str, digest: &str) -> Reply<impl Stream<Item = Reply<Bytes>> + Send + use<>> {
        let missing = || UploadError::Refused(format!("the namespace has no image {name} with the blob {digest}"));
        let image = self.own_image(name).await?.ok_or_else(missing)?;
        let blob = image.held.blobs.iter().find(|blob| blob.digest == digest).ok_or_else(missing)?;
        let blob = self.read_blob(&image, blob).await?;
        Ok(stream::try_unfold((blob, image.node), |(mut blob, node)| async move {
            match blob.output.next().await.map_err(|error| unreachable(&node, error))? {
                StreamOutput::Data(bytes) => Ok(Some((bytes, (blob, node)))),
                StreamOutput::Stderr(_) | StreamOutput::End(_) => Ok(None),
            }
        }))
    }

    async fn own_image(&self, name: &str) -> Reply<Option<LocalImage>> {
        let name = name.parse::<ImageReference>().map_err(|error| UploadError::Refused(error.to_string()))?;
        let text = name.to_string();
        let mut released = self.released_names().await?;
        released.retain(|other| *other == text);
        Ok(self.find_local(&BTreeSet::from([name]), released).await?.pop())
    }
}
