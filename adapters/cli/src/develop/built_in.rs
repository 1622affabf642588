//! The builder that the cluster runs as a pod (ADR 0077).

mod base_images;
mod pod;
mod request;

use super::upload::{self, Blobs};
use crate::client::{Api, ApiClient, ClientFlags};
use crate::errors::tool_error;
use crate::host::builder::{self, BUILT_IN, Builder, CHOICE, NONE};
use anyhow::Context as _;
use base_images::Surroundings;
use futures_util::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use pod::BuilderPod;
use std::path::PathBuf;
use steersman_application::builders;
use steersman_application::controllers::fnv64;
use steersman_buildkit::{BuildError, BuiltImage, Client, Secrets};
use steersman_compose::model::{Build, Project};
use steersman_domain::compose::pinned_name;
use steersman_domain::ports::{HeldImage, Image, ImageOrigin};
use steersman_domain::{ImageReference, MicroTime};
use steersman_projects::images::{ImageEndpoint, build_order};
use steersman_projects::ports::{BlobReader, BuildJob, ByteStream, ImageBuilder, LocalBuild, NodeImages};
use steersman_projects::{Error, Result};

/// A BuildKit pod, as a builder for one image store.
pub struct BuiltInBuilder {
    pod: BuilderPod,
    /// The result of the last build, for its export.
    last_build: Mutex<Option<Built>>,
}

/// An image that is still in the builder.
#[derive(Clone)]
pub(crate) struct Built {
    client: Client,
    image: BuiltImage,
}

/// A build whose options are resolved, so that it no longer depends on a project.
pub(crate) struct Request {
    pub(crate) build: Build,
    pub(crate) secrets: Secrets,
    /// The context as the user wrote it. `build` may refer to a copy.
    pub(crate) original_context: String,
    pub(crate) shares_registry_auth: bool,
    pub(crate) is_quiet: bool,
}

impl Built {
    pub(crate) fn id(&self) -> String {
        self.image.blobs.first().map(|config| config.digest.to_string()).unwrap_or_default()
    }
}

#[async_trait::async_trait]
impl BlobReader for Built {
    async fn read_blob(&self, _: &str, digest: &str) -> Result<ByteStream> {
        Ok(self.client.read_blob(digest).await.map_err(Error::tool)?.map_err(Error::tool).boxed())
    }
}

impl BuiltInBuilder {
    /// Returns the builder for the image store of a node on this machine.
    ///
    /// # Errors
    /// [`Error::Unsupported`] if the cluster has no builder for this user.
    pub async fn for_local_node(flags: &ClientFlags) -> Result<Self> {
        let api = Api::new(flags).map_err(tool_error)?;
        Self::for_namespace(ApiClient::clone(&api), builders::NAMESPACE).await
    }

    pub(super) async fn for_namespace(api: ApiClient, namespace: &str) -> Result<Self> {
        if builder::choice() == NONE {
            return Err(Error::Unsupported(format!("{CHOICE}={NONE} turns off the built-in one: unset it")));
        }
        Ok(BuiltInBuilder { pod: BuilderPod::find(api, namespace).await?, last_build: Mutex::default() })
    }

    /// Returns whether `STEER_BUILDER`, or else the selected environment, asks for this builder.
    pub fn is_required_by(flags: &ClientFlags) -> bool {
        match builder::choice().as_str() {
            "" => flags.environment.as_ref().is_some_and(|environment| environment.builds_in_cluster),
            choice => choice == BUILT_IN,
        }
    }

    /// Returns whether a project can only be built once its cluster is running.
    pub fn is_needed_for(project: &Project) -> bool {
        !build_order(project).is_empty() && builder::choice() != NONE && matches!(Builder::find(), Ok(None))
    }

    fn is_for_local_node(&self) -> bool {
        self.pod.namespace == builders::NAMESPACE
    }

    /// Builds an image. `images` supplies the base images that it has.
    pub(crate) async fn run(&self, request: Request, images: &dyn NodeImages) -> anyhow::Result<Built> {
        let workspace = &self.pod.api.host.workspace;
        let surroundings = Surroundings::new(&request, images, self.is_for_local_node());
        // Teammates have the same paths, but different files. Sharing one copy would make each upload the other's changes.
        let machine = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let context_key = format!("{:016x}", fnv64(&[&machine, &request.original_context]));
        let id = workspace.random_text()?;
        let client = self.pod.connect().await?;
        match client.build(&id, &context_key, &request.build, request.secrets.clone(), &surroundings).await {
            Ok(image) => Ok(Built { client, image }),
            Err(error @ BuildError::Connection(_)) => Err(self.pod.failure().await.unwrap_or_else(|| error.into())),
            Err(error) => match surroundings.failure() {
                Some(failed_pull) => Err(failed_pull),
                None => Err(self.pod.explain(error).await),
            },
        }
    }

    /// Adds a build's result to an image store. A namespace's images go there without leaving the cluster.
    pub(crate) async fn store(&self, built: &Built, name: &ImageReference, images: &dyn NodeImages) -> Result<Image> {
        let BuiltImage { digest, blobs } = &built.image;
        let image = Image {
            name: name.to_string().into(),
            id: built.id().into(),
            digest: digest.as_str().into(),
            size_bytes: blobs.iter().skip(1).map(|layer| layer.size).sum(),
            is_loaded: true,
        };
        let held = HeldImage::new(image, blobs.clone(), ImageOrigin::loaded(MicroTime(self.pod.api.host.clock.now())));
        if self.is_for_local_node() {
            return images.copy_from(built, &held, name).await;
        }
        let endpoint = ImageEndpoint { api: &self.pod.api, namespace: &self.pod.namespace };
        for stored_name in pinned_name(name, endpoint.namespace, &held.image.id).iter().chain([name]) {
            upload::send(endpoint, &held, &stored_name.to_string(), Blobs::Builder).await.map_err(tool_error)?;
        }
        Ok(held.image)
    }

    async fn run_job(&self, job: BuildJob<'_>) -> anyhow::Result<String> {
        let scratch = tempfile::tempdir().context("cannot create a temporary directory")?;
        let built = self.run(request::of_job(job, scratch.path())?, job.images).await?;
        // An installed builder keeps these names in its own store.
        for tag in &job.build.tags {
            let name = tag.parse().with_context(|| job.build.keys.of("tags").to_string())?;
            self.store(&built, &name, job.images).await?;
        }
        Ok(self.last_build.lock().insert(built).id())
    }
}

#[async_trait::async_trait]
impl ImageBuilder for BuiltInBuilder {
    fn name(&self) -> &str {
        "the built-in builder"
    }

    fn missing_dockerfile(&self, build: &Build) -> Option<PathBuf> {
        builder::missing_dockerfile(build)
    }

    async fn build(&self, job: BuildJob<'_>) -> Result<String> {
        self.run_job(job).await.map_err(tool_error)
    }

    /// BuildKit does not keep images by name.
    async fn image_id(&self, _: &str) -> Option<String> {
        None
    }

    async fn local_build(&self, _: &str) -> LocalBuild {
        LocalBuild::None
    }

    async fn export(&self, _: &str, id: &str, name: &ImageReference, images: &dyn NodeImages) -> Result<Image> {
        let built = self.last_build.lock().take().filter(|built| built.id() == id);
        let built = built.ok_or_else(|| Error::NotFound(format!("the builder has no image {id}")))?;
        self.store(&built, name, images).await
    }
}
