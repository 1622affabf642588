//! Whether the gateway sees a pod's requests succeed. That says more about a site than its log does.

use crate::traffic::{ErrorRate, RouteTraffic, error_rate_of};
use crate::view::{View, has_labels};
use steersman_domain::{Pod, Service};

/// Fewer recent requests than this say too little about a site.
const MIN_REQUESTS: u64 = 10;

/// Returns whether a pod is behind a route with recent traffic, and none of its routes is failing more than usual.
pub(super) fn serves_as_usual(view: &View<'_>, pod: &Pod) -> bool {
    let Some(traffic) = &view.scene.traffic else { return false };
    view.spend(&pod.metadata.namespace, traffic.routes.len());
    let routes = Vec::from_iter(traffic.routes.iter().filter(|route| leads_to(view, route, pod)));
    // The counts cover a whole route, so they only speak for the pod if the route has no other backend.
    let is_busy = |route: &&RouteTraffic| route.backends.len() == 1 && route.requests >= MIN_REQUESTS;
    routes.iter().any(is_busy) && !routes.iter().any(|route| is_failing(view, route))
}

fn leads_to(view: &View<'_>, route: &RouteTraffic, pod: &Pod) -> bool {
    let local = route.backends.iter().filter(|backend| backend.namespace == pod.metadata.namespace);
    let mut services = local.filter_map(|backend| view.get::<Service>(&backend.namespace, &backend.name));
    services
        .any(|service| !service.spec.selector.is_empty() && has_labels(&pod.metadata.labels, &service.spec.selector))
}

fn is_failing(view: &View<'_>, route: &RouteTraffic) -> bool {
    if route.failing.is_empty() {
        // Servers of earlier releases report no history, so any failure may be new.
        return route.failures > 0;
    }
    route.failing.iter().any(|backend| matches!(error_rate_of(&backend.slices, view.scene.now), ErrorRate::Failing(_)))
}
