//! Audit policies: the first rule that matches a request decides how much of it is logged.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use steersman_apiserver::access::rbac::path_matches;
use steersman_apiserver::access::user::User;
use steersman_kubernetes::yaml_documents;

/// Detail of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Level {
    None,
    Metadata,
    Request,
    RequestResponse,
}

/// Moment of a request at which an event is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stage {
    RequestReceived,
    /// Only for watches and streams.
    ResponseStarted,
    ResponseComplete,
    /// Policies name it; it never occurs.
    Panic,
}

/// The object of a request, in the form of an event's `objectRef`.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Target {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) api_group: String,
    pub(crate) api_version: String,
    pub(crate) resource: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) subresource: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) namespace: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) name: String,
}

/// Unknown fields are errors: a misspelt condition would match every request.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Policy {
    api_version: String,
    kind: String,
    #[serde(default, rename = "metadata")]
    _metadata: IgnoredAny,
    #[serde(default)]
    omit_stages: Vec<Stage>,
    #[serde(default)]
    omit_managed_fields: bool,
    rules: Vec<Rule>,
}

/// Empty lists match everything.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Rule {
    level: Level,
    #[serde(default)]
    users: Vec<String>,
    #[serde(default)]
    user_groups: Vec<String>,
    #[serde(default)]
    verbs: Vec<String>,
    #[serde(default)]
    resources: Vec<Resources>,
    #[serde(default)]
    namespaces: Vec<String>,
    #[serde(default, rename = "nonResourceURLs")]
    paths: Vec<String>,
    #[serde(default)]
    omit_stages: Vec<Stage>,
    omit_managed_fields: Option<bool>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Resources {
    group: String,
    resources: Vec<String>,
    resource_names: Vec<String>,
}

/// The result of a policy for one request.
#[derive(Debug)]
pub(super) struct Selection {
    pub(super) level: Level,
    pub(super) omit_stages: Vec<Stage>,
    pub(super) omit_managed_fields: bool,
}

const STANDARD: &str = r#"{"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"], "rules": [
    {"level": "None", "nonResourceURLs": ["/healthz*", "/livez*", "/readyz*"]},
    {"level": "None", "userGroups": ["system:nodes"], "resources": [
        {"group": "coordination.k8s.io", "resources": ["leases"]},
        {"group": "steersman.io", "resources": ["nodes/metrics", "servers"]}]},
    {"level": "Metadata"}]}"#;

impl Policy {
    /// Returns the policy of a log without a policy file.
    pub(super) fn standard() -> Self {
        serde_json::from_str(STANDARD).expect("the standard policy is valid")
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let documents = yaml_documents(text).map_err(|error| error.to_string())?;
        let [document] = &documents[..] else { return Err("the file must contain exactly one document".into()) };
        let policy = Policy::deserialize(document).map_err(|error| error.to_string())?;
        if (&*policy.api_version, &*policy.kind) != ("audit.k8s.io/v1", "Policy") {
            return Err("set apiVersion: audit.k8s.io/v1 and kind: Policy".into());
        }
        if policy.rules.is_empty() {
            return Err("the policy has no rules".into());
        }
        match policy.rules.iter().position(|rule| rule.is_for_resources() && !rule.paths.is_empty()) {
            Some(at) => Err(format!("rules[{at}] cannot apply to both resources and non-resource URLs")),
            None => Ok(policy),
        }
    }

    /// Returns how a request is logged. `target` is `None` for a path that is not a resource.
    pub(super) fn select(&self, user: &User, verb: &str, target: Option<&Target>, path: &str) -> Selection {
        let rule = self.rules.iter().find(|rule| rule.matches(user, verb, target, path));
        Selection {
            level: rule.map_or(Level::None, |rule| rule.level),
            omit_stages: self
                .omit_stages
                .iter()
                .chain(rule.iter().flat_map(|rule| &rule.omit_stages))
                .copied()
                .collect(),
            omit_managed_fields: rule.and_then(|rule| rule.omit_managed_fields).unwrap_or(self.omit_managed_fields),
        }
    }
}

fn admits(list: &[String], value: &str) -> bool {
    list.is_empty() || list.iter().any(|item| item == value)
}

impl Rule {
    fn is_for_resources(&self) -> bool {
        !self.resources.is_empty() || !self.namespaces.is_empty()
    }

    fn matches(&self, user: &User, verb: &str, target: Option<&Target>, path: &str) -> bool {
        let is_member = self.user_groups.is_empty() || user.groups.iter().any(|group| self.user_groups.contains(group));
        let is_target = match target {
            Some(target) => {
                self.paths.is_empty()
                    && admits(&self.namespaces, &target.namespace)
                    && (self.resources.is_empty() || self.resources.iter().any(|listed| listed.matches(target)))
            }
            None if self.paths.is_empty() => !self.is_for_resources(),
            None => self.paths.iter().any(|pattern| path_matches(pattern, path)),
        };
        is_member && is_target && admits(&self.users, &user.name) && admits(&self.verbs, verb)
    }
}

impl Resources {
    fn matches(&self, target: &Target) -> bool {
        let matches = |pattern: &String| match pattern.split_once('/') {
            None => pattern == "*" || *pattern == target.resource && target.subresource.is_empty(),
            Some((resource, "*")) => resource == target.resource,
            Some((resource, sub)) => sub == target.subresource && (resource == "*" || resource == target.resource),
        };
        (self.group == target.api_group || self.group == "*")
            && (self.resources.is_empty() || self.resources.iter().any(matches))
            && admits(&self.resource_names, &target.name)
    }
}
