//! The image store of a node on this machine, for `steer image` and for the images of Compose files.

use super::image_flags::ImageFlags;
use anyhow::Context as _;
use std::io::Read;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use steersman::domain::ImageReference;
use steersman::domain::ports::{HeldImage, Image, ImageDetails, ImageStore as _, PullRequest};
use steersman::{ImageSettings, LocalImages};
use steersman_cli::client::ClientFlags;
use steersman_cli::commands::deploy::Deploy;
use steersman_cli::develop::{BuiltInBuilder, ReaderSource, RemoteImages, StoreReader, node_dir_of};
use steersman_cli::errors::tool_error;
use steersman_projects::ports::{BlobReader, ImageBuilder, NodeImages};
use steersman_projects::{Error, Result};
use steersman_runtime::spool_archive;
use tokio::task::spawn_blocking;

/// Opens the store of a data directory.
///
/// # Errors
/// When its directory cannot be created.
pub(crate) fn open(data_dir: &Path, settings: ImageSettings) -> anyhow::Result<LocalImages> {
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    LocalImages::open(data_dir, settings, vec![program.into(), "__shim".into()])
        .with_context(|| format!("cannot open the image store in {}", data_dir.display()))
}

/// A store that is looked for at each use, since most commands build nothing and need no node.
#[derive(Debug)]
pub(crate) enum NodeStore {
    /// The store of the cluster which this process runs.
    Own { data_dir: PathBuf, settings: Box<ImageSettings> },
    /// The store of the cluster which the flags select.
    /// Reading its settings is slow, so the result is kept. A failure is not, since the cluster may yet be started.
    OfCluster { flags: ClientFlags, found: Box<OnceLock<(PathBuf, ImageSettings)>> },
    /// The images that are sent through the API, even if this machine has a node of that cluster.
    ThroughApi(ClientFlags),
}

impl NodeStore {
    pub(crate) fn of_cluster(flags: ClientFlags) -> Self {
        NodeStore::OfCluster { flags, found: Box::default() }
    }

    pub(crate) fn for_deploy(deploy: &Deploy) -> Self {
        let flags = deploy.client().clone();
        if deploy.is_promotion() { NodeStore::ThroughApi(flags) } else { NodeStore::of_cluster(flags) }
    }

    fn flags(&self) -> ClientFlags {
        match self {
            NodeStore::Own { data_dir, .. } => ClientFlags::of_file(data_dir.join("kubeconfig")),
            NodeStore::OfCluster { flags, .. } | NodeStore::ThroughApi(flags) => flags.clone(),
        }
    }

    fn local(&self) -> anyhow::Result<LocalImages> {
        match self {
            NodeStore::Own { data_dir, settings } => open(data_dir, ImageSettings::clone(settings)),
            NodeStore::OfCluster { flags, found } => {
                if let Some((data_dir, settings)) = found.get() {
                    return open(data_dir, settings.clone());
                }
                let data_dir = node_dir_of(flags)?;
                let settings = ImageFlags::default().or_configured(&data_dir)?.settings()?;
                let store = open(&data_dir, settings.clone())?;
                found.get_or_init(|| (data_dir, settings));
                Ok(store)
            }
            NodeStore::ThroughApi(_) => anyhow::bail!("this command does not use the local node's images"),
        }
    }
}

#[async_trait::async_trait]
impl NodeImages for NodeStore {
    fn is_available(&self) -> bool {
        // Files of root in the store of a user's node would be closed to that node.
        match self {
            NodeStore::Own { .. } | NodeStore::ThroughApi(_) => self.local().is_ok(),
            NodeStore::OfCluster { flags, found } => {
                let data_dir = found.get().map_or_else(|| node_dir_of(flags), |(data_dir, _)| Ok(data_dir.clone()));
                let owner = data_dir.ok().and_then(|dir| dir.metadata().ok()).map(|metadata| metadata.uid());
                owner == Some(rustix::process::geteuid().as_raw()) && self.local().is_ok()
            }
        }
    }

    fn remote_store(&self, namespace: &str) -> Option<Box<dyn NodeImages>> {
        match self {
            NodeStore::OfCluster { flags, .. } | NodeStore::ThroughApi(flags) if self.local().is_err() => {
                Some(Box::new(RemoteImages::new(flags.clone(), namespace, spool_archive)))
            }
            NodeStore::OfCluster { .. } | NodeStore::Own { .. } | NodeStore::ThroughApi(_) => None,
        }
    }

    async fn built_in_builder(&self) -> Result<Box<dyn ImageBuilder>> {
        Ok(Box::new(BuiltInBuilder::for_local_node(&self.flags()).await?))
    }

    fn requires_built_in_builder(&self) -> bool {
        BuiltInBuilder::is_required_by(&self.flags())
    }

    async fn open(&self, name: &ImageReference) -> Result<Option<(HeldImage, Box<dyn BlobReader>)>> {
        let store = self.local().map_err(tool_error)?;
        Ok(store.describe(name).await?.map(|image| (image, Box::new(StoreReader(store)) as _)))
    }

    async fn copy_from(&self, source: &dyn BlobReader, image: &HeldImage, _: &ImageReference) -> Result<Image> {
        let store = self.local().map_err(tool_error)?;
        Ok(store.add_copy(image, &ReaderSource { reader: source, image: &image.image.name }, &|_| {}).await?)
    }

    async fn details(&self, image: &Image) -> Result<ImageDetails> {
        let store = self.local().map_err(tool_error)?;
        Ok(store.details(image).await?)
    }

    async fn names(&self) -> Result<Vec<ImageReference>> {
        let store = self.local().map_err(tool_error)?;
        Ok(store.list().await?.iter().filter_map(|image| image.name.parse().ok()).collect())
    }

    async fn pull(&self, name: &ImageReference) -> Result<Image> {
        let store = self.local().map_err(tool_error)?;
        Ok(store.pull(&PullRequest::new(name.clone()), &|_| {}).await?)
    }

    async fn add_name(&self, name: &ImageReference, id: &str, further: &ImageReference) -> Result<()> {
        let store = self.local().map_err(tool_error)?;
        Ok(store.add_name(name, id, further).await?)
    }

    async fn remove(&self, name: &ImageReference) -> Result<bool> {
        let store = self.local().map_err(tool_error)?;
        Ok(store.remove(name).await?)
    }

    async fn find(&self, name: &ImageReference) -> Result<Option<Image>> {
        let store = self.local().map_err(tool_error)?;
        Ok(store.find(name).await?)
    }

    async fn load(&self, archive: Box<dyn Read + Send>, name: &ImageReference) -> Result<Image> {
        let store = self.local().map_err(tool_error)?;
        let name = name.clone();
        let mut loaded = spawn_blocking(move || store.load(archive, Some(&name))).await.map_err(Error::tool)??;
        loaded.pop().ok_or_else(|| Error::Invalid("the archive has no image".to_owned()))
    }

    async fn add_layer(&self, base: &ImageReference, layer: Vec<u8>, name: &ImageReference) -> Result<Image> {
        let store = self.local().map_err(tool_error)?;
        if store.find(base).await?.is_none() {
            store.pull(&PullRequest::new(base.clone()), &|_| {}).await?;
        }
        let base = base.clone();
        let name = name.clone();
        Ok(spawn_blocking(move || store.add_layer(&base, &layer, &name)).await.map_err(Error::tool)??)
    }
}
