//! The parts of a CustomResourceDefinition that a server needs to serve its objects.

use super::checks::{Errors, NO_FIELD, is_type_error};
use super::structural::{Path, Structural};
use crate::check::{FieldProblem, ProblemKind};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use std::cmp::Reverse;
use std::sync::OnceLock;
use steersman_cel::SchemaRules;
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_domain::{KubernetesVersion, Str};

/// The spec of a definition.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Definition {
    /// API group.
    pub group: Str,
    /// `Namespaced` or `Cluster`.
    pub scope: Str,
    /// Requested names.
    pub names: Names,
    /// All versions, served or not.
    pub versions: Vec<Version>,
    /// Conversion between the versions.
    pub conversion: Conversion,
}

/// The names of a custom resource.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Names {
    /// The kind in CamelCase.
    pub kind: Str,
    /// The kind of lists.
    pub list_kind: Str,
    /// Plural for paths.
    pub plural: Str,
    /// Singular in kubectl.
    pub singular: Str,
    /// Short names in kubectl.
    pub short_names: Vec<Str>,
    /// Categories in kubectl, such as `all`.
    pub categories: Vec<Str>,
}

/// The conversion of objects between versions.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Conversion {
    /// `Webhook`, or `None` if only `apiVersion` changes.
    pub strategy: Str,
    /// `clientConfig` and `conversionReviewVersions`.
    pub webhook: Value,
}

/// A version of a custom resource.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Version {
    /// Name, such as `v1alpha1`.
    pub name: Str,
    /// True if it has paths in the API.
    pub served: bool,
    /// True for the one version in which objects are stored.
    pub storage: bool,
    /// True if requests get a warning.
    pub deprecated: bool,
    /// Replaces the default text of that warning.
    pub deprecation_warning: Option<String>,
    /// Columns of tables besides the name.
    pub additional_printer_columns: Vec<Column>,
    pub(super) selectable_fields: Vec<SelectableField>,
    subresources: Subresources,
    schema: Validation,
    #[serde(skip)]
    compiled: OnceLock<Compiled>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct SelectableField {
    pub(super) json_path: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Subresources {
    status: Option<serde::de::IgnoredAny>,
    scale: Option<Scale>,
}

#[derive(Debug, Default, Deserialize)]
struct Validation {
    #[serde(rename = "openAPIV3Schema")]
    text: Option<Box<RawValue>>,
}

#[derive(Debug)]
struct Compiled {
    structural: Structural,
    /// An error rejects all writes: the rules were accepted by another release.
    rules: Result<SchemaRules, Vec<FieldError>>,
}

/// The fields behind the subresource `scale`, as paths such as `.spec.replicas`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Scale {
    /// Desired replicas.
    pub spec_replicas_path: String,
    /// Current replicas.
    pub status_replicas_path: String,
    /// Label selector of the replicas; may be empty.
    pub label_selector_path: String,
}

/// A column of `kubectl get`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Column {
    /// Heading.
    pub name: String,
    /// `string`, `integer`, `number`, `boolean` or `date`.
    #[serde(rename = "type")]
    pub kind: String,
    /// OpenAPI format.
    pub format: String,
    /// Description for readers of the API.
    pub description: String,
    /// 0 is always shown, more only with `-o wide`.
    pub priority: i32,
    /// Path of the value.
    pub json_path: String,
}

impl Definition {
    /// Parses the JSON of a definition, without parsing its schemas.
    ///
    /// # Errors
    /// When a field has the wrong type.
    pub fn parse(json: &[u8]) -> Result<Definition, serde_json::Error> {
        #[derive(Deserialize)]
        struct Object {
            #[serde(default)]
            spec: Definition,
        }
        serde_json::from_slice::<Object>(json).map(|object| object.spec)
    }

    /// Returns a version by its name.
    #[must_use]
    pub fn version(&self, name: &str) -> Option<&Version> {
        self.versions.iter().find(|version| version.name == name)
    }

    /// Returns the version in which objects are stored.
    #[must_use]
    pub fn storage_version(&self) -> Option<&Version> {
        self.versions.iter().find(|version| version.storage)
    }
}

impl Version {
    /// Returns whether the status is written through its own subresource.
    #[must_use]
    pub fn has_status(&self) -> bool {
        self.subresources.status.is_some()
    }

    /// Returns the fields of the subresource `scale`, if the version has it.
    #[must_use]
    pub fn scale(&self) -> Option<&Scale> {
        self.subresources.scale.as_ref()
    }

    /// Returns the fields that selectors may use besides name and namespace, such as `spec.colour`.
    pub fn selectable_fields(&self) -> impl Iterator<Item = &str> {
        self.selectable_fields.iter().map(|field| field.json_path.trim_start_matches('.'))
    }

    /// Parses the OpenAPI schema; null if there is none.
    pub(crate) fn open_api_schema(&self) -> Value {
        self.schema.text.as_ref().and_then(|text| serde_json::from_str(text.get()).ok()).unwrap_or_default()
    }

