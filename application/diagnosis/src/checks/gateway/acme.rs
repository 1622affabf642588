//! Certificates that the cluster orders itself. The advice to create their Secret would do harm, since ACME never
//! renews a Secret that it has not written.

use crate::checks::cluster::conditions;
use crate::finding::Finding;
use crate::view::{GRACE, View, last_seen};
use steersman_application::cluster_settings::{Record, Setting, record_key};
use steersman_domain::{ConfigMap, Event, Kind, Object, Str};

const FAILED: &str = "CertificateFailed";
const FAILED_REMEDY: &str = "Fix that problem. The cluster retries the certificate order automatically.";
const WAIT_REMEDY: &str = "The cluster orders the certificate through ACME. If this persists, check that each host \
     name leads to port 80 on a node, and see `steer cluster status`.";
const WILDCARD_REMEDY: &str = "The cluster orders certificates through ACME, but orders a wildcard only if \
     --acme-dns-names assigns that name to this namespace.";
const UNKNOWN_REMEDY: &str = "Ask an administrator whether the cluster orders certificates through ACME. If so, it \
     writes this Secret itself. Otherwise, you need to provide one.";

/// The knowledge about the issuer of an object's certificates.
enum Issuer<'a> {
    /// ACME, with the last failure if its Event has not expired.
    Acme(Option<&'a Event>),
    /// A person, or another controller.
    Other,
    /// The user may not read the settings of the cluster.
    Unknown,
}

fn issuer<'a>(view: &View<'a>, object: &Object) -> Issuer<'a> {
    let meta = object.meta();
    if meta.annotations.keys().any(|name| name.starts_with("cert-manager.io/")) {
        return Issuer::Other;
    }
    let events = view.events_about(object.key().kind_names().kind, meta);
    let last = events.into_iter().find(|event| event.source.component == "acme");
    let failure = last.filter(|event| event.reason == FAILED);
    let key = record_key();
    match view.get::<ConfigMap>(&key.namespace, &key.name) {
        Some(map) if !Record::of(map).in_use(Setting::Acme).is_empty() => Issuer::Acme(failure),
        _ if view.knows(Kind::ConfigMap, &key.namespace) => Issuer::Other,
        _ if last.is_some() => Issuer::Acme(failure),
        _ => Issuer::Unknown,
    }
}

/// Corrects the finding about the missing Secret of an Ingress that Steersman's gateway serves.
pub(super) fn of_missing_secret(view: &View<'_>, ingress: &Object, hosts: &[Str], missing: Finding) -> Finding {
    // No authority certifies a name without a dot.
    if !hosts.is_empty() && !hosts.iter().any(|host| host.contains('.')) {
        return missing;
    }
    let key = ingress.key();
    let created = ingress.meta().creation_timestamp;
    let cause = format!("the certificate for {} has not been issued yet", missing.object);
    match issuer(view, ingress) {
        Issuer::Other => missing,
        Issuer::Unknown => missing.remedy(UNKNOWN_REMEDY),
        Issuer::Acme(Some(failure)) => {
            let cause = format!("it has {}", failure.message);
            Finding::error(&key, FAILED, cause).remedy(FAILED_REMEDY).since(Some(last_seen(failure)))
        }
        Issuer::Acme(None) => {
            let has_wildcard = hosts.iter().any(|host| host.starts_with('*'));
            Finding::error(&key, "CertificateNotIssued", cause)
                .warning_if(!view.is_older(created, GRACE * 4))
                .remedy(if has_wildcard { WILDCARD_REMEDY } else { WAIT_REMEDY })
                .part(&missing.object)
        }
    }
}

/// Corrects the finding about an unusable certificate whose renewal fails.
pub(super) fn of_invalid_certificate(view: &View<'_>, object: &Object, invalid: Finding) -> Finding {
    match issuer(view, object) {
        Issuer::Acme(Some(failure)) => invalid.evidence(&failure.message).remedy(FAILED_REMEDY),
        Issuer::Acme(None) | Issuer::Other | Issuer::Unknown => invalid,
    }
}

/// Checks a Gateway or a ListenerSet, whose conditions name the Secrets that it lacks.
pub(crate) fn check_listeners(view: &View<'_>, object: &Object) -> Vec<Finding> {
    conditions::by_conventions(view, object)
        .into_iter()
        .map(|finding| with_acme_remedy(view, object, finding))
        .collect()
}

/// Replaces the remedy of a finding about a missing Secret if the cluster orders that certificate itself.
fn with_acme_remedy(view: &View<'_>, object: &Object, finding: Finding) -> Finding {
    let own_secret = format!("Secret {}/", object.meta().namespace);
    let mut texts = std::iter::once(&finding.cause).chain(&finding.evidence);
    if !texts.any(|text| text.contains(&own_secret) && text.contains("does not exist")) {
        return finding;
    }
    match issuer(view, object) {
        Issuer::Acme(Some(failure)) => finding.evidence(&failure.message).remedy(FAILED_REMEDY),
        Issuer::Acme(None) => finding.remedy(WAIT_REMEDY),
        Issuer::Other | Issuer::Unknown => finding,
    }
}
