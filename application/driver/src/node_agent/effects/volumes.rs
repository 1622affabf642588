//! The volumes of a pod.

use crate::node_agent::context::{Context, DEPENDENCY_RETRY_INTERVAL, REJECTED_RETRY_INTERVAL, RETRY_INTERVAL};
use crate::node_agent::events::EventRecord;
use crate::node_agent::source_watches;
use std::sync::Arc;
use steersman_application::pod::config::{NodeContext, local_volume, volume_content};
use steersman_application::pod::{Block, Observation};
use steersman_domain::Key;
use steersman_domain::ports::{Runtime, RuntimeError};

/// Prepares or updates all volumes, and watches the objects from which they are built.
pub(in crate::node_agent) async fn prepare_volumes(context: Context, runtime: Arc<dyn Runtime>) {
    let keys = context.pod.volume_references();
    for key in &keys {
        context.shared.sources.subscribe(key.clone(), &context.inbox);
    }
    let outcome = try_volumes(&context, &runtime, keys).await;
    if let Err(block) = &outcome {
        context.record_event(EventRecord::warning("FailedMount", "", block.message.to_string()));
    }
    context.inbox.push(Observation::Volumes(outcome));
}

async fn try_volumes(context: &Context, runtime: &Arc<dyn Runtime>, keys: Vec<Key>) -> Result<(), Block> {
    const REASON: &str = "ContainerCreating";
    let (shared, pod) = (&context.shared, &context.pod);
    let sources = source_watches::fetch(&*shared.client, keys).await;
    let mut sources = sources.map_err(|error| context.unreachable(REASON, &error))?;
    if pod.claims().next().is_some() {
        let node = &shared.config.node_name;
        let volumes = source_watches::fetch_volumes(&*shared.client, node, &mut sources).await;
        for key in volumes.map_err(|error| context.unreachable(REASON, &error))? {
            shared.sources.subscribe(key, &context.inbox);
        }
    }
    let root = shared.directories.as_ref().map(|directories| directories.root());
    let node_context = NodeContext { node: &shared.config.node_name, root, allocatable: &shared.config.allocatable() };
    for volume in &context.pod.spec.volumes {
        let failed = |message: String, wait| {
            context.block(REASON, format!("MountVolume.SetUp failed for volume \"{}\" : {message}", volume.name), wait)
        };
        let content =
            volume_content(pod, volume, &sources, &node_context).map_err(|e| failed(e.0, DEPENDENCY_RETRY_INTERVAL))?;
        let ensured = match (local_volume(pod, volume, &sources, &node_context), &shared.directories) {
            (Some(volume), Some(directories)) => directories.ensure(volume).await,
            (Some(_), None) => Err(RuntimeError::Refused(format!(
                "node {} does not provide directories for claims",
                shared.config.node_name
            ))),
            (None, _) => Ok(()),
        };
        let prepared = match ensured {
            Ok(()) => runtime.prepare_volume(&pod.metadata.uid, &volume.name, &content).await,
            Err(error) => Err(error),
        };
        prepared.map_err(|error| match error {
            RuntimeError::Refused(message) => failed(message, REJECTED_RETRY_INTERVAL),
            RuntimeError::CannotRun { message, .. } => failed(message, DEPENDENCY_RETRY_INTERVAL),
            RuntimeError::NotFound(_) | RuntimeError::Unavailable(_) => failed(error.to_string(), RETRY_INTERVAL),
        })?;
    }
    Ok(())
}
