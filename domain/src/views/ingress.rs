//! Ingresses and IngressClasses.

use super::decode::{Verbatim, if_object, if_valid};
use crate::Str;
use serde::Deserialize;
use serde_json::Value;

/// The ingress-nginx annotations that ask visitors for a password, or admit only some addresses.
pub const AUTH_TYPE: &str = "nginx.ingress.kubernetes.io/auth-type";
/// See [`AUTH_TYPE`].
pub const AUTH_SECRET: &str = "nginx.ingress.kubernetes.io/auth-secret";
/// See [`AUTH_TYPE`].
pub const ALLOWLIST: &str = "nginx.ingress.kubernetes.io/allowlist-source-range";

/// Returns whether an Ingress annotation restricts who may visit the site.
pub fn restricts_access(annotation: &str) -> bool {
    let name = annotation.strip_prefix("nginx.ingress.kubernetes.io/");
    name.is_some_and(|name| name.starts_with("auth-") || name.ends_with("list-source-range"))
}

/// On an Ingress: the path that a release requests to check the site, such as `/up`. It has to return a 2xx or 3xx
/// status. Without it, a release requests the path of each rule, and compares the response with the old version's.
pub const CHECK_PATH: &str = "steersman.io/check-path";

/// On an Ingress: makes the gateway answer its requests with status 503 and a maintenance page. The value is the page's
/// HTML, up to 64 KiB, or `true` for a default page. Set by `steer maintenance on`.
pub const MAINTENANCE: &str = "steersman.io/maintenance";

/// Returns whether a value of [`CHECK_PATH`] can be sent in a request.
pub fn is_check_path(path: &str) -> bool {
    const MAX_BYTES: usize = 1024;
    path.starts_with('/') && path.len() <= MAX_BYTES && path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#')
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct IngressClassSpec {
    pub controller: Str,
    pub parameters: Option<ClassParameters>,
}

/// A reference to the object that holds an IngressClass's settings.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClassParameters {
    pub api_group: Str,
    pub kind: Str,
    pub name: Str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct IngressSpec {
    #[serde(deserialize_with = "if_valid")]
    pub ingress_class_name: Option<Str>,
    #[serde(deserialize_with = "if_object")]
    pub default_backend: Option<IngressBackend>,
    pub rules: Vec<IngressRule>,
    pub tls: Vec<IngressTls>,
}

impl IngressSpec {
    /// Returns the Services of all paths, and then the Service of the default backend.
    pub fn services(&self) -> impl Iterator<Item = &ServiceBackend> {
        let paths = self.rules.iter().flat_map(|rule| &rule.http.paths);
        let backends = paths.map(|path| &path.backend).chain(&self.default_backend);
        backends.filter_map(|backend| backend.service.as_ref())
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct IngressRule {
    /// Empty for a rule that applies to all hosts.
    pub host: Str,
    pub http: HttpRule,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct HttpRule {
    pub paths: Vec<IngressPath>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct IngressPath {
    pub path: Str,
    pub path_type: Str,
    pub backend: IngressBackend,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct IngressBackend {
    /// `None` if the backend is a `resource`.
    pub service: Option<ServiceBackend>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct ServiceBackend {
    pub name: Str,
    pub port: BackendPort,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct BackendPort {
    name: Verbatim,
    number: Verbatim,
}

impl BackendPort {
    pub fn name_or_number(&self) -> &Verbatim {
        if self.name.as_str().is_some() { &self.name } else { &self.number }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct IngressTls {
    pub hosts: Vec<Str>,
    pub secret_name: Str,
}

/// An Ingress's current status.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StoredIngressStatus {
    pub load_balancer: StoredLoadBalancer,
}

/// The `status.loadBalancer` of an Ingress.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct StoredLoadBalancer {
    /// The list of addresses. It is kept as JSON, so that a comparison also sees any fields that another program has
    /// added.
    pub ingress: Value,
}

impl StoredLoadBalancer {
    pub fn has_address(&self) -> bool {
        !self.ingress[0].is_null()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::IntOrString;
    use crate::views::decode_text;

    #[test]
    fn absent_null_and_unknown_fields_leave_the_others_intact() {
        let spec: IngressSpec = decode_text(
            r#"{"tls": null, "fromLaterVersion": {}, "rules": [null, {"http": null}, {"http": {"paths": [
                {"backend": {"resource": {"name": "bucket"}}},
                {"backend": {"service": {"name": "web", "port": {"name": null, "number": 80}}}}]}}]}"#,
        );
        let services: Vec<_> =
            spec.services().map(|service| (service.name.as_str(), service.port.name_or_number().as_port())).collect();
        assert_eq!(services, [("web", Some(IntOrString::Int(80)))]);
        assert!(spec.tls.is_empty());
    }
}
