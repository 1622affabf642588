//! Downloads an image's blobs from a namespace, in order to send them to another one.

use super::upload::file_of;
use anyhow::{Context as _, ensure};
use futures_util::TryStreamExt as _;
use serde::Deserialize;
use serde_json::json;
use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::path::Path;
use steersman_domain::Str;
use steersman_domain::ports::{HeldImage, ImageBlob};
use steersman_projects::ports::BlobReader;

/// An image in another namespace, and the directory that receives its blobs. The namespace that they are sent to verifies
/// their digests.
pub(super) struct Download<'a> {
    pub(super) source: &'a dyn BlobReader,
    pub(super) image: &'a HeldImage,
    pub(super) blobs: &'a Path,
}

/// The parts of an image's configuration that decide how to copy it.
#[derive(Deserialize)]
pub(super) struct Config {
    #[serde(default)]
    pub(super) architecture: String,
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    /// The digests of the uncompressed layers.
    diff_ids: Vec<Str>,
}

impl Download<'_> {
    pub(super) async fn config(&self) -> anyhow::Result<Config> {
        let config = self.image.blobs.first().context("the image has no configuration")?;
        self.fetch(config).await?;
        let json = std::fs::read(file_of(self.blobs, &config.digest))?;
        serde_json::from_slice(&json).context("the image's configuration is not valid")
    }

    /// Returns whether the layers are stored in the form that an upload needs.
    pub(super) fn is_uncompressed(&self, config: &Config) -> bool {
        self.image.blobs.iter().skip(1).map(|layer| &layer.digest).eq(&config.rootfs.diff_ids)
    }

    /// Downloads a blob, unless the directory has it.
    pub(super) async fn fetch(&self, blob: &ImageBlob) -> anyhow::Result<()> {
        // The digest comes from another cluster, and becomes a file name.
        let digits = blob.digest.strip_prefix("sha256:").unwrap_or_default();
        ensure!(!digits.is_empty() && digits.bytes().all(|it| it.is_ascii_hexdigit()), "a blob has an invalid digest");
        let path = file_of(self.blobs, &blob.digest);
        if path.exists() {
            return Ok(());
        }
        let mut file = File::create(&path).with_context(|| format!("cannot create {}", path.display()))?;
        let mut chunks = self.source.read_blob(&self.image.image.name, &blob.digest).await?;
        let mut received = 0;
        while let Some(chunk) = chunks.try_next().await? {
            file.write_all(&chunk).with_context(|| format!("cannot write {}", path.display()))?;
            received += chunk.len() as u64;
        }
        ensure!(received == blob.size, "received {received} of the {} bytes of {}: try again", blob.size, blob.digest);
        Ok(())
    }

    /// Downloads all blobs, and returns them as an archive in the format of `docker save`.
    pub(super) async fn archive(&self) -> anyhow::Result<File> {
        let mut archive = tar::Builder::new(tempfile::tempfile().context("cannot create a temporary file")?);
        let mut names = Vec::new();
        for (position, blob) in self.image.blobs.iter().enumerate() {
            self.fetch(blob).await?;
            let name = position.to_string();
            archive.append_path_with_name(file_of(self.blobs, &blob.digest), &name)?;
            names.push(name);
        }
        let manifest = json!([{"Config": names.first(), "Layers": names.get(1..)}]).to_string();
        let mut header = tar::Header::new_gnu();
        header.set_size(manifest.len() as u64);
        archive.append_data(&mut header, "manifest.json", manifest.as_bytes())?;
        let mut file = archive.into_inner()?;
        file.rewind()?;
        Ok(file)
    }
}
