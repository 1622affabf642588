//! Field validation: unknown fields, values of the wrong type, duplicate keys, and fields that are
//! stored but have no effect. Rules for values (names, ranges, required combinations) belong to the
//! domain types.

mod duplicate;
mod strict;
mod value;

use crate::schema::{Base, Field, Gvk, Shape, TypeId, schema};
pub use duplicate::{DuplicateError, duplicate_fields, unite_problems};
use serde_json::{Map, Value};
use std::fmt;
use steersman_domain::validate::{FieldError, FieldErrorKind};
pub use strict::{Written, empty_field_errors, strict_errors, strict_errors_in, token_without_account};
pub(crate) use value::strip_line_breaks;

/// A problem with one field of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldProblem {
    /// Path, such as `spec.template.spec.containers[0].imag`.
    pub path: String,
    /// Type of the problem.
    pub kind: ProblemKind,
    /// Message for users, in Kubernetes' wording where it exists: `unknown field "spec.imag"`.
    pub message: String,
}

/// The kinds of [`FieldProblem`]. `Strict` validation rejects both. `Warn` and `Ignore` accept
/// unknown fields. A wrong type is always rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProblemKind {
    /// The kind does not have this field.
    Unknown,
    /// The value does not have the type of the field.
    WrongType,
}

impl fmt::Display for FieldProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Maximum problems to collect, so that an invalid body cannot cause an even larger response.
pub(crate) const MAX_PROBLEMS: usize = 100;

/// Returns unknown fields and values of the wrong type. For kinds outside the field table only
/// `metadata` is checked, since their content is arbitrary.
#[must_use]
pub fn check_fields(gvk: Gvk<'_>, object: &Value) -> Vec<FieldProblem> {
    let mut problems = Vec::new();
    match schema().of_kind(gvk) {
        Some(id) => check_object(id, object, &mut Path::default(), &mut problems),
        None => {
            let meta = schema().named("meta.v1.ObjectMeta");
            if let (Some(id), Some(metadata)) = (meta, object.get("metadata")) {
                let mut path = Path::default();
                path.with_field("metadata", |path| check_object(id, metadata, path, &mut problems));
            }
        }
    }
    problems
}

/// Returns the paths of missing fields that Kubernetes requires, outside `status`, such as
/// `spec.template.spec.containers[0].name`.
#[must_use]
pub fn missing_fields(gvk: Gvk<'_>, object: &Value) -> Vec<String> {
    let mut missing = Vec::new();
    if let Some(id) = schema().of_kind(gvk) {
        visit(id, object, VisitScope::Active, &mut Path::default(), &mut |id, map, path| {
            for field in schema().get(id).fields.iter().filter(|f| f.required) {
                let absent = map.get(field.name).is_none_or(|v| v.is_null() || v == "");
                if absent && missing.len() < MAX_PROBLEMS {
                    path.with_field(field.name, |path| missing.push(path.to_string()));
                }
            }
        });
    }
    missing
}

/// Enum fields whose values the domain does not validate, or cannot decode if they are unknown. The domain validates
/// the values of all other active fields.
const ENUM_FIELDS: [&str; 5] = ["imagePullPolicy", "mountPropagation", "protocol", "pullPolicy", "restartPolicy"];

/// Returns strings that are not among the allowed values of their field, such as `protocol: tcp`,
/// outside `status`.
#[must_use]
pub fn unsupported_values(gvk: Gvk<'_>, object: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let Some(id) = schema().of_kind(gvk) else { return errors };
    visit(id, object, VisitScope::All, &mut Path::default(), &mut |id, map, path| {
        let is_typed = schema().get(id).name != "core.v1.SeccompProfile";
        let domain_checks = |field: &&Field| is_typed && field.acted && !ENUM_FIELDS.contains(&field.name);
        for field in schema().get(id).fields.iter().filter(|field| !field.values.is_empty() && !domain_checks(field)) {
            let value = map.get(field.name).and_then(Value::as_str).unwrap_or_default();
            if !value.is_empty() && !field.values.iter().any(|v| v == value) && errors.len() < MAX_PROBLEMS {
                let supported: Vec<String> = field.values.iter().map(|value| format!("{value:?}")).collect();
                let detail = format!("supported values: {}", supported.join(", "));
                let path = path.with_field(field.name, |path| path.to_string());
                errors.push(FieldError::new(FieldErrorKind::NotSupported, path, detail).value(value));
            }
        }
    });
    errors
}

