//! Authorization of node agents. An agent may read what its pods need, and write its node, its
//! lease, the status of its pods, requests for their certificates, and events. The rules follow
//! Kubernetes' node authorizer and the admission plugin NodeRestriction, for the kinds that are served here.

use crate::access::attributes::Attributes;
use std::collections::BTreeSet;
use steersman_application::gateway::{ENTRY_NAMESPACE, ENTRY_TYPE, METRICS};
use steersman_application::network::services::{ANNOUNCED, DNS_SETTINGS, pool_address};
use steersman_domain::csi::RESIZE_STATUSES;
use steersman_domain::dynamic::DynamicKind;
use steersman_domain::dynamic::builtin::{
    CLUSTER_TRUST_BUNDLE, CSI_DRIVER, CSI_NODE, NETWORK_POLICY, POD_CERTIFICATE_REQUEST, VOLUME_ATTACHMENT,
};
use steersman_domain::recovery::{INSTANCE, RECOVERY};
use steersman_domain::{
    DIRECTORY, Key, Kind, Node, Object, PersistentVolume, PersistentVolumeClaim, Service, VOLUME_NODE,
};

const LEASE_NAMESPACE: &str = "kube-node-lease";
/// Condition in which a node's proxy reports whether it could bind the ports of a service.
const PORTS_BOUND: &str = "PortsBound";
/// Label prefix reserved for administrators, so that a node cannot attract pods by labelling
/// itself.
const RESTRICTED_PREFIX: &str = "node-restriction.kubernetes.io";
/// Labels under Kubernetes' own prefixes that an agent may set.
const AGENT_LABELS: &[&str] = &[
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "kubernetes.io/arch",
    "topology.kubernetes.io/zone",
    "topology.kubernetes.io/region",
    "beta.kubernetes.io/os",
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/instance-type",
    "failure-domain.beta.kubernetes.io/zone",
    "failure-domain.beta.kubernetes.io/region",
];
const AGENT_PREFIXES: &[&str] = &["kubelet.kubernetes.io", "node.kubernetes.io"];

/// Result of the static rules, before other objects are read.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Allowed,
    Denied(String),
    /// Allowed if a pod on the node refers to the object.
    IfReferenced(Key),
    /// Allowed if the pod, the PodCertificateRequest or the VolumeAttachment names the node.
    IfBound(Key),
    /// Allowed if the node has the volume or a copy of it, or if a pod on the node refers to its claim.
    IfVolume(Key),
    /// Allowed if the node serves the gateway.
    IfGateway,
}

fn denied(reason: impl Into<String>) -> Verdict {
    Verdict::Denied(reason.into())
}

