//! Rejects [`Preserved`](crate::Preserved) fields of the wrong type, which decoding lets through so that stored objects
//! always load.

use super::FieldErrorKind;
use super::path::{Errors, Path};
use crate::{Container, Object, PodSpec, PodStatus};

/// Checks all preserved fields of an object.
pub(super) fn check(object: &Object, errors: &mut Errors) {
    let root = Path::root();
    let spec = root.field("spec");
    if let Some((path, spec)) = object.pod_spec() {
        pod_spec(spec, &root.field(path), errors);
    }
    match object {
        Object::Pod(pod) => pod_status(&pod.status, &root.field("status"), errors),
        Object::StatefulSet(set) => {
            let list = spec.field("volumeClaimTemplates");
            for (at, claim) in set.spec.volume_claim_templates.iter().enumerate() {
                report(claim.spec.invalid_fields(), &list.index(at).field("spec"), errors);
            }
        }
        Object::Service(service) => {
            report(service.spec.invalid_fields(), &spec, errors);
            report(service.status.invalid_fields(), &root.field("status"), errors);
        }
        Object::ServiceAccount(account) => report(account.invalid_fields(), &root, errors),
        Object::PersistentVolume(volume) => report(volume.spec.invalid_fields(), &spec, errors),
        Object::PersistentVolumeClaim(claim) => report(claim.spec.invalid_fields(), &spec, errors),
        Object::StorageClass(class) => report(class.invalid_fields(), &root, errors),
        _ => {}
    }
}

/// Checks a pod spec, except for the fields of its ephemeral containers, which are checked when they are added.
pub(super) fn pod_spec(spec: &PodSpec, path: &Path<'_>, errors: &mut Errors) {
    report(spec.invalid_fields(), path, errors);
    if let Some(context) = &spec.security_context {
        report(context.invalid_fields(), &path.field("securityContext"), errors);
    }
    for (field, containers) in [("initContainers", &spec.init_containers), ("containers", &spec.containers)] {
        for (at, item) in containers.iter().enumerate() {
            container(item, &path.field(field).index(at), errors);
        }
    }
    let list = path.field("volumes");
    for (at, volume) in spec.volumes.iter().enumerate() {
        let path = list.index(at);
        report(volume.invalid_fields(), &path, errors);
        if let Some(claim) = volume.ephemeral.as_ref().and_then(|source| source.volume_claim_template.as_ref()) {
            report(claim.spec.invalid_fields(), &path.field("ephemeral.volumeClaimTemplate.spec"), errors);
        }
    }
}

/// Checks a container, including its security context and its mounts.
pub(super) fn container(container: &Container, path: &Path<'_>, errors: &mut Errors) {
    report(container.invalid_fields(), path, errors);
    if let Some(context) = &container.security_context {
        report(context.invalid_fields(), &path.field("securityContext"), errors);
    }
    for (at, mount) in container.volume_mounts.iter().enumerate() {
        report(mount.invalid_fields(), &path.field("volumeMounts").index(at), errors);
    }
}

fn pod_status(status: &PodStatus, path: &Path<'_>, errors: &mut Errors) {
    report(status.invalid_fields(), path, errors);
    for (field, statuses) in [
        ("initContainerStatuses", status.init_container_statuses.as_slice()),
        ("containerStatuses", status.container_statuses.as_slice()),
        ("ephemeralContainerStatuses", status.ephemeral_container_statuses()),
    ] {
        for (at, item) in statuses.iter().enumerate() {
            report(item.invalid_fields(), &path.field(field).index(at), errors);
        }
    }
}

fn report(invalid_fields: Vec<(&str, String)>, path: &Path<'_>, errors: &mut Errors) {
    for (name, problem) in invalid_fields {
        errors.push(FieldErrorKind::Invalid, &path.field(name), problem);
    }
}
