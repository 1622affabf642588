//! Provides the images of a container: its own, and those of its volumes.

use super::peers::Peer;
use super::sources::{self, Wanted, guarded, is_confined};
use super::{PodImages, pinned, unkept_volumes};
use crate::node_agent::core::{Context, EventRecord, RETRY_INTERVAL};
use std::time::Duration;
use steersman_application::image_sharing::{Offer, Provision, Sources, Start, secret_name};
use steersman_application::pod::config::pull_credentials;
use steersman_application::pod::{Block, Observation, PULL_PROGRESS, image_reference, volume_image_reference};
use steersman_domain::compose::ImagePin;
use steersman_domain::ports::{
    Image, ImageError, ImageStore, ProgressFn, PullProgress, PullRequest, RegistryCredential,
};
use steersman_domain::{Container, ImageReference, Key, Kind, Secret, Str};
use tokio::sync::watch;

const CREATING: &str = "ContainerCreating";
/// Interval between reports of a pull's progress. Each is a write of the pod's status.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The images that a container needs.
pub(crate) struct Images {
    pub(crate) root: Image,
    /// By the names of the volumes.
    pub(crate) volumes: Vec<(Str, Image)>,
}

/// An image that has just come to the node.
struct Fetched {
    image: Image,
    /// Follows the name in the event, as in ` from node first`. Empty if only the registry took part.
    source: String,
}

/// Returns the images of a container and of its volumes, and pulls those whose policy says so. The volumes come
/// first, as in the kubelet.
pub(crate) async fn provide(
    context: &Context,
    state: &PodImages,
    store: &dyn ImageStore,
    container: &Container,
    is_restart: bool,
) -> Result<Images, Block> {
    let reference = image_reference(container)?;
    let start = Start::of(&context.pod, is_restart);
    let mut volumes = Vec::new();
    for (volume, source) in context.pod.spec.image_volumes(container) {
        let reference = volume_image_reference(volume, &source)?;
        let wanted = Wanted {
            container: &container.name,
            subject: "",
            name: &source.reference,
            reference: &reference,
            policy: source.pull_policy(&reference),
            policy_field: "pullPolicy",
            start,
        };
        volumes.push((volume.clone(), find_or_pull(context, state, store, &wanted).await?));
    }
    let wanted = Wanted {
        container: &container.name,
        subject: &container.name,
        name: &container.image,
        reference: &reference,
        policy: container.pull_policy(&reference),
        policy_field: "imagePullPolicy",
        start,
    };
    let root = match ImagePin::of(&context.pod, container) {
        Some(pin) => Box::pin(pinned::provide(context, state, store, &wanted, &pin)).await?,
        None => find_or_pull(context, state, store, &wanted).await?,
    };
    if unkept_volumes::concerns(&context.pod, container) {
        let details = guarded(store.details(&root)).await;
        let details = details.map_err(|error| context.block("ImageInspectError", error.to_string(), RETRY_INTERVAL))?;
        if let Some(refusal) = unkept_volumes::refusal(&context.pod, container, &details.volumes) {
            return Err(context.block("CreateContainerConfigError", refusal, RETRY_INTERVAL));
        }
        state.unkept_volumes.check(context, container, &details.volumes);
    }
    let id = format!("{}@{}", reference.location(), root.digest).into();
    context.inbox.push(Observation::ImageReady { container: container.name.clone(), id });
    Ok(Images { root, volumes })
}

pub(super) async fn find_or_pull(
    context: &Context,
    state: &PodImages,
    store: &dyn ImageStore,
    wanted: &Wanted<'_>,
) -> Result<Image, Block> {
    let reference = wanted.reference;
    let clock = &context.core.clock;
    let mut failures = state.pull_failures(reference);
    if failures.is_credential_check_due(clock.monotonic()) {
        failures.offer_credentials(&usable_credentials(context, reference).await);
    }
    let sources = Box::pin(sources::find(context, store, wanted, &failures)).await;
    let sources = sources.map_err(|error| context.block("ImageInspectError", error.to_string(), RETRY_INTERVAL))?;
    let already_present = wanted.already_present();
    let offer = match sources.next(&failures, clock.monotonic()) {
        Provision::Wait(block) => {
            failures.record_lookup();
            state.set_pull_failures(reference, Some(failures));
            return Err(block);
        }
        Provision::Use(image) => {
            context.record_event(EventRecord::normal("Pulled", wanted.subject, already_present));
            return Ok(image);
        }
        Provision::Copy(offer) => Some(offer),
        Provision::Pull => None,
    };
    // Read before the pull, so that credentials that arrive during it count as new.
    failures.set_credentials(usable_credentials(context, reference).await);
    let fetched = tokio::select! {
        biased;
        () = context.inbox.terminating() => return Err(context.block(CREATING, "", RETRY_INTERVAL)),
        fetched = fetch_with_reports(context, store, wanted, &sources, offer) => fetched,
    };
    let is_from_registry = offer.is_none();
    let image = match (fetched, sources.loaded_fallback()) {
        (Ok(image), _) => image,
        (Err(error), Some(loaded)) if is_from_registry => {
            let message = format!("{already_present}: using the loaded image, because the pull failed: {error}");
            context.record_event(EventRecord::normal("Pulled", wanted.subject, message));
            loaded.clone()
        }
        (Err(error), _) => {
            let is_rejected = is_from_registry && sources.present.is_some();
            let block = failures.record_for(wanted.policy_field, reference, &error, is_rejected, clock.monotonic());
            failures.set_failed_copy(sources.best_copy().map(|offer| offer.held.image.id.clone()));
            state.set_pull_failures(reference, Some(failures));
            context.record_event(EventRecord::warning("Failed", wanted.subject, block.message.clone()));
            return Err(block);
        }
    };
    state.set_pull_failures(reference, None);
    Ok(image)
}

