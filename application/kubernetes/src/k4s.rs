//! Conversion of documents without `apiVersion`, which describe workers addressed by name, to
//! Kubernetes objects.
//!
//! A `Container` becomes a pod. A `ReplicaSet` with `spec.container` becomes a StatefulSet whose
//! pods copy that container. A `Service` with a string as its selector becomes a headless Service
//! that selects pods by name. Each object stores its document in the annotation [`ORIGINAL`].

#[cfg(test)]
mod tests;

use serde_json::{Map, Value, json};
use std::fmt;
use steersman_domain::jobs::escape_argument;

/// On an object created from a k4s document: the original document as JSON. Also a label on every pod that runs a k4s
/// container.
pub const ORIGINAL: &str = "steersman.io/k4s";
/// On a Service: a pattern that selects pods by name, in addition to the selector. It supports the wildcards `*`, `?`
/// and `[…]`, as in file names.
pub const POD_NAMES: &str = "steersman.io/pod-names";
/// On an object created from a k4s document: when the document was first applied, in microseconds. k4s lists are sorted
/// by this value.
pub const APPLIED: &str = "steersman.io/applied";
/// Image in the template of a replica set whose container does not exist.
pub const MISSING: &str = "missing";
/// On a pod: how many messages its mailbox can hold. Setting it also gives a mailbox to a pod that runs a program.
const MAILBOX: &str = "steersman.io/mailbox";
/// Default mailbox size of a program, in messages.
const MAILBOX_SIZE: &str = "1024";
/// On a Service: how messages are balanced across its functions. One of `round-robin` (the default), `random` or
/// `least-loaded`.
const BALANCE: &str = "steersman.io/balance";
/// The label that identifies a pod's k4s replica set.
const REPLICA_SET: &str = "steersman.io/replicaset";
/// Environment variable with the parameters of a program, as JSON.
const PARAMETERS: &str = "STEERSMAN_PARAMETERS";
/// Termination grace period of a worker, in seconds.
const GRACE_PERIOD_SECS: u64 = 5;

/// Kinds of documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DocumentKind {
    /// A worker.
    Container,
    /// Numbered replicas of a worker.
    ReplicaSet,
    /// A name for all workers with matching names.
    Service,
}

impl DocumentKind {
    /// Parses the name of a kind.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "Container" => Some(DocumentKind::Container),
            "ReplicaSet" => Some(DocumentKind::ReplicaSet),
            "Service" => Some(DocumentKind::Service),
            _ => None,
        }
    }

    /// Returns the `apiVersion` and kind of the objects that documents of this kind become.
    pub fn object_kind(self) -> (&'static str, &'static str) {
        match self {
            DocumentKind::Container => ("v1", "Pod"),
            DocumentKind::ReplicaSet => ("apps/v1", "StatefulSet"),
            DocumentKind::Service => ("v1", "Service"),
        }
    }
}

impl fmt::Display for DocumentKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DocumentKind::Container => "Container",
            DocumentKind::ReplicaSet => "ReplicaSet",
            DocumentKind::Service => "Service",
        })
    }
}

/// A parsed document.
#[derive(Clone, Debug, PartialEq)]
pub struct Document {
    /// Kind of the document.
    pub kind: DocumentKind,
    /// `metadata.name`.
    pub name: String,
    metadata: Map<String, Value>,
    spec: Map<String, Value>,
}

/// Program of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Program {
    /// A function, by its registered name.
    Function(String),
    /// A program with its arguments.
    Command(Vec<String>),
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Program::Function(name) => write!(f, "function {name}"),
            Program::Command(args) => write!(f, "process {}", args.first().map_or("", String::as_str)),
        }
    }
}

/// Returns the document kind of a value, or `None` if it has an `apiVersion` or another kind.
///
/// ```
/// use steersman_kubernetes::k4s::{DocumentKind, kind_of};
/// use serde_json::json;
///
/// assert_eq!(kind_of(&json!({"kind": "Service", "spec": {"selector": "web-*"}})), Some(DocumentKind::Service));
/// assert_eq!(kind_of(&json!({"kind": "Service", "spec": {"selector": {"app": "web"}}})), None);
/// ```
pub fn kind_of(value: &Value) -> Option<DocumentKind> {
    if value["apiVersion"].as_str().is_some_and(|version| !version.is_empty()) {
        return None;
    }
    let kind = DocumentKind::parse(value["kind"].as_str()?)?;
    let spec = &value["spec"];
    let spec_matches = match kind {
        DocumentKind::Container => true,
        DocumentKind::ReplicaSet => !spec["container"].is_null(),
        DocumentKind::Service => spec["selector"].is_string(),
    };
    spec_matches.then_some(kind)
}

type Fields = Map<String, Value>;

