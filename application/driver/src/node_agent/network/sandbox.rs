//! The network of a sandbox: its range of addresses, its policies, and its link to the router.

use super::TrafficDrain;
use super::pod_range::pod_range;
use crate::node_agent::core::{Context, DEPENDENCY_RETRY_INTERVAL};
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_application::client::Selection;
use steersman_application::network::policy::{Policies, missing_router, missing_router_for_containers};
use steersman_application::pod::Block;
use steersman_domain::Pod;
use steersman_domain::container_network::HostLoopback;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::ports::SandboxOptions;
use tokio::sync::Mutex;

/// The link of one pod to the router.
pub(crate) struct RouterLink {
    /// False while a sandbox without containers may lack its link. It is locked during an attempt.
    is_attached: Mutex<bool>,
}

impl RouterLink {
    pub(crate) fn new(is_attached: bool) -> Self {
        RouterLink { is_attached: Mutex::new(is_attached) }
    }

    /// Forgets the link of the former sandbox.
    pub(crate) async fn reset(&self) {
        *self.is_attached.lock().await = false;
    }

    /// Isolates the sandbox and connects it to the router, once.
    pub(crate) async fn attach(
        &self,
        traffic: &dyn TrafficDrain,
        pod: &Arc<Pod>,
        address: Ipv4Addr,
    ) -> std::io::Result<()> {
        let mut is_attached = self.is_attached.lock().await;
        if !*is_attached && traffic.cluster_cidr().contains(address) {
            traffic.attach(pod, address).await?;
        }
        *is_attached = true;
        Ok(())
    }
}

/// Sets the options of a sandbox that gets a network of its own.
pub(crate) async fn set_options(
    context: &Context,
    traffic: &dyn TrafficDrain,
    options: &mut SandboxOptions,
) -> Result<(), Block> {
    options.pod_range = Some(pod_range(context, traffic.cluster_cidr()).await?);
    options.cluster_cidr = traffic.cluster_cidr();
    options.is_routed = traffic.is_routed();
    options.host_loopback = HostLoopback::of(&context.pod, traffic.loopback_api_port());
    Ok(())
}

/// Holds back a pod that a NetworkPolicy selects, if this node should have a router and has none. The scheduler
/// avoids such a node, but a pod may name its node, or have been bound before the node lost its router.
pub(crate) async fn check_policies(context: &Context, traffic: &dyn TrafficDrain, handler: &str) -> Result<(), Block> {
    let Context { core, pod, .. } = context;
    let conditions = traffic.conditions();
    let missing = if handler == "container" { missing_router_for_containers } else { missing_router };
    let Some(network) = missing(&conditions) else { return Ok(()) };
    let page = match core.client.list(&Selection { scope: NETWORK_POLICY.scope(), ..Selection::default() }).await {
        Ok(page) => page,
        Err(error) => return Err(context.unreachable("ContainerCreating", &error)),
    };
    let selecting = Policies::from_iter(page.items.iter().map(|stored| &stored.object)).selecting(pod);
    let Some(policy) = selecting.first() else { return Ok(()) };
    let message = format!(
        "the NetworkPolicy {policy} selects the pod, but node {} has no router, so {}",
        core.config.node_name, network.message
    );
    Err(context.block("NetworkPolicyNotEnforced", message, DEPENDENCY_RETRY_INTERVAL))
}