/// Copies an offer, or else pulls the image, with events and with the progress in the pod's status.
pub(super) async fn fetch_with_reports(
    context: &Context,
    store: &dyn ImageStore,
    wanted: &Wanted<'_>,
    sources: &Sources,
    offer: Option<&Offer>,
) -> Result<Image, ImageError> {
    let name = wanted.name;
    let clock = &context.core.clock;
    context.record_event(EventRecord::normal("Pulling", wanted.subject, format!("Pulling image {name:?}")));
    let started = clock.monotonic();
    let progress = watch::Sender::new(PullProgress::default());
    let record = |now: PullProgress| _ = progress.send_replace(now);
    let mut fetching = Box::pin(async {
        match offer {
            Some(offer) => copy(context, store, &sources.reference, offer, &record).await,
            None => pull(context, store, sources, &record).await,
        }
    });
    let Fetched { image, source } = loop {
        tokio::select! {
            biased;
            fetched = &mut fetching => break fetched?,
            () = clock.sleep(PROGRESS_INTERVAL) => {}
        }
        let now = *progress.borrow();
        if now.total_bytes > 0 {
            let message = format!("{PULL_PROGRESS} {name:?}: {now}").into();
            context.inbox.push(Observation::Pulling { container: wanted.container.clone(), message });
        }
    };
    let seconds = clock.monotonic().saturating_sub(started).as_secs_f64();
    let size = image.size_bytes;
    let message = format!("Successfully pulled image {name:?}{source} in {seconds:.3}s. Image size: {size} bytes.");
    context.record_event(EventRecord::normal("Pulled", wanted.subject, message));
    Ok(image)
}

/// Pulls an image, with the layers of another node if one has it. If the pull fails, that node's image may stand in.
async fn pull(
    context: &Context,
    store: &dyn ImageStore,
    sources: &Sources,
    progress: &ProgressFn<'_>,
) -> Result<Fetched, ImageError> {
    let reference = &sources.reference;
    let mut source = String::new();
    if let Some(offer) = sources.layer_source() {
        let held = offer.copy(reference);
        let peer = Peer { context, image: &held.image.name, node: &offer.node, is_optional: true };
        let fetched = guarded(store.fetch_blobs(&held, &peer, progress)).await;
        match fetched {
            Ok(()) => source = format!(" with the layers of node {}", offer.node),
            Err(error) => {
                tracing::warn!(%error, node = %offer.node, %reference, "failed to fetch layers from another node")
            }
        }
    }
    let request = request(context, reference).await;
    let pulled = guarded(store.pull(&request, progress)).await;
    match (pulled, sources.best_copy()) {
        (Ok(image), _) => Ok(Fetched { image, source }),
        (Err(error), None) => Err(error),
        (Err(of_registry), Some(offer)) => {
            let copied = copy(context, store, reference, offer, progress).await;
            copied.map_err(|error| ImageError::Unavailable(format!("{error}; {of_registry}")))
        }
    }
}

async fn copy(
    context: &Context,
    store: &dyn ImageStore,
    reference: &ImageReference,
    offer: &Offer,
    progress: &ProgressFn<'_>,
) -> Result<Fetched, ImageError> {
    let node = &offer.node;
    let held = offer.copy(reference);
    let peer = Peer { context, image: &held.image.name, node, is_optional: false };
    let copied = guarded(store.add_copy(&held, &peer, progress)).await;
    match copied {
        Ok(image) => Ok(Fetched { image, source: format!(" from node {node}") }),
        Err(error) => Err(ImageError::Unavailable(format!("cannot copy it from node {node}: {error}"))),
    }
}

/// Returns the request with the accounts of the pod. An unusable Secret is only a warning, since
/// the image may be public.
async fn request(context: &Context, reference: &ImageReference) -> PullRequest {
    let mut request = PullRequest::new(reference.clone());
    request.is_confined = is_confined(context);
    for name in context.pod.spec.image_pull_secrets() {
        match credentials_in(context, &name, reference).await {
            Ok(credentials) => {
                for credential in credentials {
                    request.secrets.insert(credential.clone(), secret_name(&context.pod, &name));
                    request.credentials.push(credential);
                }
            }
            Err(reason) => {
                let message = format!("cannot use the image pull secret {name:?}, so the pull may fail: {reason}");
                context.record_event(EventRecord::warning("FailedToRetrieveImagePullSecret", "", message));
            }
        }
    }
    request
}

/// Returns the credentials for an image from all of the pod's pull secrets that can be read.
async fn usable_credentials(context: &Context, reference: &ImageReference) -> Vec<RegistryCredential> {
    let mut credentials = Vec::new();
    for name in context.pod.spec.image_pull_secrets() {
        credentials.extend(credentials_in(context, &name, reference).await.unwrap_or_default());
    }
    credentials
}

async fn credentials_in(
    context: &Context,
    secret: &str,
    reference: &ImageReference,
) -> Result<Vec<RegistryCredential>, String> {
    let key = Key::new(Kind::Secret, &context.pod.metadata.namespace, secret);
    let stored = context.core.client.get(&key).await.map_err(|error| error.to_string())?;
    let secret = stored.typed::<Secret>().ok_or("it is not a Secret")?;
    pull_credentials(secret, reference).map_err(|error| error.0)
}
