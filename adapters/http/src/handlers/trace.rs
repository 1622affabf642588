//! The endpoints of `steer why` for requests and connections, below `/apis/steersman.io/v1`.
//!
//! | Path | Purpose | The user must be allowed to |
//! |---|---|---|
//! | `trace` | follows a request through the gateway, for `url` or for the rules of an `object` (`KIND/NAMESPACE/NAME`) | read the object whose rules apply |
//! | `trace?ingressesIn=NAMESPACE` | the same for all Ingresses in a namespace, as a list | list those Ingresses |
//! | `trials` | tries connections from the `pod` in a `namespace` | run commands in that pod, which could open the same connections |

use crate::call::Call;
use crate::streams::trials::ask;
use crate::wire::body::Body;
use futures_util::future::join_all;
use http::{Response, StatusCode, Uri};
use serde_json::{Value, json};
use std::time::Duration;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::address::Address;
use steersman_apiserver::resource::BUILTIN;
use steersman_apiserver::status::Failure;
use steersman_application::client::{Client as _, Selection};
use steersman_application::cluster_settings::{Record, Setting, record_key};
use steersman_application::gateway::{Entry, Order, Source, all_entries};
use steersman_application::network::connection::{Finding, Passage, Reachability};
use steersman_application::network::trace::{Subject, trace_ingresses};
use steersman_application::network::trial::{MAX_TRIALS, Outcome, Trial, TrialRequest};
use steersman_application::snapshot::Snapshot;
use steersman_diagnosis::Collection;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::ports::Scope;
use steersman_domain::{ConfigMap, Key, Kind, Secret};
use steersman_driver::api::streams::node_of;

/// The wait for a page. Only its redirect counts, and a slow page must not hold up the other results.
const VISIT_TIMEOUT: Duration = Duration::from_secs(3);

fn parse_url(text: &str) -> Option<Subject> {
    let url: Uri = text.split('#').next()?.parse().ok()?;
    let is_secure = ["http", "https"].iter().position(|scheme| url.scheme_str() == Some(scheme))? == 1;
    Some(Subject::Url {
        is_secure,
        host: url.host()?.trim_end_matches('.').to_ascii_lowercase(),
        port: url.port_u16().unwrap_or(if is_secure { 443 } else { 80 }),
        target: format!("{}?{}", url.path(), url.query().unwrap_or_default()),
    })
}

fn all(kind: Kind) -> Selection {
    Selection { scope: Scope::kind(kind), ..Selection::default() }
}

fn step(finding: &Finding, tried: bool) -> Value {
    json!({"works": finding.works, "reason": finding.reason, "message": finding.message, "tried": tried})
}

fn encode_orders(orders: &[Order]) -> Value {
    orders.iter().map(|order| json!({"secret": order.secret, "hosts": order.hosts})).collect()
}

