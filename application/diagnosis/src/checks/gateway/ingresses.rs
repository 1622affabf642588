//! Ingresses: their Services, their certificates, and the controller that should serve them.

use super::routes::{self, TOO_LARGE, TOO_LARGE_REMEDY};
use super::{acme, unmatched};
use crate::checks::network::network_policies;
use crate::finding::{Finding, named};
use crate::history;
use crate::view::{GRACE, View, last_seen};
use steersman_application::gateway::{ENTRY_NAMESPACE, INGRESS_SERVICE, Problem};
use steersman_domain::dynamic::builtin::INGRESS_CLASS;
use steersman_domain::views::ingress::{IngressSpec, IngressTls, MAINTENANCE, StoredIngressStatus};
use steersman_domain::views::{spec_of, status_of};
use steersman_domain::{Key, Kind, Object, Service};

/// Turns a problem that Steersman's gateway reports for an Ingress into a finding.
fn of_problem(ingress: &Key, problem: &Problem) -> Finding {
    let remedy = match problem.reason.as_str() {
        "AnnotationIgnored" => "Correct or remove the annotation.",
        "RouteDisabled" => {
            "If the annotation restricts access, fix it or use a supported one: removing it would open up the site."
        }
        "HostConflict" => "Use another host, or ask the host's owner to share it.",
        "InvalidCertificate" => "Put a valid certificate and its key into the Secret.",
        TOO_LARGE => TOO_LARGE_REMEDY,
        _ => "",
    };
    Finding::error(ingress, &problem.reason, &problem.message)
        .warning_if(problem.reason == "AnnotationIgnored")
        .remedy(remedy)
        .part(&problem.message)
        .suspect(ingress)
}

pub(crate) fn check_ingress(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let key = object.key();
    let spec: IngressSpec = spec_of(object);
    let status: StoredIngressStatus = status_of(object);
    note_maintenance(view, object);
    let mut findings = reported_by_gateway(view, object);
    // None of its rules is served, so their backends do not matter.
    if findings.iter().any(|finding| finding.reason == TOO_LARGE) {
        return findings;
    }
    // That also explains why it has no address.
    if let Some(finding) = unmatched::without_paths(view, &key, &spec) {
        findings.push(finding);
        return findings;
    }
    let is_on_gateway = view.scene.problems.contains_key(&key);
    if !is_on_gateway {
        findings.extend(reported_as_too_large(view, object));
    }
    for backend in spec.services() {
        let service = Key::new(Kind::Service, &key.namespace, &backend.name);
        let port = backend.port.name_or_number().as_port();
        findings.extend(routes::check_destination(view, &key, &service, port.as_ref()));
        if is_on_gateway {
            findings.extend(network_policies::blocked_gateway(view, &service, port.as_ref()));
        }
    }
    if should_have_certificates(view, object) {
        for tls in &spec.tls {
            let Some(missing) = missing_certificate(view, &key, tls) else { continue };
            // A user who may not read the routing table has only the class to go by.
            let has_own_class = spec.ingress_class_name.as_deref().is_none_or(|class| class == "steersman");
            let may_be_on_gateway = is_on_gateway || has_own_class && !view.knows(Kind::Secret, ENTRY_NAMESPACE);
            findings.push(if may_be_on_gateway {
                acme::of_missing_secret(view, object, &tls.hosts, missing)
            } else {
                missing
            });
        }
    }
    // A conflict about a host already explains why the Ingress has no address.
    let has_conflict = findings.iter().any(|finding| finding.reason == "HostConflict");
    if !status.load_balancer.has_address() && !has_conflict {
        findings.extend(unserved(view, object, spec.ingress_class_name.as_deref()));
    }
    findings
}

/// Notes that visitors get the maintenance page. It is not a finding, because someone turned it on deliberately.
fn note_maintenance(view: &View<'_>, ingress: &Object) {
    if !ingress.meta().annotations.contains_key(MAINTENANCE) {
        return;
    }
    let key = ingress.key();
    let turned_on = history::edits(view, &key).iter().rfind(|edit| edit.new_annotation(MAINTENANCE).is_some());
    let since = turned_on.map(|edit| format!(" for {}", view.age(Some(edit.time)))).unwrap_or_default();
    let text = format!(
        "{} has been showing the maintenance page{since}, so visitors get 503. To turn it off, run `steer maintenance \
         off -n {}`",
        named(&key),
        key.namespace
    );
    view.note(None, &text);
}

