//! `/apis/steersman.io/v1/traffic`: the recent requests of each `object` (`KIND/NAMESPACE/NAME`), which is an Ingress, a
//! route, or a Service that stands for the routes to it. The user must be allowed to read the objects and the routes.
//!
//! Each server has the metrics of only some nodes, so it asks the other servers for theirs with `local=true`.

use crate::node::request_counts::RequestCounts;
use crate::service::Call;
use crate::wire::body::Body;
use http::{Response, StatusCode};
use serde_json::json;
use std::collections::BTreeSet;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::status::Failure;
use steersman_application::client::Client as _;
use steersman_application::gateway::{Entry, ServiceRef, Source, all_entries};
use steersman_diagnosis::{RouteTraffic, Traffic};
use steersman_domain::{Key, Kind, Secret};

/// The objects of one request, each of which is authorized.
const MAX_OBJECTS: usize = 100;
const SERVICE: &str = "Service";

fn backends(entry: &Entry) -> BTreeSet<ServiceRef> {
    let backends = entry.rules.iter().flat_map(|rule| &rule.backends);
    backends.filter_map(|backend| Some(backend.target.as_ref().ok()?.service.clone())).collect()
}

fn concerns(traffic: &RouteTraffic, object: &Source) -> bool {
    if object.kind != SERVICE {
        return traffic.route == *object;
    }
    traffic.backends.iter().any(|backend| backend.namespace == object.namespace && backend.name == object.name)
}

impl Call<'_> {
    pub(crate) async fn traffic(self) -> Result<Response<Body>, Failure> {
        if self.user.is_server() && self.query.flag("local")? {
            return Ok(self.json(StatusCode::OK, &json!(RequestCounts::of_server(self.service))));
        }
        let objects: Option<Vec<Source>> = self.query.all("object").map(Source::parse).collect();
        let Some(objects) = objects.filter(|objects| (1..=MAX_OBJECTS).contains(&objects.len())) else {
            let message = format!("name 1 to {MAX_OBJECTS} objects, such as object=Ingress/default/shop");
            return Err(Failure::bad_request(message));
        };
        for object in &objects {
            self.authorize_traffic(object).await?;
        }
        let mut traffic = match self.service.mirrored() {
            Some(_) => Traffic::unknown("a mirror does not record requests"),
            None => self.routes_of(&objects).await?,
        };
        if !traffic.routes.is_empty() {
            self.count_requests(&mut traffic).await;
        }
        Ok(self.json(StatusCode::OK, &json!(traffic)))
    }

    async fn authorize_traffic(&self, object: &Source) -> Result<(), Failure> {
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
        match self.server().decide(self.user, &attributes).await? {
            Decision::Allowed(_) => Ok(()),
            Decision::Denied(reason) => Err(self.user.forbidden(&attributes, &reason)),
        }
    }

    /// Returns the routes of some objects, without their counts.
    async fn routes_of(&self, objects: &[Source]) -> Result<Traffic, Failure> {
        let mut traffic = Traffic::default();
        for stored in self.api().list(&all_entries()).await?.items {
            let Some(Ok(entry)) = stored.typed::<Secret>().map(|secret| Entry::decode(secret)) else { continue };
            let route = RouteTraffic { backends: backends(&entry), route: entry.source, requests: 0, failures: 0 };
            if !objects.iter().any(|object| concerns(&route, object)) {
                continue;
            }
            if self.authorize_traffic(&route.route).await.is_ok() {
                traffic.routes.push(route);
            } else {
                traffic.gaps.insert("you may not read all of its routes".to_owned());
            }
        }
        for object in objects.iter().filter(|object| object.kind != SERVICE) {
            if !traffic.routes.iter().any(|route| concerns(route, object)) {
                traffic.gaps.insert(format!("Steersman's gateway does not serve {object}"));
            }
        }
        Ok(traffic)
    }

    async fn count_requests(&self, traffic: &mut Traffic) {
        let (mut counts, silent) = RequestCounts::of_cluster(self.service).await;
        for server in silent {
            traffic.gaps.insert(format!("server {server} does not respond, or runs an earlier release"));
        }
        for route in &mut traffic.routes {
            for (node, count) in counts.take(&route.route.to_string()) {
                let Some(count) = count else {
                    traffic.gaps.insert(format!("node {node} runs an earlier release"));
                    continue;
                };
                route.requests = route.requests.saturating_add(count.requests);
                route.failures = route.failures.saturating_add(count.failures);
            }
        }
    }
}
