//! The expressions of admission policies, and the match conditions of webhooks.

use crate::access::Access;
use crate::budget::{Budget, Fault, STEP, fail};
use crate::check::{Scope, check};
use crate::eval::Evaluator;
use crate::library::authorization;
use crate::parse::{Parsed, on_large_stack};
use crate::shape::PLAIN;
use crate::tree::Node;
use crate::types::Type;
use crate::value::Val;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// The position of `params` among the globals.
const PARAMS: usize = 3;

/// The position of the first variable among the globals.
const FIRST_VARIABLE: usize = 8;

static REQUEST: LazyLock<Value> = LazyLock::new(|| {
    let text = json!({"type": "string"});
    let any = json!({"x-kubernetes-int-or-string": true});
    let texts = json!({"type": "array", "items": text});
    let object = |properties: Value| json!({"type": "object", "properties": properties});
    let kind = object(json!({"group": text, "version": text, "kind": text}));
    let resource = object(json!({"group": text, "version": text, "resource": text}));
    let extra = json!({"type": "object", "additionalProperties": texts});
    let user = object(json!({"username": text, "uid": text, "groups": texts, "extra": extra}));
    object(json!({"kind": kind, "resource": resource, "subResource": text, "requestKind": kind,
        "requestResource": resource, "requestSubResource": text, "name": text, "namespace": text, "operation": text,
        "userInfo": user, "dryRun": {"type": "boolean"}, "options": any}))
});

/// The type that an expression must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResultType {
    /// A truth value.
    Bool,
    /// A string.
    String,
    /// A string or null.
    StringOrNull,
    /// A value that may be built with `Object{…}` and `JSONPatch{…}`.
    Mutation,
}

/// A compiled expression. One that did not compile keeps its error and fails when evaluated.
#[derive(Debug)]
pub struct Expression {
    source: Box<str>,
    compiled: Result<Node, String>,
    /// The positions of the variables that it reads.
    variables: Vec<usize>,
}

impl Expression {
    /// Returns the text of the expression.
    pub fn source(&self) -> &str {
        &self.source
    }

    /// Compiles an expression that reads one input with this name, such as `claims`.
    ///
    /// # Errors
    ///
    /// Returns the reason that it does not compile.
    pub fn of_input(name: &str, source: &str, expected: ResultType) -> Result<Self, String> {
        let expression = Compiler::run(false, |compiler| {
            compiler.scope.globals = vec![(name.to_owned(), Type::Dyn)];
            compiler.expression(source, expected)
        })?;
        expression.error().map(str::to_owned).map_or(Ok(expression), Err)
    }

    /// Returns the value of an expression from [`Expression::of_input`].
    ///
    /// # Errors
    ///
    /// As [`Evaluation::value`].
    pub fn value_for(&self, object: &Value) -> Result<Value, String> {
        let none = &Value::Null;
        let inputs = Inputs { object, old_object: none, request: none, params: none, namespace: none };
        Evaluation::new(inputs, &[], &mut Access::default()).value(self)
    }

    /// Returns the reason that the expression did not compile.
    pub fn error(&self) -> Option<&str> {
        self.compiled.as_ref().err().map(String::as_str)
    }
}

/// Compiles the expressions of one policy or webhook.
pub struct Compiler {
    scope: Scope<'static>,
}

impl std::fmt::Debug for Compiler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Compiler").finish_non_exhaustive()
    }
}

impl Compiler {
    /// Runs `work` with a compiler, on a thread with a stack that suffices for it.
    ///
    /// # Errors
    ///
    /// Returns an error if the thread cannot start.
    pub fn run<T: Send>(has_params: bool, work: impl FnOnce(&mut Compiler) -> T + Send) -> Result<T, String> {
        on_large_stack(|| {
            static NO_FIELDS: Value = Value::Null;
            let globals: [_; FIRST_VARIABLE] = [
                ("object", Type::Dyn),
                ("oldObject", Type::Dyn),
                ("request", Type::Object(&REQUEST)),
                ("params", Type::Dyn),
                ("namespaceObject", Type::Dyn),
                ("authorizer", Type::Simple("authorizer")),
                ("authorizer.requestResource", Type::Simple("resourceCheck")),
                ("variables", Type::Object(&NO_FIELDS)),
            ];
            let mut globals = globals.map(|(name, declared)| (name.to_owned(), declared));
            if !has_params {
                globals[PARAMS].0.clear();
            }
            let scope = Scope { globals: globals.into(), constructs_objects: false };
            work(&mut Compiler { scope })
        })
    }

    /// Compiles a variable, which later expressions read as `variables.NAME`.
    pub fn variable(&mut self, name: &str, source: &str) -> Expression {
        let (expression, found) = self.compile(source, true);
        self.scope.globals.push((format!("variables.{name}"), found));
        expression
    }

    /// Compiles an expression.
    pub fn expression(&mut self, source: &str, expected: ResultType) -> Expression {
        let (mut expression, found) = self.compile(source, expected == ResultType::Mutation);
        let wanted = match expected {
            ResultType::Bool if !found.may_be("bool") => "bool",
            ResultType::String if !found.may_be("string") => "string",
            ResultType::StringOrNull if !found.may_be("string") && !found.may_be("null") => "one of [string null_type]",
            _ => return expression,
        };
        expression.compiled = Err(format!("must evaluate to {wanted} but got {found}"));
        expression
    }

