//! The Kubernetes kinds that are stored as dynamic objects.

use super::kind::DynamicKind;
use crate::{Key, Str};

const ADMISSION: &str = "admissionregistration.k8s.io";
const CERTIFICATES: &str = "certificates.k8s.io";
const FLOW_CONTROL: &str = "flowcontrol.apiserver.k8s.io";
const NETWORKING: &str = "networking.k8s.io";
const RBAC: &str = "rbac.authorization.k8s.io";
const RESOURCE: &str = "resource.k8s.io";
const STORAGE: &str = "storage.k8s.io";

macro_rules! kinds {
    ($($name:ident: $group:expr, $kind:literal, $plural:literal, $namespaced:literal;)*) => {
        $(#[doc = concat!("The kind `", $kind, "`.")]
        pub static $name: DynamicKind = DynamicKind {
            group: Str::new_static($group),
            kind: Str::new_static($kind),
            plural: Str::new_static($plural),
            namespaced: $namespaced,
        };)*

        /// Each kind's group, name, plural and scope, for use in constants.
        pub const NAMES: &[(&str, &str, &str, bool)] = &[$(($group, $kind, $plural, $namespaced)),*];

        /// All built-in dynamic kinds.
        pub static ALL: &[&DynamicKind] = &[$(&$name),*];
    };
}

// Group, kind, plural, and whether objects have a namespace.
kinds! {
    POD_TEMPLATE: "", "PodTemplate", "podtemplates", true;
    REPLICATION_CONTROLLER: "", "ReplicationController", "replicationcontrollers", true;
    MUTATING_ADMISSION_POLICY: ADMISSION, "MutatingAdmissionPolicy", "mutatingadmissionpolicies", false;
    MUTATING_ADMISSION_POLICY_BINDING: ADMISSION, "MutatingAdmissionPolicyBinding", "mutatingadmissionpolicybindings", false;
    MUTATING_WEBHOOK_CONFIGURATION: ADMISSION, "MutatingWebhookConfiguration", "mutatingwebhookconfigurations", false;
    VALIDATING_ADMISSION_POLICY: ADMISSION, "ValidatingAdmissionPolicy", "validatingadmissionpolicies", false;
    VALIDATING_ADMISSION_POLICY_BINDING: ADMISSION, "ValidatingAdmissionPolicyBinding", "validatingadmissionpolicybindings", false;
    VALIDATING_WEBHOOK_CONFIGURATION: ADMISSION, "ValidatingWebhookConfiguration", "validatingwebhookconfigurations", false;
    CUSTOM_RESOURCE_DEFINITION: "apiextensions.k8s.io", "CustomResourceDefinition", "customresourcedefinitions", false;
    API_SERVICE: "apiregistration.k8s.io", "APIService", "apiservices", false;
    CERTIFICATE_SIGNING_REQUEST: CERTIFICATES, "CertificateSigningRequest", "certificatesigningrequests", false;
    CLUSTER_TRUST_BUNDLE: CERTIFICATES, "ClusterTrustBundle", "clustertrustbundles", false;
    POD_CERTIFICATE_REQUEST: CERTIFICATES, "PodCertificateRequest", "podcertificaterequests", true;
    FLOW_SCHEMA: FLOW_CONTROL, "FlowSchema", "flowschemas", false;
    PRIORITY_LEVEL_CONFIGURATION: FLOW_CONTROL, "PriorityLevelConfiguration", "prioritylevelconfigurations", false;
    INGRESS: NETWORKING, "Ingress", "ingresses", true;
    INGRESS_CLASS: NETWORKING, "IngressClass", "ingressclasses", false;
    IP_ADDRESS: NETWORKING, "IPAddress", "ipaddresses", false;
    NETWORK_POLICY: NETWORKING, "NetworkPolicy", "networkpolicies", true;
    SERVICE_CIDR: NETWORKING, "ServiceCIDR", "servicecidrs", false;
    CLUSTER_ROLE: RBAC, "ClusterRole", "clusterroles", false;
    CLUSTER_ROLE_BINDING: RBAC, "ClusterRoleBinding", "clusterrolebindings", false;
    ROLE: RBAC, "Role", "roles", true;
    ROLE_BINDING: RBAC, "RoleBinding", "rolebindings", true;
    DEVICE_CLASS: RESOURCE, "DeviceClass", "deviceclasses", false;
    DEVICE_TAINT_RULE: RESOURCE, "DeviceTaintRule", "devicetaintrules", false;
    RESOURCE_CLAIM: RESOURCE, "ResourceClaim", "resourceclaims", true;
    RESOURCE_CLAIM_TEMPLATE: RESOURCE, "ResourceClaimTemplate", "resourceclaimtemplates", true;
    RESOURCE_SLICE: RESOURCE, "ResourceSlice", "resourceslices", false;
    CSI_DRIVER: STORAGE, "CSIDriver", "csidrivers", false;
    CSI_NODE: STORAGE, "CSINode", "csinodes", false;
    CSI_STORAGE_CAPACITY: STORAGE, "CSIStorageCapacity", "csistoragecapacities", true;
    VOLUME_ATTACHMENT: STORAGE, "VolumeAttachment", "volumeattachments", false;
    VOLUME_ATTRIBUTES_CLASS: STORAGE, "VolumeAttributesClass", "volumeattributesclasses", false;
    STORAGE_VERSION_MIGRATION: "storagemigration.k8s.io", "StorageVersionMigration", "storageversionmigrations", false;
}

