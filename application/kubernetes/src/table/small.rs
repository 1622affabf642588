//! Tables of kinds with few columns.

use super::fields::{Integer, Metadata, View};
use super::{AGE, NAME, Printer, column, count, or};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use steersman_domain::Str;
use steersman_domain::views::{Verbatim, decode};

/// A map whose entries are only counted.
type Entries = BTreeMap<Str, IgnoredAny>;

#[derive(Default, Deserialize)]
#[serde(default)]
struct NamespaceStatus {
    phase: String,
}

pub(super) const NAMESPACE: Printer = Printer {
    columns: &[NAME, column("Status", "Active or Terminating."), AGE],
    cells: |object, now| {
        let View { metadata, status, .. } = decode::<View<IgnoredAny, NamespaceStatus>>(object);
        vec![metadata.name(), status.phase.into(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct ComponentStatus {
    metadata: Metadata,
    conditions: Vec<ComponentCondition>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ComponentCondition {
    status: Str,
    message: String,
    error: String,
}

pub(super) const COMPONENT_STATUS: Printer = Printer {
    columns: &[
        NAME,
        column("Status", "Healthy or Unhealthy."),
        column("Message", "Message of the check."),
        column("Error", "Error of the check."),
    ],
    cells: |object, _| {
        let ComponentStatus { metadata, conditions } = decode(object);
        let health = conditions.into_iter().next().unwrap_or_default();
        let status = if health.status == "True" { "Healthy" } else { "Unhealthy" };
        vec![metadata.name(), status.into(), health.message.into(), health.error.into()]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ConfigMap {
    metadata: Metadata,
    data: Entries,
    binary_data: Entries,
}

pub(super) const CONFIG_MAP: Printer = Printer {
    columns: &[NAME, count("Data", "Number of entries."), AGE],
    cells: |object, now| {
        let ConfigMap { metadata, data, binary_data } = decode(object);
        vec![metadata.name(), (data.len() + binary_data.len()).into(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Secret {
    metadata: Metadata,
    #[serde(rename = "type")]
    kind: String,
    data: Entries,
}

pub(super) const SECRET: Printer = Printer {
    columns: &[NAME, column("Type", "Type of the secret."), count("Data", "Number of entries."), AGE],
    cells: |object, now| {
        let Secret { metadata, kind, data } = decode(object);
        vec![metadata.name(), kind.into(), data.len().into(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct ServiceAccount {
    metadata: Metadata,
    secrets: Vec<IgnoredAny>,
}

pub(super) const SERVICE_ACCOUNT: Printer = Printer {
    columns: &[NAME, count("Secrets", "Number of secrets."), AGE],
    cells: |object, now| {
        let ServiceAccount { metadata, secrets } = decode(object);
        vec![metadata.name(), secrets.len().into(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct LeaseSpec {
    holder_identity: String,
}

pub(super) const LEASE: Printer = Printer {
    columns: &[NAME, column("Holder", "Holder of the lease."), AGE],
    cells: |object, now| {
        let View { metadata, spec, .. } = decode::<View<LeaseSpec>>(object);
        vec![metadata.name(), spec.holder_identity.into(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct RuntimeClass {
    metadata: Metadata,
    handler: String,
}

pub(super) const RUNTIME_CLASS: Printer = Printer {
    columns: &[NAME, column("Handler", "Runtime handler of the class."), AGE],
    cells: |object, now| {
        let RuntimeClass { metadata, handler } = decode(object);
        vec![metadata.name(), handler.into(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PriorityClass {
    metadata: Metadata,
    value: Integer,
    global_default: bool,
    preemption_policy: Str,
}

pub(super) const PRIORITY_CLASS: Printer = Printer {
    columns: &[
        NAME,
        count("Value", "Priority of pods in the class."),
        column("Global-Default", "Whether this is the default class."),
        AGE,
        column("PreemptionPolicy", "Whether pods in the class preempt others."),
    ],
    cells: |object, now| {
        let class: PriorityClass = decode(object);
        vec![
            class.metadata.name(),
            class.value.or_zero().into(),
            class.global_default.to_string().into(),
            class.metadata.age(now),
            or(&class.preemption_policy, "PreemptLowerPriority").into(),
        ]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct BudgetSpec {
    min_available: Option<Verbatim>,
    max_unavailable: Option<Verbatim>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct BudgetStatus {
    disruptions_allowed: Integer,
}

pub(super) const POD_DISRUPTION_BUDGET: Printer = Printer {
    columns: &[
        NAME,
        column("Min Available", "Minimum number of healthy pods."),
        column("Max Unavailable", "Maximum number of unavailable pods."),
        count("Allowed Disruptions", "Number of pods that can be evicted now."),
        AGE,
    ],
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<BudgetSpec, BudgetStatus>>(object);
        vec![
            metadata.name(),
            bound(spec.min_available).into(),
            bound(spec.max_unavailable).into(),
            status.disruptions_allowed.or_zero().into(),
            metadata.age(now),
        ]
    },
};

/// Formats a number of pods or a percentage.
fn bound(bound: Option<Verbatim>) -> String {
    let Some(bound) = bound else { return "N/A".to_owned() };
    bound.as_str().map_or_else(|| bound.to_string(), str::to_owned)
}
