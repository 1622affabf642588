//! `/apis/steersman.io/v1/traffic`: the requests of each `object` (`KIND/NAMESPACE/NAME`), which is an Ingress, a route,
//! or a Service or a Namespace that stands for its routes. `Namespace//` stands for all. The user gets the routes that
//! they may read, and must be allowed to read each other object that they name.
//!
//! Each server has the metrics of only some nodes, so it asks the other servers for theirs with `local=true`.

use crate::call::Call;
use crate::node::request_counts::RequestCounts;
use crate::service::ApiService;
use crate::wire::body::Body;
use http::{Response, StatusCode};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::access::user::User;
use steersman_apiserver::reader::ServerReader;
use steersman_apiserver::status::Failure;
use steersman_application::gateway::{Entry, ServiceRef, Source, all_entries};
use steersman_diagnosis::{RouteTraffic, Traffic, Unmatched, UnmatchedReason};
use steersman_domain::{Key, Kind, Secret, Str, Uid};
use steersman_driver::api::PageQuery;
use steersman_trends::namespaces;

/// The objects of one request, each of which is authorized.
const MAX_OBJECTS: usize = 100;
/// The slices of one namespace in a response, which are the weeks of about fifty failing backends. Its further routes
/// have only their recent counts.
const MAX_SLICES_OF_NAMESPACE: usize = 20_000;
const SERVICE: &str = "Service";
const NAMESPACE: &str = "Namespace";

fn backends(entry: &Entry) -> BTreeSet<ServiceRef> {
    let backends = entry.rules.iter().flat_map(|rule| &rule.backends);
    backends.filter_map(|backend| Some(backend.target.as_ref().ok()?.service.clone())).collect()
}

fn without_counts(route: Source, backends: BTreeSet<ServiceRef>) -> RouteTraffic {
    RouteTraffic {
        route,
        backends,
        requests: 0,
        failures: 0,
        requests_by_service: BTreeMap::new(),
        failing: Vec::new(),
        unmatched: Vec::new(),
    }
}

/// Returns whether a route that has lost a host is named like a Service. It may have no backends left to go by.
fn is_namesake(traffic: &RouteTraffic, object: &Source) -> bool {
    let is_lost = traffic.unmatched.iter().any(|site| site.state == UnmatchedReason::Lost);
    is_lost
        && object.kind == SERVICE
        && object.namespace == traffic.route.namespace
        && object.name == traffic.route.name
}

fn concerns(traffic: &RouteTraffic, object: &Source) -> bool {
    match object.kind.as_str() {
        NAMESPACE => object.name.is_empty() || object.name == traffic.route.namespace,
        SERVICE => traffic.backends.iter().any(|it| it.namespace == object.namespace && it.name == object.name),
        _ => traffic.route == *object,
    }
}

/// Returns the requests for a diagnosis in this server, as far as its reader may see them.
pub(crate) async fn traffic_of(service: &ApiService, reader: &ServerReader, entrances: &[Key]) -> Traffic {
    if reader.at.is_some() {
        return Traffic::unknown("past requests are not recorded");
    }
    let source = |key: &Key| Source {
        kind: key.kind_names().kind.into(),
        namespace: key.namespace.as_str().into(),
        name: key.name.as_str().into(),
    };
    let objects: Vec<Source> = entrances.iter().map(source).collect();
    let traffic = Inquiry { service, user: reader.user.as_ref() }.traffic(&objects).await;
    traffic.unwrap_or_else(|_| Traffic::unknown("you are not allowed to read them, or the store is not responding"))
}

impl Call<'_> {
    pub(crate) async fn traffic(self) -> Result<Response<Body>, Failure> {
        if self.user.is_server() && self.query.flag("local")? {
            return Ok(self.json(StatusCode::OK, &json!(RequestCounts::of_server(self.service))));
        }
        let objects: Option<Vec<Source>> = self.query.all("object").map(Source::parse).collect();
        let Some(objects) = objects.filter(|objects| (1..=MAX_OBJECTS).contains(&objects.len())) else {
            let message = format!("specify 1 to {MAX_OBJECTS} objects, such as object=Ingress/default/shop");
            return Err(Failure::bad_request(message));
        };
        let traffic = Inquiry { service: self.service, user: Some(self.user) }.traffic(&objects).await?;
        Ok(self.json(StatusCode::OK, &json!(traffic)))
    }
}

struct Inquiry<'a> {
    service: &'a ApiService,
    /// `None` for the server itself, which may read everything.
    user: Option<&'a User>,
}

