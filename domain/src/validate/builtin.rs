//! Validation of the built-in kinds that are stored as dynamic objects.
//!
//! The rules work on JSON whose field types have already been checked against the field table. They allow a field to be
//! absent if it has a default.
//!
//! CustomResourceDefinitions and the admission kinds need schemas and CEL, so the HTTP API
//! validates them.

mod certificates;
mod conditions;
mod devices;
mod field;
mod flow_control;
mod ingress;
mod migration;
mod networking;
mod pod_certificates;
mod rbac;
mod registration;
mod storage;
mod templates;

use super::path::Errors;
use crate::Object;
use crate::dynamic::{Dynamic, builtin};
use field::Field;
pub(super) use networking::cidr;
use serde_json::Value;
use std::cell::RefCell;

/// The rules for one kind. The arguments are the new object and the object that it replaces, which is null on creation.
type Rules = fn(&Field<'_>, &Value);

fn rules(kind: &str) -> Option<Rules> {
    Some(match kind {
        "APIService" => registration::api_service,
        "CertificateSigningRequest" => certificates::request,
        "ClusterRole" | "Role" => rbac::role,
        "ClusterRoleBinding" | "RoleBinding" => rbac::binding,
        "ClusterTrustBundle" => pod_certificates::bundle,
        "CSIDriver" => storage::driver,
        "CSINode" => storage::node,
        "CSIStorageCapacity" => storage::capacity,
        "DeviceClass" => devices::class,
        "DeviceTaintRule" => devices::taint_rule,
        "FlowSchema" => flow_control::schema,
        "Ingress" => ingress::ingress,
        "IngressClass" => ingress::class,
        "IPAddress" => networking::ip_address,
        "NetworkPolicy" => networking::policy,
        "PodCertificateRequest" => pod_certificates::request,
        "PodTemplate" => templates::pod_template,
        "PriorityLevelConfiguration" => flow_control::priority_level,
        "ReplicationController" => templates::replication_controller,
        "ResourceClaim" => devices::claim,
        "ResourceClaimTemplate" => devices::claim_template,
        "ResourceSlice" => devices::slice,
        "ServiceCIDR" => networking::service_cidr,
        "StorageVersionMigration" => migration::migration,
        "VolumeAttachment" => storage::attachment,
        "VolumeAttributesClass" => storage::attributes_class,
        _ => return None,
    })
}

/// Validates a dynamic object that is new, or that replaces `old`.
pub(super) fn check(new: &Object, old: Option<&Object>, errors: &mut Errors) {
    let Some(dynamic) = Dynamic::of(new) else { return };
    let Some(rules) = builtin::of(&new.key()).and_then(|kind| rules(&kind.kind)) else { return };
    let old = old.and_then(Dynamic::of).map(Dynamic::value).unwrap_or_default();
    rules(&Field::root(&dynamic.value(), &RefCell::new(errors)), &old);
}

/// Returns a warning for an object that Kubernetes would act on, but Steersman only stores.
pub(super) fn warning(object: &Object) -> Option<String> {
    let kind = builtin::of(&object.key())?;
    let consequence = match (&*kind.group, &*kind.kind) {
        (_, "ServiceCIDR" | "IPAddress") => "service addresses come only from the server's own range",
        ("flowcontrol.apiserver.k8s.io", _) => "it does not change how requests are queued",
        ("resource.k8s.io", _) => "no devices are allocated to pods",
        (_, "ClusterRole" | "Role") => return rbac::warning(Dynamic::of(object)?.content()),
        _ => return None,
    };
    Some(format!("{} {:?} is stored but has no effect: {consequence}", kind.kind, object.meta().name.as_str()))
}
