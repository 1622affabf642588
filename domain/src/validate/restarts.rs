//! Validation of per-container restart policies and rules.

use super::path::{Errors, Path};
use crate::{Container, PodSpec};

const POLICIES: &[&str] = &["Always", "Never", "OnFailure"];
const MAX_RULES: usize = 20;
const MAX_EXIT_CODES: usize = 255;

/// Validates `restartPolicy` and `restartPolicyRules` of all containers.
pub(super) fn check(spec: &PodSpec, path: &Path<'_>, errors: &mut Errors) {
    for (field, containers) in [("containers", &spec.containers), ("initContainers", &spec.init_containers)] {
        let list = path.field(field);
        let is_init = field == "initContainers";
        for (at, container) in containers.iter().enumerate() {
            let path = list.index(at);
            if let Some(value) = container.restart_policy.as_deref() {
                policy(value, is_init, &path.field("restartPolicy"), errors);
            }
            if errors.is_since(35) {
                errors.ratcheting(|errors| rules(container, is_init, &path, errors));
            }
        }
    }
}

/// Validates a container's `restartPolicy`. Before Kubernetes 1.35, only a sidecar may set one.
fn policy(value: &str, is_init: bool, path: &Path<'_>, errors: &mut Errors) {
    let supported: &[&str] = match (errors.is_since(35), is_init) {
        (true, _) => POLICIES,
        (false, true) => &["Always"],
        (false, false) => return errors.forbidden(path, "may not be set for non-init containers"),
    };
    if !supported.contains(&value) {
        errors.unsupported(path, value, supported);
    }
}

fn rules(container: &Container, is_init: bool, path: &Path<'_>, errors: &mut Errors) {
    let rules = container.restart_policy_rules.as_slice();
    if rules.is_empty() {
        return;
    }
    let list = path.field("restartPolicyRules");
    if container.restart_policy.is_none() {
        errors.required(&path.field("restartPolicy"), "must specify restartPolicy when restart rules are used");
    }
    if is_init && container.always_restarts() && !errors.is_since(36) {
        let detail = "restartPolicyRules are not allowed for init containers with restart policy Always";
        return errors.forbidden(&list, detail);
    }
    errors.max_items(&list, rules.len(), MAX_RULES);
    let actions: &[&str] = if errors.is_since(36) { &["Restart", "RestartAllContainers"] } else { &["Restart"] };
    for (at, rule) in rules.iter().enumerate() {
        let path = list.index(at);
        errors.one_of(&path.field("action"), &rule.action, actions);
        let path = path.field("exitCodes");
        match &rule.exit_codes {
            None => errors.required(&path, "must be specified"),
            Some(codes) => {
                errors.one_of(&path.field("operator"), &codes.operator, &["In", "NotIn"]);
                errors.max_items(&path.field("values"), codes.values.len(), MAX_EXIT_CODES);
            }
        }
    }
}
