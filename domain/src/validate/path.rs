//! Field paths and the error list. A path is only formatted when there is an error.

use super::{FieldError, FieldErrorKind};
use crate::KubernetesVersion;
use crate::names::CheckResult;
use std::fmt::{self, Debug, Write as _};

/// A field path as a linked list on the stack.
#[derive(Clone, Copy)]
pub(super) struct Path<'a> {
    parent: Option<&'a Path<'a>>,
    part: Part<'a>,
}

#[derive(Clone, Copy)]
enum Part<'a> {
    Root,
    Field(&'a str),
    Index(usize),
    Key(&'a str),
}

impl<'a> Path<'a> {
    pub(super) fn root() -> Self {
        Path { parent: None, part: Part::Root }
    }

    pub(super) fn field(&'a self, name: &'a str) -> Path<'a> {
        Path { parent: Some(self), part: Part::Field(name) }
    }

    pub(super) fn index(&'a self, at: usize) -> Path<'a> {
        Path { parent: Some(self), part: Part::Index(at) }
    }

    pub(super) fn key(&'a self, key: &'a str) -> Path<'a> {
        Path { parent: Some(self), part: Part::Key(key) }
    }
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(parent) = self.parent {
            parent.fmt(f)?;
            if let (Part::Field(_), false) = (self.part, matches!(parent.part, Part::Root)) {
                f.write_char('.')?;
            }
        }
        match self.part {
            Part::Root => Ok(()),
            Part::Field(name) => f.write_str(name),
            Part::Index(at) => write!(f, "[{at}]"),
            Part::Key(key) => write!(f, "[{key}]"),
        }
    }
}

/// The maximum number of errors reported for one object. Without a limit, a large object's errors could take far more
/// memory than the object itself.
pub(super) const MAX_ERRORS: usize = 100;

/// Validation errors found so far.
#[derive(Default)]
pub(super) struct Errors {
    /// Errors that apply to all objects.
    pub(super) strict: Vec<FieldError>,
    /// Errors that only apply to new values; see [`Errors::ratcheting`].
    pub(super) ratcheting: Vec<FieldError>,
    is_ratcheting: bool,
    version: KubernetesVersion,
}

impl Errors {
    /// Returns an empty error list that applies the rules for a Kubernetes version.
    pub(super) fn of(version: KubernetesVersion) -> Self {
        Errors { version, ..Errors::default() }
    }

    /// Returns whether the rules for Kubernetes 1.`minor` or later apply.
    pub(super) fn is_since(&self, minor: u16) -> bool {
        self.version.minor() >= minor
    }

    /// Applies rules that existing objects and templates may violate, because they were accepted
    /// before the rules existed.
    pub(super) fn ratcheting(&mut self, rules: impl FnOnce(&mut Errors)) {
        self.is_ratcheting = true;
        rules(self);
        self.is_ratcheting = false;
    }

    fn add(&mut self, error: FieldError) {
        let (list, limit) = match self.is_ratcheting {
            // An update compares these errors with the stored object's errors, so the limit must be high enough to keep
            // them all.
            true => (&mut self.ratcheting, 100 * MAX_ERRORS),
            false => (&mut self.strict, MAX_ERRORS),
        };
        list.extend((list.len() < limit).then_some(error));
    }

    pub(super) fn push(&mut self, kind: FieldErrorKind, path: &Path<'_>, detail: impl Into<String>) {
        self.add(FieldError::new(kind, path.to_string(), detail));
    }

    pub(super) fn required(&mut self, path: &Path<'_>, detail: &str) {
        self.push(FieldErrorKind::Required, path, detail);
    }

    pub(super) fn forbidden(&mut self, path: &Path<'_>, detail: impl Into<String>) {
        self.push(FieldErrorKind::Forbidden, path, detail);
    }

    pub(super) fn invalid(&mut self, path: &Path<'_>, value: impl Debug, detail: impl Into<String>) {
        self.add(FieldError::new(FieldErrorKind::Invalid, path.to_string(), detail).value(value));
    }

    pub(super) fn duplicate(&mut self, path: &Path<'_>, value: impl Debug) {
        self.add(FieldError::new(FieldErrorKind::Duplicate, path.to_string(), "").value(value));
    }

    pub(super) fn not_found(&mut self, path: &Path<'_>, value: impl Debug) {
        self.add(FieldError::new(FieldErrorKind::NotFound, path.to_string(), "").value(value));
    }

    pub(super) fn too_long(&mut self, path: &Path<'_>, max_bytes: usize) {
        self.push(FieldErrorKind::TooLong, path, format!("may not be more than {max_bytes} bytes"));
    }

    /// Reports a list with too many items.
    pub(super) fn max_items(&mut self, path: &Path<'_>, count: usize, max: usize) {
        if count > max {
            let detail = format!("must have at most {max} items");
            self.add(FieldError::new(FieldErrorKind::TooMany, path.to_string(), detail).value(count));
        }
    }

    pub(super) fn unsupported(&mut self, path: &Path<'_>, value: impl Debug, supported: &[&str]) {
        let list: Vec<String> = supported.iter().map(|s| format!("{s:?}")).collect();
        let detail = format!("supported values: {}", list.join(", "));
        self.add(FieldError::new(FieldErrorKind::NotSupported, path.to_string(), detail).value(value));
    }

    /// Reports a value that violates a naming rule.
    pub(super) fn check_name(&mut self, path: &Path<'_>, value: &str, checked: CheckResult) {
        if let Err(reason) = checked {
            self.invalid(path, value, reason);
        }
    }

    /// Reports a negative number.
    pub(super) fn not_negative(&mut self, path: &Path<'_>, value: i64) {
        if value < 0 {
            self.invalid(path, value, "must be greater than or equal to 0");
        }
    }

    /// Reports an invalid port number.
    pub(super) fn port(&mut self, path: &Path<'_>, value: i32) {
        if !(1..=65535).contains(&value) {
            self.invalid(path, value, "must be between 1 and 65535, inclusive");
        }
    }

    /// Reports a value that is not one of the supported ones. An empty value is reported as missing.
    pub(super) fn one_of(&mut self, path: &Path<'_>, value: &str, supported: &[&str]) {
        if value.is_empty() {
            self.required(path, "");
        } else if !supported.contains(&value) {
            self.unsupported(path, value, supported);
        }
    }

    /// Reports a change of an immutable field.
    pub(super) fn immutable(&mut self, path: &Path<'_>, value: impl Debug, same: bool) {
        if !same {
            self.invalid(path, value, "field is immutable");
        }
    }
}
