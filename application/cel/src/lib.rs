//! The Common Expression Language as Kubernetes uses it.
//!
//! An expression passes three stages (ADR 0033):
//!
//! 1. `parse` reads it with the `cel` crate, within limits for length and nesting.
//! 2. `check` resolves names, checks types as kube-apiserver does, and returns a compact tree.
//! 3. `eval` evaluates that tree over borrowed JSON and charges every step to a budget.
//!
//! ```
//! use serde_json::json;
//! use steersman_cel::SchemaRules;
//!
//! let schema = json!({"type": "object", "properties": {
//!     "replicas": {"type": "integer", "x-kubernetes-validations": [{"rule": "self >= 0"}]}}});
//! let rules = SchemaRules::compile(&schema, "schema").expect("the rule is valid");
//! let errors = rules.validate(&json!({"replicas": -1}), None);
//! assert_eq!(errors[0].to_string(), r#"replicas: Invalid value: -1: failed rule: self >= 0"#);
//! ```
//!
//! A new function needs a signature and a match arm in one file of `library`.

mod access;
mod admission;
mod budget;
mod check;
mod compare;
mod eval;
mod library;
mod operators;
mod parse;
mod pattern;
mod rules;
mod shape;
#[cfg(test)]
mod tests;
mod text;
mod tree;
mod types;
mod value;

pub use access::Access;
pub use admission::{Compiler, Evaluation, Expression, Inputs, ResultType};
pub use pattern::{InvalidPattern, compile_pattern, shared_pattern};
pub use rules::SchemaRules;
