//! Validation of ephemeral containers, which are added to existing pods and never change.

use super::FieldErrorKind;
use super::container::{self, PodContext};
use super::field_types;
use super::path::{Errors, Path};
use crate::{Container, Pod, ResourceRequirements};

const FORBIDDEN: &str = "cannot be set for an Ephemeral Container";

/// Validates a new pod.
pub(super) fn create(pod: &Pod, errors: &mut Errors) {
    if !pod.spec.ephemeral_containers().is_empty() {
        errors.forbidden(&Path::root().field("spec").field("ephemeralContainers"), "cannot be set on create");
    }
}

/// Validates a change to the ephemeral containers.
pub(super) fn update(new: &Pod, old: &Pod, errors: &mut Errors) {
    let root = Path::root();
    let spec = root.field("spec");
    let list = spec.field("ephemeralContainers");
    if let Some(error) = new.spec.ephemeral_containers.type_error() {
        return errors.push(FieldErrorKind::Invalid, &list, error);
    }
    let containers = new.spec.ephemeral_containers();
    let regular = || new.spec.containers.iter().chain(&new.spec.init_containers).map(|c| c.name.as_str());
    let volumes = new.spec.volumes.iter().map(|volume| volume.name.as_str()).collect();
    let mut context = PodContext { volumes, names: regular().collect(), grace: new.grace_seconds() };
    for (at, c) in containers.iter().enumerate() {
        let path = list.index(at);
        container::check(c, false, &mut context, &path, errors);
        field_types::container(c, &path, errors);
        let target = c.target_container_name.as_str();
        if !target.is_empty() && !regular().any(|name| name == target) {
            errors.not_found(&path.field("targetContainerName"), target);
        }
        forbidden_fields(c, &path, errors);
    }
    for before in old.spec.ephemeral_containers() {
        let change = match containers.iter().find(|c| c.name == before.name) {
            Some(same) if same == before => continue,
            Some(_) => "changed",
            None => "removed",
        };
        errors.forbidden(&list, format!("existing ephemeral containers {:?} may not be {change}", before.name));
    }
}

fn forbidden_fields(c: &Container, path: &Path<'_>, errors: &mut Errors) {
    let fields = [
        ("ports", !c.ports.is_empty()),
        ("resources", c.resources != ResourceRequirements::default()),
        ("livenessProbe", c.liveness_probe.is_some()),
        ("readinessProbe", c.readiness_probe.is_some()),
        ("startupProbe", c.startup_probe.is_some()),
        ("lifecycle", c.lifecycle.is_some()),
        ("restartPolicy", c.restart_policy.is_some()),
    ];
    for (field, _) in fields.into_iter().filter(|(_, is_set)| *is_set) {
        errors.forbidden(&path.field(field), FORBIDDEN);
    }
    for (at, _) in c.volume_mounts.iter().enumerate().filter(|(_, mount)| !mount.sub_path.is_empty()) {
        errors.forbidden(&path.field("volumeMounts").index(at).field("subPath"), FORBIDDEN);
    }
}
