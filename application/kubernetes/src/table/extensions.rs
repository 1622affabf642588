//! Tables of the kinds that extend the API.

use super::fields::{ConditionsStatus, Metadata, Named, View};
use super::templates::Selector;
use super::{AGE, Column, NAME, Printer, column, count};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use steersman_domain::Str;
use steersman_domain::views::extensions::WebhookConfiguration;
use steersman_domain::views::{decode, if_object};

const UNSET: &str = "<unset>";
const PARAM_KIND: Column = column("ParamKind", "Kind of the parameters.");

pub(super) const WEBHOOKS: Printer = Printer {
    columns: &[NAME, count("Webhooks", "Number of webhooks."), AGE],
    cells: |object, now| {
        let metadata = Metadata::of(object);
        let configuration: WebhookConfiguration = decode(object);
        vec![metadata.name(), configuration.webhooks.len().into(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PolicySpec {
    param_kind: Option<ParamKind>,
    validations: Vec<IgnoredAny>,
    mutations: Vec<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ParamKind {
    api_version: Str,
    kind: Str,
}

pub(super) const VALIDATING_POLICY: Printer = Printer {
    columns: &[NAME, count("Validations", "Number of validations."), PARAM_KIND, AGE],
    cells: |object, now| policy_cells(object, |spec| spec.validations.len(), now),
};

pub(super) const MUTATING_POLICY: Printer = Printer {
    columns: &[NAME, count("Mutations", "Number of mutations."), PARAM_KIND, AGE],
    cells: |object, now| policy_cells(object, |spec| spec.mutations.len(), now),
};

fn policy_cells(object: &Value, count_rules: fn(&PolicySpec) -> usize, now: i64) -> Vec<Value> {
    let View { metadata, spec, .. } = decode::<View<PolicySpec>>(object);
    let parameters = match &spec.param_kind {
        None => UNSET.to_owned(),
        Some(ParamKind { api_version, kind }) => format!("{api_version}/{kind}"),
    };
    vec![metadata.name(), count_rules(&spec).into(), parameters.into(), metadata.age(now)]
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PolicyBindingSpec {
    policy_name: String,
    param_ref: ParamRef,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ParamRef {
    namespace: Str,
    name: Str,
    #[serde(deserialize_with = "if_object")]
    selector: Option<Selector>,
}

pub(super) const POLICY_BINDING: Printer = Printer {
    columns: &[NAME, column("PolicyName", "Policy that is bound."), column("ParamRef", "Its parameters."), AGE],
    cells: |object, now| {
        let View { metadata, spec, .. } = decode::<View<PolicyBindingSpec>>(object);
        let reference = spec.param_ref;
        let parameters = match (reference.namespace.as_str(), reference.name.as_str()) {
            (_, "") => reference.selector.as_ref().map_or_else(|| UNSET.to_owned(), Selector::text),
            ("", name) => format!("*/{name}"),
            (namespace, name) => format!("{namespace}/{name}"),
        };
        vec![metadata.name(), spec.policy_name.into(), parameters.into(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct ApiServiceSpec {
    service: Option<Named>,
}

pub(super) const API_SERVICE: Printer = Printer {
    columns: &[
        NAME,
        column("Service", "Service that serves the group."),
        column("Available", "Whether the service responds."),
        AGE,
    ],
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<ApiServiceSpec, ConditionsStatus>>(object);
        let service = match spec.service {
            None => "Local".to_owned(),
            Some(Named { namespace, name }) => format!("{namespace}/{name}"),
        };
        let available = match status.conditions.iter().find(|found| found.kind == "Available") {
            None => "Unknown".to_owned(),
            Some(found) if found.status == "True" || found.reason().is_empty() => found.status.to_string(),
            Some(found) => format!("{} ({})", found.status, found.reason()),
        };
        vec![metadata.name(), service.into(), available.into(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct MigrationSpec {
    resource: GroupResource,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct GroupResource {
    group: Str,
    resource: Str,
}

pub(super) const MIGRATION: Printer = Printer {
    columns: &[
        NAME,
        column("Resource", "Resource whose objects are rewritten."),
        column("Status", "State of the migration."),
    ],
    cells: |object, _| {
        let View { metadata, spec, status } = decode::<View<MigrationSpec, ConditionsStatus>>(object);
        let resource = format!("{}.{}", spec.resource.resource, spec.resource.group);
        let mut holding = status.conditions.iter().filter(|it| it.status == "True").map(|it| it.kind.as_str());
        let state = holding.rfind(|kind| matches!(*kind, "Running" | "Failed" | "Succeeded"));
        vec![metadata.name(), resource.trim_end_matches('.').into(), state.unwrap_or("Unknown").into()]
    },
};