/// Returns fields that a client set to a non-default value but that have no effect in Steersman,
/// for `Warning` headers. Fields whose absence no user would notice are omitted, and so is
/// `status`, which clients do not write.
#[must_use]
pub fn carried_fields(gvk: Gvk<'_>, object: &Value) -> Vec<String> {
    let mut carried = Vec::new();
    if let Some(id) = schema().of_kind(gvk) {
        visit(id, object, VisitScope::Active, &mut Path::default(), &mut |id, map, path| {
            for (name, value) in map {
                let Some(field) = schema().get(id).field(name) else { continue };
                if !field.acted && !field.quiet && !is_default(field, value) && carried.len() < MAX_PROBLEMS {
                    path.with_field(name, |path| carried.push(path.to_string()));
                }
            }
        });
    }
    carried
}

/// Returns whether a value is equivalent to the absence of its field.
fn is_default(field: &Field, value: &Value) -> bool {
    if field.default.as_ref() == Some(value) || field.neutral.as_ref() == Some(value) {
        return true;
    }
    match value {
        Value::Null => true,
        Value::Bool(false) => !field.pointer,
        Value::Number(number) => !field.pointer && number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(map) => map.is_empty(),
        Value::Bool(true) => false,
    }
}

/// Callback with the type, the fields and the path of an object.
type VisitObject<'a> = dyn FnMut(TypeId, &Map<String, Value>, &mut Path) + 'a;

/// Objects that a traversal enters.
#[derive(Clone, Copy, PartialEq, Eq)]
enum VisitScope {
    /// Only objects that have an effect in Steersman.
    Active,
    /// Also objects that are only stored.
    All,
}

/// Calls `each` for every object that the table describes, outer objects first.
fn visit(id: TypeId, value: &Value, scope: VisitScope, path: &mut Path, each: &mut VisitObject<'_>) {
    let Value::Object(map) = value else { return };
    each(id, map, path);
    for (name, value) in map {
        if name == "status" && (path.is_root() || scope == VisitScope::Active) {
            continue;
        }
        let Some(field) = schema().get(id).field(name) else { continue };
        let Base::Object(inner) = field.base else { continue };
        if !field.acted && scope == VisitScope::Active {
            continue;
        }
        path.with_field(name, |path| match (field.shape, value) {
            (Shape::One, value) => visit(inner, value, scope, path, each),
            (Shape::List(_), Value::Array(list)) => {
                for (index, value) in list.iter().enumerate() {
                    path.with_index(index, |path| visit(inner, value, scope, path, each));
                }
            }
            (Shape::Map, Value::Object(map)) => {
                for (key, value) in map {
                    path.with_field(key, |path| visit(inner, value, scope, path, each));
                }
            }
            _ => {}
        });
    }
}

fn check_object(id: TypeId, value: &Value, path: &mut Path, problems: &mut Vec<FieldProblem>) {
    let map = match value {
        Value::Null => return,
        Value::Object(map) => map,
        other => return push_wrong_type(path, "an object", other, problems),
    };
    let ty = schema().get(id);
    for (name, value) in map {
        match ty.field(name) {
            Some(field) => path.with_field(name, |path| check_field(field, value, path, problems)),
            None => path.with_field(name, |path| {
                let near = nearest(name, ty.fields.iter().map(|f| f.name));
                let hint = near.map(|n| format!(", did you mean {n:?}?")).unwrap_or_default();
                push(problems, path, ProblemKind::Unknown, format!("unknown field \"{path}\"{hint}"));
            }),
        }
    }
}

fn check_field(field: &Field, value: &Value, path: &mut Path, problems: &mut Vec<FieldProblem>) {
    match (field.shape, value) {
        (_, Value::Null) => {}
        (Shape::One, value) => check_one(field.base, value, path, problems),
        (Shape::List(_), Value::Array(list)) => {
            for (index, value) in list.iter().enumerate() {
                path.with_index(index, |path| check_one(field.base, value, path, problems));
            }
        }
        (Shape::List(_), other) => push_wrong_type(path, "a list", other, problems),
        (Shape::Map, Value::Object(map)) => {
            for (key, value) in map {
                path.with_field(key, |path| check_one(field.base, value, path, problems));
            }
        }
        (Shape::Map, other) => push_wrong_type(path, "a map", other, problems),
    }
}

