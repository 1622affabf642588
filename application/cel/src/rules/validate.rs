//! Evaluation of the rules for an object.

use super::model::{Path, Rule, RuleTree};
use crate::budget::Fault;
use crate::eval::Evaluator;
use crate::shape::PLAIN;
use crate::value::Val;
use serde_json::Value;
use std::cell::OnceCell;
use std::collections::BTreeMap;
use steersman_domain::KubernetesVersion;
use steersman_domain::validate::{FieldError, FieldErrorKind};

/// Kubernetes' limit for the result of a `messageExpression`.
const MAX_MESSAGE_BYTES: usize = 5 * 1024;

/// Errors after which validation stops. More would only make the response large.
const MAX_ERRORS: usize = 1000;

pub(super) fn validate(
    root: &RuleTree,
    version: KubernetesVersion,
    new: &Value,
    old: Option<&Value>,
) -> Vec<FieldError> {
    let mut validator = Validator { version, evaluator: Evaluator::default(), errors: Vec::new(), has_stopped: false };
    validator.node(root, new, old, None, &Path::Root(""));
    validator.errors
}

/// The nearest value that has an old version. While it is unchanged, violations in it are tolerated.
struct Ratchet<'a> {
    new: &'a Value,
    old: &'a Value,
    is_unchanged: OnceCell<bool>,
}

struct Validator<'a> {
    version: KubernetesVersion,
    evaluator: Evaluator<'a>,
    errors: Vec<FieldError>,
    has_stopped: bool,
}

impl<'a> Validator<'a> {
    fn node(
        &mut self,
        tree: &'a RuleTree,
        new: &'a Value,
        old: Option<&'a Value>,
        outer: Option<&Ratchet<'a>>,
        path: &Path<'_>,
    ) {
        if new.is_null() || self.has_stopped {
            return;
        }
        let old = old.filter(|old| !old.is_null());
        let own = old.map(|old| Ratchet { new, old, is_unchanged: OnceCell::new() });
        let ratchet = own.as_ref().or(outer);
        for rule in &tree.rules {
            if !self.has_stopped && (!rule.is_transition || rule.old_is_optional || old.is_some()) {
                self.bind(tree, rule, new, old);
                self.rule(tree, rule, new, ratchet, path);
            }
        }
        for (name, child) in &tree.properties {
            self.node(child, &new[&**name], old.map(|old| &old[&**name]), ratchet, &Path::Field(path, name));
        }
        if let Some((child, values)) = tree.values.as_ref().zip(new.as_object()) {
            for (key, value) in values {
                self.node(child, value, old.map(|old| &old[key]), ratchet, &Path::Key(path, key));
            }
        }
        if let Some((child, items)) = tree.items.as_ref().zip(new.as_array()) {
            let keys = tree.keys.as_deref().unwrap_or_default();
            let key_of = |item: &Value| keys.iter().map(|key| item[key].to_string()).collect::<Vec<_>>();
            let old_items = old.and_then(Value::as_array).filter(|_| !keys.is_empty()).into_iter().flatten();
            let by_key: BTreeMap<_, _> = old_items.map(|item| (key_of(item), item)).collect();
            for (index, item) in items.iter().enumerate() {
                let old = if by_key.is_empty() { None } else { by_key.get(&key_of(item)).copied() };
                self.node(child, item, old, ratchet, &Path::Index(path, index));
            }
        }
    }

    fn bind(&mut self, tree: &'a RuleTree, rule: &Rule, new: &'a Value, old: Option<&'a Value>) {
        let shape = tree.shape.as_deref().unwrap_or(&PLAIN);
        let old = old.map(|old| Val::from_json(old, shape));
        let old = if rule.old_is_optional {
            old.transpose().and_then(Val::optional)
        } else {
            old.unwrap_or(Err(Fault::NoOverload))
        };
        self.evaluator.globals.clear();
        self.evaluator.globals.extend([Val::from_json(new, shape), old]);
    }

    fn rule(&mut self, tree: &RuleTree, rule: &'a Rule, value: &Value, ratchet: Option<&Ratchet<'_>>, path: &Path<'_>) {
        let is_tolerated = || ratchet.is_some_and(|pair| *pair.is_unchanged.get_or_init(|| pair.new == pair.old));
        let violation = match self.evaluator.run(&rule.condition) {
            Ok(Val::Bool(true)) => return,
            Ok(_) if !rule.is_transition && is_tolerated() => return,
            Ok(_) => self.message(rule),
            Err(fault) => Err(fault),
        };
        // A rule that cannot be evaluated shows the type in every version.
        let shows_type = violation.is_err() || self.version.minor() < 35;
        let (kind, below, detail) = match violation {
            Ok(_) if rule.reason == FieldErrorKind::Duplicate => (rule.reason, &*rule.field_path, String::new()),
            Ok(message) => (rule.reason, &*rule.field_path, message),
            Err(fault) => {
                self.has_stopped = fault.is_limit();
                (FieldErrorKind::Invalid, "", explain(&fault, &rule.label))
            }
        };
        let path = format!("{path}{below}");
        let mut error =
            FieldError::new(kind, if path.is_empty() { "<nil>" } else { path.trim_start_matches('.') }, detail);
        if matches!(kind, FieldErrorKind::Invalid | FieldErrorKind::Duplicate) {
            error.value = if shows_type { Some(format!("{:?}", tree.type_name)) } else { shown_value(value) };
        }
        self.errors.push(error);
        self.has_stopped |= self.errors.len() >= MAX_ERRORS;
    }

    /// Returns the message of a violated rule. An expression without a usable result is ignored.
    fn message(&mut self, rule: &'a Rule) -> Result<String, Fault> {
        match rule.message_expression.as_ref().map(|expression| self.evaluator.run(expression)) {
            Some(Err(fault)) if fault.is_limit() => Err(fault),
            Some(Ok(Val::Str(text))) if is_usable(text.trim()) => Ok(text.trim().to_owned()),
            _ if rule.has_message => Ok(rule.label.to_string()),
            _ => Ok(format!("failed rule: {}", rule.label)),
        }
    }
}

/// Returns a value as the error of a violated rule shows it. Objects and lists are left out.
fn shown_value(value: &Value) -> Option<String> {
    if value.is_object() || value.is_array() { None } else { Some(value.to_string()) }
}

fn is_usable(message: &str) -> bool {
    !message.is_empty() && message.len() <= MAX_MESSAGE_BYTES && !message.contains('\n')
}

fn explain(fault: &Fault, label: &str) -> String {
    match fault {
        Fault::NoOverload => format!(
            "'{fault}': call arguments did not match a supported operator, function or macro signature for rule: {label}"
        ),
        Fault::Failed(message) => format!("{message} evaluating rule: {label}"),
        Fault::ExpressionCost => {
            format!(
                "'{fault}': no further validation rules will be run due to call cost exceeds limit for rule: {label}"
            )
        }
        Fault::TotalCost => fault.to_string(),
    }
}
