//! The images that only the engine of a builder has, such as the result of `docker build -t myapp:dev .`.

use super::build::load;
use super::builder::Builder;
use super::node_images::NodeImages;
use crate::out;
use anyhow::Context as _;
use steersman_domain::ImageReference;
use steersman_domain::compose::pinned_name;
use steersman_domain::ports::Image;

/// Stands for a namespace in the further name that marks an image as the builder's. No namespace has a capital letter.
const MARK: &str = "Builder";

/// Returns the image that the builder has under a name, or else `present`. An image that has come to the node in another
/// way stays, since the builder's may be older.
pub(crate) async fn from_builder(
    written_name: &str,
    name: &ImageReference,
    present: Option<Image>,
    images: &dyn NodeImages,
) -> anyhow::Result<Option<Image>> {
    let mark = present.as_ref().and_then(|image| pinned_name(name, MARK, &image.id));
    if let Some(mark) = &mark
        && images.find(mark).await?.is_none()
    {
        return Ok(present);
    }
    let Some(builder) = Builder::find()? else { return Ok(present) };
    let Some(id) = builder.image_id(written_name).await else { return Ok(present) };
    // Docker names the digest of the manifest if it keeps its images in containerd.
    if present.as_ref().is_some_and(|image| image.id == id || image.digest == id) {
        return Ok(present);
    }
    let loaded = load(&builder, written_name, &id, name, images).await;
    let image = loaded.with_context(|| format!("cannot take the image {written_name} from {}", builder.name))?;
    out::eprintln(format!("image {written_name} loaded from {}", builder.name));
    if let Some(mark) = &mark {
        images.remove(mark).await?;
    }
    if let Some(mark) = pinned_name(name, MARK, &image.id) {
        images.add_name(name, &image.id, &mark).await?;
    }
    Ok(Some(image))
}
