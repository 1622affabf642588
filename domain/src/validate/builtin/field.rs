//! A cursor into an object's JSON, which knows its path and can report errors there.

use crate::names::{self, CheckResult};
use crate::object::from_value;
use crate::validate::path::{Errors, Path};
use crate::validate::{FieldError, FieldErrorKind, meta};
use serde_json::Value;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Display;

/// The maximum number of errors per object, which keeps the response small.
const MAX_ERRORS: usize = 100;

/// Receives errors. The trait exists so that `Field` does not need a second lifetime for the borrowed error list.
pub(super) trait Sink {
    fn with(&self, report: &mut dyn FnMut(&mut Errors));
    fn is_since(&self, minor: u16) -> bool;
}

impl Sink for RefCell<&mut Errors> {
    fn with(&self, report: &mut dyn FnMut(&mut Errors)) {
        let mut errors = self.borrow_mut();
        if errors.strict.len() < MAX_ERRORS {
            report(&mut errors);
        }
    }

    fn is_since(&self, minor: u16) -> bool {
        self.borrow().is_since(minor)
    }
}

/// A field, which may be absent.
#[derive(Clone)]
pub(super) struct Field<'a> {
    pub(super) value: &'a Value,
    path: String,
    errors: &'a dyn Sink,
}

impl<'a> Field<'a> {
    pub(super) fn root(value: &'a Value, errors: &'a dyn Sink) -> Self {
        Field { value, path: String::new(), errors }
    }

    /// Returns a nested field by its dotted path, such as `spec.rules`.
    pub(super) fn get(&self, names: &str) -> Self {
        let dot = if self.path.is_empty() { "" } else { "." };
        let value = names.split('.').fold(self.value, |value, name| &value[name]);
        Field { value, path: format!("{}{dot}{names}", self.path), errors: self.errors }
    }

    /// Like `get`, but returns `None` if the field is not set.
    pub(super) fn optional(&self, names: &str) -> Option<Self> {
        Some(self.get(names)).filter(Field::is_set)
    }

    /// Returns this field with the path of `other`. Use this where Kubernetes reports an error at a different path.
    pub(super) fn reported_at(&self, other: &Self) -> Self {
        Field { value: self.value, ..other.clone() }
    }

