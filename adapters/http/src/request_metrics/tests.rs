//! Labels and counts of the request metrics.

use super::*;
use crate::routing::endpoints::{Route, route};
use steersman_domain::meter::MetricsSnapshot;

fn request_labels(method: &Method, path: &str, watch: bool) -> RequestLabels {
    crate::dispatch::labels(route(path).as_ref(), method, watch)
}

/// Returns the metrics of a family as `NAME{labels} value`.
fn samples(requests: &Requests, family: &str) -> Vec<String> {
    struct Lines<'a>(&'a str, Vec<String>);
    impl Page for Lines<'_> {
        fn family(&mut self, family: &Family<'_>, series: &mut dyn FnMut(&mut dyn steersman_domain::ports::Series)) {
            if family.name == self.0 {
                series(self);
            }
        }
    }
    impl steersman_domain::ports::Series for Lines<'_> {
        fn put(&mut self, labels: &steersman_domain::ports::Labels<'_>, value: Value<'_>) {
            let labels: Vec<&str> = labels.iter().map(|(_, value)| *value).collect();
            self.1.push(format!("{} {value:?}", labels.join(" ")));
        }
    }
    let mut lines = Lines(family, Vec::new());
    requests.read(&mut lines);
    lines.1
}

#[test]
fn request_metrics_use_the_labels_of_kubernetes() {
    let requests = Requests::default();
    for (method, path, watch, code, expected) in [
        (Method::GET, "/api/v1/namespaces/d/pods/a", false, 200, "GET  v1 pods  resource 200 Count(1)"),
        (Method::GET, "/api/v1/namespaces/d/pods", false, 200, "LIST  v1 pods  namespace 200 Count(1)"),
        (Method::GET, "/api/v1/pods", true, 200, "WATCH  v1 pods  cluster 200 Count(1)"),
        (
            Method::POST,
            "/apis/apps/v1/namespaces/d/deployments",
            false,
            201,
            "POST apps v1 deployments  resource 201 Count(1)",
        ),
        (Method::PUT, "/api/v1/nodes/n/status", false, 409, "PUT  v1 nodes status resource 409 Count(1)"),
        (Method::GET, "/api/v1/namespaces/d/pods/a/made-up", false, 404, "GET  v1 pods other resource 404 Count(1)"),
        (
            Method::GET,
            "/apis/events.k8s.io/v1/events",
            false,
            200,
            "LIST events.k8s.io v1 events  cluster 200 Count(1)",
        ),
        (Method::GET, "/readyz", false, 200, "GET    /healthz  200 Count(1)"),
        (Method::GET, "/made/up", false, 404, "GET    other  404 Count(1)"),
        (
            Method::GET,
            "/apis/metrics.k8s.io/v1beta1/pods",
            false,
            200,
            "GET metrics.k8s.io v1beta1 pods   200 Count(1)",
        ),
        (
            Method::DELETE,
            "/api/v1/namespaces/d/pods",
            false,
            599,
            "DELETECOLLECTION  v1 pods  namespace other Count(1)",
        ),
    ] {
        let request_labels = request_labels(&method, path, watch);
        let code = StatusCode::from_u16(code).expect("a code");
        requests.record_response(request_labels, code, Duration::from_millis(1));
        let samples = samples(&requests, "apiserver_request");
        assert!(samples.iter().any(|line| line == expected), "{path}: {samples:#?}");
    }
    assert!(MetricsSnapshot::of([&requests as &dyn Meter]).is_well_named());
}

#[test]
fn gauges_track_requests_in_flight_and_open_watches() {
    let requests = Arc::new(Requests::default());
    let read_only = requests.start_request(request_labels(&Method::GET, "/api/v1/pods", false));
    let mutating = requests.start_request(request_labels(&Method::POST, "/api/v1/namespaces/d/pods", false));
    assert_eq!(samples(&requests, IN_FLIGHT.name), ["readOnly Count(1)", "mutating Count(1)"]);
    drop((read_only, mutating));
    assert_eq!(samples(&requests, IN_FLIGHT.name), ["readOnly Count(0)", "mutating Count(0)"]);
    let Some(Route::Object(address)) = route("/api/v1/pods") else { panic!("objects") };
    let watch = requests.start_watch(&address);
    watch.record_events(3);
    assert_eq!(samples(&requests, WATCHES.name), ["WATCH  v1 pods  cluster Count(1)"]);
    drop(watch);
    assert_eq!(samples(&requests, WATCHES.name), ["WATCH  v1 pods  cluster Count(0)"]);
    assert_eq!(samples(&requests, EVENTS.name), [" v1 pods Count(3)"]);
}

#[test]
fn codes_are_in_order() {
    assert!(CODES.is_sorted());
}
