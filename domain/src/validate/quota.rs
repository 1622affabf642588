//! Validation of ResourceQuotas and LimitRanges.

use super::path::{Errors, Path};
use crate::quantity::Amount;
use crate::quota::ATTRIBUTES_SCOPE;
use crate::{LimitRange, LimitRangeItem, Map, Quantity, ResourceQuota, ScopeRequirement, Str, names};
use std::collections::{BTreeMap, BTreeSet};

/// Pod resources that support scopes, besides `pods`.
const COMPUTE: &[&str] = &["cpu", "memory", "requests.cpu", "requests.memory", "limits.cpu", "limits.memory"];
/// Other resources without a group that a quota can limit.
const OTHER_RESOURCES: &[&str] =
    &["ephemeral-storage", "requests.ephemeral-storage", "limits.ephemeral-storage", "requests.storage"];
/// Resources with integer amounts.
const INTEGER_RESOURCES: &[&str] = &[
    "pods",
    "services",
    "services.nodeports",
    "services.loadbalancers",
    "secrets",
    "configmaps",
    "persistentvolumeclaims",
    "resourcequotas",
    "replicationcontrollers",
];
/// Scopes and their opposites.
const SCOPES: &[(&str, &str)] = &[
    ("Terminating", "NotTerminating"),
    ("NotTerminating", "Terminating"),
    ("BestEffort", "NotBestEffort"),
    ("NotBestEffort", "BestEffort"),
    ("PriorityClass", ""),
    ("CrossNamespacePodAffinity", ""),
    (ATTRIBUTES_SCOPE, ""),
];

/// Validates a quota: known resources with valid amounts, and compatible scopes.
pub(super) fn resource_quota(quota: &ResourceQuota, errors: &mut Errors) {
    let root = Path::root();
    let spec = root.field("spec");
    let hard = &quota.spec.hard;
    let path = spec.field("hard");
    for (name, quantity) in hard.iter() {
        let path = path.key(name);
        if !name.contains('/') && !is_standard(name) {
            let detail = "must be a standard resource for quota, or one with a group such as count/deployments.apps";
            errors.invalid(&path, name.as_str(), detail);
        } else {
            errors.check_name(&path, name, names::qualified_name(name));
        }
        if quantity.is_negative() {
            errors.invalid(&path, quantity.as_str(), "must be greater than or equal to 0");
        } else if (INTEGER_RESOURCES.contains(&name.as_str()) || extended(name)) && quantity.milli() % 1000 != 0 {
            errors.invalid(&path, quantity.as_str(), "must be an integer");
        }
    }
    let path = spec.field("scopes");
    scopes(&quota.spec.scopes, hard, &path, errors);
    if let Some(selector) = &quota.spec.scope_selector {
        let path = spec.field("scopeSelector");
        let path = path.field("matchExpressions");
        let named: Vec<Str> = selector.match_expressions.iter().map(|e| e.scope_name.clone()).collect();
        scopes(&named, hard, &path, errors);
        for (at, expression) in selector.match_expressions.iter().enumerate() {
            operator(expression, &path.index(at), errors);
        }
    }
}

fn is_standard(name: &str) -> bool {
    let pages = name.strip_prefix("requests.").unwrap_or(name).starts_with("hugepages-");
    pages || [COMPUTE, OTHER_RESOURCES, INTEGER_RESOURCES].iter().any(|names| names.contains(&name))
}

/// Returns whether a resource is an extended resource, which only has whole units. That is every name with a group,
/// except a storage class's `requests.storage`.
fn extended(name: &str) -> bool {
    name.contains('/') && !name.ends_with("/requests.storage")
}

/// Returns whether a scope applies to a resource.
fn scope_applies(scope: &str, resource: &str) -> bool {
    if scope == ATTRIBUTES_SCOPE {
        let of_claims = ["persistentvolumeclaims", "count/persistentvolumeclaims", "requests.storage"];
        return of_claims.contains(&resource) || resource.contains(".storageclass.storage.k8s.io/");
    }
    resource == "pods" || !is_standard(resource) || scope != "BestEffort" && COMPUTE.contains(&resource)
}

fn scopes(scopes: &[Str], hard: &Map<Quantity>, path: &Path<'_>, errors: &mut Errors) {
    for scope in scopes {
        let Some((_, opposite)) = SCOPES.iter().find(|(known, _)| scope == known) else {
            let known: Vec<&str> = SCOPES.iter().map(|(known, _)| *known).collect();
            errors.invalid(path, scope.as_str(), format!("unsupported scope: use one of {}", known.join(", ")));
            continue;
        };
        for resource in hard.keys().filter(|resource| !scope_applies(scope, resource)) {
            errors.invalid(path, scope.as_str(), format!("unsupported scope applied to resource {resource}"));
        }
        if scope.as_str() < *opposite && scopes.iter().any(|other| other == opposite) {
            errors.invalid(path, scopes, format!("conflicting scopes: no pod is both {scope} and {opposite}"));
        }
    }
}

