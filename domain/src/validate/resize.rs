//! Validation of a pod's `resize` subresource, and of `resizePolicy`.

use super::path::{Errors, Path};
use crate::{Container, Map, Pod, PodSpec, Quantity, RESIZABLE, RestartPolicy, Shared};

/// The maximum request, in bytes or millicores. A node's ledger counts a resize before it is granted, so this keeps the
/// ledger's sums from overflowing.
const MAX_REQUEST: i64 = 1 << 50;

fn lists(spec: &PodSpec) -> [(&'static str, &[Shared<Container>]); 2] {
    [("containers", spec.containers.as_slice()), ("initContainers", spec.init_containers.as_slice())]
}

/// Validates the `resizePolicy` of all containers.
pub(super) fn policies(spec: &PodSpec, path: &Path<'_>, errors: &mut Errors) {
    for (field, containers) in lists(spec) {
        let list = path.field(field);
        for (at, container) in containers.iter().enumerate() {
            let path = list.index(at);
            let path = path.field("resizePolicy");
            policy(container, spec.restart_policy, &path, errors);
            if field == "initContainers" && !container.always_restarts() && errors.is_since(36) {
                init_policy(container, &path, errors);
            }
        }
    }
}

fn policy(container: &Container, restarts: RestartPolicy, path: &Path<'_>, errors: &mut Errors) {
    let entries = container.resize_policy.as_slice();
    for (at, entry) in entries.iter().enumerate() {
        if entries[..at].iter().any(|earlier| earlier.resource_name == entry.resource_name) {
            errors.duplicate(&path.index(at), entry.resource_name.as_str());
        }
        for (value, supported) in
            [(&entry.resource_name, RESIZABLE), (&entry.restart_policy, ["NotRequired", "RestartContainer"])]
        {
            match value.as_str() {
                "" => errors.required(path, ""),
                value => errors.one_of(path, value, &supported),
            }
        }
        if restarts == RestartPolicy::Never && entry.restart_policy != "NotRequired" {
            let owner = if errors.is_since(36) { "pod " } else { "" };
            let detail = format!("must be 'NotRequired' when {owner}`restartPolicy` is 'Never'");
            errors.invalid(path, entry.restart_policy.as_str(), detail);
        }
    }
}

/// Rejects `RestartContainer` on a regular init container, which runs to completion and cannot be restarted for a
/// resize.
fn init_policy(container: &Container, path: &Path<'_>, errors: &mut Errors) {
    for (at, entry) in container.resize_policy.as_slice().iter().enumerate() {
        if entry.restart_policy == "RestartContainer" {
            let detail = "must not be set to 'RestartContainer' for non-sidecar initContainers";
            errors.invalid(&path.index(at).field("restartPolicy"), entry.restart_policy.as_str(), detail);
        }
    }
}

/// Validates a change to a pod's resources.
pub(super) fn update(new: &Pod, old: &Pod, errors: &mut Errors) {
    let root = Path::root();
    let spec = root.field("spec");
    if old.spec.resources.json().is_some_and(|json| json != "{}") {
        return errors.forbidden(&spec, "pods with pod-level resources cannot be resized");
    }
    if new.qos_class() != old.qos_class() {
        errors.invalid(&spec, old.qos_class(), "Pod QOS Class may not change as a result of resizing");
    }
    let running = old.status.container_statuses.iter().find(|status| status.state.running.is_some());
    if running.is_some_and(|status| status.resources.get().is_none()) {
        errors.forbidden(&spec, "Pod running on node without support for resize: update steer on that node");
    }
    let requests = new.desired_requests();
    if requests.cpu_milli.max(requests.memory_bytes) > MAX_REQUEST {
        errors.forbidden(&spec, "the requests exceed what any node can have: check their units");
    }
    for ((field, after), (_, before)) in lists(&new.spec).into_iter().zip(lists(&old.spec)) {
        let list = spec.field(field);
        if after.len() != before.len() {
            errors.forbidden(&list, format!("{field} may not be added or removed on resize"));
            continue;
        }
        for (at, (after, before)) in after.iter().zip(before).enumerate().filter(|(_, (after, before))| after != before)
        {
            let path = list.index(at);
            if after.name != before.name {
                errors.forbidden(&path.field("name"), format!("{field} may not be renamed or reordered on resize"));
            } else if field == "initContainers" && !before.always_restarts() {
                errors.forbidden(&spec, "resources for non-sidecar init containers are immutable");
            } else {
                resources(after, before, &spec, &path.field("resources"), errors);
            }
        }
    }
}

fn resources(new: &Container, old: &Container, spec: &Path<'_>, path: &Path<'_>, errors: &mut Errors) {
    let fixed = |list: &Map<Quantity>| -> Map<Quantity> {
        let others = list.iter().filter(|(name, _)| !RESIZABLE.contains(&name.as_str()));
        others.map(|(name, amount)| (name.clone(), amount.clone())).collect()
    };
    let mut changes_others = new.resources.extra != old.resources.extra;
    for (field, after, before) in [
        ("requests", &new.resources.requests, &old.resources.requests),
        ("limits", &new.resources.limits, &old.resources.limits),
    ] {
        if before.keys().any(|name| !after.contains_key(name)) {
            errors.forbidden(&path.field(field), format!("resource {field} cannot be removed"));
        }
        changes_others |= fixed(after) != fixed(before);
    }
    if changes_others {
        errors.forbidden(spec, "only cpu and memory resources are mutable");
    }
}
