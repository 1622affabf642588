//! The description of a served kind.

use crate::schema::{Gvk, schema};
use steersman_domain::dynamic::builtin;
use steersman_domain::{KindInfo, KubernetesVersion};

/// A kind that the API serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Kind {
    /// API group; empty for core.
    pub group: &'static str,
    /// API version.
    pub version: &'static str,
    /// Kind, such as `Deployment`.
    pub kind: &'static str,
    /// Resource name in URLs, such as `deployments`; empty for kinds that exist only as the body of
    /// a subresource.
    pub plural: &'static str,
    /// Singular name, such as `deployment`.
    pub singular: &'static str,
    /// Short names in kubectl.
    pub short_names: &'static [&'static str],
    /// Categories in kubectl, such as `all`.
    pub categories: &'static [&'static str],
    /// True if the resource is namespaced.
    pub namespaced: bool,
    /// Name of the type in the field table.
    pub type_name: &'static str,
    /// Subresources of an object.
    pub subresources: &'static [Subresource],
}

impl Kind {
    /// Returns the kind as a version of Kubernetes serves it, or `None` if a later one has added it. A kind stays when
    /// Kubernetes removes it.
    #[must_use]
    pub fn served_in(&self, version: KubernetesVersion) -> Option<Kind> {
        if version == KubernetesVersion::LATEST {
            return Some(*self);
        }
        let ty = schema().get(schema().named(self.type_name)?);
        let has_status = ty.fields_in(version).any(|field| field.name == "status");
        // The subresource `status` comes with the field, and is the last in every list.
        let subresources = match self.subresources.split_last() {
            Some((last, others)) if last.name == "status" && !has_status => others,
            _ => self.subresources,
        };
        ty.minors.has_begun(version).then_some(Kind { subresources, ..*self })
    }

    /// Returns the verbs of the resource in discovery, or none for kinds without a resource.
    #[must_use]
    pub fn verbs(&self) -> &'static [&'static str] {
        match (self.plural, self.kind) {
            ("", _) => &[],
            _ if self.is_ask() => &["create"],
            // No `deletecollection`: one request must not delete the content of several namespaces.
            (_, "Namespace") => &["create", "delete", "get", "list", "patch", "update", "watch"],
            _ => &["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"],
        }
    }

    /// Returns whether the kind is only a request, such as a review: creating one returns a result
    /// and stores nothing.
    #[must_use]
    pub fn is_ask(&self) -> bool {
        self.kind == "Binding" || self.kind.ends_with("Review")
    }

    /// Returns whether objects of the kind are stored.
    #[must_use]
    pub fn is_kept(&self) -> bool {
        !self.plural.is_empty() && !self.is_ask()
    }

    /// Returns whether objects are stored as dynamic objects, without a Rust type.
    #[must_use]
    pub fn is_dynamic(&self) -> bool {
        builtin::find(self.group, self.kind).is_some()
    }

    /// Returns whether an update creates a missing object, as in Kubernetes.
    #[must_use]
    pub fn is_created_by_update(&self) -> bool {
        matches!(self.kind, "Endpoints" | "Event" | "Lease" | "LimitRange" | "Service")
            || matches!(self.group, "rbac.authorization.k8s.io" | "flowcontrol.apiserver.k8s.io")
    }

    /// Returns whether a deletion returns the deleted object instead of a `Status`.
    #[must_use]
    pub fn is_returned_when_deleted(&self) -> bool {
        matches!(
            self.kind,
            "PersistentVolume"
                | "PersistentVolumeClaim"
                | "Pod"
                | "ResourceQuota"
                | "Service"
                | "ServiceAccount"
                | "StorageClass"
                | "CSIDriver"
                | "CSINode"
                | "CustomResourceDefinition"
                | "PodTemplate"
                | "VolumeAttachment"
                | "VolumeAttributesClass"
        ) || (self.group == "resource.k8s.io" && self.kind != "DeviceTaintRule")
    }

    /// Returns `v1` or `GROUP/VERSION`.
    #[must_use]
    pub fn api_version(&self) -> String {
        Gvk::new(self.group, self.version, self.kind).api_version()
    }
}

/// A subresource, such as `pods/eviction`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subresource {
    /// Last segment of the path.
    pub name: &'static str,
    /// Group of the body.
    pub group: &'static str,
    /// Version of the body.
    pub version: &'static str,
    /// Kind of the body.
    pub kind: &'static str,
    /// Supported verbs in discovery.
    pub verbs: &'static [&'static str],
}

pub(super) const GET_PUT_PATCH: &[&str] = &["get", "patch", "update"];

pub(super) const fn status(group: &'static str, version: &'static str, kind: &'static str) -> Subresource {
    Subresource { name: "status", group, version, kind, verbs: GET_PUT_PATCH }
}

pub(super) const SCALE: Subresource =
    Subresource { name: "scale", group: "autoscaling", version: "v1", kind: "Scale", verbs: GET_PUT_PATCH };

pub(super) const CORE: Kind = Kind {
    group: "",
    version: "v1",
    kind: "",
    plural: "",
    singular: "",
    short_names: &[],
    categories: &[],
    namespaced: true,
    type_name: "",
    subresources: &[],
};

/// Returns a stored kind by its type in the field table, such as `apps.v1.Deployment`, with the names and
/// the scope that the domain gives it. An unknown kind does not compile.
pub(super) const fn stored(type_name: &'static str) -> Kind {
    let (rest, kind) = split_last(type_name);
    let named = Kind { kind, type_name, version: split_last(rest).1, ..CORE };
    let mut at = 0;
    while at < steersman_domain::Kind::ALL.len() {
        let KindInfo { group, plural, singular, short_names, categories, namespaced, kind: name, .. } =
            *steersman_domain::Kind::ALL[at].info();
        if name.eq_ignore_ascii_case(kind) {
            return Kind { group, plural, singular, short_names, categories, namespaced, ..named };
        }
        at += 1;
    }
    at = 0;
    while !builtin::NAMES[at].1.eq_ignore_ascii_case(kind) {
        at += 1;
    }
    let (group, _, plural, namespaced) = builtin::NAMES[at];
    Kind { group, plural, namespaced, ..named }
}

/// Splits a name at its last dot.
const fn split_last(name: &str) -> (&str, &str) {
    let mut at = name.len() - 1;
    while name.as_bytes()[at] != b'.' {
        at -= 1;
    }
    (name.split_at(at).0, name.split_at(at + 1).1)
}
