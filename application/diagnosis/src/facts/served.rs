//! Checks whether a pod's requests succeed at the gateway, which is a better health signal than its log.

use crate::traffic::{ErrorRate, RouteTraffic, error_rate_of};
use crate::view::View;
use steersman_domain::{Key, Pod};

/// Fewer recent requests than this say too little about a site.
const MIN_REQUESTS: u64 = 10;

/// A Service of a pod, with a route that leads to it.
struct Entrance<'a> {
    route: &'a RouteTraffic,
    /// The Service, as `NAMESPACE/NAME`.
    service: String,
}

impl Entrance<'_> {
    fn recent_requests(&self) -> u64 {
        match self.route.requests_by_service.get(&self.service) {
            Some(requests) => *requests,
            // The count of a whole route only speaks for the Service if the route has no other backend.
            None if self.route.backends.len() == 1 => self.route.requests,
            None => 0,
        }
    }

    fn is_failing(&self, view: &View<'_>) -> bool {
        if self.route.failing.is_empty() {
            // Servers of earlier releases report no history, so any failure may be new.
            return self.route.failures > 0;
        }
        let mut own = self.route.failing.iter().filter(|it| it.service == self.service || it.service.is_empty());
        own.any(|backend| matches!(error_rate_of(&backend.slices, view.scene.now), ErrorRate::Failing(_)))
    }
}

/// Returns whether a pod has recent traffic from a gateway, and its requests fail no more often than usual.
pub(crate) fn serves_as_usual(view: &View<'_>, pod: &Pod) -> bool {
    let entrances = entrances(view, pod);
    entrances.iter().any(|entrance| entrance.recent_requests() >= MIN_REQUESTS)
        && !entrances.iter().any(|entrance| entrance.is_failing(view))
}

/// Returns whether the requests that a gateway sends to a pod fail more often than usual.
pub(crate) fn has_failing_requests(view: &View<'_>, pod: &Pod) -> bool {
    entrances(view, pod).iter().any(|entrance| entrance.is_failing(view))
}

fn entrances<'a>(view: &View<'a>, pod: &Pod) -> Vec<Entrance<'a>> {
    let Some(traffic) = view.scene.traffic.as_ref().filter(|it| !it.routes.is_empty()) else { return Vec::new() };
    let mut entrances = Vec::new();
    for Key { namespace, name, .. } in view.services_of(pod) {
        view.spend(&namespace, traffic.routes.len());
        for route in &traffic.routes {
            if route.backends.iter().any(|backend| backend.namespace == namespace && backend.name == name) {
                entrances.push(Entrance { route, service: format!("{namespace}/{name}") });
            }
        }
    }
    entrances
}
