//! Validating and mutating admission policies, and their bindings.

use super::conditions::{Conditions, Sources};
use super::matching::{Matcher, selector};
use super::request::{items, text, texts};
use crate::apply::{ManagedFields, Writer};
use crate::custom::Version;
use crate::{Gvk, json_patch};
use serde_json::Value;
use steersman_cel::{Compiler, Evaluation, Expression, ResultType};
use steersman_domain::selector::Selector;
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_domain::{Str, Time};

/// Kubernetes' limit for the result of a `messageExpression`.
const MAX_MESSAGE_BYTES: usize = 5 * 1024;

/// Kubernetes' limit for the value of an audit annotation.
const MAX_ANNOTATION_BYTES: usize = 10 * 1024;

/// A ValidatingAdmissionPolicy or MutatingAdmissionPolicy.
#[derive(Debug)]
pub struct Policy {
    /// The `matchConstraints`.
    pub matcher: Matcher,
    /// The `matchConditions`.
    pub conditions: Conditions,
    /// The `apiVersion` and `kind` of its parameters.
    pub param_kind: Option<(Str, Str)>,
    /// True if errors admit the request.
    pub ignores_failure: bool,
    /// True if the mutations run again after later ones have changed the object.
    pub is_reinvoked: bool,
    /// The variables, in order.
    pub variables: Vec<Expression>,
    /// The mutations, in order.
    pub mutations: Vec<Mutation>,
    validations: Vec<Validation>,
    annotations: Vec<(Str, Expression)>,
}

#[derive(Debug)]
struct Validation {
    condition: Expression,
    message: String,
    message_expression: Option<Expression>,
    reason: Str,
}

/// A validation that is false, or an error under the failure policy `Fail`.
#[derive(Debug)]
pub struct Violation {
    /// The message for the client.
    pub message: String,
    /// The reason of the status, such as `Invalid` or `Forbidden`.
    pub reason: Str,
    /// The position of the validation.
    pub index: usize,
}

/// One change of a mutating policy.
#[derive(Debug)]
pub struct Mutation {
    expression: Expression,
    is_json_patch: bool,
}

impl Policy {
    /// Reads a policy, and adds the errors of its expressions to `errors`. `None` if the compiler fails.
    pub fn new(policy: &Value, errors: &mut Vec<FieldError>) -> Option<Policy> {
        let spec = &policy["spec"];
        let compiled = Compiler::run(spec["paramKind"].is_object(), |compiler| {
            Policy::compile(spec, Sources { compiler, errors })
        });
        compiled.map_err(|error| errors.push(FieldError::new(FieldErrorKind::Invalid, "spec", error))).ok()
    }

    fn compile(spec: &Value, mut sources: Sources<'_>) -> Policy {
        let listed = |list: &'static str| {
            let path = move |index: usize| format!("spec.{list}[{index}]");
            items(&spec[list]).iter().zip((0..).map(path))
        };
        // Conditions come first, because they cannot read variables.
        let conditions = sources.conditions(spec, "spec");
        let variables = listed("variables").map(|(variable, path)| {
            let expression = sources.compiler.variable(text(&variable["name"]), text(&variable["expression"]).trim());
            sources.report(expression, format!("{path}.expression"))
        });
        let variables = variables.collect();
        let validations = listed("validations").map(|(validation, path)| {
            let condition =
                sources.expression(&validation["expression"], ResultType::Bool, format!("{path}.expression"));
            let message = match text(&validation["message"]).trim() {
                "" => format!("failed expression: {}", condition.source()),
                message => message.to_owned(),
            };
            let message_expression = Some(&validation["messageExpression"])
                .filter(|source| !text(source).is_empty())
                .map(|source| sources.expression(source, ResultType::String, format!("{path}.messageExpression")));
            let reason = validation["reason"].as_str().unwrap_or("Invalid").into();
            Validation { condition, message, message_expression, reason }
        });
        let validations = validations.collect();
        let annotations = listed("auditAnnotations").map(|(annotation, path)| {
            let source = &annotation["valueExpression"];
            let path = format!("{path}.valueExpression");
            (text(&annotation["key"]).into(), sources.expression(source, ResultType::StringOrNull, path))
        });
        let annotations = annotations.collect();
        let mutations = listed("mutations").map(|(mutation, path)| {
            let is_json_patch = mutation["patchType"] == "JSONPatch";
            let field = if is_json_patch { "jsonPatch" } else { "applyConfiguration" };
            let source = &mutation[field]["expression"];
            let path = format!("{path}.{field}.expression");
            Mutation { expression: sources.expression(source, ResultType::Mutation, path), is_json_patch }
        });
        let kind = &spec["paramKind"];
        Policy {
            matcher: Matcher::of_resources(&spec["matchConstraints"]),
            conditions,
            param_kind: kind.is_object().then(|| (text(&kind["apiVersion"]).into(), text(&kind["kind"]).into())),
            ignores_failure: spec["failurePolicy"] == "Ignore",
            is_reinvoked: spec["reinvocationPolicy"] == "IfNeeded",
            variables,
            mutations: mutations.collect(),
            validations,
            annotations,
        }
    }

    /// Returns the violation that an error amounts to under the failure policy.
    pub fn failure(&self, message: String) -> Option<Violation> {
        (!self.ignores_failure).then(|| Violation { message, reason: "Invalid".into(), index: 0 })
    }

    /// Evaluates the validations. Adds the audit annotations to `annotations`, by key.
    pub fn validate<'a>(
        &'a self,
        evaluation: &mut Evaluation<'a>,
        annotations: &mut Vec<(Str, String)>,
    ) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (index, validation) in self.validations.iter().enumerate() {
            match evaluation.value(&validation.condition) {
                Ok(Value::Bool(true)) => {}
                Ok(_) => {
                    let computed =
                        validation.message_expression.as_ref().and_then(|source| evaluation.value(source).ok());
                    let computed = computed.as_ref().map(|message| text(message).trim());
                    let usable =
                        computed.filter(|text| (1..=MAX_MESSAGE_BYTES).contains(&text.len()) && !text.contains('\n'));
                    let message = usable.unwrap_or(&validation.message).to_owned();
                    violations.push(Violation { message, reason: validation.reason.clone(), index });
                }
                Err(error) => violations.extend(self.failure(error).map(|failure| Violation { index, ..failure })),
            }
        }
        for (key, expression) in &self.annotations {
            match evaluation.value(expression) {
                Ok(Value::String(mut value)) if !value.trim().is_empty() => {
                    value.truncate(value.floor_char_boundary(MAX_ANNOTATION_BYTES));
                    annotations.push((key.clone(), value));
                }
                Ok(_) => {}
                Err(error) => violations.extend(self.failure(error)),
            }
        }
        violations
    }
}

