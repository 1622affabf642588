//! Checks whether a pod's requests succeed at the gateway, which is a better health signal than its log.

use super::calls::called_by;
use crate::scene::{Subject, Want};
use crate::traffic::{ErrorRate, RouteTraffic, Traffic, error_rate_of};
use crate::view::View;
use steersman_domain::{Key, Kind, Pod, Resource as _, Service};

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
            // A large response omits the history of some routes. Without it, any failure may be new.
            return self.route.failures > 0;
        }
        let mut own = self.route.failing.iter().filter(|it| it.service == self.service || it.service.is_empty());
        own.any(|backend| matches!(error_rate_of(&backend.slices, view.scene.now), ErrorRate::Failing(_)))
    }
}

/// Returns whether a pod has recent traffic from a gateway, and its requests fail no more often than usual.
pub(crate) fn serves_as_usual(view: &View<'_>, pod: &Pod) -> bool {
    view.scene.traffic.as_ref().is_some_and(|traffic| are_as_usual(view, &entrances(view, traffic, pod)))
}

/// Returns whether a pod gets its requests through other pods, such as a proxy, and those serve as usual.
pub(crate) fn callers_serve_as_usual(view: &View<'_>, pod: &Pod) -> bool {
    let namespace = &pod.metadata.namespace;
    let own = view.services_of(pod);
    if own.is_empty() {
        return false;
    }
    let Some(traffic) = traffic_of(view, namespace).filter(|it| entrances(view, it, pod).is_empty()) else {
        return false;
    };
    let backends = traffic.routes.iter().flat_map(|route| &route.backends).filter(|it| it.namespace == *namespace);
    let services = backends.filter_map(|backend| view.get::<Service>(namespace, &backend.name));
    let fronts = services.filter_map(|service| view.selected(namespace, &service.spec.selector).first().copied());
    let callers = fronts.filter(|front| called_by(view, front, &[]).iter().any(|it| own.contains(&it.key())));
    are_as_usual(view, &Vec::from_iter(callers.flat_map(|caller| entrances(view, traffic, caller))))
}

/// Returns whether the requests that a gateway sends to a pod fail more often than usual.
pub(crate) fn has_failing_requests(view: &View<'_>, pod: &Pod) -> bool {
    let mut entrances = view.scene.traffic.iter().flat_map(|traffic| entrances(view, traffic, pod));
    entrances.any(|entrance| entrance.is_failing(view))
}

/// Returns whether an Ingress or a route leads to a pod.
pub(crate) fn is_behind_route(view: &View<'_>, pod: &Pod) -> bool {
    view.scene.traffic.as_ref().is_some_and(|traffic| !entrances(view, traffic, pod).is_empty())
}

fn are_as_usual(view: &View<'_>, entrances: &[Entrance<'_>]) -> bool {
    entrances.iter().any(|entrance| entrance.recent_requests() >= MIN_REQUESTS)
        && !entrances.iter().any(|entrance| entrance.is_failing(view))
}

/// Returns traffic that includes all routes of a namespace.
fn traffic_of<'a>(view: &View<'a>, namespace: &str) -> Option<&'a Traffic> {
    let of_subject = view.scene.traffic.as_ref()?;
    if matches!(view.subject, Subject::Cluster | Subject::Namespaces(_)) {
        return Some(of_subject);
    }
    view.answer(&view.scene.namespace_traffic, Key::cluster(Kind::Namespace, namespace), Want::NamespaceTraffic)
}

fn entrances<'a>(view: &View<'_>, traffic: &'a Traffic, pod: &Pod) -> Vec<Entrance<'a>> {
    let mut entrances = Vec::new();
    if traffic.routes.is_empty() {
        return entrances;
    }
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
