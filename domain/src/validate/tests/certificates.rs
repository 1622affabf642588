//! Tests the rules for trust bundles, pod certificate requests, and the volume sources that refer to them.

use super::*;
use crate::dynamic::builtin::{CLUSTER_TRUST_BUNDLE, POD_CERTIFICATE_REQUEST};

/// Asserts that one of the errors contains `expected`, or that there are no errors if `expected` is empty.
fn assert_reports(errors: &[FieldError], expected: &str) {
    let is_reported = errors.iter().any(|error| error.to_string().contains(expected));
    assert!(if expected.is_empty() { errors.is_empty() } else { is_reported }, "{expected:?}: {errors:?}");
}

fn patched(mut base: Value, patch: &Value) -> Value {
    merge_patch(&mut base, patch);
    base
}

fn pod_with(sources: &Value) -> Object {
    let volumes = json!({"spec": {"volumes": [{"name": "v", "projected": {"sources": sources}}]}});
    object(Kind::Pod, &patched(valid(Kind::Pod), &volumes))
}

fn certificate_source(patch: &Value) -> Value {
    let source = json!({"signerName": "example.com/a", "keyType": "ED25519", "keyPath": "key"});
    json!([{"podCertificate": patched(source, patch)}])
}

#[test]
fn sources_of_certificates_are_validated() {
    for (patch, expected) in [
        (json!({"maxExpirationSeconds": 3600, "userAnnotations": {"example.com/A": "b"}}), ""),
        (json!({"maxExpirationSeconds": 3599}), "if provided, maxExpirationSeconds must be >= 3600"),
        (json!({"maxExpirationSeconds": 7_862_401}), "if provided, maxExpirationSeconds must be <= 7862400"),
        (json!({"maxExpirationSeconds": 86_401, "signerName": "kubernetes.io/a"}), "must be <= 86400"),
        (json!({"signerName": "a"}), "projected.sources[0].podCertificate.signerName: Invalid value"),
        (json!({"keyType": "DSA"}), "keyType: Unsupported value"),
        (json!({"keyPath": ""}), "specify at least one of"),
        (json!({"keyPath": "..data"}), "must not start with '..'"),
        (json!({"certificateChainPath": "key"}), "conflicting duplicate paths"),
        (json!({"userAnnotations": {"a": "b"}}), "must be a domain-prefixed key"),
    ] {
        assert_reports(&validate_create(&pod_with(&certificate_source(&patch))), expected);
    }
}

#[test]
fn a_type_of_key_that_nodes_cannot_generate_gets_a_warning() {
    let warnings = |key_type: &str| advice(&pod_with(&certificate_source(&json!({"keyType": key_type}))));
    assert_eq!(warnings("ECDSAP256"), Vec::<String>::new());
    assert!(warnings("RSA4096")[0].starts_with("spec.volumes[0]: nodes cannot generate keys of type RSA4096"));
}

#[test]
fn sources_of_trust_bundles_are_validated() {
    for (source, expected) in [
        (json!({"name": "example.com:a:b", "path": "ca"}), ""),
        (json!({"signerName": "example.com/a", "labelSelector": {}, "path": "ca"}), ""),
        (json!({"name": "a", "signerName": "example.com/a", "path": "ca"}), "only one of name and signerName"),
        (json!({"name": "a", "labelSelector": {}, "path": "ca"}), "labelSelector must be unset"),
        (json!({"name": "A", "path": "ca"}), "not a valid clustertrustbundlename"),
        (json!({"path": "ca"}), "either name or signerName must be specified"),
        (json!({"name": "a"}), "clusterTrustBundle.path: Required value"),
        (json!({"name": "a", "path": "/ca"}), "must be a relative path"),
    ] {
        assert_reports(&validate_create(&pod_with(&json!([{"clusterTrustBundle": source}]))), expected);
    }
}

#[test]
fn a_trust_bundle_is_named_after_its_signer() {
    for (name, signer, expected) in [
        ("a", "", ""),
        ("example.com:a:b", "example.com/a", ""),
        ("example.com:a:b", "", "without signer name must not have"),
        ("b", "example.com/a", "must be named with prefix example.com:a:"),
    ] {
        let bundle = json!({"metadata": {"name": name}, "spec": {"signerName": signer}});
        assert_reports(&validate_create(&CLUSTER_TRUST_BUNDLE.object(bundle).unwrap()), expected);
    }
}

fn request(patch: &Value) -> Object {
    let spec = json!({"signerName": "example.com/a", "podName": "p", "podUID": "1", "serviceAccountName": "a",
        "serviceAccountUID": "2", "nodeName": "n", "nodeUID": "3", "maxExpirationSeconds": 7200});
    let request = json!({"metadata": {"name": "r", "namespace": "d"}, "spec": spec});
    POD_CERTIFICATE_REQUEST.object(patched(request, patch)).unwrap()
}

#[test]
fn a_request_names_its_pod_and_never_changes() {
    assert_reports(&validate_create(&request(&json!({}))), "");
    assert_reports(&validate_create(&request(&json!({"spec": {"podUID": ""}}))), "must not be empty");
    let brief = request(&json!({"spec": {"maxExpirationSeconds": 60}}));
    assert_reports(&validate_create(&brief), "must be in the range [3600, 7862400]");
    assert_reports(&validate_update(&brief, &request(&json!({}))), "field is immutable");
}

#[test]
fn a_request_is_answered_once() {
    let time = |clock: &str| format!("2026-01-01T{clock}:00Z");
    let verdict =
        |kind: &str| json!({"type": kind, "status": "True", "reason": "A", "lastTransitionTime": time("00:00")});
    let issued = json!({"conditions": [verdict("Issued")], "certificateChain": "PEM", "notBefore": time("00:00"),
        "beginRefreshAt": time("00:30"), "notAfter": time("01:00")});
    let with_status = |patch: &Value| request(&json!({"status": patched(issued.clone(), patch)}));
    let pending = request(&json!({}));
    for (patch, expected) in [
        (json!({}), ""),
        (json!({"conditions": []}), "status is immutable unless transitioning"),
        (json!({"conditions": [verdict("Denied")]}), "non-condition status fields must be empty"),
        (json!({"conditions": [verdict("Issued"), verdict("Failed")]}), "at most one condition"),
        (json!({"notAfter": null}), "status.notAfter: Required value"),
        (json!({"notAfter": time("00:59")}), "must be >= 1 hour"),
        (json!({"notAfter": time("02:01")}), "must be <= spec.maxExpirationSeconds (7200)"),
        (json!({"beginRefreshAt": time("00:09")}), "at least 10 minutes after"),
        (json!({"beginRefreshAt": time("00:51")}), "at least 10 minutes before"),
    ] {
        assert_reports(&validate_update(&with_status(&patch), &pending), expected);
    }
    let denied = request(&json!({"status": {"conditions": [verdict("Denied")]}}));
    assert_reports(&validate_update(&denied, &pending), "");
    assert_reports(&validate_update(&denied, &denied), "");
    assert_reports(&validate_update(&with_status(&json!({})), &denied), "immutable after");
}
