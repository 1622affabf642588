//! The sandbox of a pod: created, removed, released.

use crate::node_agent::context::{Context, DEPENDENCY_RETRY_INTERVAL, REJECTED_RETRY_INTERVAL, RETRY_INTERVAL};
use crate::node_agent::events::EventRecord;
use crate::node_agent::guarded::guarded;
use crate::node_agent::shared::Shared;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Selection};
use steersman_application::network::policy::{Policies, missing_router};
use steersman_application::pod::config::{containers_use_cluster_dns, dns_settings, host_name, uses_cluster_dns};
use steersman_application::pod::{Block, Observation};
use steersman_application::sandbox::{claims_devices, namespaces};
use steersman_domain::container_network::NO_HOST_LOOPBACK;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::ports::{OWN_PREFIX, Runtime, RuntimeError, SandboxOptions, SandboxSpec};
use steersman_domain::{DNS_SERVICE, Key, Kind, Map, Node, Pod, PodPhase, RuntimeClass, Service, Str, Uid};

/// Creates the sandbox in the runtime of the pod's class. `lost` is the runtime that has lost the
/// last one.
pub(in crate::node_agent) async fn run_sandbox(context: Context, lost: Option<Arc<dyn Runtime>>) {
    let sandbox = try_sandbox(&context, lost).await;
    if let Some(block) = sandbox.as_ref().err().filter(|block| !block.is_rejection()) {
        context.record_event(EventRecord::warning("FailedCreatePodSandBox", "", block.message.to_string()));
    }
    let address = sandbox.as_ref().ok().map(|(_, address)| *address);
    *context.inbox.is_attached.lock().await = false;
    context.inbox.push(Observation::Sandbox(sandbox));
    // Overlaps with the preparation of volumes and images.
    if let Some(address) = address {
        let _repeated_by_the_start = attach(&context, address).await;
    }
}

/// Connects the sandbox to the router, once.
pub(super) async fn attach(context: &Context, address: Ipv4Addr) -> std::io::Result<()> {
    let traffic = &context.shared.traffic;
    let mut is_attached = context.inbox.is_attached.lock().await;
    if !*is_attached && traffic.is_routed() && traffic.cluster_cidr().contains(address) {
        traffic.attach(&context.pod, address).await?;
    }
    *is_attached = true;
    Ok(())
}

/// Reports that this node can never run the pod.
fn reject(context: &Context, reason: &'static str, message: String) -> Block {
    context.record_event(EventRecord::warning(reason, "", message.clone()));
    Block::rejection(reason, message)
}

/// Rejects a pod for Windows on another system, and the other way round.
fn check_system(context: &Context) -> Result<(), Block> {
    let config = &context.shared.config;
    let system = config.labels.get("kubernetes.io/os").unwrap_or(&config.node_info.operating_system);
    let wanted = context.pod.spec.os_name();
    if wanted.is_empty() || (wanted == "windows") == (*system == "windows") {
        return Ok(());
    }
    let message = format!("spec.os.name is {wanted:?}, but node {} has the system {system:?}", config.node_name);
    Err(reject(context, "PodOSNotSupported", message))
}

/// Holds back a new pod that claims devices. The scheduler gives it no node, but it may name one.
fn check_devices(context: &Context) -> Result<(), Block> {
    if !claims_devices(&context.pod) || context.pod.status.phase != PodPhase::Pending {
        return Ok(());
    }
    let message = format!("node {} cannot allocate the devices of resourceClaims", context.shared.config.node_name);
    Err(context.block("ContainerCreating", message, REJECTED_RETRY_INTERVAL))
}

