//! The sandbox of a pod: created, removed, released.

use super::effects::EffectInput;
use crate::node_agent::core::{
    Context, Core, DEPENDENCY_RETRY_INTERVAL, EventRecord, REJECTED_RETRY_INTERVAL, RETRY_INTERVAL, guarded,
};
use crate::node_agent::network;
use crate::node_agent::pod_logs::main_container;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::pod::config::{containers_use_cluster_dns, dns_settings, host_name, uses_cluster_dns};
use steersman_application::pod::{Block, Observation};
use steersman_application::sandbox::{claims_devices, namespaces};
use steersman_domain::ports::{OWN_PREFIX, Runtime, RuntimeError, SandboxOptions, SandboxSpec};
use steersman_domain::{DNS_SERVICE, Key, Kind, Map, Node, Pod, PodPhase, RuntimeClass, Service, Str, Uid};

/// Creates the sandbox in the runtime of the pod's class. `lost` is the runtime that has lost the
/// last one.
pub(super) async fn run_sandbox(input: EffectInput, lost: Option<Arc<dyn Runtime>>) {
    let context = &input.context;
    let sandbox = try_sandbox(&input, lost).await;
    if let Some(block) = sandbox.as_ref().err().filter(|block| !block.is_rejection()) {
        context.record_event(EventRecord::warning("FailedCreatePodSandBox", "", block.message.to_string()));
    }
    let address = sandbox.as_ref().ok().map(|(_, address)| *address);
    // The origin precedes the first container, which may end and be deleted at once.
    if sandbox.is_ok() {
        input.features.pod_logs.record_origin(&context.pod).await;
    }
    input.state.link.reset().await;
    context.inbox.push(Observation::Sandbox(sandbox));
    // Overlaps with the preparation of volumes and images.
    if let Some(address) = address {
        let _repeated_by_the_start = input.state.link.attach(&*input.features.traffic, &context.pod, address).await;
    }
}

/// Reports that this node can never run the pod.
fn reject(context: &Context, reason: &'static str, message: String) -> Block {
    context.record_event(EventRecord::warning(reason, "", message.clone()));
    Block::rejection(reason, message)
}

/// Rejects a pod for Windows on another system, and the other way round.
fn check_system(context: &Context) -> Result<(), Block> {
    let config = &context.core.config;
    let system = config.labels.get("kubernetes.io/os").unwrap_or(&config.node_info.operating_system);
    let wanted = context.pod.spec.os_name();
    if wanted.is_empty() || (wanted == "windows") == (*system == "windows") {
        return Ok(());
    }
    let message = format!("spec.os.name is {wanted:?}, but node {} runs {system:?}", config.node_name);
    Err(reject(context, "PodOSNotSupported", message))
}

/// Holds back a new pod that claims devices. The scheduler gives it no node, but it may name one.
fn check_devices(context: &Context) -> Result<(), Block> {
    if !claims_devices(&context.pod) || context.pod.status.phase != PodPhase::Pending {
        return Ok(());
    }
    let message = format!("node {} cannot allocate the devices of resourceClaims", context.core.config.node_name);
    Err(context.block("ContainerCreating", message, REJECTED_RETRY_INTERVAL))
}

/// Returns the runtime of the pod's class.
async fn find_runtime(context: &Context) -> Result<&Arc<dyn Runtime>, Block> {
    let core = &context.core;
    let pod = &context.pod;
    let class = &pod.spec.runtime_class_name;
    let handler = if class.is_empty() {
        core.config.default_runtime.clone()
    } else {
        match core.client.get(&Key::cluster(Kind::RuntimeClass, class)).await {
            Ok(stored) => stored.typed::<RuntimeClass>().map_or_else(|| class.clone(), |c| c.handler.clone()),
            Err(ApiError::NotFound(_)) => class.clone(),
            Err(error) => return Err(context.unreachable("ContainerCreating", &error)),
        }
    };
    let is_alias = core.config.labels.contains_key(&Node::container_handler_label(&handler));
    let Some(runtime) = core.runtimes.get(if is_alias { "container" } else { handler.as_str() }) else {
        let offered: Vec<&str> = core.runtimes.keys().copied().collect();
        let message = format!(
            "node {} has no runtime handler {handler:?}: set spec.runtimeClassName to one of {}",
            core.config.node_name,
            offered.join(", ")
        );
        return Err(context.block("ContainerCreating", message, DEPENDENCY_RETRY_INTERVAL));
    };
    Ok(runtime)
}

