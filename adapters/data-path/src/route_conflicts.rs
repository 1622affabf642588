//! Looks for routes of the host into the range of containers. The router yields to them, and the nodes report them.

use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman_domain::container_network::{ClusterCidr, ROUTE_CONFLICT};
use steersman_domain::{Condition, Time};
use steersman_network::host_routes::{self, HostRoute};
use steersman_network::router::Router;
use tokio::sync::watch;

/// Interval between two looks. The kernel does not announce the routes that vanish with a device.
const INTERVAL: Duration = Duration::from_secs(2);
/// A host with very many routes waits this many times as long as a look takes.
const REST_FACTOR: u32 = 50;
/// The routes that a message names.
const MAX_NAMED: usize = 3;

#[derive(Debug)]
pub(crate) struct RouteConflicts {
    range: ClusterCidr,
    router: Option<Arc<Router>>,
    /// The condition of the nodes, after the last look.
    pub(crate) condition: watch::Sender<Condition>,
}

fn condition(range: ClusterCidr, routes: &[HostRoute]) -> Condition {
    if routes.is_empty() {
        let message = format!("no host route overlaps the container address range {range}");
        return Condition::new(ROUTE_CONFLICT, false, "NoOverlap", message, Time::default());
    }
    let mut named: Vec<String> = routes.iter().take(MAX_NAMED).map(ToString::to_string).collect();
    if routes.len() > MAX_NAMED {
        named.push(format!("{} more", routes.len() - MAX_NAMED));
    }
    let message = format!(
        "the container address range {range} overlaps existing host routes ({}): containers cannot reach the machines \
         on those routes, and the host can reach containers in the overlapping range only through Services",
        named.join(", ")
    );
    Condition::new(ROUTE_CONFLICT, true, "HostRouteOverlaps", message, Time::default())
}

impl RouteConflicts {
    /// Takes the first look.
    pub(crate) fn new(range: ClusterCidr, router: Option<Arc<Router>>) -> Self {
        let conflicts = RouteConflicts { range, router, condition: watch::Sender::default() };
        conflicts.look();
        conflicts
    }

    /// Looks again and again, until its future is dropped.
    pub(crate) async fn run(&self) {
        let mut pause = INTERVAL;
        loop {
            tokio::time::sleep(pause).await;
            let started = Instant::now();
            self.look();
            pause = INTERVAL.max(started.elapsed() * REST_FACTOR);
        }
    }

    fn look(&self) {
        let found = match host_routes::overlapping(self.range) {
            Ok(routes) => {
                if let Some(router) = &self.router
                    && let Err(error) = router.avoid(&routes)
                {
                    tracing::warn!(%error, "cannot route from the host to containers");
                }
                condition(self.range, &routes)
            }
            Err(error) => {
                let message = format!("failed to list the host's routes: {error}");
                let failed = Condition::new(ROUTE_CONFLICT, false, "RoutesUnknown", message, Time::default());
                Condition { status: "Unknown".into(), ..failed }
            }
        };
        // The agent sets the time of a change.
        let found = Condition { last_transition_time: None, ..found };
        if *self.condition.borrow() == found {
            return;
        }
        if found.is_true() {
            tracing::warn!("{}", found.message);
        }
        self.condition.send_replace(found);
    }
}
