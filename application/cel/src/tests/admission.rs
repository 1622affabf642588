//! Variables and the authorizer of admission expressions.

use crate::{Access, Compiler, Evaluation, Inputs, ResultType};
use serde_json::{Value, json};

/// Evaluates a condition after the variables `v0`, `v1` and so on. Every check is allowed.
fn evaluate(variables: &[String], condition: &str) -> Result<Value, String> {
    let (variables, condition) = Compiler::run(false, |compiler| {
        let named = variables.iter().enumerate();
        let variables: Vec<_> = named.map(|(index, source)| compiler.variable(&format!("v{index}"), source)).collect();
        (variables, compiler.expression(condition, ResultType::Bool))
    })?;
    let none = &Value::Null;
    let mut access = Access::default();
    let inputs = Inputs { object: &json!({"a": null}), old_object: none, request: none, params: none, namespace: none };
    loop {
        let result = Evaluation::new(inputs, &variables, &mut access).value(&condition);
        let questions = access.take_questions();
        if questions.is_empty() {
            return result;
        }
        questions.iter().for_each(|question| access.answer(question, true, String::new()));
    }
}

#[test]
fn variables_are_present_even_if_null() {
    let condition = "has(variables.v0) && variables.?v0.hasValue() && variables.v0 == null && oldObject == null";
    assert_eq!(evaluate(&["object.a".into()], condition), Ok(json!(true)));
    assert!(evaluate(&[], "has(variables.v0)").unwrap_err().contains("undefined field 'v0'"));
}

#[test]
fn a_long_chain_of_variables_needs_no_stack() {
    let chain: Vec<_> =
        ["1".to_owned()].into_iter().chain((0..999).map(|index| format!("variables.v{index}"))).collect();
    assert_eq!(evaluate(&chain, "variables.v999 == 1"), Ok(json!(true)));
}

#[test]
fn an_expression_may_check_twice() {
    let checks = |paths: &str| evaluate(&[], &format!("{paths}.all(p, authorizer.path(p).check('get').allowed())"));
    assert_eq!(checks("['/a', '/b']"), Ok(json!(true)));
    assert!(checks("['/a', '/b', '/c']").unwrap_err().contains("cost limit exceeded"));
}
