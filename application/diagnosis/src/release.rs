//! The diagnosis that decides a release (ADR 0076).

use crate::examine::{Examination, investigate};
use crate::finding::{Finding, ObjectRef, Severity};
use crate::reader::Reader;
use crate::scene::Subject;
use crate::traffic::{ErrorRate, Traffic, error_rate_of};
use std::collections::BTreeMap;
use steersman_application::releases::{
    Count, FindingKey, Flow, PublishedPort, Reference, ReleaseDiagnosis, ReleaseFinding,
};
use steersman_domain::{Object, Time};

/// Old pods are expected to have the old settings while a release is in progress.
const EXPECTED: [&str; 2] = ["OutdatedFile", "OutdatedVariables"];

/// The problems that are only reported, and never undo a release.
const NOT_UNDOABLE: [&str; 14] = [
    // The release compares the traffic itself, because only it knows which requests the rollout's downtime cost.
    "RequestsFail",
    // The application may be fine, and is waiting for a certificate, an address or a port on the host.
    "CertificateFailed",
    "CertificateNotIssued",
    "AddressInUse",
    "AddressNotInPool",
    "LoadBalancerDisabled",
    "NeedsRoot",
    "NoLoadBalancer",
    "NoSubnet",
    "PoolExhausted",
    "PortBlocked",
    "PortInUse",
    "PortOfGateway",
    "WaitingForNode",
];

/// Diagnoses the objects that a release affects, which are all in `namespace`.
pub async fn examine_release(
    reader: &(impl Reader + ?Sized),
    namespace: &str,
    objects: Vec<Object>,
    now: Time,
) -> ReleaseDiagnosis {
    let Examination { diagnosis, scene, .. } = investigate(reader, &Subject::Selection(objects), now).await;
    let relevant = diagnosis.findings.iter().filter(|finding| !EXPECTED.contains(&finding.reason.as_str()));
    let ports = diagnosis.published_ports.iter().filter(|((workload, _), _)| workload.namespace == namespace);
    let ports = ports
        .map(|((key, number), is_open)| (PublishedPort { workload: Reference::of(key), number: *number }, *is_open));
    ReleaseDiagnosis {
        published_ports: ports.collect(),
        findings: relevant.map(|finding| for_release(finding, namespace)).collect(),
        failing_flows: scene.traffic.map(|traffic| failing_flows(&traffic, now)).unwrap_or_default(),
    }
}

fn for_release(finding: &Finding, namespace: &str) -> ReleaseFinding {
    // The site checks and the traffic comparison judge a site's requests. Its log also has those of the site checks,
    // and many programs log only the requests that fail.
    let finding = &finding.clone().warning_if(finding.is_about_site_requests);
    let reference = |object: &ObjectRef| Reference { kind: object.kind.to_string(), name: object.name.to_string() };
    let key = FindingKey {
        object: reference(&finding.object),
        reason: finding.reason.clone(),
        is_error: finding.severity == Severity::Error,
    };
    // The preflight checks know which paths an Ingress drops. For a route, only its visitors show that.
    let is_unmatched = finding.reason == "RequestsUnmatched";
    let is_checked_earlier = is_unmatched && !key.object.is_gateway_route();
    ReleaseFinding {
        key,
        unmatched_host: is_unmatched.then(|| finding.part.clone()),
        affected: finding.affected.iter().filter(|object| object.namespace == namespace).map(reference).collect(),
        is_undoable: finding.object.namespace == namespace
            && !NOT_UNDOABLE.contains(&finding.reason.as_str())
            && !is_checked_earlier
            && !finding.lacks_certificate(),
        last_occurred: finding.last_occurred,
        summary: format!("{}: {}", finding.title(), finding.headline()),
        text: format!("{finding:#}").trim_end().to_owned(),
    }
}

fn failing_flows(traffic: &Traffic, now: Time) -> BTreeMap<Flow, Count> {
    let mut flows = BTreeMap::new();
    for route in &traffic.routes {
        let source = &route.route;
        for backend in &route.failing {
            if let ErrorRate::Failing(failing) = error_rate_of(&backend.slices, now) {
                let route = format!("{}/{}/{}", source.kind, source.namespace, source.name);
                let count = Count { requests: failing.requests, failures: failing.failures };
                flows.insert(Flow { route, service: backend.service.clone() }, count);
            }
        }
    }
    flows
}
