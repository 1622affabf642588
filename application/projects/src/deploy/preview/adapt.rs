//! Changes manifests for a preview, and refuses those that would reach the project's release.

use super::Preview;
use crate::errors::{Error, Result};
use crate::files::{Document, object_kind};
use crate::host::Host;
use crate::manifest::{containers, items, pod_spec, remove};
use serde_json::Value;
use std::collections::BTreeSet;
use steersman_application::hiding::secret_values;
use steersman_application::releases::KINDS;
use steersman_domain::object::from_value;
use steersman_domain::{PodSpec, Secret};

/// The fields by which a Service takes addresses and ports outside of the cluster.
const EXTERNAL_FIELDS: [&str; 8] = [
    "allocateLoadBalancerNodePorts",
    "externalIPs",
    "externalTrafficPolicy",
    "healthCheckNodePort",
    "loadBalancerClass",
    "loadBalancerIP",
    "loadBalancerSourceRanges",
    "type",
];
/// The fields by which a claim takes an existing volume or its data.
const SOURCES: [&str; 4] = ["dataSource", "dataSourceRef", "selector", "volumeName"];
/// The annotations that give an Ingress further host names.
const ALIASES: [&str; 2] =
    ["nginx.ingress.kubernetes.io/server-alias", "nginx.ingress.kubernetes.io/from-to-www-redirect"];

/// The reason why an object cannot be part of a preview.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Refusal {
    #[error("a preview cannot include objects of kind {0}: select the other files with -f")]
    Kind(String),
    #[error("the volume {0} is shared with production: make it read-only, or use a named volume or a claim")]
    SharedVolume(String),
    #[error("the host network is shared with production")]
    HostNetwork,
    #[error("the claim refers to an existing volume or its data, but a preview's volumes start empty")]
    ExistingVolume,
    #[error("a rule without a host name, or with a wildcard, would receive production traffic: specify the host")]
    AnyHost,
    #[error(
        "it refers to a production Service as {0}: use the short name, which resolves to the preview's own Service"
    )]
    ProductionService(String),
}

/// Adapts all documents, and returns notes on the ports that are left out.
pub(super) fn all(host: &Host, preview: &Preview, documents: &mut Vec<Document>) -> Result<BTreeSet<String>> {
    documents.retain(|document| object_kind(&document.object).1 != "Namespace");
    let mut notes = BTreeSet::new();
    let mut failures = Vec::new();
    for Document { origin, object } in documents {
        if suspend_schedule(object) {
            notes.insert(format!("{origin}: a preview's schedules are suspended"));
        }
        match adapt(preview, object) {
            Ok(true) => {
                _ = notes
                    .insert(format!("{origin}: a preview does not publish ports: use a host name, or port-forward"))
            }
            Ok(false) => {}
            Err(refusal) => failures.push(Error::Refused(format!("{origin}: {refusal}"))),
        }
    }
    host.combine_errors(failures).map(|()| notes)
}

/// Suspends a CronJob, whose runs could send mail or bill customers a second time. Returns whether the object is one.
fn suspend_schedule(object: &mut Value) -> bool {
    if object_kind(object).1 != "CronJob" {
        return false;
    }
    let Some(Value::Object(spec)) = object.get_mut("spec") else { return false };
    spec.insert("suspend".to_owned(), true.into());
    true
}

/// Adapts one object. Returns whether it has lost a published port.
fn adapt(preview: &Preview, object: &mut Value) -> Result<bool, Refusal> {
    let suffix = format!(".{}.svc", preview.production);
    if object.to_string().contains(&suffix) || secret_texts(object).any(|text| text.contains(&suffix)) {
        return Err(Refusal::ProductionService(suffix));
    }
    if let Some(metadata) = object.get_mut("metadata") {
        remove(metadata, "namespace");
    }
    if let Some(annotations) = object.pointer_mut("/metadata/annotations") {
        ALIASES.iter().for_each(|name| _ = remove(annotations, name));
    }
    let (api_version, kind) = object_kind(object);
    let is_released = KINDS.iter().any(|released| (released.api_version, released.kind) == (api_version, kind));
    let kind = kind.to_owned();
    if !is_released && kind != "PersistentVolumeClaim" {
        return Err(Refusal::Kind(kind));
    }
    if let Some(spec) = pod_spec(object) {
        return adapt_pod(spec);
    }
    let Some(spec) = object.get_mut("spec") else { return Ok(false) };
    match kind.as_str() {
        "Service" => Ok(adapt_service(spec)),
        "Ingress" => adapt_ingress(&preview.name, spec).map(|()| false),
        "PersistentVolumeClaim" if SOURCES.iter().any(|field| spec.get(field).is_some()) => {
            Err(Refusal::ExistingVolume)
        }
        _ => Ok(false),
    }
}

/// Returns the decoded values of a Secret, which is where the values of variables are.
fn secret_texts(object: &Value) -> impl Iterator<Item = String> {
    let secret = (object_kind(object).1 == "Secret").then(|| crate::typed::resource::<Secret>(object));
    secret.into_iter().flat_map(|secret| secret_values(&secret)).map(|(_, text)| text)
}

