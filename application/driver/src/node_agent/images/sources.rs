//! Finds the sources of an image. One that was sent to the namespace of the pod comes before any other of its name.

use super::peers;
use crate::node_agent::core::Context;
use crate::supervision::catch_async;
use steersman_application::image_sharing::{Search, Sources, Start, secret_names};
use steersman_application::pod::PullFailures;
use steersman_domain::container_network::NO_HOST_LOOPBACK;
use steersman_domain::ports::{Image, ImageError, ImageOrigin, ImageStore};
use steersman_domain::sent_images::stored_name;
use steersman_domain::{ImageReference, PullPolicy, Str};

/// An image that a container waits for: its own, or that of a volume.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) container: &'a Str,
    /// The container that events name. Empty for a volume, whose events are about the whole pod.
    pub(super) subject: &'a str,
    /// The name as it stands in the pod.
    pub(super) name: &'a str,
    pub(super) reference: &'a ImageReference,
    pub(super) policy: PullPolicy,
    pub(super) policy_field: &'static str,
    pub(super) start: Start,
}

impl Wanted<'_> {
    pub(super) fn already_present(&self) -> String {
        format!("Container image {:?} already present on machine", self.name)
    }
}

/// Looks for an image on the node, and on the others. The result is for the image of the pod's namespace, if that has one.
pub(super) async fn find(
    context: &Context,
    store: &dyn ImageStore,
    wanted: &Wanted<'_>,
    failures: &PullFailures,
) -> Result<Sources, ImageError> {
    let mut sources = sources_on_node(context, store, wanted.reference, wanted.policy).await?;
    let sent = sent_on_node(context, store, wanted).await?;
    if sent.as_ref().is_some_and(|sent| sent.present.is_some()) {
        return Ok(with_trusted_offers(context, sent, wanted.start).await.unwrap_or(sources));
    }
    let Some(search) = sources.search(wanted.start, failures, context.core.clock.monotonic()) else {
        return Ok(sources);
    };
    let (offers, sent) = tokio::join!(biased; peers::offers(context, wanted.reference, search), with_trusted_offers(context, sent, wanted.start));
    sources.offers = offers;
    Ok(sent.unwrap_or(sources))
}

/// Returns the sources of an image without any offers.
async fn sources_on_node(
    context: &Context,
    store: &dyn ImageStore,
    reference: &ImageReference,
    policy: PullPolicy,
) -> Result<Sources, ImageError> {
    let (present, origin) = find_usable(context, store, reference).await?.unzip();
    Ok(Sources {
        reference: reference.clone(),
        policy,
        is_confined: is_confined(context),
        present,
        origin: origin.unwrap_or_default(),
        offers: Vec::new(),
    })
}

/// Returns the node's image, unless it was pulled with a Secret and the registry has not accepted any of the pod's
/// Secrets for it. Such an image counts as missing, so the pod's pull checks its credentials. This also applies to
/// restarts, because a pod's image can be changed.
pub(super) async fn find_usable(
    context: &Context,
    store: &dyn ImageStore,
    reference: &ImageReference,
) -> Result<Option<(Image, ImageOrigin)>, ImageError> {
    let Some(image) = guarded(store.find(reference)).await? else { return Ok(None) };
    let origin = guarded(store.describe(reference)).await?.map(|held| held.origin).unwrap_or_default();
    Ok(origin.admits(&secret_names(&context.pod)).then_some((image, origin)))
}

/// Returns what the node has of the namespace's image, unless no sent image can serve the container.
async fn sent_on_node(
    context: &Context,
    store: &dyn ImageStore,
    wanted: &Wanted<'_>,
) -> Result<Option<Sources>, ImageError> {
    match stored_name(&context.pod.metadata.namespace, wanted.reference) {
        Some(name) if wanted.policy.accepts_loaded(wanted.reference) => {
            sources_on_node(context, store, &name, PullPolicy::IfNotPresent).await.map(Some)
        }
        Some(_) | None => Ok(None),
    }
}

/// Adds the offers from trusted nodes. Returns `None` if the namespace has no such image.
async fn with_trusted_offers(context: &Context, sources: Option<Sources>, start: Start) -> Option<Sources> {
    let mut sources = sources?;
    // Even a trusted node asks before starting a new pod, since it may have been down when the image was sent again.
    if sources.present.is_none() || start != Start::Restart {
        sources.offers = peers::offers(context, &sources.reference, Search::Trusted).await;
        sources.offers.retain(|offer| offer.is_trusted);
    }
    (sources.present.is_some() || sources.best_copy().is_some()).then_some(sources)
}

pub(super) fn is_confined(context: &Context) -> bool {
    context.pod.metadata.annotations.contains_key(NO_HOST_LOOPBACK)
}

/// Runs a call of an image store, and returns its panic as an error.
pub(super) async fn guarded<T>(call: impl Future<Output = Result<T, ImageError>> + Unpin) -> Result<T, ImageError> {
    catch_async(call).await.unwrap_or_else(|panic| {
        tracing::error!(%panic, "an image store panicked");
        Err(ImageError::Unavailable(format!("the image store panicked: {panic}")))
    })
}
