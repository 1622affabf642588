//! BackendTLSPolicies: the settings that they give to the ports of Services, and their statuses.

use super::status::{Report, SharedList, State};
use super::view::{Parsed, View, to_json};
use crate::gateway::{BackendTls, CONTROLLER, GATEWAY_GROUP, Problem, Source};
use serde::Serialize;
use serde::de::IgnoredAny;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::Str;
use steersman_domain::views::Verbatim;
use steersman_domain::views::gateway_api::{BackendTlsPolicySpec, StoredStatus};

/// The most ancestors that the Gateway API allows in a status.
const MAX_ANCESTORS: usize = 16;

type Policy<'a> = Parsed<'a, BackendTlsPolicySpec>;

/// A policy after its references were looked up.
struct ResolvedPolicy {
    /// `None` if the policy has no host name or no valid authority.
    tls: Option<BackendTls>,
    /// The problem of the last invalid reference to an authority.
    unresolved: Option<Problem>,
}

#[derive(Serialize)]
struct AncestorRef {
    group: &'static str,
    kind: Str,
    namespace: Str,
    name: Str,
}

impl View<'_> {
    /// Returns the settings for TLS to a port of a Service, if a policy applies to it. A policy for the port wins over
    /// a policy for the whole Service. An unusable policy is an error, because requests must not go out unencrypted.
    pub(super) fn backend_tls(
        &mut self,
        service: &Source,
        port_name: &str,
    ) -> Result<Option<Arc<BackendTls>>, Problem> {
        let policies = self.list("BackendTLSPolicy", &service.namespace);
        let service_name = Verbatim::new(service.name.as_str());
        let for_port = oldest(&policies, &service_name, &Verbatim::new(port_name));
        let Some(policy) = for_port.or_else(|| oldest(&policies, &service_name, &Verbatim::default())) else {
            return Ok(None);
        };
        match self.resolve_policy(policy).tls {
            Some(tls) => Ok(Some(Arc::new(tls))),
            None => Err(Problem::new("BackendNotFound", format!("the backend's {} was not accepted", policy.source))),
        }
    }

    fn resolve_policy(&mut self, policy: &Policy<'_>) -> ResolvedPolicy {
        let validation = &policy.spec.validation;
        let authorities = self.load_authorities(&policy.source, &validation.ca_certificate_refs, "InvalidKind");
        let has_authority = !authorities.pem.is_empty() || validation.well_known_ca_certificates == "System";
        if !has_authority || validation.hostname.is_empty() {
            return ResolvedPolicy { tls: None, unresolved: authorities.problem };
        }
        let tls = BackendTls {
            host: validation.hostname.clone(),
            authorities: if authorities.pem.is_empty() { None } else { Some(authorities.pem) },
            names: validation.subject_alt_names.iter().filter_map(|alternative| alternative.name()).collect(),
        };
        ResolvedPolicy { tls: Some(tls), unresolved: authorities.problem }
    }
}

/// Returns the oldest of the policies with exactly this target. An absent `section` stands for the whole Service.
fn oldest<'a, 'b>(policies: &'a [Policy<'b>], service: &Verbatim, section: &Verbatim) -> Option<&'a Policy<'b>> {
    policies
        .iter()
        .filter(|policy| policy.spec.services().any(|to| to.name == *service && to.section_name == *section))
        .min_by_key(|policy| policy.seniority())
}

/// Writes the status of a policy, with an item for each Gateway that has a route to one of the policy's Services.
pub(super) fn reconcile(view: &mut View<'_>) {
    let Some(policy) = view.own::<BackendTlsPolicySpec>() else { return };
    let ancestors = ancestors(view, &policy);
    let rival = older_rival(view, &policy);
    let resolved = view.resolve_policy(&policy);
    let rejection = if let Some(rival) = rival {
        Some(Problem::new("Conflicted", format!("{rival} is older and has the same target")))
    } else if resolved.tls.is_none() {
        Some(Problem::new("NoValidCACertificate", "no CA certificate is valid, so requests fail"))
    } else {
        None
    };
    let states = vec![
        State::unless("Accepted", rejection.as_ref()),
        State::unless("ResolvedRefs", resolved.unresolved.as_ref()),
    ];

    let mut reports = Vec::new();
    for Source { kind, namespace, name } in ancestors.into_iter().take(MAX_ANCESTORS) {
        let reference = to_json(&AncestorRef { group: GATEWAY_GROUP, kind, namespace, name });
        reports.push(Report { reference, states: states.clone() });
    }
    view.set_shared_status(&policy, SharedList::Ancestors, reports);
}

/// Returns the Gateways and ListenerSets of this controller that have a route to one of a policy's Services.
fn ancestors(view: &mut View<'_>, policy: &Policy<'_>) -> BTreeSet<Source> {
    let mut ancestors = BTreeSet::new();
    for target in policy.spec.services() {
        let service = Source::of_reference(target, "Service", &policy.source.namespace);
        for route in view.linked_objects::<IgnoredAny>(format!("routes/{service}")) {
            for parent in route.status::<StoredStatus>().parents {
                if parent.fields.controller_name == CONTROLLER {
                    ancestors.insert(Source::of_reference(
                        &parent.fields.parent_ref.fields,
                        "Gateway",
                        &route.source.namespace,
                    ));
                }
            }
        }
    }
    ancestors
}

/// Returns another policy that wins over this policy for one of its targets.
fn older_rival(view: &mut View<'_>, policy: &Policy<'_>) -> Option<Source> {
    let policies = view.list("BackendTLSPolicy", &policy.source.namespace);
    for target in policy.spec.services() {
        if let Some(winner) = oldest(&policies, &target.name, &target.section_name)
            && winner.source != policy.source
        {
            return Some(winner.source.clone());
        }
    }
    None
}