fn adapt_pod(spec: &mut Value) -> Result<bool, Refusal> {
    if spec.get("hostNetwork") == Some(&Value::Bool(true)) {
        return Err(Refusal::HostNetwork);
    }
    // The server reports a malformed spec.
    let typed: PodSpec = from_value(spec).unwrap_or_default();
    let mounts = typed.init_containers.iter().chain(&typed.containers).flat_map(|container| &container.volume_mounts);
    let written: BTreeSet<&str> = mounts.filter(|mount| !mount.read_only).map(|mount| mount.name.as_str()).collect();
    for volume in items(spec, "volumes") {
        let name = volume.get("name").and_then(Value::as_str).unwrap_or_default();
        if written.contains(name) && ["hostPath", "nfs", "csi"].iter().any(|source| volume.get(source).is_some()) {
            return Err(Refusal::SharedVolume(name.to_owned()));
        }
    }
    let mut had_ports = false;
    for port in containers(spec).flat_map(|container| items(container, "ports")) {
        had_ports |= remove(port, "hostPort");
        remove(port, "hostIP");
    }
    Ok(had_ports)
}

fn adapt_service(spec: &mut Value) -> bool {
    if spec.get("clusterIP").is_some_and(|address| address != "None") {
        remove(spec, "clusterIP");
        remove(spec, "clusterIPs");
    }
    if spec.get("type").is_some_and(|kind| kind == "ExternalName") {
        return false;
    }
    let is_published = spec.get("type").is_some_and(|kind| kind != "ClusterIP") || spec.get("externalIPs").is_some();
    EXTERNAL_FIELDS.iter().for_each(|field| _ = remove(spec, field));
    items(spec, "ports").for_each(|port| _ = remove(port, "nodePort"));
    is_published
}

/// Puts the name of the preview before each host name.
fn adapt_ingress(preview: &str, spec: &mut Value) -> Result<(), Refusal> {
    if spec.get("defaultBackend").is_some() {
        return Err(Refusal::AnyHost);
    }
    items(spec, "rules").try_for_each(|rule| prefix_host(preview, rule.get_mut("host")))?;
    items(spec, "tls").flat_map(|tls| items(tls, "hosts")).try_for_each(|host| prefix_host(preview, Some(host)))
}

/// Prefixes a host name with the preview's name. Refuses a missing or wildcard host.
fn prefix_host(preview: &str, host: Option<&mut Value>) -> Result<(), Refusal> {
    match host {
        Some(Value::String(host)) if !host.is_empty() && !host.starts_with('*') => {
            *host = format!("{preview}.{host}");
            Ok(())
        }
        _ => Err(Refusal::AnyHost),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns the spec of an object in a preview.
    fn adapted(api_version: &str, kind: &str, spec: Value) -> Result<Value, Refusal> {
        let mut object =
            json!({"apiVersion": api_version, "kind": kind, "metadata": {"namespace": "shop"}, "spec": spec});
        adapt(&Preview::new("pr-7", "shop").unwrap(), &mut object)?;
        assert_eq!(object["metadata"], json!({}));
        Ok(object["spec"].take())
    }

    fn pod(spec: Value) -> Result<Value, Refusal> {
        let mut adapted = adapted("apps/v1", "Deployment", json!({"template": {"spec": spec}}))?;
        Ok(adapted["template"]["spec"].take())
    }

    #[test]
    fn a_preview_has_its_own_host_names_and_no_ports_of_hosts() {
        let site = |host: &str| json!({"rules": [{"host": host}], "tls": [{"hosts": [host]}]});
        let ingress = |spec| adapted("networking.k8s.io/v1", "Ingress", spec);
        assert_eq!(ingress(site("shop.example.com")), Ok(site("pr-7.shop.example.com")));
        assert_eq!(ingress(site("*.example.com")), Err(Refusal::AnyHost));
        assert_eq!(ingress(json!({"rules": [{}]})), Err(Refusal::AnyHost));

        let service = json!({"type": "LoadBalancer", "ports": [{"port": 80, "nodePort": 30080}]});
        assert_eq!(adapted("v1", "Service", service), Ok(json!({"ports": [{"port": 80}]})));
        let ports = |port: Value| json!({"containers": [{"ports": [port]}]});
        assert_eq!(pod(ports(json!({"containerPort": 80, "hostPort": 80}))), Ok(ports(json!({"containerPort": 80}))));
    }

    #[test]
    fn a_preview_reaches_no_data_of_production() {
        let mounted = |is_read_only: bool| {
            json!({"volumes": [{"name": "data", "hostPath": {"path": "/srv"}}],
                "containers": [{"volumeMounts": [{"name": "data", "mountPath": "/data", "readOnly": is_read_only}]}]})
        };
        assert_eq!(pod(mounted(true)), Ok(mounted(true)));
        assert_eq!(pod(mounted(false)), Err(Refusal::SharedVolume("data".to_owned())));
        assert_eq!(pod(json!({"hostNetwork": true})), Err(Refusal::HostNetwork));
        let connected = json!({"containers": [{"env": [{"name": "DB", "value": "db.shop.svc.cluster.local"}]}]});
        assert_eq!(pod(connected), Err(Refusal::ProductionService(".shop.svc".to_owned())));
        assert_eq!(adapted("v1", "PersistentVolumeClaim", json!({"volumeName": "db"})), Err(Refusal::ExistingVolume));
        let mut secret = json!({"apiVersion": "v1", "kind": "Secret", "data": {"DB": "ZGIuc2hvcC5zdmM="}});
        let refusal = adapt(&Preview::new("pr-7", "shop").unwrap(), &mut secret);
        assert_eq!(refusal, Err(Refusal::ProductionService(".shop.svc".to_owned())));
        assert_eq!(adapted("v1", "PersistentVolume", json!({})), Err(Refusal::Kind("PersistentVolume".to_owned())));
    }
}
