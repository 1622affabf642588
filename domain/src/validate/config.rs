//! Validation of ConfigMaps and Secrets.

use super::path::{Errors, Path};
use crate::{ConfigMap, Map, Secret, Str, names};

/// Maximum total size of all values of a ConfigMap or Secret in bytes.
const MAX_DATA_BYTES: usize = 1024 * 1024;

const IMMUTABLE: &str = "field is immutable when `immutable` is set";

/// Substrings of the ingress-nginx settings that restrict access to all sites at once. These settings are rejected,
/// because the gateway only supports per-Ingress rules.
const GATEWAY_RESTRICTIONS: [&str; 5] = ["source-range", "block-", "global-auth-url", "global-rate-limit", "-snippet"];

/// Validates a ConfigMap.
pub(super) fn config_map(map: &ConfigMap, errors: &mut Errors) {
    let root = Path::root();
    let data = root.field("data");
    let binary = root.field("binaryData");
    let is_gateway_settings = map.metadata.namespace == "kube-system" && map.metadata.name == "steersman-gateway";
    let mut size = 0;
    for (key, value) in map.data.iter() {
        errors.check_name(&data.key(key), key, names::config_key(key));
        if map.binary_data.contains_key(key) {
            errors.invalid(&data.key(key), key.as_str(), "duplicate of key present in binaryData");
        }
        if is_gateway_settings && is_gateway_restriction(key, value) {
            let detail = "the gateway cannot enforce this for all sites, so they would stay open: use the annotations \
                          allowlist-source-range, denylist-source-range or auth-url on each Ingress";
            errors.ratcheting(|errors| errors.forbidden(&data.key(key), detail));
        }
        size += value.len();
    }
    size += bytes(&map.binary_data, &binary, errors);
    if size > MAX_DATA_BYTES {
        errors.too_long(&root.field("data"), MAX_DATA_BYTES);
    }
}

fn is_gateway_restriction(key: &str, value: &str) -> bool {
    !value.trim().is_empty() && GATEWAY_RESTRICTIONS.iter().any(|word| key.contains(word))
}

/// Validates keys and base64 values, and returns the decoded size.
fn bytes(data: &Map<Str>, path: &Path<'_>, errors: &mut Errors) -> usize {
    let mut size = 0;
    for (key, value) in data.iter() {
        errors.check_name(&path.key(key), key, names::config_key(key));
        match base64_len(value) {
            Some(len) => size += len,
            // The message omits the value, which may be confidential.
            None => errors.invalid(&path.key(key), "", "must be base64: encode the bytes, or use stringData for text"),
        }
    }
    size
}

/// Returns the decoded length of standard, padded base64; `None` if it is invalid.
pub(super) fn base64_len(text: &str) -> Option<usize> {
    let body = text.trim_end_matches('=');
    let padding = text.len() - body.len();
    let ok = text.len().is_multiple_of(4)
        && padding <= 2
        && body.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'/'));
    ok.then(|| text.len() / 4 * 3 - padding)
}

/// Decodes standard base64.
fn decode(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(base64_len(text)?);
    let mut buffer = 0_u32;
    let mut bits = 0;
    for c in text.trim_end_matches('=').bytes() {
        let digit = match c {
            b'A'..=b'Z' => c - b'A',
            b'a'..=b'z' => c - b'a' + 26,
            b'0'..=b'9' => c - b'0' + 52,
            b'+' => 62,
            _ => 63,
        };
        buffer = buffer << 6 | u32::from(digit);
        bits += 6;
        if bits >= 8 {
            bits -= 8;
            bytes.push((buffer >> bits) as u8);
            buffer &= (1 << bits) - 1;
        }
    }
    Some(bytes)
}

/// Returns the required keys of a Secret type, as defined by Kubernetes.
fn required_keys(kind: &str) -> &'static [&'static str] {
    match kind {
        "kubernetes.io/tls" => &["tls.crt", "tls.key"],
        "kubernetes.io/dockercfg" => &[".dockercfg"],
        "kubernetes.io/dockerconfigjson" => &[".dockerconfigjson"],
        "kubernetes.io/ssh-auth" => &["ssh-privatekey"],
        _ => &[],
    }
}

/// Validates a Secret.
pub(super) fn secret(secret: &Secret, errors: &mut Errors) {
    let root = Path::root();
    let data = root.field("data");
    let size = bytes(&secret.data, &data, errors);
    if size > MAX_DATA_BYTES {
        errors.too_long(&data, MAX_DATA_BYTES);
    }
    for key in required_keys(&secret.kind) {
        if !secret.data.contains_key(key) {
            errors.required(&data.key(key), "");
        }
    }
    for key in [".dockercfg", ".dockerconfigjson"].into_iter().filter(|key| required_keys(&secret.kind).contains(key)) {
        // Invalid base64 was already reported.
        let bytes = secret.data.get(key).and_then(|value| decode(value));
        if bytes.is_some_and(|bytes| serde_json::from_slice::<serde_json::Value>(&bytes).is_err()) {
            let detail = "must be JSON, as `kubectl create secret docker-registry` writes it";
            errors.ratcheting(|errors| errors.invalid(&data.key(key), "<secret contents redacted>", detail));
        }
    }
    if secret.kind == "kubernetes.io/basic-auth"
        && !secret.data.contains_key("username")
        && !secret.data.contains_key("password")
    {
        errors.required(&data.key("username"), "");
        errors.required(&data.key("password"), "");
    }
    if secret.kind == "kubernetes.io/service-account-token"
        && !secret.metadata.annotations.contains_key("kubernetes.io/service-account.name")
    {
        let path = root.field("metadata");
        let path = path.field("annotations");
        errors.required(&path.key("kubernetes.io/service-account.name"), "");
    }
}

/// Validates that an immutable ConfigMap keeps its data and stays immutable.
pub(super) fn update_config_map(new: &ConfigMap, old: &ConfigMap, errors: &mut Errors) {
    if old.immutable != Some(true) {
        return;
    }
    let root = Path::root();
    for (field, same) in [
        ("immutable", new.immutable == Some(true)),
        ("data", new.data == old.data),
        ("binaryData", new.binary_data == old.binary_data),
    ] {
        if !same {
            errors.forbidden(&root.field(field), IMMUTABLE);
        }
    }
}

/// Validates that a Secret keeps its type and, if it is immutable, its data.
pub(super) fn update_secret(new: &Secret, old: &Secret, errors: &mut Errors) {
    let root = Path::root();
    errors.immutable(&root.field("type"), new.kind.as_str(), new.kind == old.kind);
    if old.immutable == Some(true) {
        for (field, same) in [("immutable", new.immutable == Some(true)), ("data", new.data == old.data)] {
            if !same {
                errors.forbidden(&root.field(field), IMMUTABLE);
            }
        }
    }
}
