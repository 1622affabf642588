//! The `matchConditions` of webhooks and policies.

use super::request::{items, text};
use serde_json::Value;
use steersman_cel::{Compiler, Evaluation, Expression, ResultType};
use steersman_domain::validate::{FieldError, FieldErrorKind};

/// Expressions that must all be true for a webhook or policy to apply.
#[derive(Debug, Default)]
pub struct Conditions(Vec<Expression>);

/// Compiles the expressions of a configuration, and collects their errors by path.
pub(super) struct Sources<'c> {
    pub(super) compiler: &'c mut Compiler,
    pub(super) errors: &'c mut Vec<FieldError>,
}

impl Sources<'_> {
    pub(super) fn expression(&mut self, source: &Value, expected: ResultType, path: String) -> Expression {
        let expression = self.compiler.expression(text(source).trim(), expected);
        self.report(expression, path)
    }

    pub(super) fn report(&mut self, expression: Expression, path: String) -> Expression {
        self.errors.extend(expression.error().map(|error| match expression.source() {
            "" => FieldError::new(FieldErrorKind::Required, path, ""),
            source => FieldError::new(FieldErrorKind::Invalid, path, error).value(source),
        }));
        expression
    }

    pub(super) fn conditions(&mut self, owner: &Value, path: &str) -> Conditions {
        let conditions = items(&owner["matchConditions"]).iter().enumerate().map(|(index, condition)| {
            let path = format!("{path}.matchConditions[{index}].expression");
            self.expression(&condition["expression"], ResultType::Bool, path)
        });
        Conditions(conditions.collect())
    }
}

impl Conditions {
    /// Returns whether there is no condition.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether all conditions hold.
    ///
    /// # Errors
    /// If a condition fails and none is false.
    pub fn hold<'a>(&'a self, evaluation: &mut Evaluation<'a>) -> Result<bool, String> {
        let mut errors = Vec::new();
        for condition in &self.0 {
            match evaluation.value(condition) {
                Ok(Value::Bool(false)) => return Ok(false),
                Ok(_) => {}
                Err(error) => errors.push(error),
            }
        }
        match &errors[..] {
            [] => Ok(true),
            [error] => Err(error.clone()),
            _ => Err(format!("[{}]", errors.join(", "))),
        }
    }
}
