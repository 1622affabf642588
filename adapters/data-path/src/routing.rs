//! Opens the router of a host, or reports why it has none.

use super::PathConfig;
use std::io;
use std::sync::Arc;
use steersman_application::network::policy::UNROUTED_CONTAINERS;
use steersman_domain::network_policy::{ROUTER_NOT_ENABLED, ROUTER_UNAVAILABLE};
use steersman_network::router::{Mesh, Router};

/// The router of this host with its links.
#[derive(Clone, Debug)]
pub(crate) struct Routing {
    pub(crate) router: Arc<Router>,
    pub(crate) mesh: Arc<Mesh>,
}

/// The reason why a host has no router, for the condition of its nodes.
#[derive(Clone, Debug)]
pub(crate) struct Unrouted {
    pub(crate) reason: &'static str,
    pub(crate) detail: String,
}

impl Routing {
    /// Opens the router if it is wanted, or running containers depend on it. Blocks for a few milliseconds.
    pub(crate) fn open(config: &PathConfig) -> Result<Self, Unrouted> {
        let running: Vec<bool> = config.running_pods(|pods| pods.flatten().collect());
        match (config.settings.is_routed, running.contains(&true)) {
            (false, false) if config.settings.ignores_policies => {
                return Err(Unrouted { reason: "NotRouted", detail: "see --pod-network".into() });
            }
            (false, false) => {
                let detail = "containers that a NetworkPolicy selects will not start unless the program sets \
                              NetworkSettings::is_routed, or NetworkSettings::ignores_policies to run them unfiltered";
                return Err(Unrouted { reason: ROUTER_NOT_ENABLED, detail: detail.into() });
            }
            (false, true) => {
                tracing::warn!("the pod network stays in routed mode because running containers depend on it")
            }
            (true, false) if !running.is_empty() => {
                let detail = "running containers were started without the router: drain this node or stop them, then restart \
                     steer";
                tracing::warn!("{detail}");
                return Err(Unrouted { reason: UNROUTED_CONTAINERS, detail: detail.into() });
            }
            (true, _) => {}
        }
        let router = open_router(config).map_err(|error| Unrouted {
            reason: ROUTER_UNAVAILABLE,
            detail: format!(
                "{error}. Pods selected by a NetworkPolicy will not start unless you set --pod-network shim"
            ),
        })?;
        Ok(Routing { mesh: Arc::new(Mesh::new(router.clone())), router })
    }
}

fn open_router(config: &PathConfig) -> io::Result<Arc<Router>> {
    let holder = steersman_runtime::hold_router(config.data_dir(), &config.shim)?;
    let router = Router::open_for(config.cluster_cidr, holder, config.block)?;
    router.serve_host_at((config.stand_ins.0.to_bits() & !0x7fff).into(), 17)?;
    Ok(Arc::new(router))
}
