//! RoleBindings and ClusterRoleBindings.

use super::{lenient, lenient_list};
use serde::Deserialize;
use steersman_domain::Str;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Binding {
    #[serde(deserialize_with = "lenient")]
    pub(crate) role_ref: RoleRef,
    #[serde(deserialize_with = "lenient_list")]
    pub(crate) subjects: Vec<BindingSubject>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RoleRef {
    /// `Role` or `ClusterRole`.
    #[serde(deserialize_with = "lenient")]
    pub(crate) kind: Str,
    #[serde(deserialize_with = "lenient")]
    pub(crate) name: Str,
}

/// A user, a group or a ServiceAccount to which a binding grants its role.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct BindingSubject {
    #[serde(deserialize_with = "lenient")]
    kind: Str,
    #[serde(deserialize_with = "lenient")]
    name: Option<Str>,
    #[serde(deserialize_with = "lenient")]
    pub(crate) namespace: Option<Str>,
}

impl BindingSubject {
    /// Returns the name of the subject if it is a ServiceAccount.
    pub(crate) fn service_account(&self) -> Option<&str> {
        if self.kind == "ServiceAccount" { self.name.as_deref() } else { None }
    }
}

/// A Role or a ClusterRole.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Role {
    #[serde(deserialize_with = "lenient_list")]
    rules: Vec<Rule>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    #[serde(deserialize_with = "lenient_list")]
    verbs: Vec<Str>,
    #[serde(deserialize_with = "lenient_list")]
    api_groups: Vec<Str>,
    #[serde(deserialize_with = "lenient_list")]
    resources: Vec<Str>,
    #[serde(deserialize_with = "lenient_list")]
    resource_names: Vec<Str>,
}

impl Role {
    /// Returns whether a rule allows a verb on all objects of a resource.
    pub(crate) fn allows(&self, verb: &str, group: &str, resource: &str) -> bool {
        let mut rules = self.rules.iter().filter(|rule| rule.resource_names.is_empty());
        rules.any(|rule| {
            covers(&rule.verbs, verb) && covers(&rule.api_groups, group) && covers(&rule.resources, resource)
        })
    }
}

fn covers(list: &[Str], word: &str) -> bool {
    list.iter().any(|entry| entry == "*" || entry == word)
}
