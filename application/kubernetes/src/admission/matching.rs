//! Rules and selectors: which requests a webhook, policy or binding concerns.

use super::request::{Attributes, Resource, items, text, texts};
use serde::Deserialize as _;
use serde_json::Value;
use steersman_domain::selector::Selector;
use steersman_domain::{LabelSelector, Map, Str};

/// The rules and selectors of a webhook, policy or binding.
#[derive(Debug)]
pub struct Matcher {
    /// `None` matches every resource.
    rules: Option<Vec<Rule>>,
    excluded: Vec<Rule>,
    is_exact: bool,
    namespaces: Selector,
    objects: Selector,
}

#[derive(Debug)]
struct Rule {
    operations: Vec<Str>,
    groups: Vec<Str>,
    versions: Vec<Str>,
    resources: Vec<Str>,
    names: Vec<Str>,
    scope: Str,
}

/// Reads a label selector. An absent one selects everything.
pub(super) fn selector(value: &Value) -> Result<Selector, String> {
    let labels = Option::<LabelSelector>::deserialize(value).map_err(|error| error.to_string())?;
    labels.map_or_else(|| Ok(Selector::everything()), |labels| Selector::from_labels(&labels))
}

fn selects(selector: &Selector, object: &Value) -> bool {
    let labels = object["metadata"]["labels"].as_object().into_iter().flatten();
    selector.matches(&labels.map(|(key, value)| (key.as_str(), Str::from(text(value)))).collect::<Map<Str>>())
}

impl Matcher {
    /// Reads the fields of a webhook.
    pub fn of_webhook(webhook: &Value) -> Matcher {
        Matcher { rules: Some(Rule::list(&webhook["rules"])), ..Matcher::of_resources(webhook) }
    }

    /// Reads a `MatchResources`.
    pub fn of_resources(value: &Value) -> Matcher {
        Matcher {
            rules: Some(Rule::list(&value["resourceRules"])).filter(|rules| !rules.is_empty()),
            excluded: Rule::list(&value["excludeResourceRules"]),
            is_exact: value["matchPolicy"] == "Exact",
            namespaces: selector(&value["namespaceSelector"]).unwrap_or_default(),
            objects: selector(&value["objectSelector"]).unwrap_or_default(),
        }
    }

    /// Returns the version of the resource that the rules name, if they match the request.
    pub fn resource<'a>(&self, request: &'a Attributes) -> Option<&'a Resource> {
        let find = |rules: &[Rule]| {
            let named = |resource: &&Resource| rules.iter().any(|rule| rule.matches(request, resource));
            Some(&request.resource)
                .filter(named)
                .or_else(|| request.equivalents.iter().find(named).filter(|_| !self.is_exact))
        };
        self.rules.as_deref().map_or(Some(&request.resource), find).filter(|_| find(&self.excluded).is_none())
    }

    /// Returns whether the object selector matches the new or the old object. Absent ones are null.
    pub fn selects_object(&self, object: &Value, old: &Value) -> bool {
        self.objects.is_empty()
            || [object, old].iter().any(|object| object["metadata"].is_object() && selects(&self.objects, object))
    }

    /// Returns whether there is a namespace selector.
    pub fn has_namespace_selector(&self) -> bool {
        !self.namespaces.is_empty()
    }

    /// Returns whether the namespace selector matches a Namespace. Null stands for cluster scope.
    pub fn selects_namespace(&self, namespace: &Value) -> bool {
        namespace.is_null() || selects(&self.namespaces, namespace)
    }
}

impl Rule {
    fn list(rules: &Value) -> Vec<Rule> {
        let rule = |rule: &Value| Rule {
            operations: texts(&rule["operations"]),
            groups: texts(&rule["apiGroups"]),
            versions: texts(&rule["apiVersions"]),
            resources: texts(&rule["resources"]),
            names: texts(&rule["resourceNames"]),
            scope: text(&rule["scope"]).into(),
        };
        items(rules).iter().map(rule).collect()
    }

    fn matches(&self, request: &Attributes, resource: &Resource) -> bool {
        let covers = |pattern: &str, value: &str| pattern == "*" || pattern == value;
        let any = |patterns: &[Str], value: &str| patterns.iter().any(|pattern| covers(pattern, value));
        let names_resource = |pattern: &Str| {
            let (plural, subresource) = pattern.split_once('/').unwrap_or((pattern, ""));
            covers(plural, &resource.plural) && covers(subresource, &request.subresource)
        };
        self.resources.iter().any(names_resource)
            && any(&self.operations, request.operation.name())
            && any(&self.groups, &resource.group)
            && any(&self.versions, &resource.version)
            && self.scope != if request.namespace.is_empty() { "Namespaced" } else { "Cluster" }
            && (self.names.is_empty() || self.names.contains(&request.name))
    }
}
