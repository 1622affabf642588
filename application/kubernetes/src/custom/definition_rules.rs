//! Validation of a CustomResourceDefinition, apart from its schemas.

use super::checks::Errors;
use super::definition::{Definition, Names, Scale, Version};
use super::schema_rules::SchemaChecker;
use super::structural::{Path, list};
use serde_json::Value;
use std::collections::BTreeSet;
use steersman_domain::names;
use steersman_domain::validate::{FieldError, FieldErrorKind};

const APPROVAL: &str = "api-approved.kubernetes.io";
/// Maximum selectable fields of a version, as in Kubernetes.
const MAX_SELECTABLE_FIELDS: usize = 8;

/// Returns the errors of a definition with its defaults and its status, which replaces `old`.
#[must_use]
pub fn validate_definition(object: &Value, old: Option<&Value>) -> Vec<FieldError> {
    let mut errors = Errors::default();
    let definition = match Definition::parse(object.to_string().as_bytes()) {
        Ok(definition) => definition,
        Err(error) => return vec![FieldError::new(FieldErrorKind::Invalid, "spec", error.to_string())],
    };
    check_identity(&definition, &object["metadata"], &mut errors);
    check_names(&definition.names, &mut errors);
    check_versions(&definition, &object["spec"]["versions"], old, &mut errors);
    check_conversion(&definition, &mut errors);
    if object["spec"]["preserveUnknownFields"] == true {
        let detail = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema \
                      instead";
        errors.invalid(&Path::Root("spec.preserveUnknownFields"), &true.into(), detail);
    }
    for (index, stored) in list(&object["status"]["storedVersions"]).iter().enumerate() {
        if definition.version(stored.as_str().unwrap_or_default()).is_none() {
            let name = stored.as_str().unwrap_or_default();
            let detail = format!(
                "missing from spec.versions; {name} was previously a storage version, and must remain in \
                 spec.versions until a storage migration ensures no data remains persisted in {name} and removes \
                 {name} from status.storedVersions"
            );
            errors.invalid(&Path::Item(&Path::Root("status.storedVersions"), index), stored, &detail);
        }
    }
    if let Some(old) = old.filter(|old| is_established(old)) {
        for path in ["spec.scope", "spec.names.kind"] {
            if Scale::value(object, path) != Scale::value(old, path) {
                errors.invalid(&Path::Root(path), Scale::value(object, path), "field is immutable");
            }
        }
    }
    errors.0
}

fn is_established(definition: &Value) -> bool {
    let conditions = list(&definition["status"]["conditions"]);
    conditions.iter().any(|condition| condition["type"] == "Established" && condition["status"] == "True")
}

fn check_identity(definition: &Definition, metadata: &Value, errors: &mut Errors) {
    let group = definition.group.as_str();
    let path = Path::Root("spec.group");
    if metadata["name"] != format!("{}.{group}", definition.names.plural) {
        errors.invalid(&Path::Root("metadata.name"), &metadata["name"], "must be spec.names.plural+\".\"+spec.group");
    }
    match names::subdomain(group) {
        _ if group.is_empty() => errors.required(&path, ""),
        Err(reason) => errors.invalid(&path, &group.into(), &reason),
        Ok(()) if !group.contains('.') => {
            errors.invalid(&path, &group.into(), "should be a domain with at least one dot")
        }
        Ok(()) => {}
    }
    let is_protected = ["k8s.io", "kubernetes.io"].iter().any(|own| format!(".{group}").ends_with(&format!(".{own}")));
    if is_protected && metadata["annotations"][APPROVAL].as_str().is_none_or(str::is_empty) {
        let detail = format!(
            "protected groups must have approval annotation \"{APPROVAL}\", see \
             https://github.com/kubernetes/enhancements/pull/1111"
        );
        errors.required(&Path::Key(&Path::Root("metadata.annotations"), APPROVAL), &detail);
    }
    match definition.scope.as_str() {
        "Cluster" | "Namespaced" => {}
        "" => errors.required(&Path::Root("spec.scope"), ""),
        other => errors.unsupported(&Path::Root("spec.scope"), &other.into(), &["Cluster", "Namespaced"]),
    }
}

