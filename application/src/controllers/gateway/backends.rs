//! References to Services, and the BackendTLSPolicies of their ports.

use super::status::State;
use super::view::{Parsed, View, referent, text};
use crate::gateway::{BackendTls, CONTROLLER, GATEWAY_GROUP, Problem, ServiceRef, Source, Target};
use crate::snapshot::links::items;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::{Protocol, Service, ServicePort};

/// The most ancestors that a status may list.
const MAX_ANCESTORS: usize = 16;

/// Returns the references of a policy to Services.
fn targets<'a>(policy: &'a Parsed<'_>) -> impl Iterator<Item = &'a Value> {
    items(&policy.spec["targetRefs"]).iter().filter(|to| to["kind"] == "Service" && text(&to["group"]).is_empty())
}

impl<'a> View<'a> {
    /// Returns a TCP port of a Service, which a number or a name selects.
    pub(super) fn service_port(&mut self, to: &Source, port: &Value) -> Result<(Target, &'a ServicePort), Problem> {
        let missing =
            |cause: String| Problem::new("BackendNotFound", format!("service {}/{} {cause}", to.namespace, to.name));
        let service = self.get::<Service>(&to.namespace, &to.name).ok_or_else(|| missing("does not exist".into()))?;
        if service.external_name().is_some() {
            return Err(missing("is of the type ExternalName, to which the gateway does not connect".into()));
        }
        let ports = || service.spec.ports.iter().filter(|known| known.protocol == Protocol::Tcp);
        let found = ports().find(|known| *port == known.port || *port == *known.name).ok_or_else(|| {
            let known: Vec<String> =
                ports().map(|it| format!("{} {}", it.port, it.name).trim_end().to_owned()).collect();
            missing(format!("has no TCP port {port}, only: {}", known.join(", ")))
        })?;
        let port = found.port.try_into().unwrap_or_default();
        let service = ServiceRef { namespace: to.namespace.clone(), name: to.name.clone(), port };
        let is_http2 = matches!(found.app_protocol.as_deref(), Some("kubernetes.io/h2c" | "h2c" | "grpc"));
        Ok((Target { service, is_http2, tls: None }, found))
    }

    /// Resolves a backend of a route.
    pub(super) fn backend(&mut self, from: &Source, reference: &Value) -> Result<Target, Problem> {
        let to = referent(reference, "Service", &from.namespace);
        if to.kind != "Service" || !text(&reference["group"]).is_empty() {
            return Err(Problem::new("InvalidKind", format!("the backend {to} is no Service of the core group")));
        }
        self.check_grant(from, &to)?;
        let (target, port) = self.service_port(&to, &reference["port"])?;
        let policies = self.list("BackendTLSPolicy", &to.namespace);
        let name = json!(to.name);
        let policy = oldest(&policies, &name, &json!(port.name)).or_else(|| oldest(&policies, &name, &Value::Null));
        let Some(policy) = policy else { return Ok(target) };
        let invalid = || Problem::new("BackendNotFound", format!("{} of the backend is not accepted", policy.source));
        Ok(Target { tls: Some(Arc::new(self.validation(policy).0.ok_or_else(invalid)?)), ..target })
    }

    /// Returns the settings of a policy, unless it has no valid authority, and an invalid reference.
    fn validation(&mut self, policy: &Parsed<'_>) -> (Option<BackendTls>, Option<Problem>) {
        let spec = &policy.spec["validation"];
        let (pem, problem) = self.load_authorities(&policy.source, items(&spec["caCertificateRefs"]), "InvalidKind");
        let names =
            items(&spec["subjectAltNames"]).iter().filter_map(|it| it["hostname"].as_str().or(it["uri"].as_str()));
        let tls = BackendTls {
            host: text(&spec["hostname"]).into(),
            authorities: Some(pem).filter(|pem| !pem.is_empty()),
            names: names.map(Into::into).collect(),
        };
        let has_authority = tls.authorities.is_some() || spec["wellKnownCACertificates"] == "System";
        (Some(tls).filter(|tls| has_authority && !tls.host.is_empty()), problem)
    }
}

/// Returns the policy that wins for a Service and the name of a port, or null.
fn oldest<'a, 'b>(policies: &'a [Parsed<'b>], service: &Value, section: &Value) -> Option<&'a Parsed<'b>> {
    let applies =
        |policy: &&Parsed<'_>| targets(policy).any(|to| to["name"] == *service && to["sectionName"] == *section);
    policies.iter().filter(applies).min_by_key(|policy| policy.age())
}

/// Writes the status of a policy for each Gateway with a route to its Services.
pub(super) fn reconcile_policy(view: &mut View<'_>) {
    let Some(policy) = view.own() else { return };
    let mut gateways = BTreeSet::new();
    for to in targets(&policy) {
        for route in view.linked_objects(format!("routes/{}", referent(to, "Service", &policy.source.namespace))) {
            let status = route.status();
            let parents = items(&status["parents"]).iter().filter(|parent| parent["controllerName"] == CONTROLLER);
            gateways.extend(parents.map(|parent| referent(&parent["parentRef"], "Gateway", &route.source.namespace)));
        }
    }
    let policies = view.list("BackendTLSPolicy", &policy.source.namespace);
    let winners = targets(&policy).filter_map(|to| oldest(&policies, &to["name"], &to["sectionName"]));
    let rival = winners.map(|winner| &winner.source).find(|winner| **winner != policy.source);
    let (tls, unresolved) = view.validation(&policy);
    let rejection = match (rival, tls) {
        (Some(rival), _) => Some(Problem::new("Conflicted", format!("the older {rival} has the same target"))),
        (None, None) => Some(Problem::new("NoValidCACertificate", "no authority is valid, so requests fail")),
        (None, Some(_)) => None,
    };
    let states =
        vec![State::unless("Accepted", rejection.as_ref()), State::unless("ResolvedRefs", unresolved.as_ref())];
    let ancestor = |Source { kind, namespace, name }| {
        (json!({"group": GATEWAY_GROUP, "kind": kind, "namespace": namespace, "name": name}), states.clone())
    };
    let ancestors = gateways.into_iter().take(MAX_ANCESTORS).map(ancestor).collect();
    view.set_shared_status(&policy, ["ancestors", "ancestorRef"], ancestors);
}
