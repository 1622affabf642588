//! Saves and restores the container images that exist in no registry.
//!
//! An image's archive is one line of JSON, an [`Upload`], followed by the blobs that it lists. A restore uploads the image
//! to its namespace, just as `steer deploy` does.

use super::server::Server;
use crate::api::sent_images::{LocalImage, NamespaceImages, namespaces_with_images};
use bytes::{Bytes, BytesMut};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::image_sharing::sent::Upload;
use steersman_domain::backups::{
    ArchiveReader, ArchiveWriter, BackupStore, ImageCopy, Report, RepositoryBackup, StoreFailure,
};
use steersman_domain::ports::{ImageBlob, RuntimeError, StreamOutput};
use steersman_domain::sent_images::{CHUNK_BYTES, UploadError};
use steersman_domain::{ImageReference, Str};

/// The longest silence of a node while it sends a blob.
const STALL_LIMIT: Duration = Duration::from_secs(300);
/// Far more than the header of an image with the most layers.
const MAX_HEADER_BYTES: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum ImageError {
    #[error(transparent)]
    Store(#[from] StoreFailure),
    #[error(transparent)]
    Upload(#[from] UploadError),
    #[error(transparent)]
    Node(#[from] RuntimeError),
    #[error("its data is incomplete")]
    Incomplete,
    /// Nodes accept only uncompressed layers in an upload, so such an image could never be restored.
    #[error("its layers are compressed")]
    Compressed,
}

/// The images of a cluster and of its repository.
pub(super) struct Images<'a> {
    pub(super) server: &'a Server,
    pub(super) store: &'a dyn BackupStore,
    pub(super) report: &'a dyn Report,
}

/// The part of an image's configuration that lists the digests of its uncompressed layers.
#[derive(Deserialize)]
struct Configuration {
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Vec<Str>,
}

fn is_among(names: &BTreeSet<ImageReference>, image: &ImageCopy) -> bool {
    image.name.parse().is_ok_and(|name| names.contains(&name))
}

impl Images<'_> {
    fn of(&self, namespace: &str) -> NamespaceImages {
        NamespaceImages::new(self.server.api.clone(), namespace)
    }

    /// Adds the images to a backup, and returns a sentence for each one that could not be saved. An image that is among
    /// the `reusable` copies is not read again.
    pub(super) async fn save(
        &self,
        backup: &mut RepositoryBackup,
        reusable: &[ImageCopy],
    ) -> Result<Vec<String>, ApiError> {
        let mut namespaces = namespaces_with_images(&self.server.api).await?;
        namespaces.extend(reusable.iter().map(|image| image.namespace.clone()));
        let mut snapshots: BTreeMap<Str, String> =
            reusable.iter().map(|it| (it.id.clone(), it.snapshot.clone())).collect();
        let mut failures = Vec::new();
        for namespace in namespaces {
            let images = self.of(&namespace);
            let mut in_use = images.in_use().await.map_err(|error| ApiError::Unavailable(error.to_string()))?;
            // Without a trusted node, the backup reports the images of running pods as not included.
            for image in images.local_images(&in_use).await.unwrap_or_default() {
                let id = image.held.image.id.clone();
                let snapshot = match snapshots.get(&id) {
                    Some(snapshot) => Ok(snapshot.clone()),
                    None => self.write(&images, &image, backup).await,
                };
                match snapshot {
                    Ok(snapshot) => {
                        snapshots.insert(id.clone(), snapshot.clone());
                        in_use.retain(|name| name.to_string() != image.name.as_str());
                        backup.images.push(ImageCopy { namespace: namespace.clone(), name: image.name, id, snapshot });
                    }
                    Err(ImageError::Compressed) => {}
                    Err(error) => failures.push(format!("image {} of {namespace} was not saved: {error}", image.name)),
                }
            }
            // The nodes may be down, or still waiting for these images after a restore.
            let absent = reusable.iter().filter(|image| image.namespace == namespace && is_among(&in_use, image));
            backup.images.extend(absent.cloned());
        }
        Ok(failures)
    }

    /// Writes an image's archive, and returns its snapshot.
    async fn write(
        &self,
        images: &NamespaceImages,
        image: &LocalImage,
        backup: &RepositoryBackup,
    ) -> Result<String, ImageError> {
        let blobs = &image.held.blobs;
        let (config, layers) = blobs.split_first().ok_or(ImageError::Incomplete)?;
        let stream = images.read_blob(image, config).await?;
        let Configuration { rootfs } =
            crate::replies::decode(stream, usize::try_from(config.size).unwrap_or(0)).await?;
        if !layers.iter().map(|layer| &layer.digest).eq(&rootfs.diff_ids) {
            return Err(ImageError::Compressed);
        }

        let header = Upload { name: image.name.clone(), digest: image.held.image.digest.clone(), blobs: blobs.clone() };
        let mut archive = self.store.write_image(backup).await?;
        archive.write(format!("{}\n", serde_json::json!(header)).as_bytes()).await?;
        for blob in blobs {
            self.append(&mut *archive, images, image, blob).await?;
        }
        let written = archive.finish().await?;
        self.report.note(format!("image {}: {} MiB read", image.name, written.bytes >> 20));
        Ok(written.snapshot)
    }

    async fn append(
        &self,
        archive: &mut dyn ArchiveWriter,
        images: &NamespaceImages,
        image: &LocalImage,
        blob: &ImageBlob,
    ) -> Result<(), ImageError> {
        let mut stream = images.read_blob(image, blob).await?;
        let mut copied = 0;
        loop {
            let output = tokio::select! {
                biased;
                output = stream.output.next() => output?,
                () = self.server.clock.sleep(STALL_LIMIT) => return Err(ImageError::Incomplete),
            };
            let StreamOutput::Data(bytes) = output else { break };
            copied += bytes.len() as u64;
            archive.write(&bytes).await?;
        }
        if copied == blob.size { Ok(()) } else { Err(ImageError::Incomplete) }
    }

    /// Returns the images that their namespaces lack.
    pub(super) async fn missing(&self, wanted: &[ImageCopy]) -> Vec<ImageCopy> {
        let mut missing = wanted.to_vec();
        for namespace in BTreeSet::from_iter(wanted.iter().map(|image| &image.namespace)) {
            let present = self.present_names(namespace, wanted).await;
            missing.retain(|image| image.namespace != *namespace || !present.contains(&image.name));
        }
        missing
    }

    /// Uploads the images that their namespaces lack. Returns the number of those that failed.
    pub(super) async fn restore(&self, wanted: &[ImageCopy]) -> usize {
        let mut failures = 0;
        for image in &self.missing(wanted).await {
            let ImageCopy { namespace, name, .. } = image;
            match self.upload(image).await {
                Ok(()) => self.report.note(format!("image {name} of {namespace} was restored")),
                Err(error) => {
                    self.report.warn(format!("image {name} of {namespace} was not restored: {error}"));
                    failures += 1;
                }
            }
        }
        failures
    }

    /// Returns whether a namespace lacks any of these images.
    pub(super) async fn lacks_any(&self, namespace: &str, wanted: &[ImageCopy]) -> bool {
        if wanted.is_empty() {
            return false;
        }
        let present = self.present_names(namespace, wanted).await;
        wanted.iter().any(|image| !present.contains(&image.name))
    }

    async fn present_names(&self, namespace: &str, wanted: &[ImageCopy]) -> BTreeSet<Str> {
        let names = wanted.iter().filter_map(|image| image.name.parse().ok()).collect();
        self.of(namespace).local_images(&names).await.unwrap_or_default().into_iter().map(|image| image.name).collect()
    }

    /// Returns the images in some backups that the cluster's objects refer to, each from the newest backup that has it.
    pub(super) async fn in_use(&self, backups: &[RepositoryBackup]) -> Result<Vec<ImageCopy>, UploadError> {
        let mut in_use: BTreeMap<&Str, BTreeSet<ImageReference>> = BTreeMap::new();
        let mut seen = BTreeSet::new();
        let mut images = Vec::new();
        for image in backups.iter().rev().flat_map(|backup| &backup.images) {
            if !in_use.contains_key(&image.namespace) {
                in_use.insert(&image.namespace, self.of(&image.namespace).in_use().await?);
            }
            if is_among(&in_use[&image.namespace], image) && seen.insert((&image.namespace, &image.name)) {
                images.push(image.clone());
            }
        }
        Ok(images)
    }

    async fn upload(&self, image: &ImageCopy) -> Result<(), ImageError> {
        let images = self.of(&image.namespace);
        let mut archive = Buffered { reader: self.store.read_image(&image.snapshot).await?, buffer: BytesMut::new() };
        let upload = Upload { name: image.name.clone(), ..archive.header().await? };
        let begun = images.begin(&upload, None).await?;
        let mut missing: BTreeSet<&Str> = begun.missing.iter().map(|missing| &missing.blob.digest).collect();
        for blob in &upload.blobs {
            if missing.is_empty() {
                break;
            }
            let is_missing = missing.remove(&blob.digest);
            let mut offset = 0;
            while offset < blob.size {
                let part = archive.take((blob.size - offset).min(CHUNK_BYTES as u64) as usize).await?;
                let length = part.len() as u64;
                if is_missing {
                    images.write(&begun.node, blob.clone(), offset, part).await?;
                }
                offset += length;
            }
        }
        images.finish(&begun.node, upload).await?.warnings.into_iter().for_each(|text| self.report.warn(text));
        Ok(())
    }
}

/// An archive that is read in parts of a chosen size.
struct Buffered {
    reader: Box<dyn ArchiveReader>,
    buffer: BytesMut,
}

impl Buffered {
    async fn read_more(&mut self) -> Result<(), ImageError> {
        self.buffer.extend_from_slice(&self.reader.next().await?.ok_or(ImageError::Incomplete)?);
        Ok(())
    }

    async fn header(&mut self) -> Result<Upload, ImageError> {
        while self.buffer.len() <= MAX_HEADER_BYTES {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                return serde_json::from_slice(&self.buffer.split_to(end + 1)).map_err(|_| ImageError::Incomplete);
            }
            self.read_more().await?;
        }
        Err(ImageError::Incomplete)
    }

    async fn take(&mut self, length: usize) -> Result<Bytes, ImageError> {
        while self.buffer.len() < length {
            self.read_more().await?;
        }
        Ok(self.buffer.split_to(length).freeze())
    }
}
