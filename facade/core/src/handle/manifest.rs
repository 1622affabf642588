//! Client-side apply: parses YAML into objects, with the same checks and defaults as the server.

use super::{MAX_ATTEMPTS, options};
use serde_json::Value;
use std::sync::Arc;
use steersman_apiserver::address::Address;
use steersman_apiserver::admission::versions::encode;
use steersman_apiserver::definitions::CustomKind;
use steersman_apiserver::resource::Resource;
use steersman_apiserver::write::decode::decode_object;
use steersman_application::client::{ApiError, Client, Part, Selection};
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;
use steersman_domain::dynamic::definition;
use steersman_domain::validate::misplaced_fields;
use steersman_domain::{Object, Stored, Time};
use steersman_kubernetes::k4s::kind_of;
use steersman_kubernetes::{
    Gvk, YamlError, admission, apply_defaults, flatten_lists, merge_patch, strategic_merge, unsupported_values,
    yaml_documents,
};

/// An error returned when a manifest is not fully applied. Objects before the failing one stay applied.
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
            Some(_) => steersman_apiserver::k4s::apply(client, "default", &document, &options(), now).await?.stored,
            None => apply_one(client, document).await?,
        });
    }
    Ok(applied)
}

/// Returns the object with the defaults of its kind, as the API sets them for remote clients.
pub(crate) fn with_defaults(object: &Object) -> Result<Object, ApiError> {
    let errors = misplaced_fields(object);
    if !errors.is_empty() {
        return Err(ApiError::Invalid { key: object.key(), errors });
    }
    let kind = object.kind();
    let info = object.kind().info();
    let invalid = |error: String| ApiError::BadRequest(format!("{kind} {:?}: {error}", object.meta().name));
    let mut value: Value = serde_json::from_slice(&object.encode()).map_err(|error| invalid(error.to_string()))?;
    apply_defaults(Gvk { group: info.group, version: info.version, kind: info.kind }, &mut value);
    Object::from_value(kind, value).map_err(|error| invalid(error.to_string()))
}

/// Like [`with_defaults`], for a typed object.
pub(crate) fn typed_with_defaults<T: steersman_domain::Resource>(object: T) -> Result<T, ApiError> {
    let object = with_defaults(&T::into_object(Arc::new(object)))?;
    Ok(T::clone(T::from_object(&object).expect("filling in defaults keeps the kind")))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the resource of a kind, if the cluster serves it.
async fn find_resource(client: &dyn Client, gvk: Gvk<'_>) -> Result<Option<Arc<Resource>>, ApiError> {
    if let Some(builtin) = Resource::find(gvk, []) {
        return Ok(Some(builtin));
    }
    let all = client.list(&Selection { scope: CUSTOM_RESOURCE_DEFINITION.scope(), ..Selection::default() }).await?;
    let in_group = all.items.iter().filter(|stored| definition::group_of(&stored.object.meta().name) == gvk.group);
    Ok(Resource::find(gvk, in_group.filter_map(|stored| CustomKind::parse(stored)).map(Arc::new)))
}

/// Returns the object of a document, merged into the stored one if there is one.
fn merged(address: &Address, document: &Value, stored: Option<&Stored>) -> Result<Object, String> {
    let value = match stored.map(|stored| encode(address, &stored.object)) {
        None => Ok(document.clone()),
        // A client reads the stored version, and only the server calls conversion webhooks.
        Some(current) if address.wire.converted_kind().is_some() && Gvk::of(&current) != address.gvk() => {
            return Err(format!(
                "the object is stored as {}: apply it with that apiVersion",
                Gvk::of(&current).api_version()
            ));
        }
        Some(current) if address.wire.custom().is_some() => merge_patch(&current, document),
        Some(current) => strategic_merge(address.gvk(), &current, document),
    };
    decode_object(address, value.map_err(|error| error.to_string())?, stored, false).map_err(|failure| failure.message)
}

fn without_kind(document: &Value) -> ApplyError {
    let message = if document["services"].is_object() {
        "it is a Compose file, which only `steer` can read: run `steer convert` and apply the resulting manifests"
    } else {
        "a manifest needs apiVersion, kind and metadata"
    };
    ApplyError::Object { what: "a document has no kind".to_owned(), message: message.to_owned() }
}

async fn apply_one(client: &dyn Client, mut document: Value) -> Result<Arc<Stored>, ApplyError> {
    let gvk = Gvk::of(&document);
    if gvk.kind.is_empty() {
        return Err(without_kind(&document));
    }
    let name = text(&document["metadata"]["name"]);
    let subject = format!("{} {name:?}", gvk.kind);
    let invalid = |message: String| ApplyError::Object { what: subject.clone(), message };
    let unknown = || invalid(format!("unknown kind {:?} {:?}", text(&document["apiVersion"]), gvk.kind));
    let wire = find_resource(client, gvk).await?.ok_or_else(unknown)?;
    let problems = wire.check_fields(&document).into_iter().map(|problem| problem.message);
    let problems: Vec<String> =
        problems.chain(unsupported_values(gvk, &document).iter().map(ToString::to_string)).collect();
    if !problems.is_empty() {
        return Err(invalid(problems.join(", ")));
    }
    // Charts give a namespace to objects of every scope.
    let namespace = document["metadata"]["namespace"].as_str().unwrap_or("default");
    let key = wire.key(if wire.namespaced { namespace } else { "" }, name);
    let has_schema = wire.custom().is_some() || wire.is(&CUSTOM_RESOURCE_DEFINITION) || wire.group == admission::GROUP;
    if let Some(fields) = document.as_object_mut().filter(|_| wire.dynamic.is_some() && wire.has_subresource("status"))
    {
        fields.remove("status");
    }
    let address = Address::of(wire, &key, "");
    let options = options();
    let mut last = ApiError::NotFound(key.clone());
    for _ in 0..MAX_ATTEMPTS {
        let result = match client.get(&key).await {
            Err(ApiError::NotFound(_)) => {
                client.create(merged(&address, &document, None).map_err(invalid)?, &options).await
            }
            Err(error) => return Err(error.into()),
            Ok(stored) => {
                client.update(merged(&address, &document, Some(&stored)).map_err(invalid)?, Part::Main, &options).await
            }
        };
        match result {
            Err(error @ (ApiError::Conflict { .. } | ApiError::AlreadyExists(_))) => last = error,
            Err(ApiError::Invalid { errors, .. }) if has_schema => {
                return Err(invalid(errors.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")));
            }
            result => return Ok(result?),
        }
    }
    Err(last.into())
}
