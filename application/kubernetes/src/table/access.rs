//! Tables of RBAC objects, certificate requests and flow control.

use super::{AGE, NAME, NONE, Printer, age, column, elements, name, number, text, text_or, wide};
use crate::duration::human_duration;
use serde_json::Value;

pub(super) const BINDING: Printer = Printer {
    columns: &[
        NAME,
        column("Role", "Role that is granted."),
        AGE,
        wide("Users", "Users among the subjects."),
        wide("Groups", "Groups among the subjects."),
        wide("ServiceAccounts", "Service accounts among the subjects."),
    ],
    cells: |binding, now| {
        let subjects = |kind: &str| {
            let subjects = elements(binding, "subjects").iter().filter(|subject| subject["kind"] == kind);
            let names = subjects.map(|subject| match kind {
                "ServiceAccount" => format!("{}/{}", text(subject, "namespace"), text(subject, "name")),
                _ => text(subject, "name").to_owned(),
            });
            Value::from(names.collect::<Vec<_>>().join(", "))
        };
        let role = format!("{}/{}", text(&binding["roleRef"], "kind"), text(&binding["roleRef"], "name"));
        vec![
            name(binding),
            role.into(),
            age(binding, now),
            subjects("User"),
            subjects("Group"),
            subjects("ServiceAccount"),
        ]
    },
};

pub(super) const SIGNING_REQUEST: Printer = Printer {
    columns: &[
        NAME,
        AGE,
        column("SignerName", "Signer that is to issue the certificate."),
        column("Requestor", "User who created the request."),
        column("RequestedDuration", "Requested lifetime of the certificate."),
        column("Condition", "State of the request."),
    ],
    cells: |request, now| {
        let spec = &request["spec"];
        let status = &request["status"];
        let has = |kind: &&str| elements(status, "conditions").iter().any(|condition| condition["type"] == *kind);
        let mut states = vec![["Denied", "Approved"].into_iter().find(has).unwrap_or("Pending")];
        states.extend(Some("Failed").filter(has));
        states.extend(status["certificate"].is_string().then_some("Issued"));
        vec![
            name(request),
            age(request, now),
            text_or(spec, "signerName", NONE).into(),
            text(spec, "username").into(),
            spec["expirationSeconds"].as_i64().map_or(NONE.to_owned(), human_duration).into(),
            states.join(",").into(),
        ]
    },
};

pub(super) const FLOW_SCHEMA: Printer = Printer {
    columns: &[
        NAME,
        column("PriorityLevel", "Priority level of the matching requests."),
        column("MatchingPrecedence", "Order of matching; the lowest comes first."),
        column("DistinguisherMethod", "How requests are divided into flows."),
        AGE,
        column("MissingPL", "Whether the priority level is missing."),
    ],
    cells: |schema, now| {
        let spec = &schema["spec"];
        let dangling = elements(&schema["status"], "conditions").iter().find(|found| found["type"] == "Dangling");
        vec![
            name(schema),
            text(&spec["priorityLevelConfiguration"], "name").into(),
            number(spec, "matchingPrecedence").into(),
            text_or(&spec["distinguisherMethod"], "type", NONE).into(),
            age(schema, now),
            dangling.map_or("?", |condition| text(condition, "status")).into(),
        ]
    },
};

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
    cells: |level, now| {
        let limited = &level["spec"]["limited"];
        let queuing = &limited["limitResponse"]["queuing"];
        let or_none = |value: &Value| if value.is_null() { NONE.into() } else { value.clone() };
        vec![
            name(level),
            text(&level["spec"], "type").into(),
            or_none(&limited["nominalConcurrencyShares"]),
            or_none(&queuing["queues"]),
            or_none(&queuing["handSize"]),
            or_none(&queuing["queueLengthLimit"]),
            age(level, now),
        ]
    },
};