/// Applies the static rules to a request by the agent of `node`.
pub fn authorize(node: &str, attrs: &Attributes<'_>) -> Verdict {
    let is_read = matches!(attrs.verb, "get" | "list" | "watch");
    let is_for_all_nodes = is_of_kind(attrs, &NETWORK_POLICY) || is_of_kind(attrs, &CLUSTER_TRUST_BUNDLE);
    let is_of_entries = matches!(attrs.verb, "list" | "watch")
        && attrs.namespace == ENTRY_NAMESPACE
        && attrs.required_field("type") == Some(ENTRY_TYPE);
    let is_traffic_report = (attrs.verb, attrs.group) == ("create", "custom.metrics.k8s.io")
        && ["ingresses", "httproutes", "grpcroutes"].contains(&attrs.resource)
        && METRICS.contains(&attrs.subresource);
    match attrs.kind() {
        Some(Kind::Pod) => authorize_pod(node, attrs),
        Some(Kind::ServiceAccount) if (attrs.verb, attrs.subresource) == ("create", "token") => {
            let account = attrs.object(Kind::ServiceAccount);
            account.map_or_else(|| denied("the request must specify a pod's service account"), Verdict::IfReferenced)
        }
        // The registrations, by which a node refuses the tunnels of revoked ones.
        Some(Kind::ConfigMap) if is_read && attrs.namespace == LEASE_NAMESPACE && attrs.subresource.is_empty() => {
            Verdict::Allowed
        }
        Some(Kind::ConfigMap) if is_read && is_dns_settings(attrs) => Verdict::Allowed,
        Some(Kind::Secret) if is_of_entries => Verdict::IfGateway,
        None if is_traffic_report => Verdict::IfGateway,
        None if attrs.group == CSI_NODE.group => authorize_drivers(node, attrs),
        // A node reports the expansion of a file system.
        Some(Kind::PersistentVolumeClaim)
            if attrs.subresource == "status" && matches!(attrs.verb, "update" | "patch") =>
        {
            attrs
                .object(Kind::PersistentVolumeClaim)
                .map_or_else(|| denied("the request must specify a pod's claim"), Verdict::IfReferenced)
        }
        Some(Kind::Secret | Kind::ConfigMap | Kind::ServiceAccount | Kind::PersistentVolumeClaim) => {
            authorize_referenced(attrs, is_read)
        }
        Some(Kind::PersistentVolume) => authorize_volume(node, attrs, is_read),
        Some(Kind::Node) => authorize_node(node, attrs, is_read),
        Some(Kind::Lease) => authorize_lease(node, attrs),
        Some(Kind::Event) if matches!(attrs.verb, "create" | "update" | "patch") => Verdict::Allowed,
        // The UID of a namespace keeps the logs of its pods from a later namespace of that name.
        Some(Kind::Namespace) if attrs.verb == "get" && attrs.subresource.is_empty() => Verdict::Allowed,
        // A class limits the pauses of its volumes.
        Some(Kind::StorageClass) if attrs.verb == "get" => Verdict::Allowed,
        Some(Kind::Service | Kind::EndpointSlice | Kind::RuntimeClass) if is_read && attrs.subresource.is_empty() => {
            Verdict::Allowed
        }
        None if is_read && attrs.subresource.is_empty() && is_for_all_nodes => Verdict::Allowed,
        None if is_of_kind(attrs, &POD_CERTIFICATE_REQUEST) => authorize_pod_request(node, attrs),
        // A node's proxy reports ports that it cannot bind.
        Some(Kind::Service) if attrs.subresource == "status" && matches!(attrs.verb, "update" | "patch") => {
            Verdict::Allowed
        }
        Some(
            Kind::Service
            | Kind::EndpointSlice
            | Kind::RuntimeClass
            | Kind::PriorityClass
            | Kind::StorageClass
            | Kind::Event
            | Kind::Endpoints
            | Kind::Namespace
            | Kind::Deployment
            | Kind::ReplicaSet
            | Kind::DaemonSet
            | Kind::StatefulSet
            | Kind::ControllerRevision
            | Kind::PodDisruptionBudget
            | Kind::HorizontalPodAutoscaler
            | Kind::CronJob
            | Kind::Job
            | Kind::ResourceQuota
            | Kind::LimitRange
            | Kind::NodeLedger
            | Kind::QuotaLedger
            | Kind::AddressLedger
            | Kind::Dynamic,
        )
        | None => denied("node agents may not do this: use a user in the group system:masters"),
    }
}

fn is_of_kind(attrs: &Attributes<'_>, kind: &DynamicKind) -> bool {
    kind.group == attrs.group && kind.plural == attrs.resource
}

fn authorize_node(node: &str, attrs: &Attributes<'_>, is_read: bool) -> Verdict {
    let is_self = attrs.name == node;
    match attrs.verb {
        _ if matches!(attrs.subresource, "proxy" | "metrics" | "stats") => {
            denied("a node may not access the proxy, metrics or stats subresources of nodes")
        }
        _ if is_read => Verdict::Allowed,
        "create" if attrs.name.is_empty() || is_self => Verdict::Allowed,
        "update" | "patch" if is_self => Verdict::Allowed,
        "create" | "update" | "patch" => denied(format!("a node may write only its own object, nodes/{node}")),
        _ => denied("only an administrator may delete nodes"),
    }
}

