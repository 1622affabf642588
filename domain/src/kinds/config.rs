//! Namespaces and the configuration that pods read: ConfigMap, Secret, ServiceAccount, RuntimeClass.

use crate::entity::entity;
use crate::{Condition, Kind, Map, ObjectMeta, ObjectName, Quantity, Str};

entity! {
    /// A namespace. Once deleted, it remains until all its objects are gone.
    pub struct Namespace[Kind::Namespace] {
        metadata: ObjectMeta = "metadata",
        spec: NamespaceSpec = "spec",
        status: NamespaceStatus = "status",
    }

    /// Finalizers that delay the removal of a namespace.
    pub struct NamespaceSpec {
        finalizers: Vec<Str> = "finalizers",
    }

    /// `Active` or `Terminating`.
    pub struct NamespaceStatus {
        phase: Str = "phase",
        conditions: Vec<Condition> = "conditions",
    }

    /// Configuration by key, as text or as bytes (base64 in JSON).
    pub struct ConfigMap[Kind::ConfigMap] {
        metadata: ObjectMeta = "metadata",
        data: Map<Str> = "data",
        /// Binary values by key, in base64.
        binary_data: Map<Str> = "binaryData",
        /// If true, the data cannot change.
        immutable: Option<bool> = "immutable",
    }

    /// Confidential data by key, in base64.
    pub struct Secret[Kind::Secret] {
        metadata: ObjectMeta = "metadata",
        data: Map<Str> = "data",
        /// Plain text that the server converts to `data`; never returned.
        string_data: Map<Str> = "stringData",
        kind: Str = "type",
        immutable: Option<bool> = "immutable",
    }

    /// An identity for pods.
    pub struct ServiceAccount[Kind::ServiceAccount] {
        metadata: ObjectMeta = "metadata",
    } preserved {
        /// Whether the account's pods get its token, unless they say otherwise. Defaults to true.
        automount_service_account_token: bool = "automountServiceAccountToken",
        /// The pull Secrets for pods that have none of their own.
        image_pull_secrets: Vec<ObjectName> = "imagePullSecrets",
    }

    /// Selects a runtime by `handler`: `task`, `process`, `container` or `simulated`.
    pub struct RuntimeClass[Kind::RuntimeClass] {
        metadata: ObjectMeta = "metadata",
        handler: Str = "handler",
        scheduling: Option<RuntimeClassScheduling> = "scheduling",
        overhead: Option<Overhead> = "overhead",
    }

    /// Additional resources that the runtime needs per pod.
    pub struct Overhead {
        pod_fixed: Map<Quantity> = "podFixed",
    }

    /// Placement rules for pods of a runtime class.
    pub struct RuntimeClassScheduling {
        node_selector: Map<Str> = "nodeSelector",
        tolerations: Vec<crate::Toleration> = "tolerations",
    }
}

impl Namespace {
    /// Returns whether the namespace is being deleted, in which case it rejects new objects.
    pub fn is_terminating(&self) -> bool {
        self.metadata.is_deleting() || self.status.phase == "Terminating"
    }
}
