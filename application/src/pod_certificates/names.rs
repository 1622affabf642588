//! The names in a certificate of the cluster's own signer. All of them lie within the namespace of the pod.

use crate::service_account::account_of;
use std::collections::BTreeSet;
use steersman_domain::certificates::{CLUSTER_SIGNER, CertificateProjection, RequestSpec};
use steersman_domain::{CLUSTER_DOMAIN, Pod, Str, names};

/// In a pod certificate's `userAnnotations`: a comma-separated list of Services whose DNS names are added to the
/// certificate.
const SERVICES: &str = "steersman.io/services";
/// Maximum Services of one certificate, which is sent in every handshake.
const MAX_SERVICES: usize = 50;

/// The alternative names of a pod's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PodNames {
    /// The SPIFFE ID of the pod's service account.
    pub uri: String,
    /// The names under which clients reach the pod.
    pub dns: Vec<String>,
}

/// The reason for which the signer denies a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Denial {
    /// The uid, the node or the service account differs, or the pod does not exist.
    #[error("no pod matches the name, uid, node and service account in the request")]
    NoSuchPod,
    /// The pod does not ask for this certificate.
    #[error("the pod has no podCertificate source that matches the request's signer and annotations")]
    NotMounted,
    /// The signer does not know this key.
    #[error("unknown user annotation {0}: the signer supports only {known}", known = SERVICES)]
    UnknownAnnotation(Str),
    /// The annotation has this invalid entry.
    #[error(
        "{0:?} in {key} is not the name of a Service: list names without dots, separated by commas",
        key = SERVICES
    )]
    InvalidService(Str),
    /// The annotation has too many entries.
    #[error("{key} has more than {max} names", key = SERVICES, max = MAX_SERVICES)]
    TooManyServices,
    /// The annotation names the Service of the API.
    #[error(
        "the Service kubernetes in the default namespace is the API server: pods cannot get a certificate for its name"
    )]
    ApiService,
}

impl Denial {
    /// Returns the reason of the condition `Denied`.
    pub fn reason(&self) -> &'static str {
        match self {
            Denial::NoSuchPod | Denial::NotMounted => "PodMismatch",
            Denial::UnknownAnnotation(_) | Denial::InvalidService(_) | Denial::TooManyServices | Denial::ApiService => {
                "InvalidUnverifiedUserAnnotations"
            }
        }
    }
}

impl PodNames {
    /// Returns the names for a request, if it is the one that the node of this pod would make. The API server checks
    /// that only for the requests of nodes.
    pub fn of(request: &RequestSpec, pod: &Pod) -> Result<Self, Denial> {
        let namespace = &pod.metadata.namespace;
        let account = account_of(pod).name;
        if request.pod_uid != pod.metadata.uid
            || request.node_name != pod.spec.node_name
            || request.service_account_name != account
        {
            return Err(Denial::NoSuchPod);
        }
        let annotations = &request.unverified_user_annotations;
        let mut sources = CertificateProjection::of_pod(pod);
        if !sources.any(|source| source.signer_name == CLUSTER_SIGNER && source.user_annotations == *annotations) {
            return Err(Denial::NotMounted);
        }
        if let Some(unknown) = annotations.keys().find(|key| key.as_str() != SERVICES) {
            return Err(Denial::UnknownAnnotation(unknown.clone()));
        }
        let mut hosts = services(annotations.get(SERVICES).map_or("", Str::as_str), namespace)?;
        if !pod.spec.hostname.is_empty() && !pod.spec.subdomain.is_empty() {
            hosts.insert(format!("{}.{}", pod.spec.hostname, pod.spec.subdomain));
        }
        // The shorter names `web` and `web.shop` would also be those of other namespaces, and of the internet.
        let mut dns = Vec::new();
        for host in hosts {
            dns.push(format!("{host}.{namespace}.svc"));
            dns.push(format!("{host}.{namespace}.svc.{CLUSTER_DOMAIN}"));
        }
        Ok(PodNames { uri: format!("spiffe://{CLUSTER_DOMAIN}/ns/{namespace}/sa/{account}"), dns })
    }
}

fn services(list: &str, namespace: &str) -> Result<BTreeSet<String>, Denial> {
    let mut services = BTreeSet::new();
    for name in list.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        if names::label(name).is_err() {
            return Err(Denial::InvalidService(name.into()));
        }
        if namespace == "default" && name == "kubernetes" {
            return Err(Denial::ApiService);
        }
        services.insert(name.to_owned());
        if services.len() > MAX_SERVICES {
            return Err(Denial::TooManyServices);
        }
    }
    Ok(services)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn pod(annotations: &Value) -> Pod {
        let source = json!({"podCertificate": {"signerName": CLUSTER_SIGNER, "userAnnotations": annotations}});
        let spec = json!({"nodeName": "n", "serviceAccountName": "robot", "hostname": "db-0", "subdomain": "db",
            "volumes": [{"name": "v", "projected": {"sources": [source]}}]});
        serde_json::from_value(json!({"metadata": {"namespace": "default", "uid": "1"}, "spec": spec})).unwrap()
    }

    fn request(annotations: &Value) -> Value {
        json!({"podUID": "1", "nodeName": "n", "serviceAccountName": "robot", "unverifiedUserAnnotations": annotations})
    }

    fn names_for(annotations: &Value) -> Result<PodNames, Denial> {
        PodNames::of(&serde_json::from_value(request(annotations)).unwrap(), &pod(annotations))
    }

    #[test]
    fn a_pod_gets_the_names_of_its_account_its_host_and_its_services() {
        let names = names_for(&json!({SERVICES: "web, web"})).unwrap();
        assert_eq!(names.uri, "spiffe://cluster.local/ns/default/sa/robot");
        let hosts = ["db-0.db.default.svc", "db-0.db.default.svc.cluster.local"];
        assert_eq!(names.dns, [hosts, ["web.default.svc", "web.default.svc.cluster.local"]].concat());
    }

    #[test]
    fn names_outside_of_the_namespace_and_that_of_the_api_are_denied() {
        let many: Vec<String> = (0..=MAX_SERVICES).map(|number| format!("s{number}")).collect();
        for (annotations, expected) in [
            (json!({SERVICES: "web.other"}), Denial::InvalidService("web.other".into())),
            (json!({SERVICES: "*"}), Denial::InvalidService("*".into())),
            (json!({SERVICES: "kubernetes"}), Denial::ApiService),
            (json!({SERVICES: many.join(",")}), Denial::TooManyServices),
            (json!({"example.com/a": "b"}), Denial::UnknownAnnotation("example.com/a".into())),
        ] {
            assert_eq!(names_for(&annotations), Err(expected));
        }
    }

    #[test]
    fn a_request_must_agree_with_its_pod() {
        for (field, value, expected) in [
            ("podUID", json!("2"), Denial::NoSuchPod),
            ("nodeName", json!("other"), Denial::NoSuchPod),
            ("serviceAccountName", json!("admin"), Denial::NoSuchPod),
            ("unverifiedUserAnnotations", json!({SERVICES: "bank"}), Denial::NotMounted),
        ] {
            let mut spec = request(&json!({}));
            spec[field] = value;
            assert_eq!(PodNames::of(&serde_json::from_value(spec).unwrap(), &pod(&json!({}))), Err(expected));
        }
    }
}