fn authorize_lease(node: &str, attrs: &Attributes<'_>) -> Verdict {
    let is_self = attrs.name == node;
    let allowed = match attrs.verb {
        "create" => attrs.name.is_empty() || is_self,
        "get" | "update" | "patch" | "delete" => is_self,
        _ => false,
    };
    if allowed && attrs.namespace == LEASE_NAMESPACE {
        Verdict::Allowed
    } else {
        denied(format!("a node may write only its own lease, {node} in the namespace {LEASE_NAMESPACE}"))
    }
}

/// The content of a new PodCertificateRequest is checked with its write.
fn authorize_pod_request(node: &str, attrs: &Attributes<'_>) -> Verdict {
    match (attrs.verb, attrs.subresource) {
        ("create", "") => Verdict::Allowed,
        ("get", "") => Verdict::IfBound(POD_CERTIFICATE_REQUEST.key(attrs.namespace, attrs.name)),
        ("list" | "watch", "") if attrs.required_field("spec.nodeName") == Some(node) => Verdict::Allowed,
        ("list" | "watch", "") => denied(format!(
            "a node may read only its own requests: select them with fieldSelector=spec.nodeName={node}"
        )),
        _ => denied("a node agent may only create and read certificate requests for its own pods"),
    }
}

/// The name of a new CSINode is checked with its write.
fn authorize_drivers(node: &str, attrs: &Attributes<'_>) -> Verdict {
    match (attrs.verb, attrs.subresource) {
        ("get" | "list" | "watch", "") if is_of_kind(attrs, &CSI_DRIVER) => Verdict::Allowed,
        ("create", "") if is_of_kind(attrs, &CSI_NODE) => Verdict::Allowed,
        ("get" | "update" | "patch", "") if is_of_kind(attrs, &CSI_NODE) && attrs.name == node => Verdict::Allowed,
        ("get", "") if is_of_kind(attrs, &VOLUME_ATTACHMENT) => Verdict::IfBound(VOLUME_ATTACHMENT.key("", attrs.name)),
        _ => denied("a node agent may only read CSIDrivers and its own VolumeAttachments, and write its own CSINode"),
    }
}

fn is_dns_settings(attrs: &Attributes<'_>) -> bool {
    let (namespace, name) = DNS_SETTINGS;
    attrs.subresource.is_empty() && attrs.object(Kind::ConfigMap) == Some(Key::new(Kind::ConfigMap, namespace, name))
}

fn authorize_pod(node: &str, attrs: &Attributes<'_>) -> Verdict {
    match (attrs.verb, attrs.subresource) {
        ("list" | "watch", "") if attrs.required_field("spec.nodeName") == Some(node) => Verdict::Allowed,
        ("list" | "watch", "") => {
            denied(format!("a node may read only its own pods: select them with fieldSelector=spec.nodeName={node}"))
        }
        ("get" | "delete", "") | ("get" | "update" | "patch", "status") => match attrs.object(Kind::Pod) {
            Some(key) => Verdict::IfBound(key),
            None => denied("a node may access only pods that are bound to it: specify a pod name"),
        },
        _ => denied("a node agent may only read and delete its pods and write their status"),
    }
}

fn authorize_volume(node: &str, attrs: &Attributes<'_>, is_read: bool) -> Verdict {
    let selector = format!("{VOLUME_NODE}={node}");
    match attrs.object(Kind::PersistentVolume) {
        Some(key) if attrs.subresource.is_empty() && (is_read || matches!(attrs.verb, "update" | "patch")) => {
            Verdict::IfVolume(key)
        }
        None if is_read && attrs.required_label(VOLUME_NODE) == Some(node) => Verdict::Allowed,
        None if is_read => {
            denied(format!("a node may read only its own volumes: select them with labelSelector={selector}"))
        }
        Some(_) | None => denied(
            "a node agent may only read volumes and report the directories that it creates for \
            them",
        ),
    }
}

