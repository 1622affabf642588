//! Validation of the `clusterTrustBundle` and `podCertificate` sources in projected volumes.

use super::path::{Errors, Path};
use super::{FieldErrorKind, container, meta, signers};
use crate::certificates::{BUNDLE_SOURCE, BundleProjection, CERTIFICATE_SOURCE, CertificateProjection};
use crate::{ProjectedVolumeSource, Str};
use std::collections::BTreeSet;

const KEY_TYPES: [&str; 6] = ["RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519"];

/// Validates a volume's certificate sources. `path` points to its `projected` field.
pub(super) fn check(volume: &ProjectedVolumeSource, path: &Path<'_>, errors: &mut Errors) {
    let list = path.field("sources");
    let mut files: Vec<Str> = Vec::new();
    for (at, source) in volume.sources.iter().enumerate() {
        let path = list.index(at);
        if let Some(bundle) = BundleProjection::of(source) {
            trust_bundle(&bundle, &path.field(BUNDLE_SOURCE), errors);
            files.push(bundle.path);
        }
        if let Some(certificate) = CertificateProjection::of(source) {
            pod_certificate(&certificate, &path.field(CERTIFICATE_SOURCE), errors);
            files.extend([certificate.credential_bundle_path, certificate.key_path]);
            files.push(certificate.certificate_chain_path);
        }
    }
    if files.is_empty() {
        return;
    }
    let mut taken = paths_of_items(volume);
    for file in &files {
        if !file.is_empty() && !taken.insert(file) {
            errors.invalid(path, file.as_str(), "conflicting duplicate paths");
        }
    }
}

/// Returns the file paths that a volume's ConfigMap, Secret and downward API items use.
fn paths_of_items(volume: &ProjectedVolumeSource) -> BTreeSet<&Str> {
    let mut paths = BTreeSet::new();
    for source in &volume.sources {
        paths.extend(source.config_map.iter().flat_map(|map| &map.items).map(|item| &item.path));
        paths.extend(source.secret.iter().flat_map(|secret| &secret.items).map(|item| &item.path));
        paths.extend(source.downward_api.iter().flat_map(|fields| &fields.items).map(|item| &item.path));
    }
    paths
}

fn trust_bundle(bundle: &BundleProjection, path: &Path<'_>, errors: &mut Errors) {
    match (&bundle.name, &bundle.signer_name) {
        (Some(name), Some(_)) => errors.invalid(path, name.as_str(), "only one of name and signerName may be used"),
        (Some(name), None) => {
            let signer = name.rsplit_once(':').map(|(prefix, _)| prefix.replace(':', "/")).unwrap_or_default();
            if let Err(reason) = signers::bundle_name(&signer, name) {
                let detail = format!("not a valid clustertrustbundlename: {reason}");
                errors.invalid(&path.field("name"), name.as_str(), detail);
            }
            if bundle.label_selector.is_some() {
                let detail = "labelSelector must be unset if name is specified";
                errors.push(FieldErrorKind::Invalid, &path.field("labelSelector"), detail);
            }
        }
        (None, Some(signer)) => {
            signer_name(signer, path, errors);
            if let Some(selector) = &bundle.label_selector {
                meta::selector(selector, &path.field("labelSelector"), errors);
            }
        }
        (None, None) => errors.required(path, "either name or signerName must be specified"),
    }
    if bundle.path.is_empty() {
        errors.required(&path.field("path"), "");
    }
    file(&bundle.path, &path.field("path"), errors);
}

fn pod_certificate(certificate: &CertificateProjection, path: &Path<'_>, errors: &mut Errors) {
    signer_name(&certificate.signer_name, path, errors);
    signers::user_annotations(&certificate.user_annotations, &path.field("userAnnotations"), errors);
    if !KEY_TYPES.contains(&certificate.key_type.as_str()) {
        errors.unsupported(&path.field("keyType"), certificate.key_type.as_str(), &KEY_TYPES);
    }
    if let Some(seconds) = certificate.max_expiration_seconds {
        let path = path.field("maxExpirationSeconds");
        let allowed = signers::expiration_seconds(&certificate.signer_name);
        if seconds < *allowed.start() {
            errors.invalid(&path, seconds, format!("if provided, maxExpirationSeconds must be >= {}", allowed.start()));
        }
        if seconds > *allowed.end() {
            errors.invalid(&path, seconds, format!("if provided, maxExpirationSeconds must be <= {}", allowed.end()));
        }
    }
    let files = [
        ("credentialBundlePath", &certificate.credential_bundle_path),
        ("keyPath", &certificate.key_path),
        ("certificateChainPath", &certificate.certificate_chain_path),
    ];
    for (field, text) in files {
        file(text, &path.field(field), errors);
    }
    if files.iter().all(|(_, text)| text.is_empty()) {
        errors.required(path, "specify at least one of credentialBundlePath, keyPath, and certificateChainPath");
    }
}

fn signer_name(name: &str, source: &Path<'_>, errors: &mut Errors) {
    let path = source.field("signerName");
    if name.is_empty() {
        errors.required(&path, "");
    } else {
        errors.check_name(&path, name, signers::signer_name(name));
    }
}

/// Validates a file's path. Names that start with two dots are reserved for the volume's own symbolic links.
fn file(text: &str, path: &Path<'_>, errors: &mut Errors) {
    container::relative(text, path, errors);
    if text.starts_with("..") && !text.starts_with("../") {
        errors.invalid(path, text, "must not start with '..'");
    }
}
