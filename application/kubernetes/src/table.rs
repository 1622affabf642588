//! Tables (`application/json;as=Table;v=v1;g=meta.k8s.io`): the columns and cells of `kubectl get`,
//! named and formatted like those of Kubernetes' printers. Kinds without a printer show name and
//! age.

mod access;
mod autoscaling;
mod batch;
mod certificates;
mod custom;
mod drivers;
mod events;
mod extensions;
mod fields;
mod networking;
mod nodes;
mod pods;
mod quotas;
mod services;
mod sets;
mod small;
mod storage;
mod templates;
mod workloads;

use crate::schema::Gvk;
pub use custom::custom_table;
use fields::{Labels, Metadata};
use serde_json::{Value, json};
use steersman_domain::dynamic::builtin;
use steersman_domain::views::Condition;

/// Representation of the object in each row (`includeObject`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum IncludeObject {
    /// No object.
    None,
    /// A `PartialObjectMetadata`, the default of the API.
    #[default]
    Metadata,
    /// The whole object.
    Object,
}

impl IncludeObject {
    /// Parses the query parameter. Missing and unknown values are [`IncludeObject::Metadata`].
    #[must_use]
    pub fn from_query(value: &str) -> Self {
        match value {
            "None" => Self::None,
            "Object" => Self::Object,
            _ => Self::Metadata,
        }
    }
}

/// A column of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Column {
    /// Kubernetes' name, such as `Up-to-date`. Clients print it in upper case.
    pub name: &'static str,
    /// `string`, `integer`, `number`, `boolean` or `date`.
    pub kind: &'static str,
    /// `name` for the column with the object's name, otherwise empty.
    pub format: &'static str,
    /// 0 is always shown, 1 only with `-o wide`.
    pub priority: i32,
    /// Description for readers of the API.
    pub description: &'static str,
}

/// Creates a column that is always shown.
const fn column(name: &'static str, description: &'static str) -> Column {
    Column { name, kind: "string", format: "", priority: 0, description }
}

/// Creates a column that `-o wide` adds.
const fn wide(name: &'static str, description: &'static str) -> Column {
    Column { name, kind: "string", format: "", priority: 1, description }
}

/// Creates an integer column that is always shown.
const fn count(name: &'static str, description: &'static str) -> Column {
    Column { name, kind: "integer", format: "", priority: 0, description }
}

const NAME: Column = Column {
    name: "Name",
    kind: "string",
    format: "name",
    priority: 0,
    description: "Name must be unique within a namespace.",
};
const AGE: Column = column("Age", "Time since the object was created.");
const CREATED: Column = wide("Created At", "Creation time of the object.");

/// Columns and row function of a kind.
struct Printer {
    columns: &'static [Column],
    /// Returns the cells of an object at a Unix time in seconds, one per column.
    cells: fn(&Value, i64) -> Vec<Value>,
}

const GENERIC: Printer = Printer {
    columns: &[NAME, AGE, CREATED],
    cells: |object, now| {
        let metadata = Metadata::of(object);
        vec![metadata.name(), metadata.age(now), metadata.creation_timestamp]
    },
};

const CREATION_TIME: Printer = Printer {
    columns: &[NAME, Column { kind: "date", priority: 0, ..CREATED }],
    cells: |object, _| {
        let metadata = Metadata::of(object);
        vec![metadata.name(), metadata.creation_timestamp]
    },
};

