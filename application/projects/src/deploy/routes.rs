//! The checks of a release's routes that the client runs before it creates the release.

use crate::api::{ApiRequest, encode};
use crate::diagnosis::ApiReader;
use crate::errors::{Error, Result};
use crate::files::Document;
use crate::releases::history::{History, Waivers};
use crate::typed;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use steersman_application::gateway::hosts::covers;
use steersman_application::releases::{API_VERSION, Entry, Record, RouteCheck};
use steersman_compose::CARRIED_FROM;
use steersman_diagnosis::{Reader as _, Traffic};
use steersman_domain::views::decode;
use steersman_domain::views::gateway_api::RouteSpec;
use steersman_domain::views::ingress::IngressSpec;
use steersman_domain::{Key, Str};

/// Asks the server what its preflight checks would say about a record.
pub(super) async fn check_on_server(history: History<'_>, record: &Record) -> Result<RouteCheck> {
    let objects = record.objects.iter().filter(|entry| !is_bulky(entry)).cloned().collect();
    let record = Record { objects, removed: record.removed.clone(), ..Record::default() };
    let mut path = format!("/apis/{API_VERSION}/namespaces/");
    encode(history.namespace, &mut path);
    let request = ApiRequest::post(format!("{path}/routechecks"), &json!(record)).idempotent();
    match history.api.find(request).await? {
        Some(response) => Ok(serde_json::from_value(response)?),
        None => Err(Error::Unsupported("the server cannot check a release in advance: update steer on it".to_owned())),
    }
}

/// Returns whether an object holds the project's files or variables. No route depends on those, and they could exceed
/// the size limit of a request.
fn is_bulky(entry: &Entry) -> bool {
    entry.reference.kind == "ConfigMap"
        || entry.reference.holds_variables()
        || typed::metadata(&entry.manifest).annotations.contains_key(CARRIED_FROM)
}

/// Returns the requests of an Ingress or a route in the last few minutes.
pub(super) async fn traffic_of(history: History<'_>, route: Key) -> Traffic {
    ApiReader::new(history.api, history.api).traffic(&[route]).await
}

/// Fails if an HTTPRoute or a GRPCRoute with visitors would lose a hostname that nothing else in the release serves. The
/// cluster's preflight checks do the same for Ingresses.
pub(super) async fn check_dropped_hosts(history: History<'_>, record: &Record, waivers: &Waivers) -> Result<()> {
    let served: BTreeSet<Str> = record.objects.iter().flat_map(served_hosts).collect();
    let references = record.objects.iter().map(|entry| &entry.reference).chain(&record.removed);
    for route in references.filter(|reference| reference.is_gateway_route()) {
        let Some((live, key)) = history.live(route).await?.zip(route.key(history.namespace)) else { continue };
        let mut hosts = route_hosts(&live).into_iter();
        let is_kept = |host: &Str| served.iter().any(|other| covers(other, host)) || waivers.may_drop(host);
        let Some(host) = hosts.find(|host| !is_kept(host)) else { continue };
        if traffic_of(history, key).await.routes.iter().any(|it| it.requests > it.failures) {
            return Err(Error::Refused(format!(
                "the release would stop serving {host}, and {route} had visitors in the last few minutes: fix the \
                 hostname, or confirm with `--drop-host {host}`"
            )));
        }
    }
    Ok(())
}

/// Fails if a route would move to a Gateway that is neither in the cluster nor among the `others`, which are applied
/// before the release.
pub(super) async fn check_new_parents(history: History<'_>, record: &Record, others: &[Document]) -> Result<()> {
    for entry in record.objects.iter().filter(|entry| entry.reference.is_gateway_route()) {
        let Some(live) = history.live(&entry.reference).await? else { continue };
        for (namespace, name) in &gateways(&entry.manifest, history.namespace) - &gateways(&live, history.namespace) {
            let is_applied = |it: &Document| it.object["kind"] == "Gateway" && it.object["metadata"]["name"] == *name;
            let mut path = "/apis/gateway.networking.k8s.io/v1/namespaces/".to_owned();
            encode(&namespace, &mut path);
            path.push_str("/gateways/");
            encode(&name, &mut path);
            // A user who may not read the Gateway cannot tell.
            if !others.iter().any(is_applied) && matches!(history.api.find(ApiRequest::get(path)).await, Ok(None)) {
                return Err(Error::Refused(format!(
                    "{} would attach to gateway/{name} in {namespace}, which does not exist: fix its parentRefs",
                    entry.reference
                )));
            }
        }
    }
    Ok(())
}

/// Returns the namespaces and names of the Gateways that a route attaches to.
fn gateways(route: &Value, own_namespace: &str) -> BTreeSet<(String, String)> {
    let parents = decode::<RouteSpec>(&route["spec"]).parent_refs.into_iter().map(|parent| parent.fields);
    parents
        .filter(|parent| parent.kind.as_ref().is_none_or(|kind| kind == "Gateway"))
        .map(|parent| (parent.namespace.as_deref().unwrap_or(own_namespace).to_owned(), parent.name.text().to_owned()))
        .collect()
}

fn route_hosts(route: &Value) -> Vec<Str> {
    decode::<RouteSpec>(&route["spec"]).hostnames
}

/// Returns the hostnames of an Ingress or a route. The empty name stands for all hostnames.
pub(super) fn served_hosts(entry: &Entry) -> Vec<Str> {
    if entry.reference.is_gateway_route() {
        let hosts = route_hosts(&entry.manifest);
        if hosts.is_empty() { vec![Str::default()] } else { hosts }
    } else if entry.reference.kind == "Ingress" {
        decode::<IngressSpec>(&entry.manifest["spec"]).rules.into_iter().map(|rule| rule.host).collect()
    } else {
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::reference;
    use crate::testing::{stub_client, test_response};

    fn route(hosts: &[&str]) -> Value {
        json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": {"name": "shop"},
            "spec": {"hostnames": hosts}})
    }

    #[tokio::test]
    async fn a_route_with_visitors_loses_a_hostname_only_on_request() {
        for (hosts, successes, dropped, is_refused) in [
            (&["shpo.example"][..], 5, None, true),
            (&["shpo.example"], 5, Some("other.example"), true),
            (&["shpo.example"], 5, Some("shop.example"), false),
            (&["shpo.example"], 0, None, false),
            (&["*.example"], 5, None, false),
            (&[], 5, None, false),
        ] {
            let source = json!({"kind": "HTTPRoute", "namespace": "shop", "name": "shop"});
            let counts = json!({"route": source, "backends": [], "requests": successes + 2, "failures": 2});
            let api = stub_client(move |_, uri| {
                let traffic = json!({"routes": [counts], "gaps": []});
                test_response(
                    200,
                    &if uri.contains("/traffic") { traffic } else { route(&["shop.example"]) }.to_string(),
                )
            });
            let manifest = route(hosts);
            let objects = vec![Entry { reference: reference(&manifest), stage: 0, manifest }];
            let waivers = Waivers { dropped_hosts: Vec::from_iter(dropped.map(str::to_owned)), ..Waivers::default() };
            let history = History { api: &api, namespace: "shop", project: "shop" };
            let result = check_dropped_hosts(history, &Record { objects, ..Record::default() }, &waivers).await;
            let error = result.err().map(|error| error.to_string());
            assert_eq!(
                error.map(|text| text.contains("--drop-host shop.example")),
                is_refused.then_some(true),
                "{hosts:?}"
            );
        }
    }
}
