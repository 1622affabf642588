//! Validation of roles and their bindings.

use super::field::Field;
use crate::names;
use crate::views::rbac::Role;
use serde_json::Value;

const GROUP: &str = "rbac.authorization.k8s.io";

pub(super) fn role(role: &Field<'_>, _: &Value) {
    for rule in role.get("rules").items() {
        rule.get("verbs").require("verbs must contain at least one value");
        let Some(urls) = rule.optional("nonResourceURLs") else {
            rule.get("apiGroups").require("resource rules must supply at least one api group");
            rule.get("resources").require("resource rules must supply at least one resource");
            continue;
        };
        if role.value["kind"] == "Role" {
            urls.invalid("namespaced rules cannot apply to non-resource URLs");
        }
        if ["apiGroups", "resources", "resourceNames"].iter().any(|name| rule.get(name).is_set()) {
            urls.invalid("rules cannot apply to both regular resources and non-resource URLs");
        }
    }
    if let Some(aggregation) = role.optional("aggregationRule") {
        let selectors = aggregation.get("clusterRoleSelectors");
        selectors.require("at least one clusterRoleSelector required if aggregationRule is non-nil");
        selectors.items().for_each(|selector| selector.selector());
    }
}

pub(super) fn binding(binding: &Field<'_>, old: &Value) {
    let is_namespaced = binding.value["kind"] == "RoleBinding";
    let role = binding.get("roleRef");
    group(&role, GROUP);
    role.get("kind").one_of(if is_namespaced { &["Role", "ClusterRole"] } else { &["ClusterRole"] });
    role.get("name").required_name(names::path_segment);
    for subject in binding.get("subjects").items() {
        let name = subject.get("name");
        let kind = subject.get("kind");
        name.require("");
        match kind.text() {
            "ServiceAccount" => {
                name.name(names::subdomain);
                group(&subject, "");
                if !is_namespaced {
                    subject.get("namespace").require("");
                }
            }
            "User" | "Group" => group(&subject, GROUP),
            _ => kind.one_of(&["ServiceAccount", "User", "Group"]),
        }
    }
    if role.get("kind").differs(old) || role.get("name").differs(old) {
        role.invalid_as(role.internal_form(&["APIGroup", "Kind", "Name"]), "cannot change roleRef");
    }
}

fn group(reference: &Field<'_>, expected: &str) {
    if let Some(group) = reference.optional("apiGroup") {
        group.one_of(&[expected]);
    }
}

/// Returns a warning if a role, given as JSON, uses the verbs for constrained impersonation, which have no effect.
pub(super) fn warning(role: &str) -> Option<String> {
    let role: Role = serde_json::from_str(role).ok()?;
    let mut verbs = role.rules.iter().flat_map(|rule| &rule.verbs);
    let verb = verbs.find(|verb| verb.starts_with("impersonate:") || verb.starts_with("impersonate-on:"))?;
    Some(format!("the verb {verb:?} is stored but has no effect: only the verb \"impersonate\" allows impersonation"))
}