fn operator(expression: &ScopeRequirement, path: &Path<'_>, errors: &mut Errors) {
    let ScopeRequirement { scope_name, operator, values, .. } = expression;
    if scope_name != "PriorityClass" && scope_name != ATTRIBUTES_SCOPE && operator != "Exists" {
        errors.invalid(
            &path.field("operator"),
            operator.as_str(),
            format!("must be Exists for the scope {scope_name}"),
        );
        return;
    }
    let values_path = path.field("values");
    match (operator.as_str(), values.is_empty()) {
        ("In" | "NotIn", true) => {
            errors.required(&values_path, "must be at least one value when `operator` is 'In' or 'NotIn'");
        }
        ("Exists" | "DoesNotExist", false) => {
            errors.invalid(&values_path, values, "must be no value when `operator` is 'Exists' or 'DoesNotExist'");
        }
        ("In" | "NotIn" | "Exists" | "DoesNotExist", _) => {}
        (other, _) => errors.one_of(&path.field("operator"), other, &["In", "NotIn", "Exists", "DoesNotExist"]),
    }
}

/// Validates that a quota keeps its scopes. Otherwise, its recorded usage would describe a different set of pods.
pub(super) fn update_resource_quota(new: &ResourceQuota, old: &ResourceQuota, errors: &mut Errors) {
    let set = |quota: &ResourceQuota| quota.spec.scopes.iter().cloned().collect::<BTreeSet<Str>>();
    let root = Path::root();
    errors.immutable(&root.field("spec").field("scopes"), &new.spec.scopes, set(new) == set(old));
}

/// Validates a LimitRange: unique types, and limits that can be satisfied.
pub(super) fn limit_range(range: &LimitRange, errors: &mut Errors) {
    let root = Path::root();
    let spec = root.field("spec");
    let limits = spec.field("limits");
    let mut types = BTreeSet::new();
    for (at, item) in range.spec.limits.iter().enumerate() {
        let path = limits.index(at);
        errors.one_of(&path.field("type"), &item.kind, &["Container", "Pod", "PersistentVolumeClaim"]);
        if !types.insert(&item.kind) {
            errors.duplicate(&path.field("type"), item.kind.as_str());
        }
        limit(item, &path, errors);
    }
}

fn limit(item: &LimitRangeItem, path: &Path<'_>, errors: &mut Errors) {
    let lists = [
        ("max", &item.max),
        ("min", &item.min),
        ("default", &item.default),
        ("defaultRequest", &item.default_request),
        ("maxLimitRequestRatio", &item.max_limit_request_ratio),
    ];
    for (field, list) in lists {
        let path = path.field(field);
        if item.kind == "Pod" && field.starts_with("default") && !list.is_empty() {
            errors.forbidden(&path, "may not be specified when `type` is 'Pod'");
            continue;
        }
        super::container::amounts(list, &path, errors);
        for name in list.keys().filter(|name| !is_limited(&item.kind, name)) {
            errors.invalid(&path.key(name), name.as_str(), "must be a standard resource or fully qualified");
        }
    }
    if item.kind == "PersistentVolumeClaim" && !item.min.contains_key("storage") && !item.max.contains_key("storage") {
        let detail = "either minimum or maximum storage value is required, but neither was provided";
        errors.required(&path.field("limits"), detail);
    }
    check_order(item, path, errors);
}

fn is_limited(kind: &str, name: &str) -> bool {
    let standard = ["cpu", "memory", "ephemeral-storage"].contains(&name) || name.starts_with("hugepages-");
    name.contains('/') || standard || kind == "PersistentVolumeClaim" && name == "storage"
}

/// Validates that `min <= defaultRequest <= default <= max`, and that no ratio is below 1. Each row of the table holds
/// the field to report, the value that must be smaller, and the value that must be larger.
fn check_order(item: &LimitRangeItem, path: &Path<'_>, errors: &mut Errors) {
    let lists: BTreeMap<&str, &Map<Quantity>> = [
        ("min", &item.min),
        ("max", &item.max),
        ("default", &item.default),
        ("default request", &item.default_request),
        ("default limit", &item.default),
    ]
    .into();
    for (field, less, more) in [
        ("min", "min", "max"),
        ("defaultRequest", "min", "default request"),
        ("defaultRequest", "default request", "max"),
        ("defaultRequest", "default request", "default limit"),
        ("default", "min", "default"),
        ("default", "default", "max"),
    ] {
        for (name, min) in lists[less].iter() {
            let Some(max) = lists[more].get(name).filter(|max| max.amount() < min.amount()) else { continue };
            let wrong = if less == "min" && field != "min" { max } else { min };
            let detail = format!("{less} value {min} is greater than {more} value {max}");
            errors.invalid(&path.field(field).key(name), wrong.as_str(), detail);
        }
    }
    let path = path.field("maxLimitRequestRatio");
    for (name, ratio) in item.max_limit_request_ratio.iter() {
        if ratio.amount() < Amount::units(1) {
            errors.invalid(&path.key(name), ratio.as_str(), format!("ratio {ratio} is less than 1"));
        }
    }
}
