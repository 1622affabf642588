//! Client-side apply: parses YAML into objects, with the checks and defaults of the server.

use super::target::Target;
use super::{MAX_ATTEMPTS, options};
use serde_json::Value;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Part};
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;
use steersman_domain::{Object, Stored, Time};
use steersman_kubernetes::k4s::kind_of;
use steersman_kubernetes::{Gvk, YamlError, apply_defaults, flatten_lists, yaml_documents};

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
    let mut documents = flatten_lists(yaml_documents(yaml)?);
    documents.sort_by_key(|document| document["kind"] != CUSTOM_RESOURCE_DEFINITION.kind.as_str());
    for document in documents {
        applied.push(match kind_of(&document) {
            Some(_) => steersman_http::k4s::apply(client, "default", &document, &options(), now).await?.stored,
            None => apply_one(client, document, now).await?,
        });
    }
    Ok(applied)
}

/// Returns the object with the defaults of its kind, as the API sets them for remote clients.
pub(crate) fn with_defaults(object: &Object) -> Result<Object, ApiError> {
    let kind = object.kind();
    let info = object.kind().info();
    let invalid = |error: String| ApiError::BadRequest(format!("{kind} {:?}: {error}", object.meta().name));
    let mut value: Value = serde_json::from_slice(&object.encode()).map_err(|error| invalid(error.to_string()))?;
    apply_defaults(Gvk { group: info.group, version: info.version, kind: info.kind }, &mut value);
    Object::from_value(kind, value).map_err(|error| invalid(error.to_string()))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

async fn apply_one(client: &dyn Client, mut document: Value, now: Time) -> Result<Arc<Stored>, ApplyError> {
    let version = text(&document["apiVersion"]).to_owned();
    let kind = text(&document["kind"]).to_owned();
    let subject = format!("{kind} {:?}", text(&document["metadata"]["name"]));
    let invalid = |message: String| ApplyError::Object { what: subject.clone(), message };
    let target = Target::find(client, Gvk::from_api_version(&version, &kind)).await?;
    let target = target.ok_or_else(|| invalid(format!("unknown kind {version:?} {kind:?}")))?;
    target.check(&document).map_err(invalid)?;
    let key = target.prepare(&mut document);
    let options = options();
    let mut last = ApiError::NotFound(key.clone());
    for _ in 0..MAX_ATTEMPTS {
        let result = match client.get(&key).await {
            Err(ApiError::NotFound(_)) => {
                client.create(target.object(&document, None, now).map_err(invalid)?, &options).await
            }
            Err(error) => return Err(error.into()),
            Ok(stored) => {
                let current: Value =
                    serde_json::from_slice(&stored.object.manifest()).map_err(|e| invalid(e.to_string()))?;
                let object = target.object(&document, Some(&current), now).map_err(invalid)?;
                client.update(object, Part::Main, &options).await
            }
        };
        match result {
            Err(error @ (ApiError::Conflict { .. } | ApiError::AlreadyExists(_))) => last = error,
            result => return Ok(result?),
        }
    }
    Err(last.into())
}
