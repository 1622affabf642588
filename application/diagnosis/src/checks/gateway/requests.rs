//! The gateway's errors on the routes of a cluster, of some namespaces, or of a named object.

use super::unmatched;
use crate::compose::ComposeService;
use crate::facts::{blame, intended};
use crate::finding::{Finding, ObjectRef, Severity, argument, listed, named};
use crate::labels::{has_labels, pod_labels};
use crate::scene::{Subject, Want};
use crate::traffic::{Backend, DELAY, ErrorRate, Failures, LASTING, RouteTraffic, Slice, error_rate_of};
use crate::view::View;
use std::collections::BTreeSet;
use steersman_application::gateway::GATEWAY_GROUP;
use steersman_application::traffic::{ABANDONED, Count};
use steersman_domain::compose::is_stopped;
use steersman_domain::meta::condition;
use steersman_domain::views::gateway_api::RouteSpec;
use steersman_domain::views::ingress::{IngressRule, IngressSpec};
use steersman_domain::views::spec_of;
use steersman_domain::{Key, Kind, Object, Pod, Resource as _, Service, Str, Time};

/// The number of hosts that a sentence names.
const MAX_HOSTS: usize = 2;
const ACCESS_LOG: &str = "With --gateway-access-log, a node logs each request's path and error.";

/// The objects on the way of some requests.
struct Way<'a> {
    route: Key,
    /// The Service that has got them, or all Services of the route if the gateway names none.
    services: Vec<Key>,
    is_service_known: bool,
    /// The workloads and the pods of those Services that are in the namespace of the route.
    workloads: BTreeSet<Key>,
    pods: Vec<&'a Pod>,
    /// What the failing requests get, such as `a status 5xx`.
    result: String,
}

impl<'a> Way<'a> {
    fn of(view: &View<'a>, traffic: &RouteTraffic, backend: &Backend) -> Self {
        let known = backend.service.split_once('/').map(|(namespace, name)| Key::new(Kind::Service, namespace, name));
        let all = traffic.backends.iter().map(|service| Key::new(Kind::Service, &service.namespace, &service.name));
        let mut way = Way {
            route: traffic.route.key(),
            is_service_known: known.is_some(),
            services: known.map_or_else(|| all.collect(), |service| vec![service]),
            workloads: BTreeSet::new(),
            pods: Vec::new(),
            result: match backend.status {
                None => "a 5xx status".to_owned(),
                Some(ABANDONED) => "no response".to_owned(),
                Some(..400) => "a redirect loop".to_owned(),
                Some(status) => format!("the status {status}"),
            },
        };
        way.services.dedup();
        for key in way.services.iter().filter(|key| key.namespace == traffic.route.namespace) {
            let Some(service) = view.get::<Service>(&key.namespace, &key.name) else { continue };
            if !service.spec.selector.is_empty() {
                way.pods.extend(view.selected(&key.namespace, &service.spec.selector));
                way.workloads.extend(view.workloads_with(&key.namespace, &service.spec.selector));
            }
        }
        way.workloads.extend(way.pods.iter().map(|pod| view.workload(pod)));
        way
    }

    /// Returns the Service that has got the requests, if there is only one.
    fn service(&self) -> Option<&Key> {
        if let [service] = &self.services[..] { Some(service) } else { None }
    }

    /// Returns the hosts of the route that lead to its Services.
    fn hosts(&self, view: &View<'_>) -> BTreeSet<Str> {
        let Some(route) = view.peek(&self.route) else { return BTreeSet::new() };
        if self.route.kind_names().kind != "Ingress" {
            return spec_of::<RouteSpec>(route).hostnames.into_iter().collect();
        }
        let rules = spec_of::<IngressSpec>(route).rules.into_iter();
        rules.filter(|rule| !rule.host.is_empty() && leads_to(rule, &self.services)).map(|rule| rule.host).collect()
    }

    /// Returns whether the route and its Service are those of one Compose service, whose author has named neither.
    fn is_one_compose_service(&self, view: &View<'_>) -> bool {
        let workload = |key: &Key| Some(ComposeService::of(view, view.peek(key)?.meta())?.workload());
        workload(&self.route).is_some_and(|own| self.service().and_then(workload) == Some(own))
    }