fn check_label(path: &Path<'_>, name: &str, errors: &mut Errors) {
    if let Err(reason) = names::label_1035(name) {
        errors.invalid(path, &name.into(), &reason);
    }
}

fn check_names(names: &Names, errors: &mut Errors) {
    let root = Path::Root("spec.names");
    let all = [
        ("plural", &names.plural),
        ("singular", &names.singular),
        ("kind", &names.kind),
        ("listKind", &names.list_kind),
    ];
    for (field, name) in all {
        let path = Path::Member(&root, field);
        match (field, names::label_1035(&name.to_ascii_lowercase())) {
            _ if name.is_empty() => errors.required(&path, ""),
            ("plural" | "singular", _) => check_label(&path, name, errors),
            (_, Err(reason)) => {
                let detail = format!("may have mixed case, but should otherwise match: {reason}");
                errors.invalid(&path, &name.as_str().into(), &detail);
            }
            (_, Ok(())) => {}
        }
    }
    for (field, list) in [("shortNames", &names.short_names), ("categories", &names.categories)] {
        for (index, name) in list.iter().enumerate() {
            check_label(&Path::Item(&Path::Member(&root, field), index), name, errors);
        }
    }
    if !names.kind.is_empty() && names.kind == names.list_kind {
        let path = Path::Member(&root, "listKind");
        errors.invalid(&path, &names.kind.as_str().into(), "kind and listKind may not be the same");
    }
}

fn check_versions(definition: &Definition, versions: &Value, old: Option<&Value>, errors: &mut Errors) {
    let root = Path::Root("spec.versions");
    let versions = list(versions);
    let names: Vec<&str> = definition.versions.iter().map(|version| version.name.as_str()).collect();
    if names.iter().collect::<BTreeSet<_>>().len() < names.len() {
        errors.invalid(&root, &names.clone().into(), "must contain unique version names");
    }
    if definition.versions.iter().filter(|version| version.storage).count() != 1 {
        errors.invalid(&root, &names.into(), "must have exactly one version marked as storage version");
    }
    let old_versions = old.map(|old| list(&old["spec"]["versions"])).unwrap_or_default();
    // Kubernetes reports what all versions have in common once, under the path of an older format.
    let is_common = |field: &str| versions.iter().all(|version| version[field] == versions[0][field]);
    let same_schema = is_common("schema");
    let same_subresources = is_common("subresources");
    let mut checker = SchemaChecker::default();
    for (index, (version, json)) in definition.versions.iter().zip(versions).enumerate() {
        let path = Path::Item(&root, index);
        let schema = &json["schema"]["openAPIV3Schema"];
        check_label(&Path::Member(&path, "name"), &version.name, errors);
        if !schema.is_object() {
            errors.required(&Path::Member(&path, "schema.openAPIV3Schema"), "");
        } else if !(same_schema && index > 0 || old_versions.iter().any(|old| old["schema"] == json["schema"])) {
            let own = format!("{path}.schema.openAPIV3Schema");
            checker.check_root(schema, if same_schema { "spec.validation.openAPIV3Schema" } else { &own }, errors);
        }
        if let Some(scale) = version.scale().filter(|_| !same_subresources || index == 0) {
            let parent = if same_subresources { Path::Root("spec") } else { path };
            check_scale(scale, &Path::Member(&parent, "subresources.scale"), errors);
        }
        let parent = |field| if is_common(field) { Path::Root("spec") } else { path };
        check_columns(version, &parent("additionalPrinterColumns"), errors);
        check_selectable_fields(version, schema, &parent("selectableFields"), errors);
    }
    let mut seen = BTreeSet::new();
    errors.0.retain(|error| seen.insert(error.to_string()));
}

fn check_scale(scale: &Scale, root: &Path<'_>, errors: &mut Errors) {
    let fields = [
        ("specReplicasPath", &scale.spec_replicas_path, &[".spec."][..], "under .spec"),
        ("statusReplicasPath", &scale.status_replicas_path, &[".status."], "under .status"),
        ("labelSelectorPath", &scale.label_selector_path, &[".spec.", ".status."], "under either .spec or .status"),
    ];
    for (field, value, prefixes, place) in fields {
        let path = Path::Member(root, field);
        if value.is_empty() && prefixes.len() == 1 {
            errors.required(&path, "");
        } else if !value.is_empty() && !prefixes.iter().any(|prefix| value.starts_with(prefix)) {
            errors.invalid(&path, &value.as_str().into(), &format!("should be a json path {place}"));
        } else if value.matches('.').count() > steersman_domain::dynamic::DynamicKind::MAX_DEPTH {
            errors.push(FieldErrorKind::TooLong, &path, None, "exceeds the maximum nesting depth of an object");
        }
    }
}

