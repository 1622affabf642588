//! Requests that are late, too large, or not JSON.

use crate::{assert_error, cluster, each, kubectl, steer};
use std::fmt::Write as _;

#[test]
fn an_update_of_a_stale_object_is_a_conflict() {
    each("stale", |k| {
        k.ok(&["create", "configmap", "a", "--from-literal=x=1"]);
        let read = k.ok(&["get", "configmap", "a", "--output", "json"]);
        k.ok(&["label", "configmap", "a", "changed=yes"]);
        let output = k.fails_with(&["replace", "-f", "-"], &read, &["Conflict", "modified", "latest version"]);
        assert!(output.stderr.contains("configmaps \"a\""), "{output}");
        let now = k.json(&["get", "configmap", "a"]);
        assert_eq!(now["metadata"]["labels"]["changed"], "yes", "the other write is preserved");
    });
}

#[test]
fn an_object_is_created_once() {
    each("twice", |k| {
        k.ok(&["create", "configmap", "a"]);
        k.fails(&["create", "configmap", "a"], &["configmaps \"a\" already exists"]);
    });
}

/// A ConfigMap with this many bytes of data.
fn config_map(bytes: usize) -> String {
    let data = "x".repeat(bytes);
    format!(
        r#"{{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {{"name": "large"}}, "data": {{"x": "{data}"}}}}"#
    )
}

#[test]
fn oversized_bodies_are_refused_with_the_limit() {
    each("large", |k| {
        let output = k.run_with(&["create", "-f", "-"], &config_map(4 << 20), &[]);
        assert_ne!(output.status, Some(0), "{}", output.stdout);
        assert!(output.stderr.contains("too large") && output.stderr.contains("3145728"), "{}", output.stderr);
        let path = format!("/api/v1/namespaces/{}/configmaps", k.namespace());
        let output = k.run_with(&["create", "--raw", &path, "-f", "-"], &config_map(4 << 20), &[]);
        assert_ne!(output.status, Some(0), "{}", output.stdout);
        assert!(output.stderr.contains("too large"), "{}", output.stderr);
        // Small enough to be read, but above the limit of the kind.
        let output = k.run_with(&["create", "-f", "-"], &config_map(2 << 20), &[]);
        assert_ne!(output.status, Some(0), "{}", output.stdout);
        assert!(output.stderr.contains("1048576"), "{}", output.stderr);
        k.fails(&["get", "configmap", "large"], &["NotFound"]);
    });
}

#[test]
fn invalid_json_is_refused_with_its_position() {
    let k = kubectl("raw");
    let path = format!("/api/v1/namespaces/{}/configmaps", k.namespace());
    let raw = |body: &str| {
        let output = k.run_with(&["create", "--raw", &path, "-f", "-"], body, &[]);
        assert_ne!(output.status, Some(0), "{output}");
        output
    };
    assert_error(&raw("{\"apiVersion\": \"v1\",\n \"kind\": oops}"), &["line 2 column"]);
    let mut deep =
        String::from("{\"apiVersion\": \"v1\", \"kind\": \"ConfigMap\", \"metadata\": {\"name\": \"a\"}, \"data\": ");
    write!(deep, "{}{}}}", "[".repeat(200_000), "]".repeat(200_000)).expect("a text grows");
    assert_error(&raw(&deep), &["recursion limit"]);
    assert_error(
        &raw("{\"apiVersion\": \"v1\", \"kind\": \"Pod\", \"metadata\": {\"name\": \"a\"}}"),
        &["ConfigMap", "Pod"],
    );
    assert_eq!(k.ok(&["get", "--raw", "/readyz"]).trim_end(), "ok", "the server serves on");
}

#[test]
fn requests_without_credentials_reveal_nothing() {
    let kubeconfig = std::fs::read_to_string(cluster().kubeconfig()).expect("text");
    let dir = tempfile::tempdir().expect("a temporary folder");
    let path = dir.path().join("kubeconfig");
    let secret = |line: &&str| line.contains("client-certificate-data") || line.contains("client-key-data");
    let without: Vec<String> = kubeconfig
        .lines()
        .map(|line| if secret(&line) { line.replace(line.trim_start(), "# taken out") } else { line.to_owned() })
        .collect();
    assert!(without.iter().filter(|line| line.contains("# taken out")).count() == 2, "{without:#?}");
    std::fs::write(&path, without.join("\n")).expect("written");
    let output = steer(&path, &["get", "pods"]);
    assert_ne!(output.status, Some(0), "{output}");
    assert_error(&output, &["Unauthorized"]);
}