fn check_one(base: Base, value: &Value, path: &mut Path, problems: &mut Vec<FieldProblem>) {
    match base {
        Base::Object(id) => check_object(id, value, path, problems),
        _ if value.is_null() => {}
        base => {
            if let Some(expected) = value::expected(base, value) {
                push_wrong_type(path, expected, value, problems);
            }
        }
    }
}

fn push_wrong_type(path: &Path, expected: &str, found: &Value, problems: &mut Vec<FieldProblem>) {
    let subject = if path.is_root() { "the body".to_owned() } else { path.to_string() };
    // The data of Secrets must not reach logs.
    let is_secret = expected == "base64" || subject.starts_with("stringData");
    let found = if is_secret { String::new() } else { format!(", found {}", value::describe(found)) };
    let message = format!("{subject}: expected {expected}{found}");
    push(problems, path, ProblemKind::WrongType, message);
}

fn push(problems: &mut Vec<FieldProblem>, path: &Path, kind: ProblemKind, message: String) {
    if problems.len() < MAX_PROBLEMS {
        problems.push(FieldProblem { path: path.to_string(), kind, message });
    }
}

/// Returns the known name that is closest to a misspelled one, with an edit distance of at most
/// two.
fn nearest<'a>(name: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    // Long names are rarely misspelled by two letters, and the limit bounds the work.
    if name.len() > 64 {
        return None;
    }
    let allowed = if name.len() < 4 { 1 } else { 2 };
    candidates.map(|k| (strsim::levenshtein(name, k), k)).filter(|(d, _)| *d <= allowed).min().map(|(_, k)| k)
}

/// Current path of a traversal, such as `spec.ports[0].name`.
#[derive(Debug, Default)]
pub(crate) struct Path(String);

impl Path {
    fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    /// Appends a field. Returns the value that [`Path::leave`] needs to remove it.
    pub(crate) fn enter(&mut self, name: &str) -> usize {
        let length = self.0.len();
        if length > 0 {
            self.0.push('.');
        }
        self.0.push_str(name);
        length
    }

    /// Returns to the path before [`Path::enter`].
    pub(crate) fn leave(&mut self, length: usize) {
        self.0.truncate(length);
    }

    /// Calls `inside` with a field appended to the path.
    pub(crate) fn with_field<T>(&mut self, name: &str, inside: impl FnOnce(&mut Self) -> T) -> T {
        let length = self.enter(name);
        let result = inside(self);
        self.leave(length);
        result
    }

