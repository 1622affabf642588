//! Ingresses.

use super::embedded::LoadBalancerStatus;
use super::{lenient, lenient_list};
use serde::Deserialize;
use steersman_domain::{IntOrString, Str};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Ingress {
    #[serde(deserialize_with = "lenient")]
    pub(crate) spec: IngressSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct IngressSpec {
    #[serde(deserialize_with = "lenient")]
    pub(crate) ingress_class_name: Option<Str>,
    #[serde(deserialize_with = "lenient")]
    default_backend: Backend,
    #[serde(deserialize_with = "lenient_list")]
    rules: Vec<Rule>,
    #[serde(deserialize_with = "lenient_list")]
    pub(crate) tls: Vec<Tls>,
}

impl IngressSpec {
    /// Returns the Services of all paths, and then the Service of the default backend.
    pub(crate) fn services(&self) -> impl Iterator<Item = &ServiceBackend> {
        let paths = self.rules.iter().flat_map(|rule| &rule.http.paths);
        let backends = paths.map(|path| &path.backend).chain([&self.default_backend]);
        backends.filter_map(|backend| backend.service.as_ref())
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    #[serde(deserialize_with = "lenient")]
    http: HttpRule,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct HttpRule {
    #[serde(deserialize_with = "lenient_list")]
    paths: Vec<Path>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Path {
    #[serde(deserialize_with = "lenient")]
    backend: Backend,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Backend {
    /// This is absent if the backend is an object of another kind.
    #[serde(deserialize_with = "lenient")]
    service: Option<ServiceBackend>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ServiceBackend {
    #[serde(deserialize_with = "lenient")]
    pub(crate) name: Str,
    #[serde(deserialize_with = "lenient")]
    port: BackendPort,
}

impl ServiceBackend {
    /// Returns the port of the Service, by its name if the backend gives one, and otherwise by its number.
    pub(crate) fn port(&self) -> Option<IntOrString> {
        match &self.port.name {
            Some(name) => Some(IntOrString::Text(name.clone())),
            None => self.port.number.clone(),
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct BackendPort {
    #[serde(deserialize_with = "lenient")]
    name: Option<Str>,
    /// A manifest in a dump may have a text here. The text is kept, so that a finding can show the mistake.
    #[serde(deserialize_with = "lenient")]
    number: Option<IntOrString>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Tls {
    #[serde(deserialize_with = "lenient_list")]
    pub(crate) hosts: Vec<Str>,
    #[serde(deserialize_with = "lenient")]
    pub(crate) secret_name: Option<Str>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct IngressStatus {
    #[serde(deserialize_with = "lenient")]
    pub(crate) load_balancer: LoadBalancerStatus,
}