fn mapping(value: &Value, path: &str) -> Result<Fields, String> {
    match value {
        Value::Null => Ok(Fields::new()),
        Value::Object(fields) => Ok(fields.clone()),
        other => Err(format!("{path} is {other}: it must be a mapping")),
    }
}

fn text<'a>(value: &'a Value, path: &str) -> Result<Option<&'a str>, String> {
    match value {
        Value::Null => Ok(None),
        Value::String(text) => Ok(Some(text.trim()).filter(|text| !text.is_empty())),
        other => Err(format!("{path} is {other}: it must be a string, so put it in quotes")),
    }
}

impl Document {
    /// Parses a value that [`kind_of`] recognizes, and validates everything that does not depend on
    /// the cluster.
    ///
    /// # Errors
    /// The invalid field, and its expected value.
    pub fn read(value: &Value) -> Result<Self, String> {
        let kind = kind_of(value).ok_or("not a Container, ReplicaSet or Service without an apiVersion")?;
        let metadata = mapping(&value["metadata"], "metadata")?;
        let name = text(&value["metadata"]["name"], "metadata.name")?;
        let name = name.ok_or("metadata.name is missing: workers are addressed by it")?.to_owned();
        let document = Document { kind, name, metadata, spec: mapping(&value["spec"], "spec")? };
        let known: &[&str] = match kind {
            DocumentKind::Container => {
                &["module", "function", "parameters", "command", "env", "resources", "nodeSelector"]
            }
            DocumentKind::ReplicaSet => &["container", "replicas"],
            DocumentKind::Service => &["selector"],
        };
        if let Some(unknown) = document.spec.keys().find(|key| !known.contains(&key.as_str())) {
            return Err(format!("unknown field spec.{unknown}: a {kind} supports {}", known.join(", ")));
        }
        match kind {
            DocumentKind::Container => drop(document.program()?),
            DocumentKind::ReplicaSet => drop((document.template()?, document.replicas()?)),
            DocumentKind::Service => drop(
                text(&value["spec"]["selector"], "spec.selector")?
                    .ok_or("spec.selector is empty: use a glob such as \"web-*\"")?,
            ),
        }
        Ok(document)
    }

    /// Returns the document that an object was created from.
    pub fn of_object(object: &Value) -> Option<Self> {
        let original = object["metadata"]["annotations"][ORIGINAL].as_str()?;
        let mut value: Value = serde_json::from_str(original).ok()?;
        value["metadata"]["name"] = object["metadata"]["name"].clone();
        Document::read(&value).ok()
    }

    fn field(&self, name: &str) -> &Value {
        self.spec.get(name).unwrap_or(&Value::Null)
    }

    /// Returns the namespace of the document, if it has one.
    pub fn namespace(&self) -> Option<&str> {
        self.metadata.get("namespace").and_then(Value::as_str).filter(|name| !name.is_empty())
    }

    /// Returns the name of the container that a replica set copies.
    ///
    /// # Errors
    /// If the name is missing or invalid.
    pub fn template(&self) -> Result<&str, String> {
        text(self.field("container"), "spec.container")?
            .ok_or_else(|| "spec.container must be the name of a container".to_owned())
    }

    /// Returns the number of replicas of a replica set.
    ///
    /// # Errors
    /// If it is not a non-negative integer.
    pub fn replicas(&self) -> Result<u64, String> {
        let value = self.field("replicas");
        let count = if value.is_null() { Some(1) } else { value.as_u64() };
        let count = count.filter(|count| i32::try_from(*count).is_ok());
        count.ok_or_else(|| format!("spec.replicas is {value}: it must be a non-negative integer"))
    }

    /// Returns the program of a container.
    ///
    /// # Errors
    /// If the document has neither a function nor a command.
    pub fn program(&self) -> Result<Program, String> {
        mapping(self.field("parameters"), "spec.parameters")?;
        mapping(self.field("env"), "spec.env")?;
        if let Value::Array(args) = self.field("command") {
            let args: Option<Vec<String>> = args.iter().map(|arg| arg.as_str().map(str::to_owned)).collect();
            let args = args.filter(|args| args.first().is_some_and(|program| !program.is_empty()));
            return args.map(Program::Command).ok_or_else(|| "spec.command must be a list of strings".to_owned());
        }
        if !self.field("command").is_null() {
            return Err("spec.command must be a list of strings: the program and its arguments".to_owned());
        }
        match (text(self.field("module"), "spec.module")?, text(self.field("function"), "spec.function")?) {
            (Some(module), Some(function)) => Ok(Program::Function(format!("{module}/{function}"))),
            (None, Some(_)) => {
                Err("spec.module is missing: set it to the module that contains the function".to_owned())
            }
            (Some(_), None) => {
                Err("spec.function is missing: set it to the name of a function in the module".to_owned())
            }
            (None, None) => {
                Err("nothing to run: set spec.module and spec.function for a function, or spec.command for a program"
                    .to_owned())
            }
        }
    }