/// Returns the runtime of the pod's class.
async fn find_runtime(context: &Context) -> Result<&Arc<dyn Runtime>, Block> {
    let shared = &context.shared;
    let pod = &context.pod;
    if let Some(failure) = shared.disk_state.failure() {
        let message = format!("node {} is not ready, since {failure}", shared.config.node_name);
        return Err(context.block("ContainerCreating", message, DEPENDENCY_RETRY_INTERVAL));
    }
    // A kubelet fails such a pod. Its controller would then replace it at once, again and again.
    let obstacle = shared.pressure.borrow().obstacle(pod).filter(|_| pod.status.phase == PodPhase::Pending);
    if let Some(condition) = obstacle {
        let message = format!("node {} has {condition}: the pod starts when that ends", shared.config.node_name);
        return Err(context.block("ContainerCreating", message, DEPENDENCY_RETRY_INTERVAL));
    }
    let class = &pod.spec.runtime_class_name;
    let handler = if class.is_empty() {
        shared.config.default_runtime.clone()
    } else {
        match shared.client.get(&Key::cluster(Kind::RuntimeClass, class)).await {
            Ok(stored) => stored.typed::<RuntimeClass>().map_or_else(|| class.clone(), |c| c.handler.clone()),
            Err(ApiError::NotFound(_)) => class.clone(),
            Err(error) => return Err(context.unreachable("ContainerCreating", &error)),
        }
    };
    let is_alias = shared.config.labels.contains_key(&Node::container_handler_label(&handler));
    let Some(runtime) = shared.runtimes.get(if is_alias { "container" } else { handler.as_str() }) else {
        let offered: Vec<&str> = shared.runtimes.keys().copied().collect();
        let message = format!(
            "node {} has no runtime handler {handler:?}: set spec.runtimeClassName to one of {}",
            shared.config.node_name,
            offered.join(", ")
        );
        return Err(context.block("ContainerCreating", message, DEPENDENCY_RETRY_INTERVAL));
    };
    Ok(runtime)
}

/// Holds back a pod that a NetworkPolicy selects, if this node should have a router and has none. The scheduler
/// avoids such a node, but a pod may name its node, or have been bound before the node lost its router.
async fn check_policies(context: &Context) -> Result<(), Block> {
    let Context { shared, pod, .. } = context;
    let conditions = shared.traffic.conditions();
    let Some(network) = missing_router(&conditions) else { return Ok(()) };
    let page = match shared.client.list(&Selection { scope: NETWORK_POLICY.scope(), ..Selection::default() }).await {
        Ok(page) => page,
        // Servers of earlier releases show nodes no policies, and enforce none.
        Err(ApiError::Forbidden { .. }) => return Ok(()),
        Err(error) => return Err(context.unreachable("ContainerCreating", &error)),
    };
    let selecting = Policies::from_iter(page.items.iter().map(|stored| &stored.object)).selecting(pod);
    let Some(policy) = selecting.first() else { return Ok(()) };
    let message = format!(
        "the NetworkPolicy {policy} selects the pod, but node {} has no router, so {}",
        shared.config.node_name, network.message
    );
    Err(context.block("NetworkPolicyNotEnforced", message, DEPENDENCY_RETRY_INTERVAL))
}