fn printer(gvk: Gvk<'_>) -> &'static Printer {
    match (gvk.group, gvk.kind) {
        ("", "Pod") => &pods::PRINTER,
        ("", "Node") => &nodes::PRINTER,
        ("", "Service") => &services::SERVICE,
        ("", "ComponentStatus") => &small::COMPONENT_STATUS,
        ("", "Endpoints") => &services::ENDPOINTS,
        ("discovery.k8s.io", "EndpointSlice") => &services::ENDPOINT_SLICE,
        ("apps", "Deployment") => &workloads::DEPLOYMENT,
        ("apps", "ReplicaSet") => &workloads::REPLICA_SET,
        ("apps", "DaemonSet") => &sets::DAEMON_SET,
        ("apps", "StatefulSet") => &sets::STATEFUL_SET,
        ("apps", "ControllerRevision") => &sets::CONTROLLER_REVISION,
        ("policy", "PodDisruptionBudget") => &small::POD_DISRUPTION_BUDGET,
        ("batch", "CronJob") => &batch::CRON_JOB,
        ("batch", "Job") => &batch::JOB,
        ("autoscaling", "HorizontalPodAutoscaler") => &autoscaling::AUTOSCALER,
        ("autoscaling", "Scale") => &workloads::SCALE,
        ("", "Event") => &events::CORE,
        ("events.k8s.io", "Event") => &events::EVENTS,
        ("", "PersistentVolume") => &storage::VOLUME,
        ("", "PersistentVolumeClaim") => &storage::CLAIM,
        ("storage.k8s.io", "StorageClass") => &storage::CLASS,
        ("", "Namespace") => &small::NAMESPACE,
        ("", "ConfigMap") => &small::CONFIG_MAP,
        ("", "Secret") => &small::SECRET,
        ("", "ResourceQuota") => &quotas::RESOURCE_QUOTA,
        ("", "LimitRange") => &quotas::LIMIT_RANGE,
        ("", "ServiceAccount") => &small::SERVICE_ACCOUNT,
        ("coordination.k8s.io", "Lease") => &small::LEASE,
        ("node.k8s.io", "RuntimeClass") => &small::RUNTIME_CLASS,
        ("scheduling.k8s.io", "PriorityClass") => &small::PRIORITY_CLASS,
        _ if builtin::find(gvk.group, gvk.kind).is_some() => dynamic_printer(gvk.kind),
        _ => &GENERIC,
    }
}

fn dynamic_printer(kind: &str) -> &'static Printer {
    match kind {
        "APIService" => &extensions::API_SERVICE,
        "CertificateSigningRequest" => &access::SIGNING_REQUEST,
        "ClusterRoleBinding" | "RoleBinding" => &access::BINDING,
        "ClusterTrustBundle" => &certificates::TRUST_BUNDLE,
        "CSIDriver" => &drivers::CSI_DRIVER,
        "CSINode" => &drivers::CSI_NODE,
        "DeviceClass" | "ResourceClaimTemplate" => &drivers::NAME_AND_AGE,
        "DeviceTaintRule" => &drivers::TAINT_RULE,
        "FlowSchema" => &access::FLOW_SCHEMA,
        "Ingress" => &networking::INGRESS,
        "IngressClass" => &networking::INGRESS_CLASS,
        "IPAddress" => &networking::IP_ADDRESS,
        "MutatingAdmissionPolicy" => &extensions::MUTATING_POLICY,
        "MutatingAdmissionPolicyBinding" | "ValidatingAdmissionPolicyBinding" => &extensions::POLICY_BINDING,
        "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration" => &extensions::WEBHOOKS,
        "NetworkPolicy" => &networking::POLICY,
        "PodCertificateRequest" => &certificates::POD_REQUEST,
        "PodTemplate" => &workloads::POD_TEMPLATE,
        "PriorityLevelConfiguration" => &access::PRIORITY_LEVEL,
        "ReplicationController" => &workloads::REPLICATION_CONTROLLER,
        "ResourceClaim" => &drivers::RESOURCE_CLAIM,
        "ResourceSlice" => &drivers::RESOURCE_SLICE,
        "ServiceCIDR" => &networking::SERVICE_CIDR,
        "StorageVersionMigration" => &extensions::MIGRATION,
        "ValidatingAdmissionPolicy" => &extensions::VALIDATING_POLICY,
        "VolumeAttachment" => &drivers::ATTACHMENT,
        "VolumeAttributesClass" => &drivers::ATTRIBUTES_CLASS,
        _ => &CREATION_TIME,
    }
}

/// Returns the columns of a kind.
#[must_use]
pub fn columns(gvk: Gvk<'_>) -> &'static [Column] {
    printer(gvk).columns
}

/// Returns the cells of an object, one for each of its kind's [`columns`]. `now` is the Unix time
/// in seconds.
#[must_use]
pub fn cells(gvk: Gvk<'_>, object: &Value, now: i64) -> Vec<Value> {
    (printer(gvk).cells)(object, now)
}

/// Returns a `meta.k8s.io/v1` Table of objects of one kind. `now` is the Unix time in seconds. The
/// caller adds the list's `resourceVersion`, `continue` and `remainingItemCount` to `metadata`.
#[must_use]
pub fn table<'a>(
    gvk: Gvk<'_>,
    objects: impl IntoIterator<Item = &'a Value>,
    now: i64,
    include: IncludeObject,
) -> Value {
    let printer = printer(gvk);
    let columns = printer.columns.iter().map(column_definition).collect();
    assemble(columns, objects, |object| (printer.cells)(object, now), include)
}

fn column_definition(c: &Column) -> Value {
    json!({"name": c.name, "type": c.kind, "format": c.format, "description": c.description, "priority": c.priority})
}

fn assemble<'a>(
    columns: Vec<Value>,
    objects: impl IntoIterator<Item = &'a Value>,
    cells: impl Fn(&Value) -> Vec<Value>,
    include: IncludeObject,
) -> Value {
    let row = |object: &Value| {
        let mut row = json!({"cells": cells(object)});
        match include {
            IncludeObject::None => {}
            IncludeObject::Metadata => {
                row["object"] = json!({"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1",
                    "metadata": object["metadata"]});
            }
            IncludeObject::Object => row["object"] = object.clone(),
        }
        row
    };
    let rows: Vec<Value> = objects.into_iter().map(row).collect();
    json!({"kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": {}, "columnDefinitions": columns, "rows": rows})
}

/// Content of an empty cell.
const NONE: &str = "<none>";

/// Returns the text, or a replacement if the text is empty.
fn or<'a>(text: &'a str, absent: &'a str) -> &'a str {
    if text.is_empty() { absent } else { text }
}

/// Returns whether the condition of this type is `True`, or `None` if there is none.
fn condition(conditions: &[Condition], kind: &str) -> Option<bool> {
    conditions.iter().find(|it| it.kind == kind).map(|it| it.status == "True")
}

/// Returns labels as `a=1,b=2` ordered by key, or `<none>`.
fn labels(labels: &Labels) -> String {
    let pairs: Vec<String> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    if pairs.is_empty() { NONE.to_owned() } else { pairs.join(",") }
}

/// Returns the first three elements and the number of the others, or `absent` for an empty list.
fn first_three(list: &[String], absent: &str) -> String {
    match list.len() {
        0 => absent.to_owned(),
        1..=3 => list.join(","),
        more => format!("{} + {} more...", list[..3].join(","), more - 3),
    }
}

#[cfg(test)]
mod tests;