    /// Returns the words that follow "requests", such as ` for shop.example to service/web`.
    fn destination(&self, view: &View<'_>) -> String {
        let hosts = self.hosts(view);
        let hosts = if hosts.is_empty() { String::new() } else { format!(" for {}", listed(hosts.iter(), MAX_HOSTS)) };
        match self.service() {
            Some(service) if !self.is_one_compose_service(view) => format!("{hosts} to {}", named(service)),
            _ => hosts,
        }
    }

    /// Returns the words for the requests in a sentence that is not about the route.
    fn requests(&self, view: &View<'_>) -> String {
        let destination = self.destination(view);
        if self.is_one_compose_service(view) && !destination.is_empty() {
            return format!("requests{destination}");
        }
        format!("requests of {}{destination}", ObjectRef::from(&self.route).with_namespace())
    }

    fn serving_pods(&self) -> impl Iterator<Item = &'a Pod> {
        self.pods.iter().copied().filter(|pod| pod.is_ready() && !pod.metadata.is_deleting())
    }

    /// Returns the newest ready pod, if the requests have gone to one Service.
    fn witness(&self) -> Option<&'a Pod> {
        self.service()?;
        self.serving_pods().max_by_key(|pod| pod.metadata.creation_timestamp)
    }

    /// Returns the time of an undo or of a replacement of all pods, if the last failures may date from before it. The
    /// counts of the gateways arrive with a delay.
    fn recent_repair(&self, view: &View<'_>, failures: &Failures) -> Option<Time> {
        let replaced = self
            .serving_pods()
            .map(intended::last_change_of_readiness)
            .min()
            .flatten()
            .filter(|time| *time >= failures.began);
        let repaired = replaced.max(intended::last_undo(view, &self.route.namespace));
        repaired.filter(|time| failures.last <= time.after(DELAY))
    }

    /// Returns whether all pods are stopped on request. Such pods keep their condition `Ready`.
    fn is_stopped(&self) -> bool {
        !self.pods.is_empty() && self.pods.iter().all(|pod| is_stopped(pod))
    }

    /// Returns whether a pod has become ready after a time, so that no request has tried it.
    fn is_renewed_since(&self, time: Time) -> bool {
        let mut ready = self.pods.iter().filter_map(|pod| condition(&pod.status.conditions, "Ready"));
        ready.any(|ready| ready.is_true() && ready.last_transition_time > Some(time))
    }

    /// Returns whether a finding says why these requests fail. A warning does so only if it has seen errors begin.
    fn is_explained_by(&self, finding: &Finding) -> bool {
        let shows_failure = finding.severity == Severity::Error || finding.onset.is_some();
        let is_of_backend = self.services.iter().chain(&self.workloads).any(|key| concerns(finding, key));
        // A policy that blocks the gateway is a cause of the route, and not of its Service.
        let is_of_way = !self.is_service_known || finding.object.kind == "NetworkPolicy";
        let is_symptom = matches!(finding.reason.as_str(), "RequestsFail" | "RestartsRise");
        shows_failure && !is_symptom && (is_of_backend || (is_of_way && concerns(finding, &self.route)))
    }
}

fn is_route(key: &Key) -> bool {
    let names = key.kind_names();
    matches!((names.group, names.kind), ("networking.k8s.io", "Ingress") | (GATEWAY_GROUP, "HTTPRoute" | "GRPCRoute"))
}