    /// Returns the Kubernetes object. A replica set needs the container that it copies; without one
    /// it has no replicas.
    ///
    /// # Errors
    /// The invalid field.
    pub fn object(&self, template: Option<&Document>) -> Result<Value, String> {
        let (api_version, kind) = self.kind.object_kind();
        let mut metadata = self.object_metadata(&self.original());
        metadata["name"] = self.name.as_str().into();
        if let Some(namespace) = self.namespace() {
            metadata["namespace"] = namespace.into();
        }
        let spec = match self.kind {
            DocumentKind::Container => {
                metadata["labels"][ORIGINAL] = "container".into();
                self.enable_mailbox(&mut metadata)?;
                self.pod_spec("OnFailure")?
            }
            DocumentKind::ReplicaSet => self.stateful_set_spec(template)?,
            DocumentKind::Service => {
                let annotations = &mut metadata["annotations"];
                annotations[POD_NAMES] = self.field("selector").as_str().unwrap_or_default().trim().into();
                if annotations[BALANCE].is_null() {
                    annotations[BALANCE] = "random".into();
                }
                json!({"clusterIP": "None", "selector": {ORIGINAL: "container"}})
            }
        };
        Ok(json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec}))
    }

    /// Returns the document as it is stored and displayed.
    pub fn original(&self) -> Value {
        json!({"kind": self.kind.to_string(), "metadata": self.metadata, "spec": self.spec})
    }

    /// Returns the labels and annotations of the document, including the document itself.
    fn object_metadata(&self, original: &Value) -> Value {
        let entries =
            |field: &str| self.metadata.get(field).filter(|entries| entries.is_object()).cloned().unwrap_or(json!({}));
        let mut metadata = json!({"labels": entries("labels"), "annotations": entries("annotations")});
        metadata["annotations"][ORIGINAL] = original.to_string().into();
        metadata
    }

    /// Adds the mailbox annotation to a program. Functions always have a mailbox.
    fn enable_mailbox(&self, metadata: &mut Value) -> Result<(), String> {
        let annotations = &mut metadata["annotations"];
        if matches!(self.program()?, Program::Command(_)) && annotations[MAILBOX].is_null() {
            annotations[MAILBOX] = MAILBOX_SIZE.into();
        }
        Ok(())
    }

    fn pod_spec(&self, restart: &str) -> Result<Value, String> {
        let parameters = Value::Object(mapping(self.field("parameters"), "spec.parameters")?);
        let is_empty = parameters.as_object().is_none_or(Map::is_empty);
        let (runtime, mut container) = match self.program()? {
            // Functions without parameters receive no document instead of an empty one.
            Program::Function(name) if is_empty => ("task", json!({"image": name})),
            Program::Function(name) => {
                ("task", json!({"image": name, "args": [escape_argument(&parameters.to_string())]}))
            }
            Program::Command(args) => ("process", json!({"command": args})),
        };
        container["name"] = "main".into();
        let as_text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let variables = mapping(self.field("env"), "spec.env")?;
        let mut env: Vec<Value> =
            variables.iter().map(|(name, value)| json!({"name": name, "value": as_text(value)})).collect();
        if runtime == "process" {
            env.push(json!({"name": PARAMETERS, "value": escape_argument(&parameters.to_string())}));
        }
        container["env"] = env.into();
        if !self.field("resources").is_null() {
            container["resources"] = self.field("resources").clone();
        }
        let mut spec = json!({
            "runtimeClassName": runtime,
            "restartPolicy": restart,
            "terminationGracePeriodSeconds": GRACE_PERIOD_SECS,
            "containers": [container],
        });
        if !self.field("nodeSelector").is_null() {
            spec["nodeSelector"] = self.field("nodeSelector").clone();
        }
        Ok(spec)
    }

    fn stateful_set_spec(&self, template: Option<&Document>) -> Result<Value, String> {
        let replicas = if template.is_some() { self.replicas()? } else { 0 };
        let placeholder = || json!({"containers": [{"name": "main", "image": MISSING}]});
        let pod = template.map_or_else(|| Ok(placeholder()), |template| template.pod_spec("Always"))?;
        let original = json!({
            "kind": DocumentKind::Container.to_string(),
            "metadata": {"replicaset": self.name},
            "spec": template.map(|template| &template.spec),
        });
        let mut metadata = template.unwrap_or(self).object_metadata(&original);
        if let Some(template) = template {
            template.enable_mailbox(&mut metadata)?;
        }
        metadata["labels"][ORIGINAL] = "container".into();
        metadata["labels"][REPLICA_SET] = self.name.as_str().into();
        Ok(json!({
            "replicas": replicas,
            "podManagementPolicy": "Parallel",
            "selector": {"matchLabels": {REPLICA_SET: self.name}},
            "template": {"metadata": metadata, "spec": pod},
        }))
    }
}