fn authorize_referenced(attrs: &Attributes<'_>, is_read: bool) -> Verdict {
    let Some(kind) = attrs.kind().filter(|_| is_read && attrs.subresource.is_empty()) else {
        return denied("a node agent may only read objects that its pods refer to");
    };
    match attrs.object(kind) {
        Some(key) => Verdict::IfReferenced(key),
        None => denied(format!(
            "a node may read only the {} that its pods refer to, one by one: specify a name, or list or watch with \
                fieldSelector=metadata.name=NAME",
            attrs.resource
        )),
    }
}

/// Returns whether an agent may set or change a label of its node.
fn is_agent_label(label: &str) -> bool {
    let prefix = label.split_once('/').map_or("", |(prefix, _)| prefix);
    let within = |domain: &str| prefix == domain || prefix.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'));
    if within(RESTRICTED_PREFIX) {
        return false;
    }
    let kubernetes = within("kubernetes.io") || within("k8s.io");
    !kubernetes || AGENT_LABELS.contains(&label) || AGENT_PREFIXES.iter().any(|p| within(p))
}

fn changed_labels(new: &Object, old: Option<&Object>) -> BTreeSet<String> {
    let all = |object: &Object| -> BTreeSet<(String, String)> {
        object.meta().labels.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect()
    };
    let new = all(new);
    let old = old.map(all).unwrap_or_default();
    new.symmetric_difference(&old).map(|(key, _)| key.clone()).collect()
}

/// Checks an object that the agent of `node` writes. `old` is the stored version.
///
/// # Errors
/// The reason why the write is forbidden.
pub fn check_write(node: &str, new: &Object, old: Option<&Object>) -> Result<(), String> {
    let name = new.meta().name.as_str();
    match (new, old) {
        (Object::Node(_) | Object::Lease(_), None) if name != node => {
            Err(format!("a node may create only its own objects, named {node}"))
        }
        (_, None) if name != node && CSI_NODE.contains(&new.key()) => {
            Err(format!("a node may create only its own CSINode, named {node}"))
        }
        (Object::PersistentVolumeClaim(new), Some(Object::PersistentVolumeClaim(old)))
            if !only_expansion_changed(new, old) =>
        {
            Err(format!("node {node} may update a claim only to report a volume expansion"))
        }
        (Object::Node(new_node), _) => {
            let forbidden: Vec<String> =
                changed_labels(new, old).into_iter().filter(|label| !is_agent_label(label)).collect();
            if !forbidden.is_empty() {
                return Err(format!(
                    "node {node} may not change these labels on itself: {}; an administrator can, with `kubectl label \
                        node {node} KEY=VALUE`",
                    forbidden.join(", ")
                ));
            }
            match old {
                Some(Object::Node(old)) => check_node_update(node, new_node, old),
                _ => Ok(()),
            }
        }
        (Object::Service(new), Some(Object::Service(old))) if !only_reports_changed(new, old) => Err(format!(
            "node {node} may change only the conditions {PORTS_BOUND} and {ANNOUNCED} in the status of a service"
        )),
        (Object::PersistentVolume(new), Some(Object::PersistentVolume(old)))
            if !only_finalizer_changed(node, new, old) =>
        {
            Err(format!("node {node} may change only the finalizer {DIRECTORY}, and only on its own volumes"))
        }
        (Object::Pod(_), Some(old)) if new.meta().labels != old.meta().labels => {
            Err(format!("node {node} may not change the labels of a pod through its status"))
        }
        _ => Ok(()),
    }
}

/// Returns whether two versions of a claim differ only in the fields of an expansion. A write of the status leaves the
/// spec as it is.
fn only_expansion_changed(new: &PersistentVolumeClaim, old: &PersistentVolumeClaim) -> bool {
    let mut status = new.status.clone();
    status.capacity = old.status.capacity.clone();
    status.conditions.clone_from(&old.status.conditions);
    status.extra.remove(RESIZE_STATUSES);
    let mut former = old.status.clone();
    former.extra.remove(RESIZE_STATUSES);
    status == former
        && new.metadata.labels == old.metadata.labels
        && new.metadata.annotations == old.metadata.annotations
}

