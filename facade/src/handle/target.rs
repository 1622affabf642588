//! The kind of a manifest, with the checks and defaults that the HTTP API has for it.

use serde_json::Value;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Selection};
use steersman_domain::dynamic::builtin::{self, CUSTOM_RESOURCE_DEFINITION};
use steersman_domain::dynamic::{Dynamic, DynamicKind, definition};
use steersman_domain::{Key, Kind, Object, Stored, Time};
use steersman_kubernetes::custom::{Definition, Version, validate_definition};
use steersman_kubernetes::schema::kind_of;
use steersman_kubernetes::{
    Gvk, admission, apply_defaults, apply_defaults_over, check_fields, merge_patch, strategic_merge, unsupported_values,
};

/// The kind of a manifest.
pub(super) enum Target {
    Typed(Kind),
    BuiltIn(&'static DynamicKind),
    /// A CustomResourceDefinition, which competes with the existing ones for its names.
    Definition(Vec<Arc<Stored>>),
    /// A custom resource, with the index of the manifest's version.
    Custom(DynamicKind, Box<Definition>, usize),
}

impl Target {
    /// Returns the kind with a name, if the cluster serves it.
    pub(super) async fn find(client: &dyn Client, gvk: Gvk<'_>) -> Result<Option<Self>, ApiError> {
        if let Some(kind) = Kind::find_api(&gvk.api_version(), gvk.kind).filter(|kind| kind.info().served) {
            return Ok(Some(Target::Typed(kind)));
        }
        let selection = Selection { scope: CUSTOM_RESOURCE_DEFINITION.scope(), ..Selection::default() };
        Ok(match kind_of(gvk).and(builtin::find(gvk.group, gvk.kind)) {
            Some(kind) if *kind == CUSTOM_RESOURCE_DEFINITION => {
                Some(Target::Definition(client.list(&selection).await?.items))
            }
            Some(kind) => Some(Target::BuiltIn(kind)),
            None if !gvk.group.contains('.') => None,
            None => client.list(&selection).await?.items.iter().find_map(|stored| Self::custom(&stored.object, gvk)),
        })
    }

    fn custom(object: &Object, gvk: Gvk<'_>) -> Option<Self> {
        let object = Some(object).filter(|object| definition::group_of(&object.meta().name) == gvk.group)?;
        let kind = definition::defined_kind(object).filter(|kind| kind.kind == gvk.kind)?;
        let spec = Definition::parse(Dynamic::of(object)?.content().as_bytes()).ok()?;
        let version = spec.versions.iter().position(|version| version.served && version.name == gvk.version)?;
        Some(Target::Custom(kind, Box::new(spec), version))
    }

    fn version(&self) -> Option<&Version> {
        if let Target::Custom(_, spec, version) = self { spec.versions.get(*version) } else { None }
    }

    /// Returns the dynamic kind, or else the typed one.
    fn kind(&self) -> Result<&DynamicKind, Kind> {
        match self {
            Target::Typed(kind) => Err(*kind),
            Target::BuiltIn(kind) => Ok(kind),
            Target::Definition(_) => Ok(&CUSTOM_RESOURCE_DEFINITION),
            Target::Custom(kind, ..) => Ok(kind),
        }
    }

    /// Rejects unknown fields, and values of the wrong type.
    pub(super) fn check(&self, document: &Value) -> Result<(), String> {
        let gvk = Gvk::of(document);
        let unknown = self.version().map(|version| version.unknown_fields(document)).unwrap_or_default();
        let problems = check_fields(gvk, document).into_iter().chain(unknown).map(|problem| problem.message);
        refuse(problems.chain(unsupported_values(gvk, document).iter().map(ToString::to_string)))
    }

    /// Sets the namespace of a checked document, and returns its key.
    pub(super) fn prepare(&self, document: &mut Value) -> Key {
        let namespaced = self.kind().map_or_else(|typed| typed.info().namespaced, |kind| kind.namespaced);
        if namespaced && document["metadata"]["namespace"].is_null() {
            document["metadata"]["namespace"] = "default".into();
        }
        // Charts give a namespace to objects of every scope.
        if let Some(metadata) = document["metadata"].as_object_mut().filter(|_| !namespaced) {
            metadata.remove("namespace");
        }
        // The API keeps the status of typed objects out of such writes itself.
        let has_status = self.kind().is_ok() && self.version().is_none_or(Version::has_status);
        if let Some(fields) = document.as_object_mut().filter(|_| has_status) {
            fields.remove("status");
        }
        let [namespace, name] =
            ["namespace", "name"].map(|field| document["metadata"][field].as_str().unwrap_or_default());
        self.kind().map_or_else(|typed| Key::new(typed, namespace, name), |kind| kind.key(namespace, name))
    }

    /// Returns the object of a document, merged into the stored one if there is one.
    pub(super) fn object(&self, document: &Value, stored: Option<&Value>, now: Time) -> Result<Object, String> {
        let value = self.merged(document, stored)?;
        let object = match self.kind() {
            Ok(kind) => kind.object(value),
            Err(typed) => Object::from_value(typed, value),
        };
        let object = object.map_err(|error| error.to_string())?;
        match (self, Dynamic::of(&object)) {
            (Target::Definition(all), Some(dynamic)) => {
                let status = definition::status(&object, &mut all.iter().map(|stored| &stored.object), now);
                let mut value = dynamic.value();
                value["status"] = status;
                refuse(validate_definition(&value, stored))?;
                Ok(dynamic.with_status(&value["status"]))
            }
            (_, Some(dynamic)) if self.version().is_some_and(|version| !version.has_status()) => {
                Ok(dynamic.with_status_as_content())
            }
            _ => Ok(object),
        }
    }

    fn merged(&self, document: &Value, stored: Option<&Value>) -> Result<Value, String> {
        let gvk = Gvk::of(document);
        let (Target::Custom(_, spec, _), Some(version)) = (self, self.version()) else {
            let merged = stored.map(|stored| strategic_merge(gvk, stored, document)).transpose();
            let mut value = merged.map_err(|error| error.to_string())?.unwrap_or_else(|| document.clone());
            match stored {
                Some(stored) => apply_defaults_over(gvk, stored, &mut value),
                None => apply_defaults(gvk, &mut value),
            }
            if gvk.group == admission::GROUP {
                refuse(admission::validate(&value))?;
            }
            return Ok(value);
        };
        // Only the HTTP API calls conversion webhooks, and it reads objects in any stored version.
        let other = stored.map(Gvk::of).filter(|other| *other != gvk && spec.conversion.strategy == "Webhook");
        if let Some(other) = other {
            return Err(format!("it is stored as {}: apply it in that version", other.api_version()));
        }
        let merged = stored.map(|stored| merge_patch(stored, document)).transpose();
        let mut value = merged.map_err(|error| error.to_string())?.unwrap_or_else(|| document.clone());
        version.coerce(&mut value);
        refuse(version.validate(&value, stored)).map(|()| value)
    }
}

/// Returns the problems as one message, unless there are none.
fn refuse(problems: impl IntoIterator<Item = impl ToString>) -> Result<(), String> {
    let problems: Vec<String> = problems.into_iter().map(|problem| problem.to_string()).collect();
    if problems.is_empty() { Ok(()) } else { Err(problems.join(", ")) }
}