    /// Calls `inside` with a list index appended to the path.
    pub(crate) fn with_index<T>(&mut self, index: usize, inside: impl FnOnce(&mut Self) -> T) -> T {
        let length = self.0.len();
        self.0.push_str(&format!("[{index}]"));
        let result = inside(self);
        self.0.truncate(length);
        result
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const DEPLOYMENT: Gvk<'static> = Gvk::new("apps", "v1", "Deployment");
    const POD: Gvk<'static> = Gvk::new("", "v1", "Pod");

    fn messages(gvk: Gvk<'_>, object: Value) -> Vec<String> {
        check_fields(gvk, &object).into_iter().map(|p| p.message).collect()
    }

    #[test]
    fn an_unknown_field_is_named_with_its_path() {
        let object = json!({"spec": {"template": {"spec": {"containers": [{"name": "a", "imag": "x"}]}}}});
        let problems = check_fields(DEPLOYMENT, &object);
        assert_eq!(problems.len(), 1);
        assert_eq!(problems[0].path, "spec.template.spec.containers[0].imag");
        assert_eq!(problems[0].kind, ProblemKind::Unknown);
        assert_eq!(
            problems[0].message,
            r#"unknown field "spec.template.spec.containers[0].imag", did you mean "image"?"#
        );
    }

    #[test]
    fn wrong_types_are_explained() {
        assert_eq!(
            messages(DEPLOYMENT, json!({"spec": {"replicas": "3", "template": []}})),
            [
                r#"spec.replicas: expected a 32-bit integer, found the text "3""#,
                "spec.template: expected an object, found a list",
            ]
        );
        assert_eq!(messages(POD, json!(7)), ["the body: expected an object, found the number 7"]);
        assert_eq!(
            messages(POD, json!({"spec": {"containers": {}}})),
            ["spec.containers: expected a list, found an object"]
        );
        assert_eq!(
            messages(POD, json!({"metadata": {"labels": {"a": 1}}})),
            ["metadata.labels.a: expected text, found the number 1"]
        );
    }

    #[test]
    fn every_correct_form_passes() {
        let object = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": "a", "creationTimestamp": null, "labels": null},
            "spec": {
                "containers": [{
                    "name": "c", "resources": {"limits": {"cpu": "100m", "memory": 1024}},
                    "readinessProbe": {"httpGet": {"port": "web"}}, "livenessProbe": {"tcpSocket": {"port": 80}},
                }],
                "volumes": [{"name": "v", "emptyDir": {}}],
            },
            "status": {"startTime": "2026-01-02T03:04:05Z"},
        });
        assert_eq!(check_fields(POD, &object), []);
    }

    #[test]
    fn a_kind_outside_the_table_accepts_any_body() {
        let gvk = Gvk::new("example.org", "v1", "Widget");
        let object = json!({"metadata": {"nam": "x"}, "spec": {"anything": 1}});
        assert_eq!(messages(gvk, object), [r#"unknown field "metadata.nam", did you mean "name"?"#]);
    }

    #[test]
    fn problems_are_bounded() {
        let object: Map<String, Value> = (0..5000).map(|n| (format!("field{n}"), json!(1))).collect();
        assert_eq!(check_fields(POD, &Value::Object(object)).len(), MAX_PROBLEMS);
    }

    #[test]
    fn only_non_default_carried_fields_are_reported() {
        let object = json!({
            "metadata": {"name": "a"},
            "spec": {
                "dnsPolicy": "ClusterFirst", "hostNetwork": false, "hostPID": true,
                "securityContext": {"seLinuxChangePolicy": "Recursive"},
                "containers": [{"name": "c", "tty": true, "stdin": false, "terminationMessagePolicy": "File"}],
                "volumes": [{"name": "v", "fc": {"lun": 1}}, {"name": "w", "emptyDir": {}}],
            },
            "status": {"phase": "Running"},
        });
        assert_eq!(carried_fields(POD, &object), ["spec.securityContext.seLinuxChangePolicy", "spec.volumes[0].fc"]);
    }

    #[test]
    fn quiet_fields_cause_no_warning() {
        let object = json!({
            "metadata": {"name": "a", "managedFields": [{"manager": "kubectl"}]},
            "spec": {
                "imagePullSecrets": [{"name": "s"}], "automountServiceAccountToken": false,
                "securityContext": {"seccompProfile": {"type": "RuntimeDefault"}},
                "containers": [{"name": "c", "imagePullPolicy": "Always", "securityContext": {"procMount": "Default"}}],
            },
        });
        assert!(carried_fields(POD, &object).is_empty());
    }

    #[test]
    fn unsupported_values_are_reported_with_the_supported_ones() {
        let port = json!({"containerPort": 80, "protocol": "tcp"});
        let object = json!({"spec": {
            "restartPolicy": "Never", "containers": [{"name": "c", "imagePullPolicy": "always", "ports": [port]}],
            "securityContext": {"seccompProfile": {"type": "None"}},
        }});
        let errors: Vec<String> = unsupported_values(POD, &object).iter().map(ToString::to_string).collect();
        assert_eq!(
            errors,
            [
                r#"spec.containers[0].imagePullPolicy: Unsupported value: "always": supported values: "Always", "IfNotPresent", "Never""#,
                r#"spec.containers[0].ports[0].protocol: Unsupported value: "tcp": supported values: "SCTP", "TCP", "UDP""#,
                r#"spec.securityContext.seccompProfile.type: Unsupported value: "None": supported values: "Localhost", "RuntimeDefault", "Unconfined""#,
            ]
        );
    }

    #[test]
    fn missing_required_fields_are_reported() {
        let object = json!({"spec": {"containers": [{"image": "x"}, {"name": "b", "ports": [{}]}]}});
        assert_eq!(
            missing_fields(POD, &object),
            ["spec.containers[0].name", "spec.containers[1].ports[0].containerPort"]
        );
    }

    #[test]
    fn similar_names_are_suggested() {
        assert_eq!(nearest("contaners", ["containers", "volumes"].into_iter()), Some("containers"));
        assert_eq!(nearest("zzz", ["containers", "volumes"].into_iter()), None);
    }
}
