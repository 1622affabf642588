//! Validation of policies and bindings, apart from their expressions.

use super::rules::{check_conditions, check_matching, check_selector};
use super::{Errors, Field};
use steersman_domain::names;
use steersman_domain::validate::FieldErrorKind::{Forbidden, Required};

/// Limit for the variables, validations and mutations of a policy, which bounds its compilation.
const MAX_EXPRESSIONS: usize = 1000;

/// Kubernetes' limit for `auditAnnotations`.
const MAX_ANNOTATIONS: usize = 20;

const RULE_LISTS: [&str; 2] = ["resourceRules", "excludeResourceRules"];

pub(super) fn check_policy(spec: &Field<'_>, is_mutating: bool, errors: &mut Errors) {
    check_conditions(spec, errors);
    let kind = spec.get("paramKind");
    if kind.is_set() {
        kind.get("apiVersion").require("", errors);
        kind.get("kind").require("", errors);
    }
    let constraints = spec.get("matchConstraints");
    if constraints.require("", errors) {
        check_matching(&constraints, &RULE_LISTS, errors);
        constraints.get("resourceRules").require("", errors);
    }
    for list in ["variables", "validations", "mutations"] {
        spec.get(list).at_most(MAX_EXPRESSIONS, errors);
    }
    for name in spec.get("variables").items().iter().map(|variable| variable.get("name")) {
        let is_identifier = !name.text().starts_with(|c: char| c.is_ascii_digit())
            && name.text().chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if name.require("", errors) && !is_identifier {
            errors.push(name.invalid("must be a valid CEL identifier"));
        }
    }
    if is_mutating { check_mutations(spec, errors) } else { check_validations(spec, errors) }
}

fn check_validations(spec: &Field<'_>, errors: &mut Errors) {
    let validations = spec.get("validations");
    let annotations = spec.get("auditAnnotations");
    if validations.items().is_empty() && annotations.items().is_empty() {
        let detail = "validations or auditAnnotations must contain at least one item";
        errors.extend([validations.error(Required, detail), annotations.error(Required, detail)]);
    }
    for validation in validations.items() {
        let message = validation.get("message");
        if !message.text().is_empty() && message.text().trim().is_empty() {
            errors.push(message.invalid("must be non-empty if specified"));
        } else if message.text().trim().contains(['\n', '\r']) {
            errors.push(message.invalid("must not contain line breaks"));
        }
        validation.get("reason").one_of(&["Forbidden", "Invalid", "RequestEntityTooLarge"], errors);
    }
    annotations.at_most(MAX_ANNOTATIONS, errors);
    annotations.unique("key", errors);
    for annotation in annotations.items() {
        annotation.get("key").name(|key| names::qualified_name(&format!("policy/{key}")), errors);
    }
}

fn check_mutations(spec: &Field<'_>, errors: &mut Errors) {
    spec.get("reinvocationPolicy").require("", errors);
    spec.get("mutations").require("mutations must contain at least one item", errors);
    for mutation in spec.get("mutations").items() {
        let patch_type = mutation.get("patchType");
        patch_type.require("", errors);
        patch_type.one_of(&["ApplyConfiguration", "JSONPatch"], errors);
        let other = mutation.get(if patch_type.text() == "JSONPatch" { "applyConfiguration" } else { "jsonPatch" });
        if other.is_set() {
            errors.push(other.invalid(format!("must not be specified when patchType is {}", patch_type.text())));
        }
    }
    for rule in spec.get("matchConstraints").get("resourceRules").items() {
        for operation in rule.get("operations").items().iter().filter(|operation| operation.text() == "DELETE") {
            operation.one_of(&["*", "CONNECT", "CREATE", "UPDATE"], errors);
        }
    }
}

pub(super) fn check_binding(spec: &Field<'_>, is_mutating: bool, errors: &mut Errors) {
    spec.get("policyName").name(names::subdomain, errors);
    check_matching(&spec.get("matchResources"), &RULE_LISTS, errors);
    let params = spec.get("paramRef");
    if params.is_set() {
        let name = params.get("name");
        let selector = params.get("selector");
        let action = params.get("parameterNotFoundAction");
        match (name.text().is_empty(), selector.is_set()) {
            (true, false) => errors.push(params.error(Required, "one of name or selector must be specified")),
            (false, true) => {
                errors.extend(
                    [&name, &selector].map(|field| field.error(Forbidden, "name and selector are mutually exclusive")),
                );
            }
            _ => check_selector(&selector, errors),
        }
        action.require("", errors);
        action.one_of(&["Deny", "Allow"], errors);
    }
    let actions = spec.get("validationActions");
    if !is_mutating && actions.require("at least one validation action is required", errors) {
        actions.unique("", errors);
        let listed = actions.items();
        listed.iter().for_each(|action| action.one_of(&["Audit", "Deny", "Warn"], errors));
        if ["Deny", "Warn"].iter().all(|name| listed.iter().any(|action| action.text() == *name)) {
            errors.push(actions.invalid(
                "must not contain both Deny and Warn (repeating the same validation failure information in the API \
                 response and headers serves no purpose)",
            ));
        }
    }
}