async fn try_sandbox(input: &EffectInput, lost: Option<Arc<dyn Runtime>>) -> Result<(&'static str, Ipv4Addr), Block> {
    let EffectInput { context, features, .. } = input;
    let Context { core, pod, .. } = context;
    check_system(context)?;
    check_devices(context)?;
    if let Some(obstacle) = features.pressure.obstacle(pod) {
        return Err(context.block("ContainerCreating", obstacle, DEPENDENCY_RETRY_INTERVAL));
    }
    let runtime = find_runtime(context).await?;
    if runtime.handler() != "simulated" {
        network::check_policies(context, &*features.traffic, runtime.handler()).await?;
    }
    let hostname =
        host_name(pod).map_err(|message| context.block("ContainerCreating", message, REJECTED_RETRY_INTERVAL))?;
    let (options, uses_dns) = match runtime.images() {
        Some(_) => (namespaces(pod, &core.config.host_ips, &features.unsafe_sysctls), containers_use_cluster_dns(pod)),
        None => (Ok(SandboxOptions::default()), uses_cluster_dns(pod)),
    };
    let mut options = options.map_err(|error| reject(context, "SysctlForbidden", error.to_string()))?;
    if runtime.handler() == "container" && runtime.images().is_some() && options.host_network.is_none() {
        network::set_options(context, &*features.traffic, &mut options).await?;
    }
    let dns = if uses_dns { cluster_dns(context).await? } else { None };
    let mut spec = SandboxSpec::new(pod.metadata.uid.clone(), &pod.metadata.namespace, &pod.metadata.name);
    spec.hostname = hostname;
    // Validation has rejected invalid group ids.
    spec.fs_group = pod.spec.security_context.as_ref().and_then(|c| c.fs_group).and_then(|id| u32::try_from(id).ok());
    spec.service_account = pod.spec.service_account_name.clone();
    spec.labels = pod.metadata.labels.clone();
    spec.annotations = steersman_annotations(pod);
    spec.main_container = main_container(pod);
    spec.lookup = dns_settings(pod, dns.as_deref());
    spec.options = options;
    let created = async {
        match lost {
            Some(lost) if lost.handler() == runtime.handler() => guarded(lost.reset_sandbox(&spec.uid)).await?,
            Some(lost) => guarded(lost.remove_sandbox(&spec.uid)).await?,
            None => {}
        }
        guarded(runtime.run_sandbox(&spec)).await
    };
    match created.await {
        Ok(ip) => Ok((runtime.handler(), ip)),
        Err(RuntimeError::Refused(message)) => {
            Err(context.block("CreateContainerConfigError", message, REJECTED_RETRY_INTERVAL))
        }
        Err(error @ (RuntimeError::CannotRun { .. } | RuntimeError::NotFound(_) | RuntimeError::Unavailable(_))) => {
            Err(context.block("ContainerCreating", error.to_string(), RETRY_INTERVAL))
        }
    }
}

/// Returns the address of the cluster DNS; `None` if the cluster has no service proxy.
async fn cluster_dns(context: &Context) -> Result<Option<Str>, Block> {
    let (namespace, name) = DNS_SERVICE;
    match context.core.client.get(&Key::new(Kind::Service, namespace, name)).await {
        Ok(stored) => {
            let service = stored.typed::<Service>().filter(|s| !s.is_headless());
            Ok(service.map(|s| s.spec.cluster_ip.clone()).filter(|ip| !ip.is_empty()))
        }
        Err(ApiError::NotFound(_)) => Ok(None),
        Err(error) => Err(context.unreachable("ContainerCreating", &error)),
    }
}

fn steersman_annotations(pod: &Pod) -> Map<Str> {
    let matching = pod.metadata.annotations.iter().filter(|(key, _)| key.starts_with(OWN_PREFIX));
    matching.map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// Removes the sandbox with all its containers. If the pod `returns` with the next agent, its volumes are retained.
pub(super) async fn remove_sandbox(input: EffectInput, runtime: Arc<dyn Runtime>, returns: bool) {
    let context = &input.context;
    let uid = &context.pod.metadata.uid;
    let disk = &input.features.pressure.disks;
    let mut outcome = guarded(if returns { runtime.suspend_sandbox(uid) } else { runtime.remove_sandbox(uid) }).await;
    // Mere files on a failed disk must not keep the replacement of the pod waiting.
    if outcome.is_err() && disk.failure().is_some() && have_containers_ended(&*runtime, uid).await {
        if !returns {
            disk.remove_later(runtime, uid.clone());
        }
        outcome = Ok(());
    }
    if let Err(error) = &outcome {
        context.record_event(EventRecord::warning("FailedKillPod", "", format!("error killing pod: {error}")));
    }
    context.inbox.push(Observation::Removed(outcome.map_err(|e| e.to_string())));
}

/// Removes the retained files of a deleted pod. After a failure, the next agent tries again.
pub(crate) async fn discard_kept_files(core: &Core, pod: &Uid) {
    for runtime in core.runtimes.values() {
        if let Err(error) = guarded(runtime.discard_kept_files(pod)).await {
            tracing::warn!(%pod, %error, "failed to remove a deleted pod's files");
        }
    }
}

async fn have_containers_ended(runtime: &dyn Runtime, pod: &Uid) -> bool {
    let Ok(sandboxes) = guarded(runtime.sandboxes()).await else { return false };
    let mut containers = sandboxes.iter().filter(|it| it.spec.uid == *pod).flat_map(|it| &it.containers);
    containers.all(|container| container.exit.is_some())
}

/// Releases the address and volumes of a terminated pod, after all proxies have removed it.
pub(super) async fn release_sandbox(input: EffectInput, runtime: Arc<dyn Runtime>) {
    let context = &input.context;
    let uid = &context.pod.metadata.uid;
    input.features.traffic.drain(uid, Duration::ZERO).await;
    let outcome = guarded(runtime.release_sandbox(uid)).await.map_err(|e| e.to_string());
    context.inbox.push(Observation::Released(outcome));
}
