//! Port to the components that route traffic to pods.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::network::trial::{NO_NETWORK, Outcome, Trial};
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::{Condition, Pod, Uid};

/// Removes pods from every proxy, and adds them back. The composition root implements it with the
/// service proxy.
#[async_trait::async_trait]
pub trait TrafficDrain: Send + Sync + 'static {
    /// Reports a dead process of the pod. When this returns, new connections go elsewhere, before
    /// any status update. Applies until `endpoint_up` for the same pod, whatever the endpoint
    /// objects say: they lag behind.
    async fn endpoint_down(&self, pod: &Uid);

    /// Reports that the pod is ready again after `endpoint_down`.
    async fn endpoint_up(&self, pod: &Uid);

    /// Returns when no proxy opens new connections to the pod and its open ones are closed, or when
    /// the deadline has passed. New connections stay blocked. Cancel-safe.
    async fn drain(&self, pod: &Uid, deadline: Duration);

    /// Like [`drain`](Self::drain), but waits only for requests in flight: idle connections stay
    /// open. The default is for proxies that cannot tell them apart.
    async fn drain_requests(&self, pod: &Uid, deadline: Duration) {
        self.drain(pod, deadline).await;
    }

    /// Returns whether the node has a router, to which [`attach`](Self::attach) connects containers.
    fn is_routed(&self) -> bool {
        false
    }

    /// Returns the range of the cluster's containers.
    fn cluster_cidr(&self) -> ClusterCidr {
        ClusterCidr::default()
    }

    /// Returns the API's port, if the node reaches the API on its loopback interface. Containers can always use it.
    fn loopback_api_port(&self) -> Option<u16> {
        None
    }

    /// Applies the pod's NetworkPolicies to its sandbox, and connects the sandbox to the router if there is one. Its
    /// containers start afterwards.
    async fn attach(&self, _pod: &Arc<Pod>, _address: Ipv4Addr) -> std::io::Result<()> {
        Ok(())
    }

    /// Returns the node's conditions about its network.
    fn conditions(&self) -> Vec<Condition> {
        Vec::new()
    }

    /// Opens connections and closes them, all at once. Returns their outcomes in the same order.
    async fn try_connections(&self, trials: Vec<Trial>) -> Vec<Outcome> {
        vec![Outcome::NotTried(NO_NETWORK.into()); trials.len()]
    }
}

/// For nodes without traffic to pods: every method returns immediately.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoTraffic;

#[async_trait::async_trait]
impl TrafficDrain for NoTraffic {
    async fn endpoint_down(&self, _pod: &Uid) {}

    async fn endpoint_up(&self, _pod: &Uid) {}

    async fn drain(&self, _pod: &Uid, _deadline: Duration) {}
}
