//! The pinned names of builds on the node of this machine. Commands that run at once share its store, so one may move
//! the plain name to its own build, and may remove the pinned name of another as unused.

use super::build::{Builds, build_for_release};
use crate::errors::Result;
use crate::host::Host;
use crate::ports::NodeImages;
use crate::sources::Sources;
use steersman_domain::ImageReference;
use steersman_domain::compose::pinned_name;

/// Maximum number of further builds. Each fails only if another command loads its image at that very moment.
const MAX_REBUILDS: usize = 3;

/// Gives the image with an ID its pinned name, unless it has that already.
pub(crate) async fn pin(
    name: &ImageReference,
    id: &str,
    pinned: &ImageReference,
    images: &dyn NodeImages,
) -> Result<()> {
    let Err(error) = images.add_name(name, id, pinned).await else { return Ok(()) };
    if images.find(pinned).await?.is_some_and(|image| image.id == id) { Ok(()) } else { Err(error) }
}

/// Pins the builds of a project, and repeats them if the node no longer has one.
///
/// # Errors
/// When the store or a build fails.
pub(crate) async fn keep_builds(
    host: &Host,
    sources: &mut Sources,
    images: &dyn NodeImages,
    builds: Builds,
) -> Result<()> {
    for _ in 0..MAX_REBUILDS {
        let Err(error) = pin_all(sources, images).await else { return Ok(()) };
        host.note(format!("note: building again, since another command may have replaced an image: {error:#}"));
        build_for_release(sources, images, builds).await?;
    }
    pin_all(sources, images).await
}

async fn pin_all(sources: &Sources, images: &dyn NodeImages) -> Result<()> {
    let Some(compose) = &sources.compose else { return Ok(()) };
    let namespace = &compose.translation.namespace;
    // An image that is sent through the API arrives under its pinned name, which only the server removes.
    if images.remote_store(namespace).is_some() {
        return Ok(());
    }
    for (name, image) in &compose.built {
        if let Some(pinned) = pinned_name(name, namespace, &image.id) {
            pin(name, &image.id, &pinned, images).await?;
        }
    }
    Ok(())
}