async fn try_sandbox(context: &Context, lost: Option<Arc<dyn Runtime>>) -> Result<(&'static str, Ipv4Addr), Block> {
    let Context { shared, pod, .. } = context;
    check_system(context)?;
    check_devices(context)?;
    let runtime = find_runtime(context).await?;
    if runtime.handler() != "simulated" {
        check_policies(context).await?;
    }
    let hostname =
        host_name(pod).map_err(|message| context.block("ContainerCreating", message, REJECTED_RETRY_INTERVAL))?;
    let (options, uses_dns) = match runtime.images() {
        Some(_) => {
            (namespaces(pod, &shared.config.host_ips, &shared.unsafe_sysctls()), containers_use_cluster_dns(pod))
        }
        None => (Ok(SandboxOptions::default()), uses_cluster_dns(pod)),
    };
    let mut options = options.map_err(|error| reject(context, "SysctlForbidden", error.to_string()))?;
    if runtime.handler() == "container" && runtime.images().is_some() && options.host_network.is_none() {
        options.pod_range = Some(super::pod_range::pod_range(context).await?);
        options.cluster_cidr = shared.traffic.cluster_cidr();
        options.is_routed = shared.traffic.is_routed();
        if !options.is_routed && pod.metadata.annotations.contains_key(NO_HOST_LOOPBACK) {
            let node = &shared.config.node_name;
            let message =
                format!("node {node} has no router to close its loopback to this pod: see its condition PodNetwork");
            return Err(context.block("ContainerCreating", message, REJECTED_RETRY_INTERVAL));
        }
    }
    let dns = if uses_dns { cluster_dns(context).await? } else { None };
    let spec = SandboxSpec {
        uid: pod.metadata.uid.clone(),
        namespace: pod.metadata.namespace.clone(),
        name: pod.metadata.name.clone(),
        hostname,
        // Validation has rejected invalid group ids.
        fs_group: pod.spec.security_context.as_ref().and_then(|c| c.fs_group).and_then(|id| u32::try_from(id).ok()),
        service_account: pod.spec.service_account_name.clone(),
        labels: pod.metadata.labels.clone(),
        annotations: steersman_annotations(pod),
        main_container: main_container(pod),
        lookup: dns_settings(pod, dns.as_deref()),
    };
    let created = async {
        match lost {
            Some(lost) if lost.handler() == runtime.handler() => guarded(lost.reset_sandbox(&spec.uid)).await?,
            Some(lost) => guarded(lost.remove_sandbox(&spec.uid)).await?,
            None => {}
        }
        guarded(runtime.run_sandbox_with(&spec, &options)).await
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
    match context.shared.client.get(&Key::new(Kind::Service, namespace, name)).await {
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

fn main_container(pod: &Pod) -> Str {
    let named = pod.metadata.annotations.get("kubectl.kubernetes.io/default-container");
    let named = named.filter(|name| pod.spec.containers.iter().any(|c| c.name == **name)).cloned();
    named.or_else(|| pod.spec.containers.first().map(|c| c.name.clone())).unwrap_or_default()
}

/// Removes the sandbox with all its containers.
pub(in crate::node_agent) async fn remove_sandbox(context: Context, runtime: Arc<dyn Runtime>) {
    let uid = &context.pod.metadata.uid;
    let disk = &context.shared.disk_state;
    let mut outcome = guarded(runtime.remove_sandbox(uid)).await;
    // Mere files on a failed disk must not keep the replacement of the pod waiting.
    if outcome.is_err() && disk.failure().is_some() && have_containers_ended(&*runtime, uid).await {
        disk.remove_later(runtime, uid.clone());
        outcome = Ok(());
    }
    if let Err(error) = &outcome {
        context.record_event(EventRecord::warning("FailedKillPod", "", format!("error killing pod: {error}")));
    }
    context.inbox.push(Observation::Removed(outcome.map_err(|e| e.to_string())));
}

/// Removes the files that the containers of a deleted pod have kept. After a failure, the next agent tries again.
pub(in crate::node_agent) async fn discard_kept_files(shared: &Shared, pod: &Uid) {
    for runtime in shared.runtimes.values() {
        if let Err(error) = guarded(runtime.discard_kept_files(pod)).await {
            tracing::warn!(%pod, %error, "cannot remove the files of a deleted pod");
        }
    }
}

async fn have_containers_ended(runtime: &dyn Runtime, pod: &Uid) -> bool {
    let Ok(sandboxes) = guarded(runtime.sandboxes()).await else { return false };
    let mut containers = sandboxes.iter().filter(|it| it.spec.uid == *pod).flat_map(|it| &it.containers);
    containers.all(|container| container.exit.is_some())
}

/// Releases the address and volumes of a terminated pod, after all proxies have removed it.
pub(in crate::node_agent) async fn release_sandbox(context: Context, runtime: Arc<dyn Runtime>) {
    let uid = &context.pod.metadata.uid;
    context.shared.traffic.drain(uid, Duration::ZERO).await;
    let outcome = guarded(runtime.release_sandbox(uid)).await.map_err(|e| e.to_string());
    context.inbox.push(Observation::Released(outcome));
}
