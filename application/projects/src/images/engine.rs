//! The images that only the engine of a builder has, such as the result of `docker build -t myapp:dev .`.

use crate::errors::{Error, Result, WithContext as _};
use crate::host::Host;
use crate::ports::{LocalBuild, NodeImages};
use steersman_domain::ImageReference;
use steersman_domain::compose::pinned_name;
use steersman_domain::ports::Image;

/// Stands for a namespace in the further name that marks an image as the builder's. No namespace has a capital letter.
const MARK: &str = "Builder";

/// An image that the nodes keep for a namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PinnedImage {
    pub(crate) id: String,
    /// The `image` for the container, which stands for this ID only. Its pull policy must not be `Always`.
    pub(crate) pinned: ImageReference,
}

/// Gives a namespace the image that the builder has built under a name in a manifest. Returns `None` if it has built
/// none, which leaves the name to the nodes. A dry run sends nothing, and returns `None` if it would have to.
///
/// # Errors
/// When the image cannot be saved, or the cluster refuses it.
pub(crate) async fn pin_built_image(
    host: &Host,
    written_name: &str,
    namespace: &str,
    images: &dyn NodeImages,
    is_dry_run: bool,
) -> Result<Option<PinnedImage>> {
    // The node reports a name that is not valid, and a digest is a pin already.
    let name = written_name.parse::<ImageReference>().ok().filter(|name| name.digest().is_none());
    let (Some(name), Some(builder)) = (name, host.workspace.builder()?) else { return Ok(None) };
    let id = match builder.local_build(written_name).await {
        LocalBuild::Found(id) => id,
        LocalBuild::None => return Ok(None),
        LocalBuild::Unknown => {
            let builder = builder.name();
            host.note(format!(
                "note: {written_name} will come from its registry, since {builder} cannot tell whether the local \
                 image was built on this machine. To release a local build, push it first, or name it localhost/NAME"
            ));
            return Ok(None);
        }
    };
    let remote_store = images.remote_store(namespace);
    let images = remote_store.as_deref().unwrap_or(images);
    let failed = || format!("failed to import the image {written_name} from {}", builder.name());
    let present = images.find(&name).await.with_context(failed)?;
    let image = match present.filter(|image| image.id == id || image.digest == id) {
        Some(image) => image,
        None if is_dry_run => return Ok(None),
        None => {
            let image = builder.export(written_name, &id, &name, images).await.with_context(failed)?;
            host.note(format!("image {written_name} loaded from {}", builder.name()));
            image
        }
    };
    let pinned = pinned_name(&name, namespace, &image.id).ok_or_else(|| Error::Invalid(failed()))?;
    if !is_dry_run {
        images.add_name(&name, &image.id, &pinned).await.with_context(failed)?;
    }
    Ok(Some(PinnedImage { id: image.id.to_string(), pinned }))
}

/// Says which image will run, if the builder has built a different one under that name. `used` is the node's image, or
/// `None` if the nodes will pull it.
pub(crate) async fn note_unused_build(host: &Host, written_name: &str, used: Option<&Image>, remedy: &str) {
    let Ok(Some(builder)) = host.workspace.builder() else { return };
    let LocalBuild::Found(id) = builder.local_build(written_name).await else { return };
    let origin = match used {
        Some(image) if image.id == id || image.digest == id => return,
        Some(_) => "the node will run its own copy",
        None => "the nodes will pull that image, or use a copy they already have",
    };
    host.note(format!("note: {} built {written_name} here, but {origin}. {remedy}", builder.name()));
}

/// Returns the image that the builder has under a name, or else `present`. An image that has come to the node in another
/// way stays, since the builder's may be older.
pub(crate) async fn from_builder(
    host: &Host,
    written_name: &str,
    name: &ImageReference,
    present: Option<Image>,
    images: &dyn NodeImages,
) -> Result<Option<Image>> {
    let mark = present.as_ref().and_then(|image| pinned_name(name, MARK, &image.id));
    if let Some(mark) = &mark
        && images.find(mark).await?.is_none()
    {
        note_unused_build(host, written_name, present.as_ref(), "Remove it with `steer image rm` to use the build")
            .await;
        return Ok(present);
    }
    let Some(builder) = host.workspace.builder()? else { return Ok(present) };
    let Some(id) = builder.image_id(written_name).await else { return Ok(present) };
    // Docker names the digest of the manifest if it keeps its images in containerd.
    if present.as_ref().is_some_and(|image| image.id == id || image.digest == id) {
        return Ok(present);
    }
    let loaded = builder.export(written_name, &id, name, images).await;
    let image = loaded.with_context(|| format!("failed to import the image {written_name} from {}", builder.name()))?;
    host.note(format!("image {written_name} loaded from {}", builder.name()));
    if let Some(mark) = &mark {
        images.remove(mark).await?;
    }
    if let Some(mark) = pinned_name(name, MARK, &image.id) {
        images.add_name(name, &image.id, &mark).await?;
    }
    Ok(Some(image))
}