/// Adds the requests that fail: to the findings that explain them, or else as findings of their own.
pub(crate) fn add_failing_requests(view: &View<'_>, findings: &mut Vec<Finding>) {
    let entrances = entrances(view);
    if entrances.is_empty() {
        return;
    }
    let Some(traffic) = &view.scene.traffic else {
        view.want(Want::Traffic(entrances));
        return;
    };
    // Without a route, the traffic is read only for the routes that were deleted.
    let has_routes = view.checked.borrow().keys().any(is_route);
    if has_routes || entrances.iter().any(|key| key.kind != Kind::Namespace) {
        for gap in &traffic.gaps {
            if view.is_named() {
                view.skip("the gateway's errors".to_owned(), gap);
            } else {
                view.skip_detail("failing requests", "the routes", gap);
            }
        }
    }
    for route in traffic.routes.iter().filter(|route| view.has_budget(&route.route.namespace)) {
        // Without a past, the requests of the last minutes count as those of one moment, which is not brand new.
        let end = Time::from_secs(view.scene.now.secs() - LASTING.as_secs().cast_signed());
        let slice = Slice { end, requests: route.requests, failures: route.failures };
        let whole = [Backend { service: String::new(), slices: vec![slice], status: None }];
        let backends = if route.failing.is_empty() { &whole[..] } else { &route.failing[..] };
        for backend in backends.iter().filter(|backend| is_on_the_way(&entrances, backend)) {
            view.spend(&route.route.namespace, backend.slices.len());
            add_backend(view, route, backend, findings);
        }
        unmatched::add_unmatched(view, route, findings);
    }
}

/// Returns whether a backend concerns the subject. A Service does not fail with the other Services of its route.
fn is_on_the_way(entrances: &[Key], backend: &Backend) -> bool {
    let Some((namespace, name)) = backend.service.split_once('/') else { return true };
    entrances.iter().any(|key| key.kind != Kind::Service || (key.namespace == namespace && key.name == name))
}

fn add_backend(view: &View<'_>, traffic: &RouteTraffic, backend: &Backend, findings: &mut Vec<Finding>) {
    let error_rate = error_rate_of(&backend.slices, view.scene.now);
    if error_rate == ErrorRate::Healthy {
        return;
    }
    let way = Way::of(view, traffic, backend);
    let requests = way.requests(view);
    let result = &way.result;
    let note = match error_rate {
        ErrorRate::Healthy => return,
        _ if way.is_stopped() => format!("the {requests} get {result}, since the service is stopped"),
        ErrorRate::Usual(percent) => {
            format!("{percent} % of the {requests} get {result}, which is not significantly more than before")
        }
        ErrorRate::Failing(failures) if !way.is_renewed_since(failures.last) => {
            if let Some(repaired) = way.recent_repair(view, &failures) {
                let age = view.age(Some(repaired));
                format!("some {requests} got {result}, perhaps only before the update {age} ago")
            } else if report(view, &way, &failures, findings) {
                return;
            } else {
                format!("{} {requests} just got {result}", failures.failures)
            }
        }
        ErrorRate::Stopped(last) | ErrorRate::Failing(Failures { last, .. }) => {
            format!("some {requests} got {result}, but none in the last {}", view.age(Some(last)))
        }
    };
    view.note(None, &note);
}

/// Reports failures, unless they may be the gap of a replaced pod. Returns whether it has.
fn report(view: &View<'_>, way: &Way<'_>, failures: &Failures, findings: &mut Vec<Finding>) -> bool {
    // A user who names an object wants to know why the last few requests have failed.
    if !(failures.is_lasting || (failures.is_down && view.is_named())) {
        return false;
    }
    let Failures { failures: failed, requests, .. } = failures;
    let result = &way.result;
    let outcome = format!("got {result}, starting at least {} ago", view.age(Some(failures.began)));
    let line = format!("{failed} of {requests} {} {outcome}", way.requests(view));
    let mut is_explained = false;
    for finding in findings.iter_mut().filter(|finding| way.is_explained_by(finding)) {
        let mut known = finding.clone().evidence(&line).affecting(&way.route);
        if known.is_onset_cut && Some(failures.began) < known.onset {
            known = known.began(Some(failures.began));
        }
        *finding = if failures.is_severe { known.into_error() } else { known };
        is_explained = true;
    }
    view.spend(&way.route.namespace, findings.len());
    if is_explained {
        return true;
    }
    // The checks of pods report a backend without a ready pod, once that is more than a release or a move takes.
    if !view.is_named() && !way.workloads.is_empty() && !way.pods.iter().any(|pod| pod.is_ready()) {
        return false;
    }
    let cause = format!("{failed} of {requests} requests{} {outcome}", way.destination(view));
    let finding = requests_fail(view, way, failures, &cause);
    findings.push(match view.subject.object() {
        Some(subject) => finding.affecting(&subject.key()),
        None => finding,
    });
    true
}

