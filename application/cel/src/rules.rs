//! The rules of a CustomResourceDefinition: `x-kubernetes-validations`.

mod compile;
mod model;
mod validate;

use crate::parse::on_large_stack;
use model::RuleTree;
use serde_json::Value;
use steersman_domain::KubernetesVersion;
use steersman_domain::validate::{FieldError, FieldErrorKind};

/// The compiled rules of one schema. It holds only the nodes on the way to a rule.
#[derive(Debug, Default)]
pub struct SchemaRules {
    root: Option<RuleTree>,
}

impl SchemaRules {
    /// Compiles the rules of a structural schema. `path` is the prefix of the paths in errors.
    ///
    /// # Errors
    ///
    /// Returns the faults of the rules in kube-apiserver's words: syntax, types, and their options.
    pub fn compile(open_api_v3_schema: &Value, path: &str) -> Result<SchemaRules, Vec<FieldError>> {
        if !compile::has_rules(open_api_v3_schema) {
            return Ok(SchemaRules::default());
        }
        match on_large_stack(|| compile::compile(open_api_v3_schema, path)) {
            Ok(compiled) => compiled.map(|root| SchemaRules { root }),
            Err(message) => Err(vec![FieldError::new(FieldErrorKind::Invalid, path, message)]),
        }
    }

    /// Returns whether the schema has no rules.
    pub fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    /// Returns whether a rule reads `oldSelf`.
    pub fn has_transitions(&self) -> bool {
        self.root.as_ref().is_some_and(RuleTree::has_transitions)
    }

    /// Returns the violations of an object that is pruned, defaulted and of the schema's types.
    ///
    /// With `old`, transition rules apply, and values that are unchanged may violate other rules.
    pub fn validate(&self, new: &Value, old: Option<&Value>) -> Vec<FieldError> {
        self.validate_in(KubernetesVersion::LATEST, new, old)
    }

    /// Like [`SchemaRules::validate`], with the messages of a version of Kubernetes.
    pub fn validate_in(&self, version: KubernetesVersion, new: &Value, old: Option<&Value>) -> Vec<FieldError> {
        self.root.as_ref().map_or_else(Vec::new, |root| validate::validate(root, version, new, old))
    }
}
