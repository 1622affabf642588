//! Compilation of the rules in a schema.

use super::model::{Path, Rule, RuleTree};
use crate::check::{Checked, Scope, check};
use crate::parse::Parsed;
use crate::shape::{Order, Shape};
use crate::types::Type;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::validate::FieldErrorKind::{Duplicate, Forbidden, Invalid, NotSupported, Required};
use steersman_domain::validate::{FieldError, FieldErrorKind};

const RULES: &str = "x-kubernetes-validations";

/// The position of `oldSelf` among the globals.
const OLD_SELF: usize = 1;

fn rules_of(schema: &Value) -> &[Value] {
    schema[RULES].as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn has_rules(schema: &Value) -> bool {
    schema.is_object()
        && (!rules_of(schema).is_empty()
            || schema["properties"].as_object().is_some_and(|properties| properties.values().any(has_rules))
            || has_rules(&schema["items"])
            || has_rules(&schema["additionalProperties"]))
}

pub(super) fn compile(schema: &Value, path: &str) -> Result<Option<RuleTree>, Vec<FieldError>> {
    let mut compiler = Compiler::default();
    let place = Place { path: &Path::Root(path), uncorrelated: None, is_visible: false };
    let (tree, _) = compiler.node(schema, place);
    if compiler.errors.is_empty() { Ok(tree) } else { Err(compiler.errors) }
}

#[derive(Clone, Copy)]
struct Place<'p> {
    path: &'p Path<'p>,
    /// The outermost list above whose items cannot be paired with old ones.
    uncorrelated: Option<&'p Path<'p>>,
    /// A rule above can read this node, and so needs its shape.
    is_visible: bool,
}

#[derive(Default)]
struct Compiler<'s> {
    errors: Vec<FieldError>,
    /// Generated schemas repeat the rules of a type wherever it is used.
    parsed: BTreeMap<&'s str, Result<Parsed, String>>,
}

impl<'s> Compiler<'s> {
    fn node(&mut self, schema: &'s Value, place: Place<'_>) -> (Option<RuleTree>, Option<Arc<Shape>>) {
        let mut tree = RuleTree { rules: self.rules(schema, place), ..RuleTree::default() };
        let place = Place { is_visible: place.is_visible || !tree.rules.is_empty(), ..place };
        let mut shape = if place.is_visible { Shape::scalar(schema) } else { None };
        let mut fields = BTreeMap::new();
        let properties = Path::Field(place.path, "properties");
        for (name, property) in schema["properties"].as_object().into_iter().flatten() {
            let (child, shape) = self.node(property, Place { path: &Path::Key(&properties, name), ..place });
            tree.properties.extend(child.map(|child| (name.as_str().into(), child)));
            fields.extend(shape.map(|shape| (name.as_str().into(), shape)));
        }
        if !fields.is_empty() {
            shape = Some(Shape::Fields(fields));
        }
        if let values @ Value::Object(_) = &schema["additionalProperties"] {
            let path = &Path::Field(place.path, "additionalProperties");
            let (child, values) = self.node(values, Place { path, ..place });
            tree.values = child.map(Box::new);
            shape = values.map(Shape::Values).or(shape);
        }
        if let items @ Value::Object(_) = &schema["items"] {
            let order = Order::of(schema);
            tree.keys = if let Order::Keys(keys) = &order { Some(keys.clone()) } else { None };
            let uncorrelated = place.uncorrelated.or(tree.keys.is_none().then_some(place.path));
            let (child, item) =
                self.node(items, Place { path: &Path::Field(place.path, "items"), uncorrelated, ..place });
            tree.items = child.map(Box::new);
            if place.is_visible && (item.is_some() || order != Order::Atomic) {
                shape = Some(Shape::List(item, order));
            }
        }
        let shape = shape.map(Arc::new);
        if !tree.rules.is_empty() {
            tree.shape.clone_from(&shape);
            tree.type_name = schema["type"].as_str().unwrap_or_default().into();
        }
        let has_children = !tree.properties.is_empty() || tree.values.is_some() || tree.items.is_some();
        ((has_children || !tree.rules.is_empty()).then_some(tree), shape)
    }