impl Mutation {
    /// Returns the changed object. `evaluation` has the same `object` as its input, and `custom` is
    /// the version of a custom resource.
    ///
    /// # Errors
    /// If the expression fails, or its result does not fit the object.
    pub fn apply<'a>(
        &'a self,
        evaluation: &mut Evaluation<'a>,
        gvk: Gvk<'_>,
        custom: Option<&Version>,
        object: &Value,
    ) -> Result<Value, String> {
        let change = evaluation.value(&self.expression)?;
        if !self.is_json_patch {
            let writer = Writer { gvk, custom, manager: "policy", subresource: "", now: Time::default() };
            let merged = ManagedFields::default().apply(&writer, Some(object), &change, true);
            return merged.map_err(|error| format!("error applying patch: {error}"));
        }
        json_patch(object, &change).or_else(|error| {
            // A failed `test` is how a patch states that it does not apply.
            let operations = items(&change);
            let applies = |count: usize| json_patch(object, &operations[..count].into()).is_ok();
            let counts: Vec<usize> = (1..=operations.len()).collect();
            match operations.get(counts.partition_point(|count| applies(*count))) {
                Some(failed) if failed["op"] == "test" => Ok(object.clone()),
                _ => Err(format!("JSON Patch: {error}")),
            }
        })
    }
}

/// A binding of a validating or mutating policy.
#[derive(Debug)]
pub struct Binding {
    /// The name of the policy.
    pub policy: Str,
    /// The `matchResources`.
    pub matcher: Matcher,
    /// The parameters.
    pub params: Option<ParamRef>,
    /// The `validationActions`: `Deny`, `Warn` or `Audit`.
    pub actions: Vec<Str>,
}

/// The objects that parameterize a policy.
#[derive(Debug)]
pub struct ParamRef {
    /// The name of the one object; empty if `selector` selects them.
    pub name: Str,
    /// Their namespace; empty for that of the request.
    pub namespace: Str,
    /// Their labels.
    pub selector: Selector,
    /// True if it is an error that none exists.
    pub is_required: bool,
}

impl Binding {
    /// Reads a binding.
    pub fn new(binding: &Value) -> Binding {
        let spec = &binding["spec"];
        let params = &binding["spec"]["paramRef"];
        Binding {
            policy: text(&spec["policyName"]).into(),
            matcher: Matcher::of_resources(&spec["matchResources"]),
            params: params.is_object().then(|| ParamRef {
                name: text(&params["name"]).into(),
                namespace: text(&params["namespace"]).into(),
                selector: selector(&params["selector"]).unwrap_or_default(),
                is_required: params["parameterNotFoundAction"] != "Allow",
            }),
            actions: texts(&spec["validationActions"]),
        }
    }

    /// Returns whether the binding has a validation action.
    pub fn has_action(&self, action: &str) -> bool {
        self.actions.iter().any(|own| own == action)
    }
}