impl Call<'_> {
    pub(crate) async fn trace(self) -> Result<Response<Body>, Failure> {
        if !self.query.get("ingressesIn").is_empty() {
            return self.trace_namespace(self.query.get("ingressesIn")).await;
        }
        let object = Source::parse(self.query.get("object"));
        let subject = object.clone().map(Subject::Object).or_else(|| parse_url(self.query.get("url")));
        let subject =
            subject.ok_or_else(|| Failure::bad_request("specify a URL such as https://shop.example.com/cart"))?;
        let snapshot = self.routing_objects().await?;
        let (trace, passage) = subject.follow(&snapshot);
        if let Some(key) = object.clone().or(trace.source.clone()).map(|source| source.key()) {
            let names = key.kind_names();
            let attrs = Attributes {
                verb: "get",
                group: names.group,
                resource: names.plural,
                namespace: key.namespace.as_str(),
                name: key.name.as_str(),
                ..Attributes::default()
            };
            if let Decision::Denied(reason) = self.server().decide(self.user, &attrs).await? {
                return Err(match object {
                    Some(_) => self.user.forbidden(&attrs, &reason),
                    // The user has named only a URL, and must not learn the name or the namespace of its object.
                    None => Failure::forbidden(format!(
                        "this URL is served by an Ingress or a route that User \"{}\" may not read: ask for access to \
                         its namespace. If one of your own routes uses the same host, `steer why` shows the conflict",
                        self.user.name
                    )),
                });
            }
        }
        let orders = match &object {
            Some(source) => self.orders_of(source, &snapshot).await,
            None => Vec::new(),
        };
        // Without a rule, nothing has been authorized, and no way is left to examine.
        let has_ways = object.is_none() && trace.source.is_some();
        let reachability =
            if has_ways { self.reachability_of(&passage, snapshot).await? } else { Reachability::default() };
        let mut steps: Vec<Value> = trace.steps.iter().map(|step| json!(step)).collect();
        steps.extend(reachability.derived.iter().map(|finding| step(finding, false)));
        steps.extend(reachability.tried.iter().map(|finding| step(finding, true)));
        let mut response = json!(trace);
        response["steps"] = steps.into();
        response["untried"] = reachability.untried.into();
        response["orders"] = encode_orders(&orders);
        Ok(self.json(StatusCode::OK, &response))
    }

    async fn trace_namespace(&self, namespace: &str) -> Result<Response<Body>, Failure> {
        let attrs = Attributes {
            verb: "list",
            group: "networking.k8s.io",
            resource: "ingresses",
            namespace,
            ..Attributes::default()
        };
        if let Decision::Denied(reason) = self.server().decide(self.user, &attrs).await? {
            return Err(self.user.forbidden(&attrs, &reason));
        }
        let snapshot = self.routing_objects().await?;
        let mut traces = Vec::new();
        for trace in trace_ingresses(&snapshot, namespace) {
            let Some(source) = &trace.source else { continue };
            let mut encoded = json!(trace);
            encoded["orders"] = encode_orders(&self.orders_of(source, &snapshot).await);
            traces.push(encoded);
        }
        Ok(self.json(StatusCode::OK, &Value::Array(traces)))
    }

    async fn routing_objects(&self) -> Result<Snapshot, Failure> {
        let mut snapshot = Snapshot::default();
        self.list_into(&mut snapshot, vec![all_entries(), all(Kind::Service), all(Kind::EndpointSlice)]).await?;
        Ok(snapshot)
    }

    /// Returns the certificates that ACME is to issue for an object. Its entry has these orders also without ACME.
    async fn orders_of(&self, source: &Source, snapshot: &Snapshot) -> Vec<Order> {
        let key = source.entry_key();
        let entry = snapshot.get::<Secret>(&key.namespace, &key.name).and_then(|secret| Entry::decode(secret).ok());
        let orders = entry.map(|entry| entry.orders).unwrap_or_default();
        if orders.is_empty() {
            return orders;
        }
        let Ok(settings) = self.api().get(&record_key()).await else { return Vec::new() };
        let record = settings.typed::<ConfigMap>().map(|map| Record::of(map)).unwrap_or_default();
        if record.in_use(Setting::Acme).is_empty() { Vec::new() } else { orders }
    }

    pub(super) async fn list_into(&self, snapshot: &mut Snapshot, selections: Vec<Selection>) -> Result<(), Failure> {
        for selection in selections {
            self.api().list(&selection).await?.items.iter().for_each(|stored| snapshot.put(stored));
        }
        Ok(())
    }

    /// Derives the ways of a request from each node, and has the nodes try them.
    async fn reachability_of(&self, passage: &Passage, mut snapshot: Snapshot) -> Result<Reachability, Failure> {
        let mut selections = vec![all(Kind::Node), all(Kind::RuntimeClass), all(Kind::Namespace)];
        for namespace in passage.namespaces() {
            for like in [Key::new(Kind::Pod, namespace, ""), NETWORK_POLICY.key(namespace, "")] {
                selections.push(Collection::of(&like).selection());
            }
        }
        self.list_into(&mut snapshot, selections).await?;
        let mut reachability = passage.reachability(&snapshot);
        let refusal = self.check_streams_allowed().err().map(|failure| failure.message);
        let mut asked = Vec::new();
        for (node, trials) in reachability.trials() {
            let service = self.service;
            match &refusal {
                Some(reason) => reachability.record(&node, Err(reason.clone())),
                None => asked.push(async move { (ask(service, &node, TrialRequest::new(None, trials)).await, node) }),
            }
        }
        for (outcomes, node) in join_all(asked).await {
            reachability.record(&node, outcomes);
        }
        let is_open = reachability.derived.iter().chain(&reachability.tried).all(|finding| finding.works);
        if is_open
            && refusal.is_none()
            && let Some((node, visit)) = passage.visit(&snapshot)
        {
            let visiting = ask(self.service, &node, TrialRequest::new(None, vec![Trial::Visit(Box::new(visit))]));
            if let Ok(Ok(outcomes)) = tokio::time::timeout(VISIT_TIMEOUT, visiting).await
                && let Some(Outcome::Visited(result)) = outcomes.first()
            {
                reachability.tried.extend(Passage::judge(result));
            }
        }
        Ok(reachability)
    }

    /// Makes the trials in the body from a pod. The response has their `outcomes`, or the `reason` why there are none.
    pub(crate) async fn trials(mut self, body: Body) -> Result<Response<Body>, Failure> {
        self.check_streams_allowed()?;
        let key = Key::new(Kind::Pod, self.query.get("namespace"), self.query.get("pod"));
        let pods = BUILTIN.iter().find(|it| it.plural == "pods" && it.group.is_empty()).expect("pods are built in");
        let exec = Address::of(pods.clone(), &key, "exec");
        self.authorize("create", &exec).await?;
        // A webhook or an admission policy may forbid commands in a pod that RBAC allows.
        self.admit_connect(&exec).await?;
        let trials: Vec<Trial> = serde_json::from_slice(&body.read().await?)
            .map_err(|error| Failure::bad_request(format!("invalid list of trials: {error}")))?;
        if trials.len() > MAX_TRIALS {
            return Err(Failure::bad_request(format!("a request may have at most {MAX_TRIALS} trials")));
        }
        let pod = self.pod(&key).await?;
        let request = TrialRequest::new(Some(pod.metadata.uid.clone()), trials);
        let response = match ask(self.service, node_of(&pod)?, request).await {
            Ok(outcomes) => json!({"outcomes": outcomes}),
            Err(reason) => json!({"reason": reason}),
        };
        Ok(self.json(StatusCode::OK, &response))
    }
}