    fn compiled(&self) -> &Compiled {
        self.compiled.get_or_init(|| {
            let schema = self.open_api_schema();
            Compiled { structural: Structural::root(&schema), rules: SchemaRules::compile(&schema, "openAPIV3Schema") }
        })
    }

    pub(crate) fn structural(&self) -> &Structural {
        &self.compiled().structural
    }

    /// Returns the fields outside of `metadata` that the schema does not have.
    #[must_use]
    pub fn unknown_fields(&self, object: &Value) -> Vec<FieldProblem> {
        let mut paths = Vec::new();
        self.structural().unknown_fields(object, &Path::Root(""), &mut paths);
        let problem =
            |path| FieldProblem { message: format!("unknown field \"{path}\""), path, kind: ProblemKind::Unknown };
        paths.into_iter().map(problem).collect()
    }

    /// Prunes unknown fields and sets defaults.
    pub fn coerce(&self, object: &mut Value) {
        self.structural().coerce(object);
    }

    /// Like [`Version::validate`], but asks for the old object only if a rule reads it or it may excuse an error.
    #[must_use]
    pub fn validate_with(&self, object: &Value, old: impl FnOnce() -> Option<Value>) -> Vec<FieldError> {
        self.validate_in(KubernetesVersion::LATEST, object, old)
    }

    /// Like [`Version::validate_with`], with the rules and messages of a version of Kubernetes.
    #[must_use]
    pub fn validate_in(
        &self,
        served: KubernetesVersion,
        object: &Value,
        old: impl FnOnce() -> Option<Value>,
    ) -> Vec<FieldError> {
        let reads_old = self.compiled().rules.as_ref().is_ok_and(SchemaRules::has_transitions);
        if !reads_old && self.errors_of(served, object, None).is_empty() {
            return Vec::new();
        }
        self.errors_of(served, object, old().as_ref())
    }

    /// Returns the errors of a coerced object that replaces `old`.
    #[must_use]
    pub fn validate(&self, object: &Value, old: Option<&Value>) -> Vec<FieldError> {
        self.errors_of(KubernetesVersion::LATEST, object, old)
    }

    fn errors_of(&self, served: KubernetesVersion, object: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let compiled = self.compiled();
        let mut errors = Errors::of_object(served);
        compiled.structural.check(object, old, &Path::Root(""), &mut errors);
        if let Some(scale) = self.scale() {
            scale.check(object, &mut errors);
        }
        // Rules rely on the types and the limits of the schema.
        let is_blocking = |error: &FieldError| {
            use FieldErrorKind::{NotSupported, Required, TooLong, TooMany};
            matches!(error.kind, NotSupported | Required | TooLong | TooMany) || is_type_error(error)
        };
        match &compiled.rules {
            Ok(rules) if rules.is_empty() => {}
            Ok(_) if errors.0.iter().any(is_blocking) => errors.invalid(
                &Path::Root(NO_FIELD),
                &Value::Null,
                "some validation rules were not checked because the object was invalid; correct the existing errors \
                 to complete validation",
            ),
            Ok(rules) => errors.0.extend(rules.validate_in(served, object, old)),
            Err(invalid) => errors.0.extend(invalid.iter().cloned()),
        }
        errors.0
    }
}

impl Scale {
    /// Returns the value at one of the paths; null if there is none.
    #[must_use]
    pub fn value<'a>(object: &'a Value, path: &str) -> &'a Value {
        path.strip_prefix('.').unwrap_or(path).split('.').fold(object, |value, name| &value[name])
    }

    fn check(&self, object: &Value, errors: &mut Errors) {
        for path in [&self.spec_replicas_path, &self.status_replicas_path] {
            let detail = match Scale::value(object, path) {
                Value::Null => continue,
                value => match value.as_i64() {
                    Some(0..=0x7fff_ffff) => continue,
                    Some(..0) | None => "should be a non-negative integer",
                    Some(_) => "should be less than or equal to 2147483647",
                },
            };
            errors.invalid(&Path::Root(path), Scale::value(object, path), detail);
        }
    }
}

/// Returns a key that sorts versions as Kubernetes prefers them: `v2`, `v1`, `v1beta2`, `v1beta1`,
/// `v1alpha1`, then other names.
#[must_use]
pub fn version_priority(name: &str) -> impl Ord + use<> {
    let parse = || {
        let rest = name.strip_prefix('v')?;
        let levels = [("alpha", 0), ("beta", 1)].into_iter();
        let unstable = levels.filter_map(|(word, level)| Some((rest.split_once(word)?, level))).next();
        let ((major, minor), level) = unstable.unwrap_or(((rest, "0"), 2));
        Some((level, major.parse::<u32>().ok()?, minor.parse::<u32>().ok()?))
    };
    (Reverse(parse()), name.to_owned())
}