fn requests_fail(view: &View<'_>, way: &Way<'_>, failures: &Failures, cause: &str) -> Finding {
    let mut finding = Finding::error(&way.route, "RequestsFail", cause)
        .warning_if(!failures.is_severe)
        .remedy(format!("See the logs of its backends. {ACCESS_LOG}"))
        .part(way.service().map(named).unwrap_or_default())
        .began(Some(failures.began));
    finding = match failures.past {
        Count { requests: 0, .. } => finding,
        Count { requests, failures: 0 } => finding.evidence(format!("before that, {requests} requests succeeded")),
        Count { requests, failures } => {
            finding.evidence(format!("before that, {failures} of {requests} requests failed, not counting outages"))
        }
    };
    if let Some(pod) = way.witness() {
        let workload = view.workload(pod);
        let remedy = if has_empty_log(view, pod) {
            format!(
                "The log of {} has no recent lines. Look at a response body, or make the program log its errors.",
                named(&workload)
            )
        } else {
            format!("See `steer logs {}`.", argument(&workload))
        };
        finding = blame::template(view, finding, pod).remedy(format!("{remedy} {ACCESS_LOG}")).affecting(&workload);
    }
    for service in way.services.iter().filter(|service| service.namespace == way.route.namespace.as_str()) {
        finding = finding.suspect(service);
    }
    finding.suspect(&way.route)
}

/// Returns whether the checks of ready pods have read the recent logs of a pod, and have found no line.
fn has_empty_log(view: &View<'_>, pod: &Pod) -> bool {
    let key = pod.key();
    view.spend(&key.namespace, view.scene.digests.len());
    let mut digests = view.scene.digests.iter().filter(|(log, _)| log.pod == key).peekable();
    digests.peek().is_some() && digests.all(|(_, digest)| digest.as_ref().is_some_and(|digest| digest.lines == 0))
}

/// Returns the objects whose requests concern the subject. A namespace stands for its routes, and a namespace without
/// a name for all routes.
fn entrances(view: &View<'_>) -> Vec<Key> {
    let namespaces = match view.subject {
        // The site may still answer with the errors that the awaited change corrects.
        Subject::Awaited(_) => return Vec::new(),
        Subject::Object(Object::Namespace(namespace)) => vec![namespace.metadata.name.as_str()],
        Subject::Object(object) => return entrances_of(view, object),
        Subject::Namespaces(namespaces) => namespaces.iter().map(|namespace| namespace.as_str()).collect(),
        Subject::Selection(objects) => return objects.iter().flat_map(|it| entrances_of(view, it)).collect(),
        Subject::Cluster => vec![""],
    };
    namespaces.into_iter().map(|name| Key::cluster(Kind::Namespace, name)).collect()
}

/// Returns the objects through which requests reach an object: that object itself, or the Services of its pods.
fn entrances_of(view: &View<'_>, object: &Object) -> Vec<Key> {
    let key = object.key();
    let labels = match (object, pod_labels(object)) {
        _ if key.kind == Kind::Service || is_route(&key) => return vec![key],
        (Object::Pod(pod), _) => &pod.metadata.labels,
        (Object::Job(_) | Object::CronJob(_), _) | (_, None) => return Vec::new(),
        (_, Some(labels)) => labels,
    };
    let mut services = view.all::<Service>(&key.namespace);
    services.retain(|service| !service.spec.selector.is_empty() && has_labels(labels, &service.spec.selector));
    services.into_iter().map(|service| service.key()).collect()
}

/// Returns whether a rule sends requests to one of the Services.
fn leads_to(rule: &IngressRule, services: &[Key]) -> bool {
    let mut backends = rule.http.paths.iter().filter_map(|path| path.backend.service.as_ref());
    backends.any(|backend| services.iter().any(|service| service.name == backend.name))
}

/// Returns whether a finding is about an object, or affects it.
fn concerns(finding: &Finding, key: &Key) -> bool {
    let object = ObjectRef::from(key);
    finding.object == object || finding.affected.contains(&object)
}
