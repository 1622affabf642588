//! The ports for building and storing images.

use super::transport::ByteStream;
use crate::errors::{Error, Result};
use std::io::Read;
use std::path::PathBuf;
use steersman_compose::model::{Build, Project};
use steersman_domain::ImageReference;
use steersman_domain::ports::{HeldImage, Image, ImageDetails};

/// The image store that receives builds and pulls, usually that of a node on this machine.
#[async_trait::async_trait]
pub trait NodeImages: Send + Sync {
    /// Returns whether this machine has such a node, and this user may change its images.
    fn is_available(&self) -> bool;

    /// Returns the store that takes the builds for a namespace in place of this one, if this machine has no such node.
    fn remote_store(&self, _namespace: &str) -> Option<Box<dyn NodeImages>> {
        None
    }

    /// Returns the platform of the nodes, if it is not that of this machine.
    async fn platform(&self) -> Result<Option<String>> {
        Ok(None)
    }

    /// Returns an image if the node has it.
    async fn find(&self, name: &ImageReference) -> Result<Option<Image>>;

    /// Returns the builder that the cluster runs for this store.
    ///
    /// # Errors
    /// [`Error::Unsupported`] if the cluster has none, or this user may not use it.
    async fn built_in_builder(&self) -> Result<Box<dyn ImageBuilder>> {
        Err(Error::Unsupported("this cluster has no built-in builder".to_owned()))
    }

    /// Returns whether the user has chosen the built-in builder over the programs on this machine.
    fn requires_built_in_builder(&self) -> bool {
        false
    }

    /// Returns an image's blobs, and a reader for them, if the store has the image.
    async fn open(&self, _name: &ImageReference) -> Result<Option<(HeldImage, Box<dyn BlobReader>)>> {
        Ok(None)
    }

    /// Returns the settings of an image that the node has.
    async fn details(&self, image: &Image) -> Result<ImageDetails>;

    /// Returns the names of all images.
    async fn names(&self) -> Result<Vec<ImageReference>>;

    /// Fetches the image that a name stands for in its registry.
    async fn pull(&self, name: &ImageReference) -> Result<Image>;

    /// Gives an image a further name, if `name` still stands for this ID.
    async fn add_name(&self, name: &ImageReference, id: &str, further: &ImageReference) -> Result<()>;

    /// Removes a name, and returns whether it existed.
    async fn remove(&self, name: &ImageReference) -> Result<bool>;

    /// Adds the only image of an archive under a name.
    async fn load(&self, archive: Box<dyn Read + Send>, name: &ImageReference) -> Result<Image>;

    /// Adds an image from another namespace or from a builder, and reads only the blobs that this store lacks. A
    /// namespace's store also gives the image its pinned name.
    async fn copy_from(&self, _source: &dyn BlobReader, _image: &HeldImage, _name: &ImageReference) -> Result<Image> {
        Err(Error::Unsupported("this image store cannot copy images from a cluster".to_owned()))
    }

    /// Adds an image that is `base` with a further layer. A missing `base` is pulled.
    async fn add_layer(&self, base: &ImageReference, layer: Vec<u8>, name: &ImageReference) -> Result<Image>;
}

/// A namespace, node or builder from which images can be read.
#[async_trait::async_trait]
pub trait BlobReader: Send + Sync {
    /// Opens the configuration or one layer of the image with a name. The content is not verified.
    async fn read_blob(&self, name: &str, digest: &str) -> Result<ByteStream>;
}

/// Where a builder's image came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocalBuild {
    /// The builder built it, with this ID.
    Found(String),
    /// The builder pulled it, or has no such image.
    None,
    /// The builder has such an image, but does not record whether it built or pulled it.
    Unknown,
}

/// One service's build.
#[derive(Clone, Copy)]
pub struct BuildJob<'a> {
    pub project: &'a Project,
    pub service: &'a str,
    pub build: &'a Build,
    /// The store that the image is for. It may also have the base images.
    pub images: &'a dyn NodeImages,
    /// True if a builder on another machine may get this machine's registry credentials.
    pub shares_registry_auth: bool,
}

/// A program that builds images: docker, podman, buildah, or the cluster's BuildKit.
#[async_trait::async_trait]
pub trait ImageBuilder: Send + Sync {
    /// Returns the program's name, for messages.
    fn name(&self) -> &str;

    /// Returns the path of a build's Dockerfile if that file does not exist.
    fn missing_dockerfile(&self, build: &Build) -> Option<PathBuf>;

    /// Builds a service's image and returns the builder's ID for it.
    async fn build(&self, job: BuildJob<'_>) -> Result<String>;

    /// Returns the ID of an image in the builder's own store.
    async fn image_id(&self, name: &str) -> Option<String>;

    /// Returns whether the builder has built an image under this name.
    async fn local_build(&self, name: &str) -> LocalBuild;

    /// Copies the image that the builder knows as `written_name` and `id` into a store, under `name`.
    async fn export(
        &self,
        written_name: &str,
        id: &str,
        name: &ImageReference,
        images: &dyn NodeImages,
    ) -> Result<Image>;
}

/// The image store of a host that has none. The nodes pull all images from registries.
#[derive(Clone, Copy, Debug)]
pub struct NoImageStore;

fn no_store<T>() -> Result<T> {
    Err(Error::Unsupported("this host has no image store".to_owned()))
}

#[async_trait::async_trait]
impl NodeImages for NoImageStore {
    fn is_available(&self) -> bool {
        false
    }

    async fn find(&self, _: &ImageReference) -> Result<Option<Image>> {
        Ok(None)
    }

    async fn details(&self, _: &Image) -> Result<ImageDetails> {
        no_store()
    }

    async fn names(&self) -> Result<Vec<ImageReference>> {
        Ok(Vec::new())
    }

    async fn pull(&self, _: &ImageReference) -> Result<Image> {
        no_store()
    }

    async fn add_name(&self, _: &ImageReference, _: &str, _: &ImageReference) -> Result<()> {
        no_store()
    }

    async fn remove(&self, _: &ImageReference) -> Result<bool> {
        Ok(false)
    }

    async fn load(&self, _: Box<dyn Read + Send>, _: &ImageReference) -> Result<Image> {
        no_store()
    }

    async fn add_layer(&self, _: &ImageReference, _: Vec<u8>, _: &ImageReference) -> Result<Image> {
        no_store()
    }
}
