//! Validation of ingresses and their classes.

use super::field::Field;
use super::networking::ip;
use crate::names::{self, CheckResult};
use crate::validate::meta;
use serde_json::Value;

const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";

pub(super) fn ingress(ingress: &Field<'_>, old: &Value) {
    let spec = ingress.get("spec");
    match spec.optional("defaultBackend") {
        Some(default) => backend(&default),
        None if spec.get("rules").is_set() => {}
        None => spec.invalid_as("null", "either `defaultBackend` or `rules` must be specified"),
    }
    for rule in spec.get("rules").items() {
        rule.get("host").name(|name| not_an_address(name).and_then(|()| host(name)));
        if rule.get("http").is_set() {
            rule.get("http.paths").require("");
        }
        rule.get("http.paths").items().for_each(|path| http_path(&path));
    }
    for tls in spec.get("tls").items() {
        tls.get("hosts").items().for_each(|name| name.name(host));
        tls.get("secretName").name(names::subdomain);
    }
    let class = spec.get("ingressClassName");
    class.name(names::subdomain);
    let annotation = &ingress.value["metadata"]["annotations"][CLASS_ANNOTATION];
    if old.is_null() && class.is_set() && annotation.is_string() && annotation != class.value {
        let field = ingress.get(&format!("annotations.{CLASS_ANNOTATION}"));
        field.invalid_as(annotation, "must match `ingressClassName` when both are specified");
    }
    for point in ingress.get("status.loadBalancer.ingress").items() {
        point.get("ip").name(ip);
        point.get("hostname").name(|name| names::subdomain(name).and_then(|()| not_an_address(name)));
    }
}

fn not_an_address(name: &str) -> CheckResult {
    if ip(name).is_ok() { Err("must be a DNS name, not an IP address".into()) } else { Ok(()) }
}

fn host(name: &str) -> CheckResult {
    if !name.contains('*') {
        return names::subdomain(name);
    }
    names::subdomain(name.strip_prefix("*.").unwrap_or_default()).map_err(|_| {
        "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which must consist of \
         lower case alphanumeric characters, '-' or '.' and end with an alphanumeric character (e.g. '*.example.com')"
            .into()
    })
}

fn http_path(rule: &Field<'_>) {
    let kind = rule.get("pathType");
    let path = rule.get("path");
    if !kind.require("pathType must be specified") {
        return;
    }
    let text = path.text();
    let is_literal = matches!(kind.text(), "Exact" | "Prefix");
    let invalid = |detail: &str| path.invalid_as(Value::from(text), detail);
    kind.one_of(&["Exact", "ImplementationSpecific", "Prefix"]);
    if !text.starts_with('/') && (is_literal || !text.is_empty()) {
        invalid("must be an absolute path");
    }
    if is_literal {
        for part in ["//", "/./", "/../", "%2f", "%2F"].into_iter().filter(|part| text.contains(part)) {
            invalid(&format!("must not contain '{part}'"));
        }
        for end in ["/..", "/."].into_iter().filter(|end| text.ends_with(end)) {
            invalid(&format!("cannot end with '{end}'"));
        }
    }
    backend(&rule.get("backend"));
}

fn backend(backend: &Field<'_>) {
    let invalid = |detail| backend.invalid_as("\"\"", detail);
    match (backend.optional("service"), backend.optional("resource")) {
        (Some(_), Some(_)) => invalid("cannot set both resource and service backends"),
        (None, None) => invalid("resource or service backend is required"),
        (None, Some(resource)) => reference(&resource),
        (Some(service), None) => {
            service.get("name").required_name(|name| meta::service_name(name, service.is_since(36)));
            match (service.optional("port.name"), service.optional("port.number")) {
                (Some(_), Some(_)) => invalid("cannot set both port name & port number"),
                (Some(name), None) => name.name(names::port_name),
                (None, Some(number)) => number.port(),
                (None, None) => backend.missing("port name or number is required"),
            }
        }
    }
}

fn reference(reference: &Field<'_>) {
    reference.get("apiGroup").name(names::subdomain);
    reference.get("kind").required_name(names::path_segment);
    reference.get("name").required_name(names::path_segment);
}

pub(super) fn class(class: &Field<'_>, old: &Value) {
    let controller = class.get("spec.controller");
    controller.max_bytes(250);
    controller.required_name(domain_prefixed_path);
    controller.immutable(old);
    let Some(parameters) = class.optional("spec.parameters") else { return };
    reference(&parameters);
    let scope = parameters.get("scope");
    let namespace = parameters.get("namespace");
    match scope.text() {
        "Namespace" => {
            namespace.require("`parameters.scope` is set to 'Namespace'");
            namespace.name(names::label);
        }
        "" | "Cluster" => namespace.forbid("`parameters.scope` is set to 'Cluster'"),
        _ => scope.one_of(&["Cluster", "Namespace"]),
    }
}

fn domain_prefixed_path(text: &str) -> CheckResult {
    let Some((domain, path)) = text.split_once('/').filter(|(domain, path)| !domain.is_empty() && !path.is_empty())
    else {
        return Err("must be a domain-prefixed path (such as \"acme.io/foo\")".into());
    };
    names::subdomain(domain)?;
    let is_valid = path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:".contains(&byte));
    if is_valid { Ok(()) } else { Err("must be a valid path of a URL after the domain".into()) }
}
