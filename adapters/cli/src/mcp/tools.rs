//! The tools. Each is a command of `steer` that only reads, with those of its flags that name no file and no cluster.

use super::arguments::{Form, Parameter};
use super::secrets::Output;
use rmcp::model::{JsonObject, ToolAnnotations};
use serde_json::json;

pub(super) struct Tool {
    pub(super) name: &'static str,
    description: &'static str,
    pub(super) command: &'static [&'static str],
    pub(super) parameters: &'static [Parameter],
    pub(super) output: Output,
}

impl Tool {
    /// Returns the tool as the protocol lists it.
    pub(super) fn definition(&self) -> rmcp::model::Tool {
        let properties: JsonObject = self.parameters.iter().map(|it| (it.name.to_owned(), it.schema())).collect();
        let required: Vec<&str> = self.parameters.iter().filter(|it| it.is_required).map(|it| it.name).collect();
        let schema =
            json!({"type": "object", "properties": properties, "required": required, "additionalProperties": false});
        rmcp::model::Tool::new(self.name, self.description, rmcp::model::object(schema))
            .with_annotations(ToolAnnotations::new().read_only(true).destructive(false))
    }
}

pub(super) static TOOLS: [Tool; 7] = [WHY, HISTORY, DIFF, LIST, GET, LOGS, SIMULATE];

const OBJECT: Parameter =
    Parameter::required("resource", Form::Object, "TYPE/NAME, such as deployment/web or pod/db-0");
const NAMESPACE: Parameter =
    Parameter::optional("namespace", Form::Name("--namespace"), "Default: the context's namespace");
const ANY_NAMESPACE: Parameter =
    Parameter { description: "Default: all namespaces, or the context's namespace for a single object", ..NAMESPACE };
const AT: Parameter = Parameter::optional(
    "at",
    Form::Text("--at"),
    "A point in the past: an age (10m), a time (2006-01-02T15:04:05Z) or a revision",
);

const WHY: Tool = Tool {
    name: "why",
    description: "Diagnoses failures in the cluster, a namespace or a single object, now or in the past. Reports each \
        cause, the change that introduced it, and how to fix it. Also explains why a URL served by the cluster is \
        failing.",
    command: &["why"],
    parameters: &[
        Parameter::optional(
            "resource",
            Form::ObjectOrUrl,
            "TYPE/NAME, or a URL that an Ingress or a route serves. Default: all objects",
        ),
        ANY_NAMESPACE,
        AT,
    ],
    output: Output::Report,
};

const HISTORY: Tool = Tool {
    name: "history",
    description: "Lists the recorded changes to an object, even a deleted one, with the time, revision, author and \
        fields of each change.",
    command: &["history", "--output=json", "--hide-secrets"],
    parameters: &[
        OBJECT,
        NAMESPACE,
        Parameter::optional(
            "limit",
            Form::Count { flag: "--limit", default: 20 },
            "Maximum number of recent changes to return",
        ),
    ],
    output: Output::Changes,
};

const DIFF: Tool = Tool {
    name: "diff",
    description: "Shows which objects were created, changed or deleted between `at` and `to`, by whom, and in which \
        fields. `leftOut` contains the types you are not allowed to list.",
    command: &["diff", "--output=json", "--hide-secrets"],
    parameters: &[
        Parameter { is_required: true, ..AT },
        Parameter::optional("to", Form::Text("--to"), "End of the range, in the same format as `at`. Default: now"),
        Parameter::optional("resource", Form::TypeOrObject, "TYPE or TYPE/NAME. Default: all objects"),
        ANY_NAMESPACE,
    ],
    output: Output::Changes,
};

const LIST: Tool = Tool {
    name: "list",
    description: "Lists the objects of a type as a table, now or as they were in the past.",
    command: &["get", "--output=wide", "--hide-secrets"],
    parameters: &[
        Parameter::required("resource", Form::Type, "A type, such as pods, events or certificates.cert-manager.io"),
        NAMESPACE,
        Parameter::optional("all_namespaces", Form::Switch("--all-namespaces"), "List in all namespaces"),
        Parameter::optional("selector", Form::Text("--selector"), "A label selector, such as app=web"),
        AT,
    ],
    output: Output::Text,
};

const GET: Tool = Tool {
    name: "get",
    description: "Shows one object as YAML, now or as it was in the past. Passwords and Secret values are replaced \
        with `***`, so do not apply the output as a manifest.",
    command: &["get", "--output=json", "--hide-secrets"],
    parameters: &[OBJECT, NAMESPACE, AT],
    output: Output::Object,
};

const LOGS: Tool = Tool {
    name: "logs",
    description: "Shows the most recent log lines from a pod, or from one of a workload's pods.",
    command: &["logs", "--hide-secrets"],
    parameters: &[
        OBJECT,
        NAMESPACE,
        Parameter::optional("container", Form::Name("--container"), "Default: the pod's default container"),
        Parameter::optional("previous", Form::Switch("--previous"), "Show logs from before the last restart"),
        Parameter::optional("timestamps", Form::Switch("--timestamps"), "Include a timestamp on each line"),
        Parameter::optional("since", Form::Text("--since"), "Show only lines newer than this, such as 5m"),
        Parameter::optional("tail", Form::Count { flag: "--tail", default: 200 }, "Number of lines to show"),
    ],
    output: Output::Text,
};

const SIMULATE: Tool = Tool {
    name: "simulate",
    description: "Checks whether all pods would still fit after applying manifests, draining nodes or losing nodes. \
        Runs on a copy of the cluster in virtual time and changes nothing.",
    command: &["simulate", "--from-cluster"],
    parameters: &[
        Parameter::optional("manifests", Form::Manifests, "YAML to apply at the start (the content, not a file path)"),
        Parameter::optional("drain", Form::Texts("--drain"), "NODE@TIME or LABEL=VALUE@TIME, such as node-1@1m"),
        Parameter::optional(
            "fail",
            Form::Texts("--fail"),
            "Same format as `drain`. With node-1@1m+5m, the node recovers after 5m",
        ),
        Parameter::optional(
            "for",
            Form::Text("--for"),
            "How long to simulate, such as 1h. Default: until the cluster settles",
        ),
    ],
    output: Output::Report,
};
