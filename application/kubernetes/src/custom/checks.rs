//! Validation of values against a structural schema, with the messages of Kubernetes. An update may
//! keep an invalid value as long as it does not change it, so that schemas can become stricter.

use super::formats;
use super::structural::{Bound, Checks, ListType, Path, Structural, Type, list};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use steersman_cel::shared_pattern;
use steersman_domain::KubernetesVersion;
use steersman_domain::validate::{FieldError, FieldErrorKind};

/// Maximum errors to collect, so that a body cannot cause an even larger response.
const MAX_ERRORS: usize = 100;
const WRONG_TYPE: &str = " in body must be of type ";
/// The path of errors that Kubernetes attributes to no field.
pub(super) const NO_FIELD: &str = "<nil>";

/// Returns whether the cause of an error is `FieldValueTypeInvalid`.
#[must_use]
pub fn is_type_error(error: &FieldError) -> bool {
    error.kind == FieldErrorKind::Invalid && error.detail.contains(WRONG_TYPE)
}

/// The errors found so far, the number of values without any, and the version of Kubernetes while an object is
/// checked. The defaults in a definition have no version, so that a later rule never rejects a stored definition.
#[derive(Default)]
pub(super) struct Errors(pub(super) Vec<FieldError>, usize, Option<KubernetesVersion>);

impl Errors {
    /// Returns an empty list for the errors of an object.
    pub(super) fn of_object(version: KubernetesVersion) -> Self {
        Errors(Vec::new(), 0, Some(version))
    }

    fn checks_ranges(&self) -> bool {
        self.2.is_some_and(|version| version.minor() >= 36)
    }

    pub(super) fn push(&mut self, kind: FieldErrorKind, path: &Path<'_>, value: Option<&Value>, detail: &str) {
        if self.0.len() < MAX_ERRORS {
            let path = Some(path.to_string()).filter(|path| !path.is_empty()).unwrap_or_else(|| NO_FIELD.into());
            self.0.push(FieldError { kind, path, value: value.map(Value::to_string), detail: detail.into() });
        }
    }

    pub(super) fn invalid(&mut self, path: &Path<'_>, value: &Value, detail: &str) {
        self.push(FieldErrorKind::Invalid, path, Some(value), detail);
    }

    pub(super) fn required(&mut self, path: &Path<'_>, detail: &str) {
        self.push(FieldErrorKind::Required, path, None, detail);
    }

    pub(super) fn forbidden(&mut self, path: &Path<'_>, detail: &str) {
        self.push(FieldErrorKind::Forbidden, path, None, detail);
    }

    pub(super) fn unsupported(&mut self, path: &Path<'_>, value: &Value, supported: &[&str]) {
        let supported: Vec<String> = supported.iter().map(|value| format!("{value:?}")).collect();
        let detail = format!("supported values: {}", supported.join(", "));
        self.push(FieldErrorKind::NotSupported, path, Some(value), &detail);
    }

    fn should(&mut self, path: &Path<'_>, value: &Value, rule: std::fmt::Arguments<'_>) {
        self.invalid(path, value, &format!("{path} in body should {rule}"));
    }

    fn wrong_type(&mut self, path: &Path<'_>, expected: &str, found: &str) {
        self.invalid(path, &found.into(), &format!("{path}{WRONG_TYPE}{expected}: {found:?}"));
    }

    fn too_many(&mut self, path: &Path<'_>, count: usize, max: u64) {
        let detail = format!("must have at most {max} {}", if max == 1 { "item" } else { "items" });
        self.push(FieldErrorKind::TooMany, path, Some(&count.into()), &detail);
    }
}

fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_i64() => "integer",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

impl Type {
    /// Returns the names of the accepted types; none if all are accepted.
    fn names(self) -> &'static [&'static str] {
        match self {
            Type::Any => &[],
            Type::Object => &["object"],
            Type::Array => &["array"],
            Type::String => &["string"],
            Type::Integer => &["integer"],
            Type::Number => &["number"],
            Type::Boolean => &["boolean"],
            Type::IntOrString => &["integer", "string"],
        }
    }
}