    pub(super) fn list(&self) -> &'a [Value] {
        self.value.as_array().map_or(&[], Vec::as_slice)
    }

    pub(super) fn items(&self) -> impl Iterator<Item = Field<'a>> + use<'a> {
        let Field { path, errors, .. } = self.clone();
        self.list().iter().enumerate().map(move |(at, value)| Field { value, path: format!("{path}[{at}]"), errors })
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (&'a str, Field<'a>)> + use<'a> {
        let Field { path, errors, value } = self.clone();
        let entries = value.as_object().into_iter().flatten();
        entries.map(move |(key, value)| (key.as_str(), Field { value, path: format!("{path}[{key}]"), errors }))
    }

    pub(super) fn text(&self) -> &'a str {
        self.value.as_str().unwrap_or_default()
    }

    pub(super) fn number(&self) -> i64 {
        self.value.as_i64().unwrap_or(0)
    }

    /// Returns whether the field is present, and is neither an empty string nor an empty list.
    pub(super) fn is_set(&self) -> bool {
        !self.value.is_null() && self.value != "" && !self.value.as_array().is_some_and(Vec::is_empty)
    }

    /// Returns whether the rules for Kubernetes 1.`minor` or later apply.
    pub(super) fn is_since(&self, minor: u16) -> bool {
        self.errors.is_since(minor)
    }

    /// Applies rules that are shared with typed objects.
    pub(super) fn report(&self, mut rules: impl FnMut(&Path<'_>, &mut Errors)) {
        self.errors.with(&mut |errors| rules(&Path::root().field(&self.path), errors));
    }

    pub(super) fn error(&self, kind: FieldErrorKind, value: Option<&dyn Display>, detail: &str) {
        self.errors.with(&mut |errors| {
            let value = value.map(ToString::to_string);
            errors.strict.push(FieldError { value, ..FieldError::new(kind, &self.path, detail) });
        });
    }

    pub(super) fn missing(&self, detail: &str) {
        self.error(FieldErrorKind::Required, None, detail);
    }

    /// Reports an error if the field is not set. Returns whether it is set.
    pub(super) fn require(&self, detail: &str) -> bool {
        if !self.is_set() {
            self.missing(detail);
        }
        self.is_set()
    }

    /// Reports an error if the field is set.
    pub(super) fn forbid(&self, detail: &str) {
        if self.is_set() {
            self.error(FieldErrorKind::Forbidden, None, detail);
        }
    }

    pub(super) fn invalid(&self, detail: &str) {
        self.invalid_as(self.value, detail);
    }

    pub(super) fn invalid_as(&self, value: impl Display, detail: &str) {
        self.error(FieldErrorKind::Invalid, Some(&value), detail);
    }

    /// Reports an error if the number fails `is_valid`. An absent number counts as zero.
    pub(super) fn check_number(&self, is_valid: impl Fn(i64) -> bool, detail: &str) {
        if !is_valid(self.number()) {
            self.invalid_as(self.number(), detail);
        }
    }

    pub(super) fn not_negative(&self) {
        self.check_number(|number| number >= 0, "must be greater than or equal to 0");
    }

    pub(super) fn port(&self) {
        self.check_number(|port| (1..=65535).contains(&port), "must be between 1 and 65535, inclusive");
    }

    pub(super) fn one_of(&self, supported: &[&str]) {
        if !supported.contains(&self.text()) {
            self.report(|path, errors| errors.unsupported(path, self.text(), supported));
        }
    }

    /// Checks the field against a naming rule, unless the field is absent.
    pub(super) fn name(&self, rule: impl Fn(&str) -> CheckResult) {
        if let Some(Err(reason)) = self.value.as_str().map(rule) {
            self.invalid(&reason);
        }
    }

    pub(super) fn required_name(&self, rule: impl Fn(&str) -> CheckResult) {
        if self.require("") {
            self.name(rule);
        }
    }

    pub(super) fn max_items(&self, max: usize) {
        let count = self.value.as_object().map_or(self.list().len(), serde_json::Map::len);
        if count > max {
            self.error(FieldErrorKind::TooMany, Some(&count), &format!("must have at most {max} items"));
        }
    }

    pub(super) fn max_bytes(&self, max: usize) {
        if self.text().len() > max {
            self.report(|path, errors| errors.too_long(path, max));
        }
    }

    /// Reports an error if an update changes the field. `old` is the whole previous object, or null on creation.
    pub(super) fn immutable(&self, old: &Value) {
        if self.differs(old) {
            self.invalid("field is immutable");
        }
    }

    /// Returns whether an update changes the field. `old` is the whole previous object, or null on creation. The
    /// field's path must not contain a list index.
    pub(super) fn differs(&self, old: &Value) -> bool {
        old.is_object() && self.path.split('.').fold(old, |value, name| &value[name]) != self.value
    }

    /// Formats the given string fields the way Kubernetes prints its internal types in error messages.
    pub(super) fn internal_form(&self, names: &[&str]) -> String {
        let member = |name: &&str| {
            let value = self.entries().find(|(key, _)| key.eq_ignore_ascii_case(name));
            format!("{name:?}:{:?}", value.map_or("", |(_, value)| value.text()))
        };
        format!("{{{}}}", names.iter().map(member).collect::<Vec<_>>().join(","))
    }

    pub(super) fn labels(&self) {
        let labels = from_value(self.value).unwrap_or_default();
        self.report(|path, errors| meta::labels(&labels, path, errors));
    }

    pub(super) fn selector(&self) {
        let selector = from_value(self.value).unwrap_or_default();
        self.report(|path, errors| meta::selector(&selector, path, errors));
    }

    /// Validates the name of a CSI or device driver.
    pub(super) fn driver_name(&self) {
        self.max_bytes(63);
        self.required_name(|name| names::subdomain(&name.to_lowercase()));
    }
}

/// Reports every field that repeats an earlier field's value.
pub(super) fn unique<'a>(fields: impl Iterator<Item = Field<'a>>) {
    let mut seen = BTreeSet::new();
    for field in fields.filter(|field| !seen.insert(field.text())) {
        field.report(|path, errors| errors.duplicate(path, field.text()));
    }
}
