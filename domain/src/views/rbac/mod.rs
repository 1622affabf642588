//! Roles, ClusterRoles and their bindings.

mod rule;

use crate::dynamic::Dynamic;
use crate::{Object, Str};
use rule::nullable;
pub use rule::{Permission, Rule, path_matches};
use serde::Deserialize;
use serde::de::IgnoredAny;

/// The content of a Role or ClusterRole.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Role {
    #[serde(deserialize_with = "nullable")]
    pub rules: Vec<Rule>,
    pub aggregation_rule: Option<IgnoredAny>,
}

impl Role {
    /// Decodes a role strictly. Ignoring a malformed field, such as `resourceNames`, could make a rule allow too much.
    pub fn parse(object: &Object) -> Option<Self> {
        serde_json::from_str(Dynamic::of(object)?.content()).ok()
    }
}

/// The content of a RoleBinding or ClusterRoleBinding.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Binding {
    pub role_ref: Reference,
    #[serde(deserialize_with = "nullable")]
    pub subjects: Vec<Reference>,
}

impl Binding {
    /// Decodes a binding strictly, so that a malformed binding grants nothing.
    pub fn parse(object: &Object) -> Option<Self> {
        serde_json::from_str(Dynamic::of(object)?.content()).ok()
    }
}

/// The role or a subject of a binding.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Reference {
    pub kind: Str,
    pub name: Str,
    #[serde(deserialize_with = "nullable")]
    namespace: Str,
}

impl Reference {
    /// Returns the name of the subject if it is a ServiceAccount.
    pub fn service_account(&self) -> Option<&str> {
        if self.kind == "ServiceAccount" && !self.name.is_empty() { Some(&self.name) } else { None }
    }

    /// Returns a ServiceAccount's namespace, which defaults to the binding's namespace.
    pub fn namespace_or<'a>(&'a self, of_binding: &'a str) -> &'a str {
        if self.namespace.is_empty() { of_binding } else { &self.namespace }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::views::decode_text;

    #[test]
    fn a_malformed_field_fails_only_the_strict_decoding() {
        let json = r#"{"rules": [{"verbs": ["get"], "apiGroups": null, "resourceNames": "one"}]}"#;
        assert!(serde_json::from_str::<Role>(json).is_err());
        let role: Role = decode_text(json);
        assert_eq!(role.rules, [Rule { verbs: vec!["get".into()], ..Rule::default() }]);
    }
}
