//! The images of a namespace, for a machine that has no node of its cluster (ADR 0063).

use super::built_in::BuiltInBuilder;
use super::download::Download;
use super::upload::{self, Blobs};
use crate::client::{Api, ApiClient, ApiRequest, ClientFlags};
use crate::errors::tool_error;
use crate::out;
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::io::Read;
use std::path::Path;
use std::sync::OnceLock;
use steersman_domain::ImageReference;
use steersman_domain::compose::pinned_name;
use steersman_domain::ports::{HeldImage, Image, ImageDetails, ImageError};
use steersman_projects::images::ImageEndpoint;
use steersman_projects::ports::{BlobReader, ByteStream, ImageBuilder, NodeImages};
use steersman_projects::{Error, Result};

/// The architecture of this machine, as images and nodes name it.
const OWN_ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };

/// Reads the images of an archive, and writes their configurations and uncompressed layers to `blobs` in a directory, each
/// under the digits of its digest. The name replaces those of the only image. Blocks.
pub type ReadArchive = fn(Box<dyn Read + Send>, Option<&ImageReference>, &Path) -> Result<Vec<HeldImage>, ImageError>;

/// The images that were sent to a namespace.
pub struct RemoteImages {
    flags: ClientFlags,
    /// Made at the first use, since most commands build nothing.
    api: OnceLock<Api>,
    namespace: String,
    read_archive: ReadArchive,
}

impl RemoteImages {
    /// Selects a namespace of the cluster of some flags.
    pub fn new(flags: ClientFlags, namespace: &str, read_archive: ReadArchive) -> Self {
        RemoteImages { flags, api: OnceLock::new(), namespace: namespace.to_owned(), read_archive }
    }

    /// Selects a namespace, or else that of the kubeconfig.
    ///
    /// # Errors
    /// When the kubeconfig cannot be used.
    pub fn connect(flags: ClientFlags, namespace: Option<&str>, read_archive: ReadArchive) -> anyhow::Result<Self> {
        let api = Api::new(&flags)?;
        let namespace = namespace.unwrap_or(&api.namespace).to_owned();
        Ok(RemoteImages { flags, api: api.into(), namespace, read_archive })
    }

    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    fn endpoint(&self) -> Result<ImageEndpoint<'_>> {
        let api = match self.api.get() {
            Some(api) => api,
            None => {
                let api = Api::new(&self.flags).map_err(tool_error)?;
                self.api.get_or_init(|| api)
            }
        };
        Ok(ImageEndpoint { api, namespace: &self.namespace })
    }

    /// Returns all images, ordered by name.
    ///
    /// # Errors
    /// When the cluster takes no images, or not from this user.
    pub async fn list(&self) -> Result<Vec<Image>> {
        Ok(self.endpoint()?.list().await?.images.into_iter().map(|held| held.image).collect())
    }

    /// Sends the images of an archive. `name` replaces the names of its only image.
    ///
    /// # Errors
    /// When the archive is invalid, or the cluster refuses an image.
    pub async fn send(
        &self,
        archive: Box<dyn Read + Send>,
        name: Option<&ImageReference>,
    ) -> anyhow::Result<Vec<Image>> {
        self.send_as(archive, name, None).await
    }

    /// Like [`Self::send`]. With `pinned`, the image first gets the name that has its ID. Another client may send its
    /// own build under the plain name at any moment, which removes an image without a further name.
    async fn send_as(
        &self,
        archive: Box<dyn Read + Send>,
        name: Option<&ImageReference>,
        pinned: Option<&ImageReference>,
    ) -> anyhow::Result<Vec<Image>> {
        let endpoint = self.endpoint()?;
        let directory = tempfile::tempdir().context("cannot create a temporary directory")?;
        let read = self.read_archive;
        let name = name.cloned();
        let path = directory.path().to_owned();
        let reading = tokio::task::spawn_blocking(move || read(archive, name.as_ref(), &path));
        let architecture = endpoint.list().await?.architecture;
        let blobs = directory.path().join("blobs");
        let mut images = Vec::new();
        for held in reading.await?? {
            let name = &held.image.name;
            if let (Some(own), Some(of_nodes)) = (upload::architecture(&held, &blobs), &architecture)
                && *of_nodes != own
            {
                out::eprintln(format!(
                    "Warning: the image {name} is for {own}, but the nodes are {of_nodes}: build it with --platform \
                     linux/{of_nodes}"
                ));
            }
            let pinned = pinned.and_then(|name| pinned_name(name, &self.namespace, &held.image.id));
            for stored_name in pinned.iter().map(ToString::to_string).chain([name.to_string()]) {
                let sent = upload::send(endpoint, &held, &stored_name, Blobs::Directory(&blobs)).await;
                sent.with_context(|| format!("cannot send the image {name} to the namespace {}", self.namespace))?;
            }
            images.push(held.image);
        }
        Ok(images)
    }

    /// Copies an image from another namespace. It downloads only the layers that this namespace lacks, unless the other
    /// one stores them compressed: their digests in this namespace are then known only after unpacking.
    async fn copy(&self, source: &dyn BlobReader, image: &HeldImage, name: &ImageReference) -> anyhow::Result<Image> {
        let endpoint = self.endpoint()?;
        let directory = tempfile::tempdir().context("cannot create a temporary directory")?;
        let download = Download { source, image, blobs: directory.path() };
        let config = download.config().await?;
        if let Some(of_nodes) = endpoint.list().await?.architecture {
            let own = &config.architecture;
            ensure!(own.is_empty() || of_nodes == *own, "it is for {own}, but the nodes are {of_nodes}");
        }
        if !download.is_uncompressed(&config) {
            return Ok(self.load(Box::new(download.archive().await?), name).await?);
        }
        let mut copy = image.clone();
        copy.image.name = name.to_string().into();
        for stored_name in pinned_name(name, &self.namespace, &image.image.id).iter().chain([name]) {
            upload::send(endpoint, &copy, &stored_name.to_string(), Blobs::Download(&download)).await?;
        }
        Ok(copy.image)
    }

    async fn held(&self, name: &ImageReference) -> Result<Option<HeldImage>> {
        let name = name.to_string();
        Ok(self.endpoint()?.list().await?.images.into_iter().find(|held| held.image.name == name))
    }
}

