//! Validation of ClusterTrustBundles and PodCertificateRequests. Their keys and certificates need cryptography, so the
//! HTTP API checks them.

use super::field::Field;
use crate::certificates::{DENIED, FAILED, ISSUED, MAX_BUNDLE_BYTES, MAX_CHAIN_BYTES, RequestStatus};
use crate::names;
use crate::object::from_value;
use crate::validate::{FieldErrorKind, signers};
use serde_json::Value;

const MAX_UID_BYTES: usize = 128;
const MIN_LIFETIME_SECONDS: i64 = 3600;
/// The minimum time between `beginRefreshAt` and either end of the certificate's validity period.
const REFRESH_MARGIN_SECONDS: i64 = 600;

pub(super) fn bundle(bundle: &Field<'_>, old: &Value) {
    let signer = bundle.get("spec.signerName");
    bundle.get("metadata.name").name(|name| signers::bundle_name(signer.text(), name));
    if signer.is_set() {
        signer.name(signers::signer_name);
    }
    signer.immutable(old);
    bundle.get("spec.trustBundle").max_bytes(MAX_BUNDLE_BYTES);
}

pub(super) fn request(request: &Field<'_>, old: &Value) {
    let spec = request.get("spec");
    if old.is_null() {
        new_spec(&spec);
        return;
    }
    spec.immutable(old);
    changed_status(&request.get("status"), &RequestStatus::of(&old["status"]), &spec);
}

fn new_spec(spec: &Field<'_>) {
    let signer = spec.get("signerName");
    signer.required_name(signers::signer_name);
    let annotations = spec.get("unverifiedUserAnnotations");
    let entries = from_value(annotations.value).unwrap_or_default();
    annotations.report(|path, errors| signers::user_annotations(&entries, path, errors));
    for (name, uid) in [("podName", "podUID"), ("serviceAccountName", "serviceAccountUID"), ("nodeName", "nodeUID")] {
        spec.get(name).required_name(names::subdomain);
        let uid = spec.get(uid);
        if !uid.is_set() {
            uid.invalid_as("\"\"", "must not be empty");
        }
        uid.max_bytes(MAX_UID_BYTES);
    }
    let seconds = spec.get("maxExpirationSeconds");
    if seconds.require("must be set") {
        let allowed = signers::expiration_seconds(signer.text());
        let detail = format!("must be in the range [{}, {}]", allowed.start(), allowed.end());
        seconds.check_number(|seconds| allowed.contains(&seconds), &detail);
    }
}

fn changed_status(field: &Field<'_>, old: &RequestStatus, spec: &Field<'_>) {
    let status = RequestStatus::of(field.value);
    if status == *old {
        return;
    }
    conditions(&field.get("conditions"));
    let only_conditions = RequestStatus { conditions: status.conditions.clone(), ..RequestStatus::default() };
    let fault = if old.verdict().is_some() {
        "immutable after PodCertificateRequest is issued, denied, or failed"
    } else if status.verdict().is_none() {
        "status is immutable unless transitioning to \"Issued\", \"Denied\", or \"Failed\""
    } else if status.is_issued() {
        return issued(field, &status, spec.get("maxExpirationSeconds").number());
    } else if status != only_conditions {
        "non-condition status fields must be empty when denying or failing the PodCertificateRequest"
    } else {
        return;
    };
    field.error(FieldErrorKind::Invalid, None, fault);
}

fn conditions(conditions: &Field<'_>) {
    for (at, condition) in conditions.items().enumerate() {
        let kind = condition.get("type");
        kind.one_of(&[ISSUED, DENIED, FAILED]);
        if at > 0 {
            kind.invalid("There may be at most one condition with type \"Issued\", \"Denied\", or \"Failed\"");
        }
        condition.get("status").one_of(&["True"]);
        condition.get("lastTransitionTime").require("");
        condition.get("reason").require("");
    }
}

fn issued(field: &Field<'_>, status: &RequestStatus, max_seconds: i64) {
    let chain = field.get("certificateChain");
    let refresh = field.get("beginRefreshAt");
    chain.max_bytes(MAX_CHAIN_BYTES);
    field.get("notBefore").require("must be present and consistent with the issued certificate");
    field.get("notAfter").require("must be present and consistent with the issued certificate");
    refresh.require("must be present and in the range [notbefore+10min, notafter-10min]");
    let (Some(from), Some(until), Some(refresh_at)) = (status.not_before, status.not_after, status.begin_refresh_at)
    else {
        return;
    };
    let lifetime = until.secs() - from.secs();
    if lifetime < MIN_LIFETIME_SECONDS {
        chain.invalid_as(lifetime, "leaf certificate lifetime must be >= 1 hour");
    } else if lifetime > max_seconds {
        let detail = format!("leaf certificate lifetime must be <= spec.maxExpirationSeconds ({max_seconds})");
        chain.invalid_as(lifetime, &detail);
    } else if refresh_at.secs() - from.secs() < REFRESH_MARGIN_SECONDS {
        refresh.invalid("must be at least 10 minutes after status.notBefore");
    } else if until.secs() - refresh_at.secs() < REFRESH_MARGIN_SECONDS {
        refresh.invalid("must be at least 10 minutes before status.notAfter");
    }
}
