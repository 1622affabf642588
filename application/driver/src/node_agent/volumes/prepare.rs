//! The volumes of a pod.

use super::certificates::Certificates;
use super::credentials::provides_credentials;
use super::token_renewal::TokenRenewal;
use super::{PodCertificates, Storage, csi};
use crate::node_agent::core::{
    Context, DEPENDENCY_RETRY_INTERVAL, EventRecord, REJECTED_RETRY_INTERVAL, RETRY_INTERVAL, guarded, source_watches,
};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::pod::config::{
    NodeContext, Sources, TOKEN_VOLUME, container_volume_content, local_volume, nfs_volume, token_files, token_options,
    volume_content,
};
use steersman_application::pod::{Block, Observation};
use steersman_application::sandbox::{Budget, needed_volumes};
use steersman_domain::certificates::BundleProjection;
use steersman_domain::dynamic::builtin::CLUSTER_TRUST_BUNDLE;
use steersman_domain::ports::{Runtime, RuntimeError, VolumeContent};
use steersman_domain::{Key, Kind, PersistentVolumeClaim, Shared, Volume};

const REASON: &str = "ContainerCreating";

/// Prepares or updates the volumes that the pod uses, and watches the objects from which they are built. If they
/// hold tokens or certificates, the task stays until the first is due for renewal, or until a signer answers.
pub(crate) async fn prepare_volumes(
    context: Context,
    storage: &Storage,
    states: &PodCertificates,
    runtime: Arc<dyn Runtime>,
) {
    let mut pod = context.pod.clone();
    let mut needed = needed_volumes(&context.pod, runtime.handler());
    if runtime.accepts_image_volumes() {
        // The start of a container provides these.
        needed.retain(|volume| volume.image.get().is_none());
    }
    if needed.len() < pod.spec.volumes.len() {
        Arc::make_mut(&mut pod).spec.volumes = needed.into_iter().cloned().collect();
    }
    let is_token = |volume: &Shared<Volume>| volume.name == TOKEN_VOLUME;
    if pod.spec.volumes.iter().any(is_token) && provides_credentials(&context.core, &pod, &*runtime) {
        Arc::make_mut(&mut pod).spec.volumes.retain(|volume| !is_token(volume));
    }
    let context = Context { pod, ..context };
    let keys = context.pod.volume_references();
    for key in &keys {
        context.core.sources.subscribe(key.clone(), &context.inbox);
    }
    let authorities = storage.authorities.subscribe();
    let mut certificates = Certificates::gather(&context, storage, states).await;
    let outcome = try_volumes(&context, storage, &runtime, keys, certificates.as_deref_mut()).await;
    if let Err(block) = &outcome
        && !certificates.as_deref().is_some_and(Certificates::is_usual_wait)
    {
        context.record_event(EventRecord::warning("FailedMount", "", block.message.to_string()));
    }
    let renewal = outcome.as_ref().ok().copied().flatten();
    context.inbox.push(Observation::Volumes(outcome.map(drop)));
    let core = &context.core;
    match (renewal, &mut certificates) {
        (None, None) => return,
        (Some(renewal), None) => renewal.due(core, authorities).await,
        (None, Some(certificates)) => Box::pin(certificates.changed(core)).await,
        (Some(renewal), Some(certificates)) => tokio::select! {
            biased;
            () = renewal.due(core, authorities) => {}
            () = Box::pin(certificates.changed(core)) => {}
        },
    }
    context.inbox.push(Observation::SourcesChanged);
}

fn mount_failure(context: &Context, volume: &str, message: &str, wait: Duration) -> Block {
    context.block(REASON, format!("MountVolume.SetUp failed for volume \"{volume}\" : {message}"), wait)
}

/// Reads the objects of these keys, the volumes of the claims among them, and the trust bundles of the pod.
async fn read_sources(context: &Context, keys: Vec<Key>) -> Result<Sources, ApiError> {
    let core = &context.core;
    let pod = &context.pod;
    let mut sources = source_watches::fetch(&*core.client, keys).await?;
    if pod.claims().next().is_some() {
        for key in source_watches::fetch_volumes(&*core.client, &core.config.node_name, &mut sources).await? {
            core.sources.subscribe(key, &context.inbox);
        }
    }
    if BundleProjection::of_pod(pod).next().is_some() {
        // One watch for all bundles, since a pod may name hundreds.
        core.sources.subscribe(CLUSTER_TRUST_BUNDLE.key("", ""), &context.inbox);
        Box::pin(source_watches::fetch_trust_bundles(&*core.client, pod, &mut sources)).await?;
    }
    Ok(sources)
}