/// Reads the blobs of a namespace's images.
struct NamespaceBlobs {
    api: ApiClient,
    namespace: String,
}

#[async_trait::async_trait]
impl BlobReader for NamespaceBlobs {
    async fn read_blob(&self, name: &str, digest: &str) -> Result<ByteStream> {
        ImageEndpoint { api: &self.api, namespace: &self.namespace }.read_blob(name, digest).await
    }
}

fn needs_node() -> Error {
    Error::Unsupported("this requires a cluster node on this machine".to_owned())
}

#[async_trait::async_trait]
impl NodeImages for RemoteImages {
    /// The nodes pull their images themselves, and the server removes the unused ones.
    fn is_available(&self) -> bool {
        false
    }

    async fn platform(&self) -> Result<Option<String>> {
        let architecture = self.endpoint()?.list().await?.architecture;
        Ok(architecture.filter(|name| name != OWN_ARCHITECTURE).map(|name| format!("linux/{name}")))
    }

    async fn find(&self, name: &ImageReference) -> Result<Option<Image>> {
        Ok(self.held(name).await?.map(|held| held.image))
    }

    async fn built_in_builder(&self) -> Result<Box<dyn ImageBuilder>> {
        Ok(Box::new(BuiltInBuilder::for_namespace(self.endpoint()?.api.clone(), &self.namespace).await?))
    }

    fn requires_built_in_builder(&self) -> bool {
        BuiltInBuilder::is_required_by(&self.flags)
    }

    async fn open(&self, name: &ImageReference) -> Result<Option<(HeldImage, Box<dyn BlobReader>)>> {
        let endpoint = self.endpoint()?;
        let blobs = NamespaceBlobs { api: endpoint.api.clone(), namespace: self.namespace.clone() };
        Ok(endpoint.describe(name).await?.map(|image| (image, Box::new(blobs) as _)))
    }

    async fn details(&self, image: &Image) -> Result<ImageDetails> {
        let endpoint = self.endpoint()?;
        endpoint.call(ApiRequest::get(endpoint.path("/details")).query("id", image.id.as_str())).await
    }

    async fn names(&self) -> Result<Vec<ImageReference>> {
        Ok(self.list().await?.iter().filter_map(|image| image.name.parse().ok()).collect())
    }

    async fn pull(&self, _: &ImageReference) -> Result<Image> {
        Err(needs_node())
    }

    async fn add_name(&self, name: &ImageReference, id: &str, further: &ImageReference) -> Result<()> {
        let mut with_id = self.endpoint()?.list().await?.images;
        with_id.retain(|held| held.image.id == id);
        if with_id.iter().any(|held| held.image.name == further.to_string()) {
            return Ok(());
        }
        let held = with_id.pop().ok_or_else(|| Error::Conflict(format!("{name} no longer refers to image {id}")))?;
        upload::send(self.endpoint()?, &held, &further.to_string(), Blobs::None).await.map_err(tool_error)
    }

    async fn remove(&self, name: &ImageReference) -> Result<bool> {
        let endpoint = self.endpoint()?;
        endpoint.call(ApiRequest::post(endpoint.path("/remove"), &Value::Null).query("name", name.to_string())).await
    }

    async fn load(&self, archive: Box<dyn Read + Send>, name: &ImageReference) -> Result<Image> {
        let mut sent = self.send_as(archive, Some(name), Some(name)).await.map_err(tool_error)?;
        sent.pop().ok_or_else(|| Error::Invalid("the archive has no image".to_owned()))
    }

    async fn copy_from(&self, source: &dyn BlobReader, image: &HeldImage, name: &ImageReference) -> Result<Image> {
        self.copy(source, image, name).await.map_err(tool_error)
    }

    async fn add_layer(&self, _: &ImageReference, _: Vec<u8>, _: &ImageReference) -> Result<Image> {
        Err(needs_node())
    }
}
