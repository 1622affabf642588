//! Starts containers.

use super::effects::{ContainerTarget, EffectInput};
use crate::node_agent::core::{
    Context, DEPENDENCY_RETRY_INTERVAL, EventRecord, REJECTED_RETRY_INTERVAL, RETRY_INTERVAL, guarded, source_watches,
};
use crate::node_agent::health::{HookTarget, run_hook};
use crate::node_agent::images::{self, Images};
use crate::node_agent::volumes::{CredentialsReady, provides_credentials};
use std::path::Path;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::pod::config::{
    CREDENTIALS_PATH, ConfigError, EnvInput, Sources, TOKEN_VOLUME, ValueKind, container_spec, credential_mount,
    environment_for, host_seen_from, restrictions, set_image,
};
use steersman_application::pod::{Block, Observation, StartFailure, grace};
use steersman_application::sandbox::pod_limits;
use steersman_domain::Key;
use steersman_domain::ports::{CREDENTIALS_VOLUME, ContainerSpec, Runtime, RuntimeError};

/// Timeout of postStart hooks. The API defines none, and a hook that hangs must not block its
/// container.
const POST_START_TIMEOUT: Duration = Duration::from_secs(300);

/// Starts a container and runs its postStart hook.
pub(super) async fn start(input: EffectInput, start: ContainerTarget, credentials: Option<CredentialsReady>) {
    let EffectInput { context, features, state } = &input;
    let ContainerTarget { runtime, container, attempt, .. } = &start;
    let failed = |failure| Observation::StartFailed { container: container.name.clone(), attempt: *attempt, failure };
    let is_restart = *attempt > 0;
    let was_fenced = is_restart && features.fence.fatal_silence(&context.pod).is_some();
    let images = match runtime.images() {
        Some(store) => match images::provide(context, &state.images, &*store, container, is_restart).await {
            Ok(images) => Some(images),
            Err(block) => return context.inbox.push(failed(StartFailure::Blocked(block))),
        },
        None => None,
    };
    let has_credentials = match credentials {
        Some(mut ready) => ready.wait_for(|ready| *ready).await.is_ok(),
        None => false,
    };
    let core = &context.core;
    features.fence.wait_until_admitted(&context.pod, &core.registry, &*core.client, &**runtime, is_restart).await;
    // At the time of the stop, no server would have received the event.
    if was_fenced {
        let message = format!("Container {} was stopped because its node could not reach any server", container.name);
        context.record_event(EventRecord::warning("Fenced", &container.name, message));
    }
    let mut spec = match prepare(&input, &start, images).await {
        Ok(prepared) => prepared,
        Err(block) => {
            context.record_event(EventRecord::warning("Failed", &container.name, format!("Error: {}", block.message)));
            return context.inbox.push(failed(StartFailure::Blocked(block)));
        }
    };
    if provides_credentials(&context.core, &context.pod, &**runtime) {
        replace_token_mounts(&mut spec, has_credentials);
    }
    if has_credentials {
        spec.mounts.extend(credential_mount(&spec.mounts));
    }
    if let Err(error) = state.link.attach(&*features.traffic, &context.pod, start.ip).await {
        let message = format!("failed to connect the pod to the router: {error}");
        context.record_event(EventRecord::warning("FailedCreatePodSandBox", "", message.clone()));
        context.core.clock.sleep(RETRY_INTERVAL).await;
        return context.inbox.push(Observation::SandboxLost { message });
    }
    let permit = core.pauses.permit_start(&context.pod).await;
    let started = guarded(runtime.start_container(&spec)).await;
    drop(permit);
    let record = match started {
        Ok(record) => record,
        Err(error @ RuntimeError::NotFound(_)) => {
            return context.inbox.push(Observation::SandboxLost { message: error.to_string() });
        }
        Err(error) => {
            context.record_event(EventRecord::warning("Failed", &container.name, format!("Error: {error}")));
            return context.inbox.push(failed(start_failure(context, error)));
        }
    };
    let name = &container.name;
    context.record_event(EventRecord::normal("Created", name, format!("Created container: {name}")));
    context.record_event(EventRecord::normal("Started", name, format!("Started container {name}")));
    let hook = container.lifecycle.as_ref().and_then(|l| l.post_start.as_ref());
    context.inbox.push(Observation::Started { record, image: container.image.clone(), hook: hook.is_some() });
    let Some(hook) = hook else { return };
    let uid = &context.pod.metadata.uid;
    let target = HookTarget { pod: uid, ip: start.ip, container };
    match run_hook(hook, &target, &**runtime, &*context.core.clock, POST_START_TIMEOUT).await {
        Ok(()) => context.inbox.push(Observation::HookDone { container: name.clone(), attempt: *attempt }),
        Err(error) => {
            context.record_event(EventRecord::warning(
                "FailedPostStartHook",
                name,
                format!("PostStartHook failed: {error}"),
            ));
            context.record_event(EventRecord::normal("Killing", name, "FailedPostStartHook"));
            // The exit arrives as an event, and the restart policy applies.
            if let Err(error) = guarded(runtime.stop_container(uid, name, grace(&context.pod))).await {
                tracing::warn!(pod = %context.pod.metadata.name, container = %name, %error, "failed to stop a container");
            }
        }
    }
}