impl Structural {
    /// Validates a value that replaces `old`.
    pub(super) fn check(&self, value: &Value, old: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
        if old == Some(value) || value.is_null() && self.nullable || errors.0.len() >= MAX_ERRORS {
            return;
        }
        let expected = self.ty.names();
        let found = type_name(value);
        if !(expected.is_empty() || expected.contains(&found) || self.ty == Type::Number && value.is_number()) {
            return errors.wrong_type(path, &expected.join(","), found);
        }
        let earlier = errors.0.len();
        if let Some(checks) = &self.checks {
            if errors.checks_ranges() && !formats::holds_number(self.ty, &checks.format, value) {
                let format = &checks.format;
                let detail = format!("Checked value must be of type {} with format {format} in {path}", expected[0]);
                errors.invalid(&Path::Root(NO_FIELD), &"".into(), &detail);
            }
            checks.check(value, path, errors);
        }
        errors.1 += usize::from(errors.0.len() == earlier);
        match value {
            Value::Object(members) => self.check_members(members, old, path, errors),
            Value::Array(items) => self.check_items(items, old, path, errors),
            _ => {}
        }
    }

    fn check_members(&self, members: &Map<String, Value>, old: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
        for (name, member) in members {
            if let Some(schema) = self.member(name) {
                schema.check(member, old.and_then(|old| old.get(name)), &Path::Member(path, name), errors);
            }
        }
        if self.is_resource && !matches!(path, Path::Root(_)) {
            for name in ["apiVersion", "kind"] {
                match members.get(name) {
                    None => errors.required(&Path::Member(path, name), ""),
                    Some(Value::String(text)) if !text.is_empty() => {}
                    Some(Value::String(_)) => {
                        errors.invalid(&Path::Member(path, name), &"".into(), "must not be empty")
                    }
                    Some(other) => errors.invalid(&Path::Member(path, name), other, "must be a string"),
                }
            }
        }
    }

    /// Returns what distinguishes an item of this list from the others.
    fn identity(&self, item: &Value) -> Option<Value> {
        match &self.list_type {
            ListType::Atomic => None,
            ListType::Set => Some(item.clone()),
            ListType::Map(keys) => {
                Some(keys.iter().filter_map(|key| Some((key.clone(), item.get(key)?.clone()))).collect())
            }
        }
    }

    fn check_items(&self, items: &[Value], old: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
        let old_items = old.filter(|_| matches!(self.list_type, ListType::Map(_))).map(list).unwrap_or_default();
        let by_key: BTreeMap<String, &Value> =
            old_items.iter().filter_map(|item| Some((self.identity(item)?.to_string(), item))).collect();
        let mut seen = BTreeSet::new();
        for (index, item) in items.iter().enumerate() {
            let path = Path::Item(path, index);
            let identity = self.identity(item);
            let key = identity.as_ref().map(Value::to_string);
            if let Some(schema) = &self.items {
                schema.check(item, key.as_ref().and_then(|key| by_key.get(key).copied()), &path, errors);
            }
            if key.is_some_and(|key| !seen.insert(key)) {
                errors.push(FieldErrorKind::Duplicate, &path, identity.as_ref(), "");
            }
        }
    }

    fn errors_of(&self, value: &Value, path: &Path<'_>) -> Errors {
        let mut errors = Errors::default();
        self.check(value, None, path, &mut errors);
        errors
    }
}

impl Checks {
    fn check(&self, value: &Value, path: &Path<'_>, errors: &mut Errors) {
        self.check_alternatives(value, path, errors);
        match value {
            Value::String(text) => self.check_string(text, value, path, errors),
            Value::Number(number) => self.check_number(number.as_f64().unwrap_or_default(), value, path, errors),
            Value::Array(items) => check_count(self.items, items.len(), "items", path, errors),
            Value::Object(members) => {
                check_count(self.members, members.len(), "properties", path, errors);
                for name in self.required.iter().filter(|name| !members.contains_key(*name)) {
                    errors.required(&Path::Member(path, name), "");
                }
            }
            Value::Null | Value::Bool(_) => {}
        }
        let is_same = |allowed: &Value| allowed == value || allowed.is_number() && allowed.as_f64() == value.as_f64();
        if !self.allowed.is_empty() && !self.allowed.iter().any(is_same) {
            let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let supported: Vec<String> = self.allowed.iter().map(text).collect();
            errors.unsupported(path, value, &supported.iter().map(String::as_str).collect::<Vec<_>>());
        }
    }

