//! Validation of what webhooks and policies share: rules, selectors and conditions.

use super::{Errors, Field};
use crate::admission::matching::selector;
use steersman_domain::names;

/// Kubernetes' limit for `matchConditions`.
const MAX_CONDITIONS: usize = 64;

/// Checks the selectors, the match policy and the named lists of rules.
pub(super) fn check_matching(owner: &Field<'_>, lists: &[&str], errors: &mut Errors) {
    owner.get("matchPolicy").one_of(&["Equivalent", "Exact"], errors);
    for name in ["namespaceSelector", "objectSelector"] {
        check_selector(&owner.get(name), errors);
    }
    for rule in lists.iter().flat_map(|list| owner.get(list).items()) {
        for (name, subject) in
            [("operations", "operations"), ("apiGroups", "API groups"), ("apiVersions", "API versions")]
        {
            let list = rule.get(name);
            if list.require("", errors) && list.items().len() > 1 && list.items().iter().any(|item| item.text() == "*")
            {
                errors.push(list.invalid(format!("if '*' is present, must not specify other {subject}")));
            }
        }
        for operation in rule.get("operations").items() {
            operation.one_of(&["*", "CONNECT", "CREATE", "DELETE", "UPDATE"], errors);
        }
        for version in rule.get("apiVersions").items() {
            version.require("", errors);
        }
        check_resources(&rule.get("resources"), errors);
        rule.get("scope").one_of(&["*", "Cluster", "Namespaced"], errors);
        rule.get("resourceNames").unique("", errors);
    }
}

pub(super) fn check_selector(field: &Field<'_>, errors: &mut Errors) {
    errors.extend(selector(field.value).err().map(|detail| field.invalid(detail)));
}

fn check_resources(list: &Field<'_>, errors: &mut Errors) {
    list.require("", errors);
    let resources = list.items();
    let mut wildcards = std::collections::BTreeSet::new();
    for item in &resources {
        let name = item.text();
        let Some((plural, subresource)) = name.split_once('/').filter(|_| name != "*/*") else {
            item.require("", errors);
            continue;
        };
        for wildcard in [format!("{plural}/*"), format!("*/{subresource}")] {
            if wildcards.contains(wildcard.as_str()) {
                errors.push(item.invalid(format!("if '{wildcard}' is present, must not specify {name}")));
            }
        }
        wildcards.extend(name.contains('*').then_some(name));
    }
    let has = |name: &str| resources.iter().any(|item| item.text() == name);
    if has("*/*") && resources.len() > 1 {
        errors.push(list.invalid("if '*/*' is present, must not specify other resources"));
    }
    // kube-apiserver considers only the last resource without a subresource.
    if has("*") && resources.iter().rfind(|item| !item.text().contains('/')).is_some_and(|last| last.text() != "*") {
        errors.push(list.invalid("if '*' is present, must not specify other resources without subresources"));
    }
}

/// Checks the failure policy and the names of the conditions.
pub(super) fn check_conditions(owner: &Field<'_>, errors: &mut Errors) {
    owner.get("failurePolicy").one_of(&["Fail", "Ignore"], errors);
    owner.get("reinvocationPolicy").one_of(&["IfNeeded", "Never"], errors);
    let conditions = owner.get("matchConditions");
    conditions.at_most(MAX_CONDITIONS, errors);
    conditions.unique("name", errors);
    for condition in conditions.items() {
        condition.get("name").name(names::qualified_name, errors);
    }
}
