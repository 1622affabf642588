//! Provides the image that a pod names by its ID.

use super::provide::{fetch_with_reports, find_or_pull};
use super::sources::{Wanted, find_usable, guarded, is_confined};
use super::{PodImages, peers};
use crate::node_agent::core::{Context, DEPENDENCY_RETRY_INTERVAL, EventRecord, RETRY_INTERVAL};
use steersman_application::image_sharing::{Search, Sources};
use steersman_application::pod::Block;
use steersman_domain::compose::ImagePin;
use steersman_domain::ports::{Image, ImageOrigin, ImageStore};
use steersman_domain::sent_images::{owner, stored_name};
use steersman_domain::{ImageReference, PullPolicy};

/// Looks for the image on this node, then on the others, and then in its registry. `wanted` has the name in the pod.
pub(super) async fn provide(
    context: &Context,
    state: &PodImages,
    store: &dyn ImageStore,
    wanted: &Wanted<'_>,
    pin: &ImagePin,
) -> Result<Image, Block> {
    let sent = if pin.in_registry.is_none() { stored_name(&context.pod.metadata.namespace, &pin.name) } else { None };
    for name in sent.iter().chain([&pin.name, wanted.reference]) {
        let found = find_usable(context, store, name).await;
        let found = found.map_err(|error| context.block("ImageInspectError", error.to_string(), RETRY_INTERVAL))?;
        if let Some((image, _)) = found.filter(|(image, _)| is_pinned(image, pin)) {
            context.record_event(EventRecord::normal("Pulled", wanted.subject, wanted.already_present()));
            return Ok(keep(store, name, image, pin).await);
        }
    }
    for name in sent.iter().chain([&pin.name]) {
        if let Some(image) = copy_from_peer(context, store, wanted, pin, name).await {
            return Ok(image);
        }
    }
    let by_digest = pin.in_registry.as_ref().map(|reference| Wanted { reference, ..*wanted });
    let wanted = by_digest.as_ref().unwrap_or(wanted);
    let image = find_or_pull(context, state, store, wanted).await?;
    if is_pinned(&image, pin) {
        return Ok(keep(store, wanted.reference, image, pin).await);
    }
    let missing = format!("the image {:?} with ID {} is no longer on any node", wanted.name, pin.id);
    if pin.is_binding {
        let message = format!("{missing}: apply the Compose file again, or load that image with `steer image load`");
        context.record_event(EventRecord::warning("Failed", wanted.subject, message.clone()));
        return Err(context.block("ErrImagePull", message, DEPENDENCY_RETRY_INTERVAL));
    }
    let message = format!("{missing}, so the container runs a different image with the same name");
    context.record_event(EventRecord::warning("ImageReplaced", wanted.subject, message));
    Ok(image)
}

/// On a node of another architecture, the same digest stands for an image with another ID.
fn is_pinned(image: &Image, pin: &ImagePin) -> bool {
    let digest = pin.in_registry.as_ref().and_then(ImageReference::digest);
    image.id == pin.id || !image.is_loaded && digest == Some(image.digest.as_str())
}

/// Stores an image under its pinned name too, since the next build or pull takes `name` from it. A sent image must
/// not get that name, which the pods of every namespace can write.
async fn keep(store: &dyn ImageStore, name: &ImageReference, image: Image, pin: &ImagePin) -> Image {
    let is_sent = image.name.parse().is_ok_and(|name: ImageReference| owner(&name).is_some());
    if !is_sent
        && *name != pin.name
        && let Err(error) = guarded(store.add_name(name, &image.id, &pin.name)).await
    {
        tracing::warn!(%error, image = %name, "failed to pin an image by its ID");
    }
    image
}

async fn copy_from_peer(
    context: &Context,
    store: &dyn ImageStore,
    wanted: &Wanted<'_>,
    pin: &ImagePin,
    name: &ImageReference,
) -> Option<Image> {
    let mut offers = peers::offers(context, name, Search::All).await;
    // The first blob is the configuration, and the copy verifies its digest.
    offers.retain(|offer| offer.held.blobs.first().is_some_and(|blob| blob.digest == pin.id));
    let sources = Sources {
        reference: name.clone(),
        policy: PullPolicy::IfNotPresent,
        is_confined: is_confined(context),
        present: None,
        origin: ImageOrigin::default(),
        offers,
    };
    let offer = sources.best_copy()?;
    let copied = tokio::select! {
        biased;
        () = context.inbox.terminating() => return None,
        copied = fetch_with_reports(context, store, wanted, &sources, Some(offer)) => copied,
    };
    if let Err(error) = &copied {
        let message = format!("failed to pull image {:?}: {error}", wanted.name);
        context.record_event(EventRecord::warning("Failed", wanted.subject, message));
    }
    copied.ok()
}