fn check_columns(version: &Version, parent: &Path<'_>, errors: &mut Errors) {
    const TYPES: [&str; 5] = ["boolean", "date", "integer", "number", "string"];
    let root = Path::Member(parent, "additionalPrinterColumns");
    for (index, column) in version.additional_printer_columns.iter().enumerate() {
        let path = Path::Item(&root, index);
        if column.name.is_empty() {
            errors.required(&Path::Member(&path, "name"), "");
        }
        if !TYPES.contains(&column.kind.as_str()) {
            let detail = format!("must be one of {}", TYPES.join(","));
            errors.invalid(&Path::Member(&path, "type"), &column.kind.as_str().into(), &detail);
        }
        if !column.json_path.starts_with('.') {
            let detail = "must be a simple json path starting with .";
            errors.invalid(&Path::Member(&path, "JSONPath"), &column.json_path.as_str().into(), detail);
        }
    }
}

fn check_selectable_fields(version: &Version, schema: &Value, parent: &Path<'_>, errors: &mut Errors) {
    let root = Path::Member(parent, "selectableFields");
    let count = version.selectable_fields.len();
    if count > MAX_SELECTABLE_FIELDS {
        let detail = format!("must have at most {MAX_SELECTABLE_FIELDS} items");
        errors.push(FieldErrorKind::TooMany, &root, Some(&count.into()), &detail);
    }
    for (index, field) in version.selectable_fields.iter().enumerate() {
        let member = |schema: &'_ Value, name: &str| schema["properties"].get(name).is_some();
        let names = field.json_path.split('.').skip(1);
        let target = names.fold(schema, |schema, name| match member(schema, name) {
            true => &schema["properties"][name],
            false => &schema["additionalProperties"],
        });
        let detail = match target["type"].as_str() {
            _ if field.json_path.starts_with(".metadata.") => "must not point to fields in metadata",
            Some("string" | "integer" | "boolean") if field.json_path.starts_with('.') => continue,
            Some(_) => {
                "must point to a field of type string, boolean or integer. Enum string fields and strings with formats \
                 are allowed."
            }
            None => "is an invalid path: does not refer to a valid field",
        };
        errors.invalid(&Path::Member(&Path::Item(&root, index), "jsonPath"), &field.json_path.as_str().into(), detail);
    }
}

fn check_conversion(definition: &Definition, errors: &mut Errors) {
    let strategy = definition.conversion.strategy.as_str();
    let webhook = &definition.conversion.webhook;
    let config = &webhook["clientConfig"];
    let path = Path::Root("spec.conversion.webhookClientConfig");
    match strategy {
        "None" if config.is_null() => return,
        "None" => return errors.forbidden(&path, "should not be set when strategy is not set to Webhook"),
        "Webhook" => {}
        other => {
            return errors.unsupported(&Path::Root("spec.conversion.strategy"), &other.into(), &["None", "Webhook"]);
        }
    }
    match (config["url"].as_str(), config["service"].is_object()) {
        _ if config.is_null() => errors.required(&path, "required when strategy is set to Webhook"),
        (Some(_), true) | (None, false) => errors.required(&path, "exactly one of url or service is required"),
        (Some(url), false) if !url.starts_with("https://") => {
            let detail = "'https' is the only allowed URL scheme; desired format: https://host[/path]";
            errors.invalid(&Path::Member(&path, "url"), &url.split(':').next().into(), detail);
        }
        _ => {}
    }
    let versions = &webhook["conversionReviewVersions"];
    let path = Path::Root("spec.conversion.conversionReviewVersions");
    if list(versions).is_empty() {
        errors.required(&path, "");
    } else if !list(versions).iter().any(|version| version == "v1" || version == "v1beta1") {
        errors.invalid(&path, versions, "must include at least one of v1, v1beta1");
    }
}
