//! Validation of webhook configurations, policies and bindings, with kube-apiserver's messages.

mod policies;
mod rules;
mod webhooks;

use super::policy::Policy;
use super::request::{items, text};
use super::webhook::Webhook;
use serde_json::Value;
use std::collections::BTreeSet;
use steersman_domain::validate::FieldErrorKind::{Duplicate, Invalid, NotSupported, Required, TooMany};
use steersman_domain::validate::{FieldError, FieldErrorKind};

/// Returns the errors of an object of the admission API, which has its defaults.
pub fn validate(object: &Value) -> Vec<FieldError> {
    let root = Field { value: object, path: String::new() };
    let mut errors = Vec::new();
    match text(&object["kind"]) {
        "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration" => {
            webhooks::check(&root, &mut errors);
            Webhook::list(object, &mut errors);
        }
        kind @ ("MutatingAdmissionPolicy" | "ValidatingAdmissionPolicy") => {
            policies::check_policy(&root.get("spec"), kind.starts_with("Mutating"), &mut errors);
            if !errors.iter().any(|error| error.kind == TooMany) {
                Policy::new(object, &mut errors);
            }
        }
        kind @ ("MutatingAdmissionPolicyBinding" | "ValidatingAdmissionPolicyBinding") => {
            policies::check_binding(&root.get("spec"), kind.starts_with("Mutating"), &mut errors);
        }
        _ => {}
    }
    errors
}

type Errors = Vec<FieldError>;

/// A value with its path.
struct Field<'a> {
    value: &'a Value,
    path: String,
}

impl<'a> Field<'a> {
    fn get(&self, name: &str) -> Field<'a> {
        let path = if self.path.is_empty() { name.to_owned() } else { format!("{}.{name}", self.path) };
        Field { value: &self.value[name], path }
    }

    fn items(&self) -> Vec<Field<'a>> {
        let listed = items(self.value).iter().enumerate();
        listed.map(|(index, value)| Field { value, path: format!("{}[{index}]", self.path) }).collect()
    }

    fn text(&self) -> &'a str {
        text(self.value)
    }

    fn is_set(&self) -> bool {
        !self.value.is_null()
    }

    fn error(&self, kind: FieldErrorKind, detail: impl Into<String>) -> FieldError {
        FieldError::new(kind, &self.path, detail)
    }

    fn invalid(&self, detail: impl Into<String>) -> FieldError {
        self.error(Invalid, detail).value(format_args!("{}", self.value))
    }

    /// Reports a value that is absent or empty. Returns whether it is present.
    fn require(&self, detail: &str, errors: &mut Errors) -> bool {
        let is_empty = !self.is_set() || self.value == "" || self.value.as_array().is_some_and(Vec::is_empty);
        errors.extend(is_empty.then(|| self.error(Required, detail)));
        !is_empty
    }

    /// Checks a required name.
    fn name(&self, format: fn(&str) -> Result<(), String>, errors: &mut Errors) {
        if self.require("", errors) {
            errors.extend(format(self.text()).err().map(|detail| self.invalid(detail)));
        }
    }

    /// Checks an optional value of an enumeration.
    fn one_of(&self, supported: &[&str], errors: &mut Errors) {
        if self.is_set() && !supported.contains(&self.text()) {
            let quoted: Vec<String> = supported.iter().map(|value| format!("{value:?}")).collect();
            errors
                .push(self.error(NotSupported, format!("supported values: {}", quoted.join(", "))).value(self.text()));
        }
    }

    /// Checks the length of a list.
    fn at_most(&self, max: usize, errors: &mut Errors) {
        let count = items(self.value).len();
        errors
            .extend((count > max).then(|| self.error(TooMany, format!("must have at most {max} items")).value(count)));
    }

    /// Checks that the items of a list differ in a field, or as a whole if `key` is empty.
    fn unique(&self, key: &str, errors: &mut Errors) {
        let mut seen = BTreeSet::new();
        for item in self.items().into_iter().map(|item| if key.is_empty() { item } else { item.get(key) }) {
            if !item.text().is_empty() && !seen.insert(item.text()) {
                errors.push(item.error(Duplicate, "").value(item.text()));
            }
        }
    }
}
