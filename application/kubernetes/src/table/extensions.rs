//! Tables of the kinds that extend the API.

use super::{AGE, Column, NAME, Printer, age, column, count, elements, name, text, workloads};
use serde_json::Value;

const UNSET: &str = "<unset>";
const PARAM_KIND: Column = column("ParamKind", "Kind of the parameters.");

pub(super) const WEBHOOKS: Printer = Printer {
    columns: &[NAME, count("Webhooks", "Number of webhooks."), AGE],
    cells: |object, now| vec![name(object), elements(object, "webhooks").len().into(), age(object, now)],
};

pub(super) const VALIDATING_POLICY: Printer = Printer {
    columns: &[NAME, count("Validations", "Number of validations."), PARAM_KIND, AGE],
    cells: |policy, now| policy_cells(policy, "validations", now),
};

pub(super) const MUTATING_POLICY: Printer = Printer {
    columns: &[NAME, count("Mutations", "Number of mutations."), PARAM_KIND, AGE],
    cells: |policy, now| policy_cells(policy, "mutations", now),
};

fn policy_cells(policy: &Value, rules: &str, now: i64) -> Vec<Value> {
    let parameters = match &policy["spec"]["paramKind"] {
        Value::Null => UNSET.to_owned(),
        kind => format!("{}/{}", text(kind, "apiVersion"), text(kind, "kind")),
    };
    vec![name(policy), elements(&policy["spec"], rules).len().into(), parameters.into(), age(policy, now)]
}

pub(super) const POLICY_BINDING: Printer = Printer {
    columns: &[NAME, column("PolicyName", "Policy that is bound."), column("ParamRef", "Its parameters."), AGE],
    cells: |binding, now| {
        let reference = &binding["spec"]["paramRef"];
        let parameters = match (text(reference, "namespace"), text(reference, "name")) {
            (_, "") if reference["selector"].is_object() => workloads::selector(&reference["selector"]),
            (_, "") => UNSET.to_owned(),
            ("", name) => format!("*/{name}"),
            (namespace, name) => format!("{namespace}/{name}"),
        };
        vec![name(binding), text(&binding["spec"], "policyName").into(), parameters.into(), age(binding, now)]
    },
};

pub(super) const API_SERVICE: Printer = Printer {
    columns: &[
        NAME,
        column("Service", "Service that serves the group."),
        column("Available", "Whether the service responds."),
        AGE,
    ],
    cells: |object, now| {
        let service = match &object["spec"]["service"] {
            Value::Null => "Local".to_owned(),
            service => format!("{}/{}", text(service, "namespace"), text(service, "name")),
        };
        let condition = elements(&object["status"], "conditions").iter().find(|found| found["type"] == "Available");
        let available = match condition.map(|found| (text(found, "status"), text(found, "reason"))) {
            None => "Unknown".to_owned(),
            Some((status, reason)) if status == "True" || reason.is_empty() => status.to_owned(),
            Some((status, reason)) => format!("{status} ({reason})"),
        };
        vec![name(object), service.into(), available.into(), age(object, now)]
    },
};

pub(super) const MIGRATION: Printer = Printer {
    columns: &[
        NAME,
        column("Resource", "Resource whose objects are rewritten."),
        column("Status", "State of the migration."),
    ],
    cells: |migration, _| {
        let target = &migration["spec"]["resource"];
        let resource = format!("{}.{}", text(target, "resource"), text(target, "group"));
        let holding = elements(&migration["status"], "conditions").iter().filter(|it| it["status"] == "True");
        let state =
            holding.map(|it| text(it, "type")).rfind(|kind| matches!(*kind, "Running" | "Failed" | "Succeeded"));
        vec![name(migration), resource.trim_end_matches('.').into(), state.unwrap_or("Unknown").into()]
    },
};
