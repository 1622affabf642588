//! The `authorizer` of admission expressions. A question and a decision are held as JSON.

use crate::access::Access;
use crate::budget::{Budget, Fault, fail};
use crate::value::{Opaque, Outcome, Val};
use serde_json::{Value, json};

/// Kubernetes' cost of one check, which allows two in an expression.
const CHECK_STEPS: usize = 350_000;

pub(super) const SIGNATURES: &[(&str, &str)] = &[
    ("serviceAccount", ".authorizer,string,string>authorizer"),
    ("path", ".authorizer,string>pathCheck"),
    ("group", ".authorizer,string>groupCheck"),
    ("resource", ".groupCheck,string>resourceCheck"),
    ("subresource namespace name fieldSelector labelSelector", ".resourceCheck,string>resourceCheck"),
    ("allowed errored", ".decision>bool"),
    ("reason error", ".decision>string"),
];

pub(super) fn call<'a>(name: &str, arguments: &[Val<'a>], _: &mut Budget) -> Outcome<'a> {
    let [Val::Opaque(Opaque::Authorization, text), rest @ ..] = arguments else { return Err(Fault::NoOverload) };
    let mut state: Value = serde_json::from_str(text).unwrap_or_default();
    match (name, rest) {
        ("allowed", []) => return Ok(Val::Bool(state["allowed"] == true)),
        ("errored", []) => return Ok(Val::Bool(false)),
        ("reason" | "error", []) => return Ok(Val::string(state[name].as_str().unwrap_or_default())),
        ("serviceAccount", [Val::Str(namespace), Val::Str(account)]) => {
            let namespace = &**namespace;
            let account = &**account;
            let groups = ["system:serviceaccounts".to_owned(), format!("system:serviceaccounts:{namespace}")];
            state["user"] =
                json!({"username": format!("system:serviceaccount:{namespace}:{account}"), "groups": groups});
        }
        (_, [Val::Str(value)]) => state[name] = Value::from(&**value),
        _ => return Err(Fault::NoOverload),
    }
    Ok(authorization(&state))
}

pub(crate) fn authorization<'a>(state: &Value) -> Val<'a> {
    Val::Opaque(Opaque::Authorization, state.to_string().into())
}

/// Evaluates `check(verb)`.
pub(crate) fn check<'a>(arguments: &[Val<'a>], access: Option<&mut Access>, budget: &mut Budget) -> Outcome<'a> {
    let [Val::Opaque(Opaque::Authorization, text), Val::Str(verb)] = arguments else { return Err(Fault::NoOverload) };
    budget.steps(CHECK_STEPS)?;
    let mut question: Value = serde_json::from_str(text).unwrap_or_default();
    question["verb"] = Value::from(&**verb);
    match access.and_then(|access| access.decide(&question)) {
        Some((allowed, reason)) => Ok(authorization(&json!({"allowed": allowed, "reason": reason}))),
        None => fail("the authorizer has not decided"),
    }
}