/// Reserves the `ReadWriteOncePod` claims. The scheduler has not checked them for a pod that was created with a node.
fn reserve_claims(context: &Context, sources: &Sources) -> Result<(), Block> {
    // The kubelet's words.
    const IN_USE: &str = "volume uses the ReadWriteOncePod access mode and is already in use by another pod";
    let meta = &context.pod.metadata;
    for (volume, name) in context.pod.claims() {
        let key = Key::new(Kind::PersistentVolumeClaim, &meta.namespace, &name);
        let claim = sources.objects.get(&key).and_then(|stored| stored.as_ref()?.typed::<PersistentVolumeClaim>());
        let is_exclusive = claim.is_some_and(|claim| claim.spec.access_modes.iter().any(|m| m == "ReadWriteOncePod"));
        if is_exclusive && !context.core.registry.reserve_claim(&meta.uid, &key) {
            return Err(mount_failure(context, &volume.name, IN_USE, RETRY_INTERVAL));
        }
    }
    Ok(())
}

/// Returns the renewal of the token that is due first.
async fn try_volumes(
    context: &Context,
    storage: &Storage,
    runtime: &Arc<dyn Runtime>,
    keys: Vec<Key>,
    mut certificates: Option<&mut Certificates>,
) -> Result<Option<TokenRenewal>, Block> {
    let core = &context.core;
    let pod = &context.pod;
    if let Some(certificates) = &certificates
        && let Some((volume, reason)) = certificates.missing()
    {
        return Err(mount_failure(context, volume, &reason, certificates.retry_interval()));
    }
    let sources = read_sources(context, keys).await.map_err(|error| context.unreachable(REASON, &error))?;
    reserve_claims(context, &sources)?;
    let root = storage.root();
    let allocatable = &core.config.allocatable();
    let content_of = if runtime.images().is_some() { container_volume_content } else { volume_content };
    let node_context = NodeContext { node: &core.config.node_name, root, allocatable };
    let mut renewals = Vec::new();
    // Each volume is built within the budget, and all of them together must fit too.
    let budget = Budget::for_files();
    for volume in &context.pod.spec.volumes {
        let failed = |message: String, wait| mount_failure(context, &volume.name, &message, wait);
        if let Some((source, options)) = nfs_volume(pod, volume, &sources, &node_context) {
            let mounted = guarded(runtime.mount_nfs(&pod.metadata.uid, &volume.name, &source, &options)).await;
            mounted.map_err(|error| failed(error.to_string(), DEPENDENCY_RETRY_INTERVAL))?;
            continue;
        }
        let of_driver = csi::content(context, storage.csi.as_ref(), volume, &sources).await;
        let mut content = match of_driver.map_err(|error| failed(error.to_string(), DEPENDENCY_RETRY_INTERVAL))? {
            Some(content) => content,
            None => {
                content_of(pod, volume, &sources, &node_context).map_err(|e| failed(e.0, DEPENDENCY_RETRY_INTERVAL))?
            }
        };
        let tokens = token_files(pod, volume).map_err(|e| failed(e.0, REJECTED_RETRY_INTERVAL))?;
        if let VolumeContent::Files { files, options, .. } = &mut content {
            *options = token_options(pod, tokens.iter().map(|file| file.path.clone()).collect());
            if let Some(certificates) = &mut certificates {
                let own = certificates.take_files(&volume.name);
                options.private_files.extend(own.iter().map(|(path, ..)| path.clone()));
                files.extend(own);
            }
        }
        for file in tokens {
            let token = core.client.request_token(&file.request).await.map_err(|error| match error {
                ApiError::Unavailable(_) | ApiError::Late(_) | ApiError::NotFound(_) => {
                    failed(format!("failed to fetch token: {error}"), RETRY_INTERVAL)
                }
                _ => failed(format!("failed to fetch token: {error}"), DEPENDENCY_RETRY_INTERVAL),
            })?;
            renewals.push(TokenRenewal::of(&token, file.request.lifetime, context.now()));
            if let VolumeContent::Files { files, .. } = &mut content {
                files.push((file.path, token.text.as_bytes().to_vec(), file.mode));
            }
        }
        if let VolumeContent::Files { files, .. } = &content {
            budget.take_volume(files).map_err(|error| failed(error.to_string(), REJECTED_RETRY_INTERVAL))?;
        }
        let ensured = match (local_volume(pod, volume, &sources, &node_context), &storage.claims) {
            (Some(volume), Some(directories)) => directories.ensure(volume).await,
            (Some(_), None) => Err(RuntimeError::Refused(format!(
                "node {} does not provide directories for claims",
                core.config.node_name
            ))),
            (None, Some(directories)) => match &volume.host_path {
                Some(host) => Box::pin(directories.ensure_not_restoring(pod, host.path.as_str().as_ref())).await,
                None => Ok(()),
            },
            (None, None) => Ok(()),
        };
        let prepared = match ensured {
            Ok(()) => guarded(runtime.prepare_volume(&pod.metadata.uid, &volume.name, &content)).await,
            Err(error) => Err(error),
        };
        prepared.map_err(|error| match error {
            RuntimeError::Refused(message) => failed(message, REJECTED_RETRY_INTERVAL),
            RuntimeError::CannotRun { message, .. } => failed(message, DEPENDENCY_RETRY_INTERVAL),
            RuntimeError::NotFound(_) | RuntimeError::Unavailable(_) => failed(error.to_string(), RETRY_INTERVAL),
        })?;
    }
    Ok(renewals.into_iter().min_by_key(|renewal| renewal.interval))
}
