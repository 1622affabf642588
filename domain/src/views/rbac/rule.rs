//! The rules of a role, and the permissions that they allow.

use crate::Str;
use serde::{Deserialize, Deserializer, Serialize};

const ANY: &str = "*";

/// A rule of a Role or ClusterRole.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Rule {
    #[serde(deserialize_with = "nullable")]
    pub verbs: Vec<Str>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub api_groups: Vec<Str>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub resources: Vec<Str>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub resource_names: Vec<Str>,
    #[serde(rename = "nonResourceURLs", deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<Str>,
}

/// Reads null as the default, as Go does.
pub(super) fn nullable<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(from: D) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

/// A single action. If it contains a wildcard, only a rule with a wildcard allows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission<'a> {
    /// An action on a resource. Without a name, it applies to all objects.
    Resource { verb: &'a str, group: &'a str, resource: &'a str, subresource: &'a str, name: Option<&'a str> },
    /// A request to a path that is not a resource.
    Path { verb: &'a str, path: &'a str },
}

impl<'a> Permission<'a> {
    /// Returns the permission to use a verb on every resource.
    pub fn on_everything(verb: &'a str) -> Self {
        Permission::Resource { verb, group: ANY, resource: ANY, subresource: "", name: None }
    }
}

fn has(list: &[Str], wanted: &str) -> bool {
    list.iter().any(|item| item == ANY || item == wanted)
}

/// Returns whether a path matches a pattern, either exactly or by prefix if the pattern ends in `*`.
pub fn path_matches(pattern: &str, path: &str) -> bool {
    pattern == path || pattern.ends_with('*') && path.starts_with(pattern.trim_end_matches('*'))
}

impl Rule {
    pub fn allows(&self, permission: Permission<'_>) -> bool {
        match permission {
            Permission::Path { verb, path } => {
                has(&self.verbs, verb) && self.paths.iter().any(|pattern| path_matches(pattern, path))
            }
            Permission::Resource { verb, group, resource, subresource, name } => {
                let matches = |pattern: &Str| match pattern.split_once('/') {
                    None => pattern == ANY || subresource.is_empty() && pattern == resource,
                    Some((owner, sub)) => !sub.is_empty() && sub == subresource && (owner == ANY || owner == resource),
                };
                let is_named = name.is_some_and(|name| self.resource_names.iter().any(|listed| listed == name));
                has(&self.verbs, verb)
                    && has(&self.api_groups, group)
                    && self.resources.iter().any(matches)
                    && (self.resource_names.is_empty() || is_named)
            }
        }
    }

    /// Returns all permissions that the rule grants. Permissions that only differ in their verb are adjacent.
    pub fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        let verbs = move || self.verbs.iter().map(Str::as_str);
        let names = move || {
            let all = self.resource_names.is_empty().then_some(None);
            self.resource_names.iter().map(|name| Some(name.as_str())).chain(all)
        };
        let groups = if self.verbs.is_empty() { &[][..] } else { &self.api_groups };
        let resources = groups.iter().flat_map(move |group| {
            self.resources.iter().flat_map(move |resource| {
                let split = resource.split_once('/').filter(|(_, subresource)| !subresource.is_empty());
                let (resource, subresource) = split.unwrap_or((resource, ""));
                names().flat_map(move |name| {
                    verbs().map(move |verb| Permission::Resource { verb, group, resource, subresource, name })
                })
            })
        });
        resources
            .chain(self.paths.iter().flat_map(move |path| verbs().map(move |verb| Permission::Path { verb, path })))
    }
}
