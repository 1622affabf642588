//! Tables of RBAC objects, certificate requests and flow control.

use super::fields::{ConditionsStatus, Integer, Metadata, Named, View};
use super::{AGE, NAME, NONE, Printer, column, condition, or, wide};
use crate::duration::human_duration;
use serde::Deserialize;
use serde_json::Value;
use steersman_domain::Str;
use steersman_domain::views::rbac::Binding;
use steersman_domain::views::{Condition, Verbatim, decode};

pub(super) const BINDING: Printer = Printer {
    columns: &[
        NAME,
        column("Role", "Role that is granted."),
        AGE,
        wide("Users", "Users among the subjects."),
        wide("Groups", "Groups among the subjects."),
        wide("ServiceAccounts", "Service accounts among the subjects."),
    ],
    cells: |object, now| {
        let metadata = Metadata::of(object);
        let binding: Binding = decode(object);
        vec![
            metadata.name(),
            format!("{}/{}", binding.role_ref.kind, binding.role_ref.name).into(),
            metadata.age(now),
            subjects(&binding, "User").into(),
            subjects(&binding, "Group").into(),
            subjects(&binding, "ServiceAccount").into(),
        ]
    },
};

fn subjects(binding: &Binding, kind: &str) -> String {
    let names = binding.subjects.iter().filter(|subject| subject.kind == kind).map(|subject| match kind {
        "ServiceAccount" => format!("{}/{}", subject.namespace_or(""), subject.name),
        _ => subject.name.to_string(),
    });
    names.collect::<Vec<_>>().join(", ")
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SigningRequestSpec {
    signer_name: String,
    username: String,
    expiration_seconds: Integer,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SigningRequestStatus {
    conditions: Vec<Condition>,
    certificate: Verbatim,
}

pub(super) const SIGNING_REQUEST: Printer = Printer {
    columns: &[
        NAME,
        AGE,
        column("SignerName", "Signer that is to issue the certificate."),
        column("Requestor", "User who created the request."),
        column("RequestedDuration", "Requested lifetime of the certificate."),
        column("Condition", "State of the request."),
    ],
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<SigningRequestSpec, SigningRequestStatus>>(object);
        let has = |kind: &&str| condition(&status.conditions, kind).is_some();
        let mut states = vec![["Denied", "Approved"].into_iter().find(has).unwrap_or("Pending")];
        states.extend(Some("Failed").filter(has));
        states.extend(status.certificate.as_str().map(|_| "Issued"));
        vec![
            metadata.name(),
            metadata.age(now),
            or(&spec.signer_name, NONE).into(),
            spec.username.into(),
            spec.expiration_seconds.0.map_or(NONE.to_owned(), human_duration).into(),
            states.join(",").into(),
        ]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct FlowSchemaSpec {
    priority_level_configuration: Named,
    matching_precedence: Integer,
    distinguisher_method: DistinguisherMethod,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct DistinguisherMethod {
    #[serde(rename = "type")]
    kind: Str,
}

pub(super) const FLOW_SCHEMA: Printer = Printer {
    columns: &[
        NAME,
        column("PriorityLevel", "Priority level of the matching requests."),
        column("MatchingPrecedence", "Order of matching; the lowest comes first."),
        column("DistinguisherMethod", "How requests are divided into flows."),
        AGE,
        column("MissingPL", "Whether the priority level is missing."),
    ],
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<FlowSchemaSpec, ConditionsStatus>>(object);
        let dangling = status.conditions.iter().find(|found| found.kind == "Dangling");
        vec![
            metadata.name(),
            spec.priority_level_configuration.name.into(),
            spec.matching_precedence.or_zero().into(),
            or(&spec.distinguisher_method.kind, NONE).into(),
            metadata.age(now),
            dangling.map_or("?", |found| found.status.as_str()).into(),
        ]
    },
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct PriorityLevelSpec {
    #[serde(rename = "type")]
    kind: String,
    limited: Limited,
}

/// The numbers here and in [`Queuing`] become cells unchanged.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Limited {
    nominal_concurrency_shares: Option<Value>,
    limit_response: LimitResponse,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct LimitResponse {
    queuing: Queuing,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Queuing {
    queues: Option<Value>,
    hand_size: Option<Value>,
    queue_length_limit: Option<Value>,
}

pub(super) const PRIORITY_LEVEL: Printer = Printer {
    columns: &[
        NAME,
        column("Type", "Limited or Exempt."),
        column("NominalConcurrencyShares", "Share of the server's concurrency."),
        column("Queues", "Number of queues."),
        column("HandSize", "Number of queues of one flow."),
        column("QueueLengthLimit", "Maximum number of requests in a queue."),
        AGE,
    ],
    cells: |object, now| {
        let View { metadata, spec, .. } = decode::<View<PriorityLevelSpec>>(object);
        let queuing = spec.limited.limit_response.queuing;
        let or_none = |value: Option<Value>| value.unwrap_or_else(|| NONE.into());
        vec![
            metadata.name(),
            spec.kind.into(),
            or_none(spec.limited.nominal_concurrency_shares),
            or_none(queuing.queues),
            or_none(queuing.hand_size),
            or_none(queuing.queue_length_limit),
            metadata.age(now),
        ]
    },
};
