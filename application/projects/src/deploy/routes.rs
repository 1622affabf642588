//! The checks of a release's routes that the client runs before it creates the release.

use crate::api::{ApiRequest, encode};
use crate::diagnosis::ApiReader;
use crate::errors::{Error, Result};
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

fn route_hosts(route: &Value) -> Vec<Str> {
    decode::<RouteSpec>(&route["spec"]).hostnames
}

/// Returns the hostnames of an Ingress or a route. The empty name stands for all hostnames.
fn served_hosts(entry: &Entry) -> Vec<Str> {
    if entry.reference.is_gateway_route() {
        let hosts = route_hosts(&entry.manifest);
        if hosts.is_empty() { vec![Str::default()] } else { hosts }
    } else if entry.reference.kind == "Ingress" {
        decode::<IngressSpec>(&entry.manifest["spec"]).rules.into_iter().map(|rule| rule.host).collect()
    } else {
        Vec::new()
    }
}