    fn rules(&mut self, schema: &'s Value, place: Place<'_>) -> Vec<Rule> {
        let sources = rules_of(schema);
        if sources.is_empty() {
            return Vec::new();
        }
        let list = Path::Field(place.path, RULES);
        let before = self.errors.len();
        for (index, source) in sources.iter().enumerate() {
            self.errors.extend(check_options(source, schema, &Path::Index(&list, index)));
        }
        let own =
            if matches!(place.path, Path::Root(_)) { Some(Type::Resource(schema)) } else { Type::of_schema(schema) };
        let Some(own) = own else {
            let message =
                "failed to construct type information for x-kubernetes-validations rules: the schema has no type";
            self.errors.push(FieldError::new(Invalid, list.to_string(), message));
            return Vec::new();
        };
        if self.errors.len() > before {
            return Vec::new();
        }
        let mut rules = Vec::with_capacity(sources.len());
        for (index, source) in sources.iter().enumerate() {
            match self.rule(source, schema, &own, Place { path: &Path::Index(&list, index), ..place }) {
                Ok(rule) => rules.push(rule),
                Err(error) => self.errors.push(error),
            }
        }
        rules
    }

    fn expression(&mut self, source: &'s str, scope: &Scope<'s>) -> Result<Checked<'s>, String> {
        let parsed = self.parsed.entry(source).or_insert_with(|| Parsed::new(source));
        check(parsed.as_ref().map_err(String::clone)?, scope)
    }

    fn rule(&mut self, source: &'s Value, schema: &Value, own: &Type<'s>, at: Place<'_>) -> Result<Rule, FieldError> {
        let text = |name: &str| source[name].as_str().unwrap_or_default();
        let error = |field, detail: String| FieldError::new(Invalid, Path::Field(at.path, field).to_string(), detail);
        let invalid = |field, detail: String| FieldError { value: Some(as_go_struct(source)), ..error(field, detail) };
        let old_is_optional = source["optionalOldSelf"] == true;
        let old = if old_is_optional { own.clone().optional() } else { own.clone() };
        let scope =
            Scope { globals: vec![("self".into(), own.clone()), ("oldSelf".into(), old)], constructs_objects: false };

        let condition = self.expression(text("rule"), &scope);
        let condition = condition.map_err(|message| invalid("rule", format!("compilation failed: {message}")))?;
        if !condition.result.may_be("bool") {
            return Err(invalid("rule", "cel expression must evaluate to a bool".into()));
        }
        let is_transition = condition.reads.contains(&OLD_SELF);
        if let Some(list) = at.uncorrelated.filter(|_| is_transition) {
            let detail = format!("oldSelf cannot be used on the uncorrelatable portion of the schema within {list}");
            return Err(error("rule", detail).value(text("rule")));
        }
        if let Some(option) = source["optionalOldSelf"].as_bool().filter(|_| !is_transition) {
            return Err(error("optionalOldSelf", "may not be set if oldSelf is not used in rule".into()).value(option));
        }
        let message_expression = match text("messageExpression") {
            "" => None,
            source => Some(match self.expression(source, &scope) {
                Ok(checked) if checked.result.may_be("string") => Ok(checked.node),
                Ok(_) => Err("messageExpression must evaluate to a string".to_owned()),
                Err(message) => Err(format!("messageExpression compilation failed: {message}")),
            }),
        };
        let has_message = !text("message").is_empty();
        Ok(Rule {
            condition: condition.node,
            label: text(if has_message { "message" } else { "rule" }).trim().into(),
            has_message,
            message_expression: message_expression
                .transpose()
                .map_err(|detail| invalid("messageExpression", detail))?,
            reason: reason(text("reason")).unwrap_or(Invalid),
            field_path: field_path(text("fieldPath"), schema).unwrap_or_default().into(),
            is_transition,
            old_is_optional,
        })
    }
}