    fn check_string(&self, text: &str, value: &Value, path: &Path<'_>, errors: &mut Errors) {
        let length = || text.chars().count() as u64;
        match (self.length, &self.pattern) {
            ([_, Some(max)], _) if length() > max => {
                let detail = format!("may not be more than {max} {}", if max == 1 { "byte" } else { "bytes" });
                errors.push(FieldErrorKind::TooLong, path, None, &detail);
            }
            ([Some(min), _], _) if length() < min => {
                errors.should(path, value, format_args!("be at least {min} chars long"));
            }
            (_, Some(pattern)) if !shared_pattern(pattern).is_ok_and(|regex| regex.is_match(text)) => {
                errors.should(path, value, format_args!("match '{pattern}'"));
            }
            _ => {}
        }
        if !formats::matches(&self.format, text) {
            errors.wrong_type(path, &self.format, text);
        }
    }

    fn check_number(&self, number: f64, value: &Value, path: &Path<'_>, errors: &mut Errors) {
        if let Some(factor) = self.multiple_of {
            let quotient = number / factor;
            if (quotient - quotient.round()).abs() > 1e-9 * quotient.abs().min(1e3) {
                errors.should(path, value, format_args!("be a multiple of {factor}"));
            }
        }
        for (bound, sign, relation) in [(self.minimum, 1.0, "greater"), (self.maximum, -1.0, "less")] {
            let Some(Bound { value: limit, is_exclusive }) = bound else { continue };
            if sign * number < sign * limit || is_exclusive && number == limit {
                let or_equal = if is_exclusive { "" } else { " or equal to" };
                errors.should(path, value, format_args!("be {relation} than{or_equal} {limit}"));
            }
        }
    }

    fn check_alternatives(&self, value: &Value, path: &Path<'_>, errors: &mut Errors) {
        let results = |schemas: &[Structural]| -> Vec<Errors> {
            schemas.iter().map(|schema| schema.errors_of(value, path)).collect()
        };
        let valid = |results: &[Errors]| results.iter().filter(|errors| errors.0.is_empty()).count();
        let mut report = |rule: &str, causes: Vec<FieldError>| {
            errors.invalid(&Path::Root(NO_FIELD), &"".into(), &format!("{:?} must {rule}", path.to_string()));
            errors.0.extend(causes);
        };
        // The alternative that has passed the most checks, or the first of equals.
        let nearest =
            |results: Vec<Errors>| results.into_iter().rev().max_by_key(|errors| errors.1).unwrap_or_default().0;
        let any = results(&self.any_of);
        let one = results(&self.one_of);
        let all = results(&self.all_of);
        if !any.is_empty() && valid(&any) == 0 {
            report("validate at least one schema (anyOf)", nearest(any));
        }
        match valid(&one) {
            0 if !one.is_empty() => report("validate one and only one schema (oneOf). Found none valid", nearest(one)),
            0 | 1 => {}
            n => report(&format!("validate one and only one schema (oneOf). Found {n} valid alternatives"), Vec::new()),
        }
        if valid(&all) < all.len() {
            let none = if valid(&all) == 0 { ". None validated" } else { "" };
            report(
                &format!("validate all the schemas (allOf){none}"),
                all.into_iter().flat_map(|errors| errors.0).collect(),
            );
        }
        if self.not.as_ref().is_some_and(|not| not.errors_of(value, path).0.is_empty()) {
            report("not validate the schema (not)", Vec::new());
        }
    }
}

fn check_count(range: [Option<u64>; 2], count: usize, unit: &str, path: &Path<'_>, errors: &mut Errors) {
    match range {
        [Some(min), _] if (count as u64) < min => {
            errors.should(path, &count.into(), format_args!("have at least {min} {unit}"));
        }
        [_, Some(max)] if count as u64 > max => errors.too_many(path, count, max),
        _ => {}
    }
}
