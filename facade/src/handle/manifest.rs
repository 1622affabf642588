//! Client-side apply: parses YAML into objects, with the checks and defaults of the server.

use super::{MAX_ATTEMPTS, options};
use serde_json::Value;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Part};
use steersman_domain::dynamic::{DynamicKind, builtin};
use steersman_domain::object::DecodeError;
use steersman_domain::{Key, Kind, Object, Stored, Time};
use steersman_kubernetes::k4s::kind_of;
use steersman_kubernetes::{
    Gvk, PatchError, YamlError, apply_defaults, apply_defaults_over, check_fields, flatten_lists, schema,
    strategic_merge, unsupported_values, yaml_documents,
};

/// The reason why a manifest was not fully applied. The objects before the failed one are applied.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ApplyError {
    /// The text is not valid YAML.
    #[error("the manifest is not YAML: {0}")]
    Yaml(#[from] YamlError),
    /// A document is not a valid object.
    #[error("{what}: {message}")]
    Object {
        /// Kind and name of the object.
        what: String,
        /// The problem.
        message: String,
    },
    /// The API rejected an object.
    #[error(transparent)]
    Api(#[from] ApiError),
}

/// Creates each object of a YAML stream, or merges it into the existing one.
pub(super) async fn apply(client: &dyn Client, yaml: &str, now: Time) -> Result<Vec<Arc<Stored>>, ApplyError> {
    let mut applied = Vec::new();
    for document in flatten_lists(yaml_documents(yaml)?) {
        applied.push(match kind_of(&document) {
            Some(_) => steersman_http::k4s::apply(client, "default", &document, &options(), now).await?.stored,
            None => apply_one(client, document).await?,
        });
    }
    Ok(applied)
}

/// Returns the object with the defaults of its kind, as the API sets them for remote clients.
pub(crate) fn with_defaults(object: &Object) -> Result<Object, ApiError> {
    let (kind, info) = (object.kind(), object.kind().info());
    let invalid = |error: String| ApiError::BadRequest(format!("{kind} {:?}: {error}", object.meta().name));
    let mut value: Value = serde_json::from_slice(&object.encode()).map_err(|error| invalid(error.to_string()))?;
    apply_defaults(Gvk { group: info.group, version: info.version, kind: info.kind }, &mut value);
    Object::from_value(kind, value).map_err(|error| invalid(error.to_string()))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The kind of a document.
enum Target {
    Typed(Kind),
    Dynamic(DynamicKind),
}

impl Target {
    fn find(gvk: Gvk<'_>) -> Option<Self> {
        if let Some(kind) = Kind::find_api(&gvk.api_version(), gvk.kind).filter(|kind| kind.info().served) {
            return Some(Target::Typed(kind));
        }
        schema::kind_of(gvk).and(builtin::find(gvk.group, gvk.kind)).cloned().map(Target::Dynamic)
    }

    /// Sets the namespace of a document, and returns its key.
    fn prepare(&self, document: &mut Value) -> Key {
        let namespaced = match self {
            Target::Typed(kind) => kind.info().namespaced,
            Target::Dynamic(kind) => kind.namespaced,
        };
        if namespaced && document["metadata"]["namespace"].is_null() {
            document["metadata"]["namespace"] = "default".into();
        }
        // Charts give a namespace to objects of every scope.
        if let Some(metadata) = document["metadata"].as_object_mut().filter(|_| !namespaced) {
            metadata.remove("namespace");
        }
        // The API keeps the status of typed objects out of such writes itself.
        if let (Target::Dynamic(_), Some(fields)) = (self, document.as_object_mut()) {
            fields.remove("status");
        }
        let (namespace, name) = (text(&document["metadata"]["namespace"]), text(&document["metadata"]["name"]));
        match self {
            Target::Typed(kind) => Key::new(*kind, namespace, name),
            Target::Dynamic(kind) => kind.key(namespace, name),
        }
    }

    fn object(&self, value: Value) -> Result<Object, DecodeError> {
        match self {
            Target::Typed(kind) => Object::from_value(*kind, value),
            Target::Dynamic(kind) => kind.object(value),
        }
    }
}

async fn apply_one(client: &dyn Client, mut document: Value) -> Result<Arc<Stored>, ApplyError> {
    let (version, kind_name) = (text(&document["apiVersion"]).to_owned(), text(&document["kind"]).to_owned());
    let subject = format!("{kind_name} {:?}", text(&document["metadata"]["name"]));
    let invalid = |message: String| ApplyError::Object { what: subject.clone(), message };
    let gvk = Gvk::from_api_version(&version, &kind_name);
    let kind = Target::find(gvk).ok_or_else(|| invalid(format!("unknown kind {version:?} {kind_name:?}")))?;
    let mut problems: Vec<String> = check_fields(gvk, &document).iter().map(ToString::to_string).collect();
    problems.extend(unsupported_values(gvk, &document).iter().map(ToString::to_string));
    if !problems.is_empty() {
        return Err(invalid(problems.join(", ")));
    }
    let key = kind.prepare(&mut document);
    let object = |mut value: Value, stored: Option<&Value>| {
        match stored {
            Some(stored) => apply_defaults_over(gvk, stored, &mut value),
            None => apply_defaults(gvk, &mut value),
        }
        kind.object(value).map_err(|error| invalid(error.to_string()))
    };
    let options = options();
    let mut last = ApiError::NotFound(key.clone());
    for _ in 0..MAX_ATTEMPTS {
        let result = match client.get(&key).await {
            Err(ApiError::NotFound(_)) => client.create(object(document.clone(), None)?, &options).await,
            Err(error) => return Err(error.into()),
            Ok(stored) => {
                let current: Value =
                    serde_json::from_slice(&stored.object.manifest()).map_err(|e| invalid(e.to_string()))?;
                let merged = strategic_merge(gvk, &current, &document);
                let merged = merged.map_err(|error: PatchError| invalid(error.to_string()))?;
                client.update(object(merged, Some(&current))?, Part::Main, &options).await
            }
        };
        match result {
            Err(error @ (ApiError::Conflict { .. } | ApiError::AlreadyExists(_))) => last = error,
            result => return Ok(result?),
        }
    }
    Err(last.into())
}