const REASONS: [FieldErrorKind; 4] = [Duplicate, Forbidden, Invalid, Required];

fn reason(name: &str) -> Option<FieldErrorKind> {
    REASONS.into_iter().find(|kind| kind.reason() == name)
}

/// Checks all that needs no compiler.
fn check_options(source: &Value, schema: &Value, path: &Path<'_>) -> Vec<FieldError> {
    let text = |name: &str| source[name].as_str().unwrap_or_default();
    let is_blank = |name: &str| !text(name).is_empty() && text(name).trim().is_empty();
    let has_lines = |name: &str| text(name).trim().contains(['\n', '\r']);
    let mut errors = Vec::new();
    let mut report = |kind, field, detail: &str| {
        let error = FieldError::new(kind, Path::Field(path, field).to_string(), detail);
        errors.push(if kind == Required { error } else { error.value(text(field)) });
    };
    if text("rule").trim().is_empty() {
        report(Required, "rule", "rule is not specified");
    } else if is_blank("message") {
        report(Invalid, "message", "must be non-empty if specified");
    } else if has_lines("message") {
        report(Invalid, "message", "must not contain line breaks");
    } else if has_lines("rule") && text("message").is_empty() && text("messageExpression").is_empty() {
        report(Required, "message", "message must be specified if rule contains line breaks");
    }
    if is_blank("messageExpression") {
        report(Required, "messageExpression", "messageExpression must be non-empty if specified");
    }
    if source["reason"].is_string() && reason(text("reason")).is_none() {
        let supported = REASONS.map(|kind| format!("{:?}", kind.reason())).join(", ");
        report(NotSupported, "reason", &format!("supported values: {supported}"));
    }
    if is_blank("fieldPath") {
        report(Invalid, "fieldPath", "must be non-empty if specified");
    }
    if field_path(text("fieldPath"), schema).is_none() {
        report(Invalid, "fieldPath", "must be a valid path");
    }
    errors
}

/// Converts a path such as `.limits['a.b']` to the notation of errors, if the schema has it.
fn field_path(mut rest: &str, mut schema: &Value) -> Option<String> {
    let mut path = String::new();
    while !rest.is_empty() {
        let name;
        if let Some(tail) = rest.strip_prefix('.') {
            let (plain, tail) = tail.split_at(tail.find(['.', '[']).unwrap_or(tail.len()));
            (name, rest) = (plain.to_owned(), tail);
        } else {
            let (quoted, tail) = rest.strip_prefix("['")?.split_once("']")?;
            (name, rest) = (quoted.replace("\\'", "'").replace("\\\\", "\\"), tail);
        }
        if schema["properties"].is_object() {
            schema = schema["properties"].get(&name)?;
            path.extend([".", &name]);
        } else {
            schema = schema.get("additionalProperties").filter(|_| !name.is_empty())?;
            path.extend(["[", &name, "]"]);
        }
    }
    Some(path)
}

/// Formats a rule as kube-apiserver shows it in an error.
fn as_go_struct(source: &Value) -> String {
    let text = |name: &str| Value::from(source[name].as_str().unwrap_or_default());
    let rule = text("rule");
    let message = text("message");
    let expression = text("messageExpression");
    let path = text("fieldPath");
    let reason = &source["reason"];
    let optional = &source["optionalOldSelf"];
    let json = format!(
        "{{\"Rule\":{rule},\"Message\":{message},\"MessageExpression\":{expression},\"Reason\":{reason},\
         \"FieldPath\":{path},\"OptionalOldSelf\":{optional}}}"
    );
    json.replace('<', "\\u003c").replace('>', "\\u003e").replace('&', "\\u0026")
}