/// Returns whether the Secrets of an Ingress should exist by now. A controller needs some time to issue them.
fn should_have_certificates(view: &View<'_>, ingress: &Object) -> bool {
    let meta = ingress.meta();
    let has_issuer = meta.annotations.keys().any(|name| name.contains("cert-manager") || name.contains("acme"));
    view.is_older(meta.creation_timestamp, GRACE * 4) || (view.is_subject(&ingress.key()) && !has_issuer)
}

fn missing_certificate(view: &View<'_>, ingress: &Key, tls: &IngressTls) -> Option<Finding> {
    if tls.secret_name.is_empty() {
        return None;
    }
    // The gateway makes the certificates for local names itself.
    if tls.hosts.iter().any(|host| host.ends_with("localhost")) {
        return None;
    }
    let secret = Key::new(Kind::Secret, &ingress.namespace, &tls.secret_name);
    let missing = view.missing(&secret, &format!("{} needs its certificate", named(ingress)))?;
    Some(missing.suspect(ingress))
}

/// Returns the problems that only Steersman's gateway can see.
fn reported_by_gateway(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let ingress = &object.key();
    // The problems are in the Secrets of the routing table. Only a cluster with the gateway's Service has those.
    if view.get::<Service>(ENTRY_NAMESPACE, INGRESS_SERVICE).is_some() {
        view.load(Kind::Secret, ENTRY_NAMESPACE);
    }
    let Some(problems) = view.scene.problems.get(ingress) else { return Vec::new() };
    let mut findings = Vec::new();
    for problem in problems {
        // The other checks of an Ingress find missing objects too, and can suggest a similar name.
        let is_missing_object = problem.reason == "BackendNotFound" || problem.message.contains("does not exist");
        if is_missing_object {
            continue;
        }
        let finding = of_problem(ingress, problem);
        let is_certificate = problem.reason == "InvalidCertificate";
        findings.push(if is_certificate { acme::of_invalid_certificate(view, object, finding) } else { finding });
    }
    findings
}

/// Returns the Event about an Ingress that is too large, for a user who may not read the routing table. The Event
/// outlasts a correction, so this is only a warning.
fn reported_as_too_large(view: &View<'_>, ingress: &Object) -> Option<Finding> {
    let event = view.warnings("Ingress", ingress.meta()).into_iter().find(|event| event.reason == TOO_LARGE)?;
    let cause = format!("{} ago, the gateway reported: {}", view.age(Some(last_seen(event))), event.message);
    Some(Finding::warning(&ingress.key(), TOO_LARGE, cause).remedy(TOO_LARGE_REMEDY))
}

/// Explains an Ingress without an address.
fn unserved(view: &View<'_>, ingress: &Object, class: Option<&str>) -> Option<Finding> {
    let key = ingress.key();
    // Steersman serves its own class even without an IngressClass.
    if let Some(class) = class
        && class != "steersman"
        && let Some(missing) = view.missing(&INGRESS_CLASS.key("", class), &format!("{} refers to it", named(&key)))
    {
        return Some(missing.suspect(&key));
    }
    let since = ingress.meta().creation_timestamp;
    if !view.is_older(since, GRACE * 4) {
        return None;
    }
    let classes: Vec<&str> =
        view.dynamic(&INGRESS_CLASS, "").into_iter().map(|class| class.meta().name.as_str()).collect();
    let remedy = match class {
        Some(class) => format!("Check that the controller for the class {class} is running."),
        None if classes.is_empty() => "Install an ingress controller.".to_owned(),
        None => format!("Set ingressClassName to one of these: {}.", classes.join(", ")),
    };
    let finding = Finding::warning(&key, "NotServed", "no controller has given the Ingress an address");
    Some(finding.remedy(remedy).since(since).suspect(&key))
}
