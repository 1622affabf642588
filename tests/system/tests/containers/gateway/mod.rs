//! Ingresses and routes on `steer up`, in network namespaces, with curl as the client.

mod acme;
mod hosts;
mod ingress;

use crate::{TIMEOUT, apply};
use base64::Engine as _;
pub(crate) use hosts::check_without_root;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::netns::Hosts;
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::unpacked::program;
use steersman_tests::wait::eventually;

/// Runs a test on a host of its own.
fn on_a_host(tag: &str, args: &[&str], test: impl FnOnce(&SteerUp) + Send) {
    Hosts::new(tag).on(0, || test(&SteerUp::start_with(Options::with(&[&["--dashboard=off"], args].concat()))));
}

/// Returns the head and the body of a response, or the error.
fn curl(args: &[&str]) -> String {
    let output =
        program("STEERSMAN_CURL", "curl").args(["-qsSi", "--noproxy", "*", "-m", "20"]).args(args).output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[track_caller]
fn curl_until(args: &[&str], text: &str) -> String {
    eventually(TIMEOUT, text, || Some(curl(args)).filter(|it| it.contains(text)).ok_or_else(|| curl(args)))
}

/// Returns an Ingress with one path to port `http` of a Service. Annotations get the prefix of ingress-nginx.
pub(crate) fn ingress(name: &str, url: &str, service: &str, annotations: &[(&str, &str)]) -> Value {
    let (host, path) = url.split_at(url.find('/').unwrap());
    let annotations =
        annotations.iter().map(|(name, value)| (format!("nginx.ingress.kubernetes.io/{name}"), json!(value)));
    let backend = json!({"service": {"name": service, "port": {"name": "http"}}});
    let paths = json!([{"path": path, "pathType": "ImplementationSpecific", "backend": backend}]);
    let rule = json!({"host": Some(host).filter(|host| !host.is_empty()), "http": {"paths": paths}});
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "spec": {"rules": [rule]},
        "metadata": {"name": name, "annotations": Value::Object(annotations.collect())}})
}

fn with_tls(mut ingress: Value, secret: &str) -> Value {
    ingress["spec"]["tls"] = json!([{"secretName": secret}]);
    ingress
}

fn secret(name: &str, data: &[(&str, &str)]) -> Value {
    let data = data
        .iter()
        .map(|(key, text)| ((*key).to_owned(), json!(base64::engine::general_purpose::STANDARD.encode(text))));
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": Value::Object(data.collect())})
}

/// Returns a self-signed certificate that ends in a year, and its key.
fn certificate(host: &str, year: i32) -> [String; 2] {
    let mut params = rcgen::CertificateParams::new([host.to_owned()]).unwrap();
    params.not_after = rcgen::date_time_ymd(year, 1, 1);
    let key = rcgen::KeyPair::generate().unwrap();
    [params.self_signed(&key).unwrap().pem(), key.serialize_pem()]
}

fn tls_secret(name: &str, host: &str, year: i32) -> Value {
    let [chain, key] = certificate(host, year);
    secret(name, &[("tls.crt", &chain), ("tls.key", &key)])
}

/// Runs `steer why`. Returns its success and its output.
pub(crate) fn why(kubeconfig: &Path, subject: &str) -> (bool, String) {
    let output = Command::new(steersman_tests::steer::binary())
        .args(["why", subject])
        .env("KUBECONFIG", kubeconfig)
        .output()
        .unwrap();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Installs definitions of the Gateway API's kinds, without their schemas.
pub(crate) fn define_gateway_api(k: &Kubectl) {
    let group = "gateway.networking.k8s.io";
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let definition = |(kind, plural): (&str, &str)| {
        let version =
            json!({"name": "v1", "served": true, "storage": true, "schema": schema, "subresources": {"status": {}}});
        let scope = if kind == "GatewayClass" { "Cluster" } else { "Namespaced" };
        json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.{group}"), "annotations": {"api-approved.kubernetes.io": "unapproved"}},
            "spec": {"group": group, "scope": scope, "names": {"kind": kind, "plural": plural}, "versions": [version]}})
    };
    let kinds = [
        ("GatewayClass", "gatewayclasses"),
        ("Gateway", "gateways"),
        ("HTTPRoute", "httproutes"),
        ("TLSRoute", "tlsroutes"),
    ];
    apply(k, &kinds.map(definition));
    k.ok(&["wait", "--for=condition=Established", "crd", "--all"]);
}
