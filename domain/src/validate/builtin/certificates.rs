//! Validation of CertificateSigningRequests. The PEM fields need cryptography, so the HTTP API checks them.

use super::field::{Field, unique};
use crate::names::CheckResult;
use crate::validate::{FieldErrorKind, signers};
use serde_json::Value;

#[rustfmt::skip]
const USAGES: &[&str] = &[
    "any", "cert sign", "client auth", "code signing", "content commitment", "crl sign", "data encipherment",
    "decipher only", "digital signature", "email protection", "encipher only", "ipsec end system", "ipsec tunnel",
    "ipsec user", "key agreement", "key encipherment", "microsoft sgc", "netscape sgc", "ocsp signing", "s/mime",
    "server auth", "signing", "timestamping",
];

/// The condition types that are final. They must be true, and can never be removed.
const DECISIONS: [&str; 3] = ["Approved", "Denied", "Failed"];

pub(super) fn request(request: &Field<'_>, old: &Value) {
    let spec = request.get("spec");
    let usages = spec.get("usages");
    usages.require("");
    usages.items().for_each(|usage| usage.one_of(USAGES));
    unique(usages.items());
    spec.get("signerName").required_name(signer_name);
    if let Some(seconds) = spec.optional("expirationSeconds") {
        seconds.check_number(|seconds| seconds >= 600, "may not specify a duration less than 600 seconds (10 minutes)");
    }
    if spec.differs(old) {
        spec.forbid("the request is immutable");
    }
    conditions(&request.get("status.conditions"), old);
    let certificate = request.get("status.certificate");
    if old["status"]["certificate"].is_string() && certificate.differs(old) {
        certificate.error(FieldErrorKind::Forbidden, None, "updates may not modify existing certificate content");
    }
}

fn conditions(conditions: &Field<'_>, old: &Value) {
    let mut verdict = None;
    for condition in conditions.items() {
        let kind = condition.get("type");
        let status = condition.get("status");
        kind.require("");
        if status.require("") {
            status.one_of(if DECISIONS.contains(&kind.text()) { &["True"] } else { &["False", "True", "Unknown"] });
        }
        if matches!(kind.text(), "Approved" | "Denied") && *verdict.get_or_insert(kind.text()) != kind.text() {
            kind.invalid("Approved and Denied conditions are mutually exclusive");
        }
    }
    unique(conditions.items().map(|condition| condition.get("type")));
    let has = |list: &Value, kind: &str| list.as_array().into_iter().flatten().any(|entry| entry["type"] == kind);
    for kind in DECISIONS {
        if has(&old["status"]["conditions"], kind) && !has(conditions.value, kind) {
            let detail = format!("updates may not remove a condition of type {kind:?}");
            conditions.error(FieldErrorKind::Forbidden, None, &detail);
        }
    }
}

fn signer_name(name: &str) -> CheckResult {
    if name == "kubernetes.io/legacy-unknown" {
        return Err("the legacy signerName is not allowed via this API version".into());
    }
    signers::signer_name(name)
}
