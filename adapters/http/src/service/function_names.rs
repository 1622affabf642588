//! Functions that documents may name.

use serde_json::Value;
use std::fmt;
use std::sync::Arc;
use steersman_kubernetes::k4s::{Document, Program};

/// Names of the functions that pods of a cluster can run.
#[derive(Clone)]
pub struct FunctionNames(Arc<dyn Fn() -> Vec<String> + Send + Sync>);

impl FunctionNames {
    /// Creates a source that calls `names` at each request.
    pub fn new(names: impl Fn() -> Vec<String> + Send + Sync + 'static) -> Self {
        FunctionNames(Arc::new(names))
    }

    /// Returns an error if a document runs a function that does not exist.
    pub(crate) fn check(&self, document: &Value) -> Result<(), String> {
        let Some(wanted) = function(document) else { return Ok(()) };
        let names = (self.0)();
        if names.contains(&wanted) {
            return Ok(());
        }
        let known = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        Err(format!(
            "function {wanted} not found: this cluster has {known}. To run a program as a worker, set spec.command"
        ))
    }
}

impl fmt::Debug for FunctionNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("FunctionNames").field(&(self.0)()).finish()
    }
}

/// Returns the function that a document runs, if any.
fn function(document: &Value) -> Option<String> {
    match Document::read(document).ok()?.program().ok()? {
        Program::Function(name) => Some(name),
        Program::Command(_) => None,
    }
}