impl Inquiry<'_> {
    async fn traffic(&self, objects: &[Source]) -> Result<Traffic, Failure> {
        for object in objects {
            if object.kind != NAMESPACE {
                self.authorize(object).await?;
            }
        }
        if self.service.mirrored().is_some() {
            return Ok(Traffic::unknown("a mirror does not record requests"));
        }
        let mut traffic = self.routes_of(objects).await?;
        // A route that was deleted has no entry, so the gateways are asked even without any route.
        let (counts, silent) = RequestCounts::of_cluster(self.service).await;
        let unmatched = counts.unmatched(self.service.api().now());
        if traffic.routes.is_empty() && unmatched.is_empty() {
            return Ok(traffic);
        }
        let namespaces = namespaces(self.service.api()).await?;
        if !traffic.routes.is_empty() {
            let gap = |server| format!("server {server} is not responding");
            traffic.gaps.extend(silent.iter().map(gap));
            self.count_requests(&mut traffic, counts, &namespaces);
        }
        for (route, sites) in unmatched {
            if let Some(route) = Source::parse(&route).filter(|route| namespaces.contains_key(&route.namespace)) {
                self.add_unmatched(&mut traffic, objects, route, sites).await;
            }
        }
        Ok(traffic)
    }

    async fn authorize(&self, object: &Source) -> Result<(), Failure> {
        let Some(user) = self.user else { return Ok(()) };
        let Source { kind, namespace, name } = object;
        let key = if *kind == SERVICE { Key::new(Kind::Service, namespace, name) } else { object.key() };
        let names = key.kind_names();
        let attributes = Attributes {
            verb: "get",
            group: names.group,
            resource: names.plural,
            namespace,
            name,
            ..Attributes::default()
        };
        match self.service.server().decide(user, &attributes).await? {
            Decision::Allowed(_) => Ok(()),
            Decision::Denied(reason) => Err(user.forbidden(&attributes, &reason)),
        }
    }

    /// Returns the routes of some objects, without their counts.
    async fn routes_of(&self, objects: &[Source]) -> Result<Traffic, Failure> {
        let mut traffic = Traffic::default();
        let cached = PageQuery { cached: true, ..PageQuery::default() };
        for stored in self.service.api().list_page(&all_entries(), &cached).await?.items {
            let Some(Ok(entry)) = stored.typed::<Secret>().map(|secret| Entry::decode(secret)) else { continue };
            let has_rules = !entry.rules.is_empty();
            let backends = backends(&entry);
            let route = without_counts(entry.source, backends);
            let is_named = objects.iter().any(|object| object.kind != NAMESPACE && concerns(&route, object));
            if !(is_named || (has_rules && objects.iter().any(|object| concerns(&route, object)))) {
                continue;
            }
            if self.authorize(&route.route).await.is_ok() {
                traffic.routes.push(route);
            } else if is_named {
                // For a namespace, this would tell any user whether it has routes.
                traffic.gaps.insert("you may not read all of its routes".to_owned());
            }
        }
        for object in objects.iter().filter(|object| ![SERVICE, NAMESPACE].contains(&object.kind.as_str())) {
            if !traffic.routes.iter().any(|route| concerns(route, object)) {
                traffic.gaps.insert(format!("Steersman's gateway does not serve {object}"));
            }
        }
        Ok(traffic)
    }

    async fn add_unmatched(&self, traffic: &mut Traffic, objects: &[Source], route: Source, sites: Vec<Unmatched>) {
        if let Some(known) = traffic.routes.iter_mut().find(|known| known.route == route) {
            known.unmatched = sites;
            return;
        }
        let route = RouteTraffic { unmatched: sites, ..without_counts(route, BTreeSet::new()) };
        let is_wanted = objects.iter().any(|object| concerns(&route, object) || is_namesake(&route, object));
        if is_wanted && self.authorize(&route.route).await.is_ok() {
            traffic.routes.push(route);
        }
    }

    fn count_requests(&self, traffic: &mut Traffic, mut counts: RequestCounts, namespaces: &BTreeMap<Str, Uid>) {
        let now = self.service.api().now();
        let mut slices: BTreeMap<Str, usize> = BTreeMap::new();
        for route in &mut traffic.routes {
            let name = route.route.to_string();
            let mut readings = Vec::new();
            let by_node = counts.take(&name);
            for (node, count) in &by_node {
                let Some(count) = count.clone() else { continue };
                route.requests = route.requests.saturating_add(count.requests);
                route.failures = route.failures.saturating_add(count.failures);
                for (service, requests) in count.recent_requests_by_service() {
                    let sum = route.requests_by_service.entry(service.to_owned()).or_default();
                    *sum = sum.saturating_add(requests);
                }
                readings.extend(count.readings(&name, node));
            }
            let sent = slices.entry(route.route.namespace.clone()).or_default();
            if let Some(namespace) = namespaces.get(&route.route.namespace)
                && *sent < MAX_SLICES_OF_NAMESPACE
            {
                route.failing =
                    self.service.trends().history().failing_backends(&route.route, namespace, &readings, now);
                for backend in &mut route.failing {
                    backend.status = by_node.values().flatten().find_map(|it| it.outage_status(&backend.service));
                }
                *sent += route.failing.iter().map(|backend| backend.slices.len()).sum::<usize>();
            }
        }
    }
}