/// Points the mounts of the token's volume at the credentials that the node provides.
fn replace_token_mounts(spec: &mut ContainerSpec, has_credentials: bool) {
    spec.mounts
        .retain(|mount| mount.volume != TOKEN_VOLUME || has_credentials && mount.path != Path::new(CREDENTIALS_PATH));
    let elsewhere = spec.mounts.iter_mut().filter(|mount| mount.volume == TOKEN_VOLUME);
    elsewhere.for_each(|mount| mount.volume = CREDENTIALS_VOLUME.into());
}

fn start_failure(context: &Context, error: RuntimeError) -> StartFailure {
    match error {
        RuntimeError::CannotRun { reason, message, exit_code } => {
            StartFailure::CannotRun { reason, message, exit_code }
        }
        RuntimeError::Refused(message) => {
            StartFailure::Blocked(context.block("CreateContainerConfigError", message, REJECTED_RETRY_INTERVAL))
        }
        RuntimeError::NotFound(_) | RuntimeError::Unavailable(_) => {
            StartFailure::Blocked(context.block("CreateContainerError", error.to_string(), RETRY_INTERVAL))
        }
    }
}

/// Reads everything that the environment of a container needs: the objects of these keys, and the Services of its
/// namespace if their variables can have an effect.
async fn read_sources(context: &Context, start: &ContainerTarget, keys: Vec<Key>) -> Result<Sources, ApiError> {
    let client = &*context.core.client;
    let mut sources = source_watches::fetch(client, keys).await?;
    let expands_paths = start.container.volume_mounts.iter().any(|mount| !mount.sub_path_expr.as_str().is_empty());
    if context.pod.spec.enable_service_links != Some(false) && (start.runtime.reads_variables() || expands_paths) {
        sources.services = source_watches::services(client, &context.pod.metadata.namespace).await?;
    }
    Ok(sources)
}

fn value_kind(runtime: &dyn Runtime) -> ValueKind {
    if runtime.accepts_binary_variables() {
        ValueKind::CString
    } else if runtime.reads_variables() {
        ValueKind::Text
    } else {
        ValueKind::Unread
    }
}

/// Builds the container specification with all references resolved.
async fn prepare(input: &EffectInput, start: &ContainerTarget, images: Option<Images>) -> Result<ContainerSpec, Block> {
    const REASON: &str = "CreateContainerConfigError";
    let context = &input.context;
    let last_sources = || input.state.last_sources.lock();
    let core = &context.core;
    let pod = &context.pod;
    let container = &*start.container;
    let keys = container.env_references(&pod.metadata.namespace);
    let sources = match read_sources(context, start, keys.clone()).await {
        Ok(sources) => {
            last_sources().insert(container.name.clone(), sources.clone());
            sources
        }
        // A container that ran before may restart with its last configuration: a partitioned node
        // keeps its pods running.
        Err(error @ (ApiError::Unavailable(_) | ApiError::Late(_))) => {
            last_sources().get(&container.name).cloned().ok_or_else(|| context.unreachable(REASON, &error))?
        }
        Err(error) => return Err(context.unreachable(REASON, &error)),
    };
    let allocatable = core.config.allocatable();
    let has_image = images.is_some();
    let api_server = core.config.api_server.as_ref().map(|(host, port)| (host_seen_from(pod, has_image, host), *port));
    let env_input = EnvInput {
        has_image,
        pod,
        container,
        pod_ip: start.ip,
        host_ips: &core.config.host_ips,
        api_server: api_server.as_ref().map(|(host, port)| (host.as_str(), *port)),
        allocatable: &allocatable,
        sources: &sources,
    };
    let wait_for_sources = |error: ConfigError| {
        // Missing objects may be created at any time.
        for key in &keys {
            core.sources.subscribe(key.clone(), &context.inbox);
        }
        context.block(REASON, error.0, DEPENDENCY_RETRY_INTERVAL)
    };
    let mut binary_variables = Vec::new();
    let environment =
        environment_for(env_input, value_kind(&*start.runtime), &mut binary_variables).map_err(wait_for_sources)?;
    for skipped in &environment.skipped {
        context.record_event(EventRecord::warning("InvalidEnvironmentVariableNames", &container.name, skipped.clone()));
    }
    let restrictions = restrictions(pod, container, start.runtime.handler())
        .map_err(|error| context.block(REASON, error.0, REJECTED_RETRY_INTERVAL))?;
    let config = &core.config;
    let mut spec = container_spec(pod, container, start.attempt, environment, config.pids_limit, &config.capacity)
        .map_err(wait_for_sources)?;
    spec.restrictions = restrictions;
    spec.binary_variables = binary_variables;
    // Another container may have been resized while this one waited for its image.
    let allocated = core.registry.view(&pod.metadata.uid).map(|view| view.pod);
    spec.pod_limits = Some(pod_limits(allocated.as_ref().unwrap_or(pod)));
    if let Some(images) = images {
        spec.image_volumes = images.volumes;
        set_image(&mut spec, pod, container, images.root);
    }
    Ok(spec)
}
