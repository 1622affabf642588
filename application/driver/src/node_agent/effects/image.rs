//! Provides the images of a container: its own, and those of its volumes.

use crate::node_agent::context::{Context, RETRY_INTERVAL};
use crate::node_agent::events::EventRecord;
use crate::supervision::catch_async;
use std::time::Duration;
use steersman_application::pod::config::pull_credentials;
use steersman_application::pod::{
    Block, ImageStep, Observation, PULL_PROGRESS, image_reference, image_step, volume_image_reference,
};
use steersman_domain::container_network::NO_HOST_LOOPBACK;
use steersman_domain::ports::{Image, ImageError, ImageStore, PullProgress, PullRequest};
use steersman_domain::{Container, ImageReference, Key, Kind, PullPolicy, Secret, Str};
use tokio::sync::watch;

const CREATING: &str = "ContainerCreating";
/// Interval between reports of a pull's progress. Each is a write of the pod's status.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The images that a container needs.
pub(super) struct Images {
    pub(super) root: Image,
    /// By the names of the volumes.
    pub(super) volumes: Vec<(Str, Image)>,
}

/// An image that a container waits for: its own, or that of a volume.
struct Wanted<'a> {
    container: &'a Str,
    /// The container that events name. Empty for a volume, whose events are about the whole pod.
    subject: &'a str,
    /// The name as it stands in the pod.
    name: &'a str,
    reference: &'a ImageReference,
    policy: PullPolicy,
    policy_field: &'static str,
}

/// Returns the images of a container and of its volumes, and pulls those whose policy says so. The volumes come
/// first, as in the kubelet.
pub(super) async fn provide(context: &Context, store: &dyn ImageStore, container: &Container) -> Result<Images, Block> {
    let reference = image_reference(container)?;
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
        };
        volumes.push((volume.clone(), find_or_pull(context, store, &wanted).await?));
    }
    let wanted = Wanted {
        container: &container.name,
        subject: &container.name,
        name: &container.image,
        reference: &reference,
        policy: container.pull_policy(&reference),
        policy_field: "imagePullPolicy",
    };
    let root = find_or_pull(context, store, &wanted).await?;
    let id = format!("{}@{}", reference.location(), root.digest).into();
    context.inbox.push(Observation::ImageReady { container: container.name.clone(), id });
    Ok(Images { root, volumes })
}

async fn find_or_pull(context: &Context, store: &dyn ImageStore, wanted: &Wanted<'_>) -> Result<Image, Block> {
    let reference = wanted.reference;
    let clock = &context.shared.clock;
    let present = guarded(store.find(reference)).await;
    let present = present.map_err(|error| context.block("ImageInspectError", error.to_string(), RETRY_INTERVAL))?;
    let is_present = present.is_some();
    let mut failures = context.inbox.pull_failures(reference);
    match image_step(reference, wanted.policy, present, &failures, clock.monotonic()) {
        ImageStep::Wait(block) => Err(block),
        ImageStep::Use(image) => {
            let message = format!("Container image {:?} already present on machine", wanted.name);
            context.record_event(EventRecord::normal("Pulled", wanted.subject, message));
            Ok(image)
        }
        ImageStep::Pull => {
            let pulled = tokio::select! {
                biased;
                () = context.inbox.terminating() => return Err(context.block(CREATING, "", RETRY_INTERVAL)),
                pulled = pull(context, store, wanted) => pulled,
            };
            let now = clock.monotonic();
            let pulled =
                pulled.map_err(|error| failures.record_for(wanted.policy_field, reference, &error, is_present, now));
            context.inbox.set_pull_failures(reference, pulled.is_err().then_some(failures));
            pulled.inspect_err(|block| {
                context.record_event(EventRecord::warning("Failed", wanted.subject, block.message.clone()))
            })
        }
    }
}

async fn pull(context: &Context, store: &dyn ImageStore, wanted: &Wanted<'_>) -> Result<Image, ImageError> {
    let image = wanted.name;
    let clock = &context.shared.clock;
    context.record_event(EventRecord::normal("Pulling", wanted.subject, format!("Pulling image {image:?}")));
    let request = request(context, wanted.reference).await;
    let started = clock.monotonic();
    let progress = watch::Sender::new(PullProgress::default());
    let record = |now| _ = progress.send_replace(now);
    let mut pulling = std::pin::pin!(guarded(store.pull(&request, &record)));
    let pulled = loop {
        tokio::select! {
            biased;
            pulled = &mut pulling => break pulled?,
            () = clock.sleep(PROGRESS_INTERVAL) => {}
        }
        let now = *progress.borrow();
        if now.total_bytes > 0 {
            let message = format!("{PULL_PROGRESS} {image:?}: {now}").into();
            context.inbox.push(Observation::Pulling { container: wanted.container.clone(), message });
        }
    };
    let seconds = clock.monotonic().saturating_sub(started).as_secs_f64();
    let size = pulled.size_bytes;
    let message = format!("Successfully pulled image {image:?} in {seconds:.3}s. Image size: {size} bytes.");
    context.record_event(EventRecord::normal("Pulled", wanted.subject, message));
    Ok(pulled)
}

/// Runs a call of an image store, and returns its panic as an error.
async fn guarded<T>(call: impl Future<Output = Result<T, ImageError>> + Unpin) -> Result<T, ImageError> {
    catch_async(call).await.unwrap_or_else(|panic| {
        tracing::error!(%panic, "an image store panicked");
        Err(ImageError::Unavailable(format!("the image store panicked: {panic}")))
    })
}

/// Returns the request with the accounts of the pod. An unusable Secret is only a warning, since
/// the image may be public.
async fn request(context: &Context, reference: &ImageReference) -> PullRequest {
    let mut request = PullRequest::new(reference.clone());
    request.is_confined = context.pod.metadata.annotations.contains_key(NO_HOST_LOOPBACK);
    for name in context.pod.spec.image_pull_secrets() {
        let stored = context.shared.client.get(&Key::new(Kind::Secret, &context.pod.metadata.namespace, &name)).await;
        let found = stored.map_err(|error| error.to_string()).and_then(|stored| {
            let secret = stored.typed::<Secret>().ok_or("it is not a Secret")?;
            pull_credentials(secret, reference).map_err(|error| error.0)
        });
        match found {
            Ok(credentials) => request.credentials.extend(credentials),
            Err(reason) => {
                let message = format!("cannot use the image pull secret {name:?}, so the pull may fail: {reason}");
                context.record_event(EventRecord::warning("FailedToRetrieveImagePullSecret", "", message));
            }
        }
    }
    request
}