/// Returns whether two versions of a service differ only in the conditions that nodes report. Only the controller may add
/// or remove [`ANNOUNCED`], since hosts announce the address of every Service that has it.
fn only_reports_changed(new: &Service, old: &Service) -> bool {
    let others = |service: &Service| {
        let mut status = service.status.clone();
        status.conditions.retain(|condition| condition.kind != PORTS_BOUND && condition.kind != ANNOUNCED);
        status
    };
    others(new) == others(old) && pool_address(new) == pool_address(old)
}

/// Returns whether two versions of a volume differ only in the finalizer for the directory that the
/// node created.
fn only_finalizer_changed(node: &str, new: &PersistentVolume, old: &PersistentVolume) -> bool {
    let others = |volume: &PersistentVolume| {
        let mut volume = volume.clone();
        volume.metadata.finalizers.retain(|finalizer| finalizer != DIRECTORY);
        volume
    };
    old.made_by().is_some_and(|by| by == node) && others(new) == others(old)
}

fn check_node_update(node: &str, new: &Node, old: &Node) -> Result<(), String> {
    if new.spec.taints != old.spec.taints {
        return Err(format!(
            "node {node} may not change its taints; an administrator can, with `kubectl taint node {node} …`"
        ));
    }
    let recovery = |node: &Node| [RECOVERY, INSTANCE].map(|name| node.metadata.annotations.get(name).cloned());
    if recovery(new) != recovery(old) {
        return Err(format!("node {node} may not change its recovery annotations: only its provisioner sets them"));
    }
    if new.metadata.owner_references != old.metadata.owner_references {
        return Err(format!("node {node} may not change its owner references"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn agents_cannot_set_reserved_labels() {
        for (label, expected) in [
            ("zone", true),
            ("example.com/rack", true),
            ("kubernetes.io/hostname", true),
            ("node.kubernetes.io/instance-type", true),
            ("deep.node.kubernetes.io/x", true),
            ("node-restriction.kubernetes.io/pci", false),
            ("a.node-restriction.kubernetes.io/pci", false),
            ("node-role.kubernetes.io/control-plane", false),
            ("k8s.io/x", false),
            ("notkubernetes.io/x", true),
        ] {
            assert_eq!(is_agent_label(label), expected, "{label}");
        }
    }

    #[test]
    fn a_node_may_change_only_the_ports_bound_condition_of_a_service() {
        let service = |status: Value| {
            let value = json!({"metadata": {"name": "web"}, "status": status});
            Object::from_value(Kind::Service, value).expect("a service")
        };
        let reported = json!({"conditions": [{"type": "PortsBound", "status": "False"}]});
        let plain = service(json!({}));
        assert_eq!(check_write("n1", &service(reported), Some(&plain)), Ok(()));
        let taken = json!({"loadBalancer": {"ingress": [{"ip": "10.0.0.1"}]}});
        let error = check_write("n1", &service(taken), Some(&plain)).expect_err("draws traffic");
        assert!(error.contains("PortsBound"), "{error}");
    }

    #[test]
    fn a_node_may_update_the_announcement_of_an_address_but_not_start_one() {
        let service = |conditions: Value| {
            let status = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.50"}]}, "conditions": conditions});
            let value = json!({"metadata": {"name": "web"}, "spec": {"type": "LoadBalancer"}, "status": status});
            Object::from_value(Kind::Service, value).expect("a service")
        };
        let [waiting, announced] =
            ["False", "True"].map(|status| service(json!([{"type": ANNOUNCED, "status": status}])));
        assert_eq!(check_write("n1", &announced, Some(&waiting)), Ok(()));
        assert!(check_write("n1", &announced, Some(&service(json!([])))).is_err());
    }

    #[test]
    fn a_node_may_change_only_the_directory_finalizer_of_its_volumes() {
        let volume = |node: &str, finalizers: &[&str], policy: &str| {
            let meta = json!({"name": "v", "finalizers": finalizers, "labels": {VOLUME_NODE: node},
                "annotations": {"pv.kubernetes.io/provisioned-by": "steersman.io/local"}});
            let value = json!({"metadata": meta, "spec": {"persistentVolumeReclaimPolicy": policy}});
            Object::from_value(Kind::PersistentVolume, value).expect("a volume")
        };
        let plain = volume("n1", &["x/y"], "Retain");
        let made = volume("n1", &["x/y", DIRECTORY], "Retain");
        assert_eq!(check_write("n1", &made, Some(&plain)), Ok(()));
        assert_eq!(check_write("n1", &plain, Some(&made)), Ok(()));
        assert!(check_write("n1", &volume("n1", &["x/y"], "Delete"), Some(&plain)).is_err(), "it decides about data");
        assert!(check_write("n1", &volume("n1", &[], "Retain"), Some(&plain)).is_err(), "it removes another finalizer");
        assert!(check_write("n2", &made, Some(&plain)).is_err(), "it is another node's");
    }

    #[test]
    fn a_node_writes_only_its_own_drivers_and_the_expansion_of_claims() {
        let csi_node = CSI_NODE.object(json!({"metadata": {"name": "n1"}})).unwrap();
        assert_eq!(check_write("n1", &csi_node, None), Ok(()));
        assert!(check_write("n2", &csi_node, None).is_err());
        let claim = |status: Value| Object::from_value(Kind::PersistentVolumeClaim, json!({"status": status})).unwrap();
        let old = claim(json!({"phase": "Bound", RESIZE_STATUSES: {"storage": "NodeResizePending"}}));
        let grown = claim(json!({"phase": "Bound", "capacity": {"storage": "2Gi"}}));
        assert_eq!(check_write("n1", &grown, Some(&old)), Ok(()));
        assert!(check_write("n1", &claim(json!({"phase": "Lost"})), Some(&old)).is_err());
    }

    fn node(labels: Value, taints: Value) -> Object {
        let value = json!({"metadata": {"name": "n1", "labels": labels}, "spec": {"taints": taints}});
        Object::from_value(Kind::Node, value).expect("a node")
    }

    #[test]
    fn a_node_cannot_change_its_taints_or_reserved_labels() {
        let taint = json!([{"key": "gpu", "effect": "NoSchedule"}]);
        let secure = json!({"node-restriction.kubernetes.io/secure": "yes"});
        let plain = node(json!({"a": "b"}), json!([]));
        let tainted = node(json!({"a": "b"}), taint.clone());
        let check = |new: &Object, old: Option<&Object>| check_write("n1", new, old);
        assert_eq!(check(&tainted, None), Ok(()), "a node may register with taints");
        assert_eq!(check(&node(json!({"a": "c"}), taint), Some(&tainted)), Ok(()));
        let removed = check(&plain, Some(&tainted)).expect_err("takes a taint off");
        assert!(removed.contains("may not change its taints"), "{removed}");
        let mut over = plain.clone();
        over.meta_mut().annotations.insert(INSTANCE, r#"{"start":1,"removed":true}"#.into());
        assert!(check(&over, Some(&plain)).is_err(), "has its pods given to others");
        let added = check(&node(secure.clone(), json!([])), Some(&plain)).expect_err("adds a label");
        assert!(added.contains("node-restriction.kubernetes.io/secure"), "{added}");
        assert!(check(&plain, Some(&node(secure.clone(), json!([])))).is_err(), "takes a label off");
        assert!(check(&node(secure, json!([])), None).is_err(), "registers with a label");
        assert!(check_write("n2", &plain, None).is_err(), "registers under another name");
    }
}