    fn compile(&mut self, source: &str, constructs_objects: bool) -> (Expression, Type<'static>) {
        self.scope.constructs_objects = constructs_objects;
        let checked = Parsed::new(source).and_then(|parsed| check(&parsed, &self.scope));
        let (compiled, reads, found) = match checked {
            Ok(checked) => (Ok(checked.node), checked.reads, checked.result),
            Err(message) => (Err(format!("compilation failed: {message}")), Vec::new(), Type::Dyn),
        };
        let variables = reads.iter().filter_map(|index| index.checked_sub(FIRST_VARIABLE)).collect();
        (Expression { source: source.into(), compiled, variables }, found)
    }
}

/// The values that admission expressions read. Absent ones are null.
#[derive(Clone, Copy, Debug)]
pub struct Inputs<'a> {
    /// `object`.
    pub object: &'a Value,
    /// `oldObject`.
    pub old_object: &'a Value,
    /// `request`: an `AdmissionRequest` without its objects.
    pub request: &'a Value,
    /// `params`.
    pub params: &'a Value,
    /// `namespaceObject`.
    pub namespace: &'a Value,
}

/// Evaluations over the same inputs. They share the values of variables, and one cost budget.
pub struct Evaluation<'a> {
    evaluator: Evaluator<'a>,
    variables: &'a [Expression],
    is_evaluated: Vec<bool>,
}

impl std::fmt::Debug for Evaluation<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Evaluation").finish_non_exhaustive()
    }
}

impl<'a> Evaluation<'a> {
    /// Prepares evaluations. `variables` are those of the expressions' compiler, in order.
    pub fn new(inputs: Inputs<'a>, variables: &'a [Expression], access: &'a mut Access) -> Self {
        let request = inputs.request;
        let requested = json!({"group": request["resource"]["group"], "resource": request["resource"]["resource"],
            "subresource": request["subResource"], "namespace": request["namespace"], "name": request["name"]});
        let mut evaluator = Evaluator::with_access(access);
        let values = [inputs.object, inputs.old_object, request, inputs.params, inputs.namespace];
        evaluator.globals.extend(values.map(|value| Val::from_json(value, &PLAIN)));
        evaluator.globals.extend([Ok(authorization(&json!({}))), Ok(authorization(&requested))]);
        evaluator.globals.resize(FIRST_VARIABLE + variables.len(), Ok(Val::Null));
        Evaluation { evaluator, variables, is_evaluated: vec![false; variables.len()] }
    }

    /// Returns the value of an expression.
    ///
    /// # Errors
    ///
    /// Returns kube-apiserver's message if the expression fails or exceeds a cost limit.
    pub fn value(&mut self, expression: &'a Expression) -> Result<Value, String> {
        let node = expression.compiled.as_ref().map_err(|error| format!("compilation error: {error}"))?;
        self.prepare(expression)?;
        let value = self.evaluator.run(node).and_then(|value| to_json(&value, 0, &mut self.evaluator.budget));
        value.map_err(|fault| match fault {
            Fault::TotalCost => fault.to_string(),
            _ => format!("expression '{}' resulted in error: {fault}", expression.source),
        })
    }

    /// Evaluates the variables that an expression may read, earlier ones first. Evaluating them
    /// on demand would nest without limit. An error counts only if the variable is read.
    fn prepare(&mut self, expression: &Expression) -> Result<(), String> {
        let mut needed = BTreeSet::new();
        let mut open = expression.variables.clone();
        while let Some(index) = open.pop() {
            let variable = self.variables.get(index).ok_or("the expression belongs to another policy")?;
            if !self.is_evaluated[index] && needed.insert(index) {
                open.extend(&variable.variables);
            }
        }
        for index in needed {
            self.is_evaluated[index] = true;
            self.evaluator.globals[FIRST_VARIABLE + index] = match &self.variables[index].compiled {
                Ok(node) => self.evaluator.run(node),
                Err(error) => fail(error),
            };
        }
        Ok(())
    }
}

fn to_json(value: &Val<'_>, depth: usize, budget: &mut Budget) -> Result<Value, Fault> {
    /// JSON parsers stop at 128 levels.
    const MAX_DEPTH: usize = 100;
    budget.charge(STEP + value.bytes())?;
    Ok(match value {
        _ if depth > MAX_DEPTH => return fail(format!("the result is nested deeper than {MAX_DEPTH} levels")),
        Val::Null => Value::Null,
        Val::Bool(value) => (*value).into(),
        Val::Int(number) => (*number).into(),
        Val::Uint(number) => (*number).into(),
        Val::Double(number) => (*number).into(),
        Val::Str(text) => (&**text).into(),
        Val::Bytes(bytes) => STANDARD.encode(bytes).into(),
        Val::Timestamp(time) => time.to_string().into(),
        Val::List(list) => {
            Value::Array(list.iter().map(|item| to_json(&item?, depth + 1, budget)).collect::<Result<_, _>>()?)
        }
        Val::Map(map) => {
            let mut fields = serde_json::Map::new();
            for (key, value) in map.iter() {
                let Val::Str(name) = key else { return fail("the keys of an object must be strings") };
                budget.charge(name.len())?;
                fields.insert((*name).to_owned(), to_json(&value?, depth + 1, budget)?);
            }
            fields.into()
        }
        other => return fail(format!("a value of type {} has no JSON form", other.type_name())),
    })
}
