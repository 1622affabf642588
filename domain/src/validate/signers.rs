//! The signer rules that certificate requests, trust bundles and projected volumes share.

use super::meta;
use super::path::{Errors, Path};
use crate::names::{self, CheckResult};
use crate::{Map, Str};
use std::ops::RangeInclusive;

const HOUR: i64 = 3600;
const MAX_SIGNER_NAME_BYTES: usize = 571;

pub(super) fn signer_name(name: &str) -> CheckResult {
    let Some((domain, path)) = name.split_once('/').filter(|(_, path)| !path.contains('/')) else {
        return Err("must be a fully qualified domain and path of the form 'example.com/signer-name'".into());
    };
    names::subdomain(domain)?;
    if !domain.contains('.') {
        return Err("should be a domain with at least two segments separated by dots".into());
    }
    if name.len() > MAX_SIGNER_NAME_BYTES {
        return Err(format!("must be no more than {MAX_SIGNER_NAME_BYTES} bytes"));
    }
    path.split('.').try_for_each(names::subdomain)
}

/// Checks a ClusterTrustBundle's name. If the bundle has a signer, its name must start with the signer's name.
pub(super) fn bundle_name(signer: &str, name: &str) -> CheckResult {
    if signer.is_empty() {
        if name.contains(':') {
            return Err("ClusterTrustBundle without signer name must not have \":\" in its name".into());
        }
        return names::subdomain(name);
    }
    let prefix = format!("{}:", signer.replace('/', ":"));
    match name.strip_prefix(&prefix) {
        Some(rest) => names::subdomain(rest),
        None => Err(format!("ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}")),
    }
}

/// Returns the allowed range of `maxExpirationSeconds` for a signer.
pub(super) fn expiration_seconds(signer: &str) -> RangeInclusive<i64> {
    let domain = signer.split('/').next().unwrap_or_default();
    let days = if domain == "kubernetes.io" || domain.ends_with(".kubernetes.io") { 1 } else { 91 };
    HOUR..=days * 24 * HOUR
}

/// Validates the annotations that a pod passes to its signer. Unlike object annotations, their keys must have a domain
/// prefix.
pub(super) fn user_annotations(annotations: &Map<Str>, path: &Path<'_>, errors: &mut Errors) {
    meta::annotations(annotations, path, errors);
    for key in annotations.keys().filter(|key| !key.contains('/')) {
        errors.invalid(path, key.as_str(), "must be a domain-prefixed key (such as \"acme.io/foo\")");
    }
}