/// Returns whether a kind's [`crate::KindId`] starts with a dot. This list is part of the data format, so it never changes.
pub(super) fn has_dotted_id(kind: &DynamicKind) -> bool {
    let dotted = [&CLUSTER_TRUST_BUNDLE, &DEVICE_TAINT_RULE, &POD_CERTIFICATE_REQUEST, &STORAGE_VERSION_MIGRATION];
    // The scope is left out, since a kind that comes from a key without a namespace counts as cluster-scoped.
    dotted.iter().any(|known| known.kind == kind.kind && known.group == kind.group && known.plural == kind.plural)
}

/// Finds a kind by its API group and its name in CamelCase.
pub fn find(group: &str, kind: &str) -> Option<&'static DynamicKind> {
    ALL.iter().copied().find(|known| known.kind == kind && known.group == group)
}

/// Returns an object's kind, or `None` if it is typed or a custom resource.
pub fn of(key: &Key) -> Option<&'static DynamicKind> {
    let names = key.kind_names();
    find(names.group, names.kind).filter(|kind| kind.plural == names.plural)
}

/// Returns the `apiVersion` in which clients read a built-in kind, whether it has a Rust type or not.
pub fn api_version(key: &Key) -> Option<Str> {
    match of(key) {
        None => (!key.is_dynamic()).then(|| Str::new_static(key.kind.info().api_version)),
        Some(kind) if kind.group.is_empty() => Some("v1".into()),
        Some(kind) => Some(format!("{}/v1", kind.group).into()),
    }
}

/// Returns whether a dynamic object has a `generation`. All custom resources do.
pub fn has_generation(key: &Key) -> bool {
    let others = [
        &API_SERVICE,
        &IP_ADDRESS,
        &SERVICE_CIDR,
        &RESOURCE_CLAIM,
        &RESOURCE_CLAIM_TEMPLATE,
        &STORAGE_VERSION_MIGRATION,
    ];
    of(key).is_none_or(|kind| !matches!(&*kind.group, CERTIFICATES | RBAC | STORAGE) && !others.contains(&kind))
}

/// Returns whether the name of an object may be any path segment, such as `system:discovery`.
pub(crate) fn has_free_name(key: &Key) -> bool {
    let others = [&API_SERVICE, &CERTIFICATE_SIGNING_REQUEST, &CLUSTER_TRUST_BUNDLE, &IP_ADDRESS];
    of(key).is_some_and(|kind| kind.group == RBAC || others.contains(&kind))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn the_stored_ids_of_kinds_are_stable() {
        let ids = ALL.iter().map(|kind| kind.id().as_str().clone());
        let dotted = Vec::from_iter(ids.filter(|id| id.starts_with('.')));
        assert_eq!(dotted.len(), 4);
        assert_eq!(dotted[0], ".clustertrustbundles.certificates.k8s.io:ClusterTrustBundle");
        assert_eq!(ROLE.id().as_str(), "roles.rbac.authorization.k8s.io/Role");
        for kind in ALL {
            let of_all_namespaces = DynamicKind::of(&kind.key("", "")).expect("dynamic");
            assert_eq!(of_all_namespaces.id(), kind.id());
        }
    }

    #[test]
    fn objects_and_keys_name_their_kind() {
        for kind in ALL.iter().copied() {
            let object = kind.object(json!({"metadata": {"name": "a:b"}})).expect("valid");
            assert_eq!(object.key(), kind.key("", "a:b"));
            assert_eq!(of(&object.key()), Some(kind));
            let manifest: Value = serde_json::from_slice(&object.manifest()).expect("JSON");
            assert_eq!(manifest["kind"], kind.kind.as_str());
        }
    }
}
