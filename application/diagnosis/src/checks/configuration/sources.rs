//! The ConfigMaps and Secrets without which a pod cannot start.

use crate::facts::observed::{Explanation, Observed, container_statuses};
use crate::facts::{blame, observed};
use crate::finding::{Finding, argument, named};
use crate::history;
use crate::view::{GRACE, ROOT_CERTIFICATE, View};
use steersman_application::sandbox::needed_volumes;
use steersman_domain::{Container, Key, KeyToPath, Kind, Object, Pod, PodPhase, Str, Time, Volume};

/// The number of missing objects and keys that are reported for one pod.
const MAX_UNMET: usize = 10;
/// The number of keys that a remedy lists.
const MAX_LISTED: usize = 20;

/// A reference from a pod to a ConfigMap or a Secret.
struct Reference<'a> {
    kind: Kind,
    name: &'a Str,
    optional: Option<bool>,
    /// The keys that the object must have.
    keys: Vec<&'a Str>,
    /// The paths of those keys in a volume.
    items: &'a [KeyToPath],
    /// What the pod uses it for, such as `the volume tls`.
    purpose: String,
}

/// Returns the references of a pod that are not optional.
fn required_references(pod: &Pod) -> Vec<Reference<'_>> {
    let mut references = Vec::new();
    for container in pod.spec.init_containers.iter().chain(&pod.spec.containers) {
        references.extend(references_of_container(container));
    }
    for volume in needed_volumes(pod, &pod.spec.runtime_class_name) {
        references.extend(references_of_volume(volume));
    }
    references.retain(|reference| reference.optional != Some(true));
    references
}

fn references_of_container(container: &Container) -> Vec<Reference<'_>> {
    let mut references = Vec::new();
    for from in &container.env_from {
        for (kind, source) in [(Kind::ConfigMap, &from.config_map_ref), (Kind::Secret, &from.secret_ref)] {
            let Some(source) = source else { continue };
            let purpose = "envFrom".to_owned();
            references.push(Reference {
                kind,
                name: &source.name,
                optional: source.optional,
                keys: Vec::new(),
                items: &[],
                purpose,
            });
        }
    }
    for variable in &container.env {
        let Some(from) = &variable.value_from else { continue };
        for (kind, source) in [(Kind::ConfigMap, &from.config_map_key_ref), (Kind::Secret, &from.secret_key_ref)] {
            let Some(source) = source else { continue };
            let keys = vec![&source.key];
            let purpose = format!("the variable {}", variable.name);
            references.push(Reference {
                kind,
                name: &source.name,
                optional: source.optional,
                keys,
                items: &[],
                purpose,
            });
        }
    }
    references
}

fn references_of_volume(volume: &Volume) -> Vec<Reference<'_>> {
    let mut references = Vec::new();
    if let Some(source) = &volume.config_map {
        references.push(mounted(volume, Kind::ConfigMap, &source.name, source.optional, &source.items));
    }
    if let Some(source) = &volume.secret {
        references.push(mounted(volume, Kind::Secret, &source.secret_name, source.optional, &source.items));
    }
    if let Some(projected) = &volume.projected {
        for projection in &projected.sources {
            if let Some(source) = &projection.config_map {
                references.push(mounted(volume, Kind::ConfigMap, &source.name, source.optional, &source.items));
            }
            if let Some(source) = &projection.secret {
                references.push(mounted(volume, Kind::Secret, &source.name, source.optional, &source.items));
            }
        }
    }
    references
}

/// Returns the reference to an object whose keys become the files of a volume.
fn mounted<'a>(
    volume: &Volume,
    kind: Kind,
    name: &'a Str,
    optional: Option<bool>,
    items: &'a [KeyToPath],
) -> Reference<'a> {
    let keys = items.iter().map(|item| &item.key).collect();
    Reference { kind, name, optional, keys, items, purpose: format!("the volume {}", volume.name) }
}

pub(crate) fn check_configuration(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    if !may_lack_configuration(view, pod) {
        return Vec::new();
    }
    let findings = all_unmet(view, pod, &required_references(pod)).into_iter();
    findings.map(|finding| blame::template(view, finding, pod).since(pod.metadata.creation_timestamp)).collect()
}

fn all_unmet(view: &View<'_>, pod: &Pod, references: &[Reference<'_>]) -> Vec<Finding> {
    let mut unmet = references.iter().filter_map(|reference| unmet(view, pod, reference));
    let findings = unmet.by_ref().take(MAX_UNMET).collect();
    if unmet.next().is_some() {
        view.skip(format!("further causes of {}", named(&view.workload(pod))), "resolve these first");
    }
    findings
}

/// Reports the objects and keys that were removed after a pod has started with them.
pub(crate) fn lost_configuration(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    let mut references = required_references(pod);
    references.retain(|reference| reference.name != ROOT_CERTIFICATE);
    let unmet = all_unmet(view, pod, &references).into_iter();
    unmet
        .map(|finding| {
            finding.into_warning().evidence("the pods are running, but would fail to start if they were restarted")
        })
        .collect()
}

/// Reports a container whose variables, or whose files mounted by `subPath`, come from an object that has changed since
/// its start.
pub(crate) fn outdated_settings(view: &View<'_>, container: Observed<'_>) -> Option<Finding> {
    let namespace = &container.pod.metadata.namespace;
    for reference in references_of_container(container.spec) {
        let source = Key::new(reference.kind, namespace, reference.name);
        if has_changed(view, container, &source, reference.keys.first().copied()) {
            return Some(outdated(
                view,
                container,
                &source,
                "OutdatedVariables",
                "its variables still have the old values",
            ));
        }
    }
    for mount in container.spec.volume_mounts.iter().filter(|mount| !mount.sub_path.is_empty()) {
        let volumes = container.pod.spec.volumes.iter().filter(|volume| volume.name == mount.name);
        for reference in volumes.flat_map(|volume| references_of_volume(volume)) {
            let source = Key::new(reference.kind, namespace, reference.name);
            let key = match reference.items.iter().find(|item| item.path == mount.sub_path) {
                Some(item) => &item.key,
                None if reference.items.is_empty() => &mount.sub_path,
                None => continue,
            };
            if has_changed(view, container, &source, Some(key)) {
                let effect = format!("{} was not updated, because it is mounted by subPath", mount.mount_path);
                return Some(outdated(view, container, &source, "OutdatedFile", &effect));
            }
        }
    }
    None
}

/// Explains the refused login of a container that still has the earlier values of a Secret.
pub(super) fn outdated_password(view: &View<'_>, container: Observed<'_>) -> Option<Explanation> {
    let secrets = references_of_container(container.spec).into_iter().filter(|it| it.kind == Kind::Secret);
    secrets.take(MAX_UNMET).find_map(|reference| {
        let source = Key::new(Kind::Secret, &container.pod.metadata.namespace, reference.name);
        change_during_run(view, container, &source, reference.keys.first().copied())?;
        Some(Explanation {
            why: format!("the container started before {} was changed, and still has the old value", named(&source)),
            remedy: format!("To pick up the new value, {}.", restart(view, container.pod)),
        })
    })
}

/// Returns when a key of a ConfigMap or a Secret, or any key if none is given, has changed while a container ran.
fn change_during_run(view: &View<'_>, container: Observed<'_>, source: &Key, key: Option<&Str>) -> Option<Time> {
    let started = container.status.state.running.as_ref()?.started_at?;
    history::last_change_of_data(view, source, key).filter(|changed| *changed > started)
}

fn has_changed(view: &View<'_>, container: Observed<'_>, source: &Key, key: Option<&Str>) -> bool {
    // Only the diagnosis of a named object lists the Secrets of a healthy pod.
    if source.kind == Kind::Secret && !view.is_named() {
        return false;
    }
    let changed = change_during_run(view, container, source, key);
    // The same apply may have begun a rollout, which is about to replace this pod.
    changed.is_some() && (view.is_named() || view.is_older(changed, GRACE))
}

/// Returns the step that gives a pod its present variables.
fn restart(view: &View<'_>, pod: &Pod) -> String {
    let workload = view.workload(pod);
    match workload.kind {
        Kind::Deployment | Kind::StatefulSet | Kind::DaemonSet => {
            format!("run `kubectl rollout restart {}`", argument(&workload))
        }
        _ => "recreate the pod".to_owned(),
    }
}

fn outdated(view: &View<'_>, container: Observed<'_>, source: &Key, reason: &str, effect: &str) -> Finding {
    let step = restart(view, container.pod);
    let cause = format!("started before {} was changed, and {effect}", named(source));
    let finding = observed::of_container(view, container, reason, &cause).suspect(source);
    finding.remedy(format!("If the pods should pick up that change, {step}.")).into_warning()
}

/// Returns whether the state of a pod is a reason to read the ConfigMaps and Secrets of its namespace.
fn may_lack_configuration(view: &View<'_>, pod: &Pod) -> bool {
    // A container with a missing variable waits with the reason CreateContainerConfigError.
    let mut waiting = container_statuses(pod).filter_map(|status| status.state.waiting.as_ref());
    if waiting.any(|waiting| waiting.reason.contains("Config")) {
        return true;
    }
    // A pod with a missing volume just stays pending, and only an event says why.
    if pod.status.phase != PodPhase::Pending {
        return false;
    }
    view.is_older(pod.metadata.creation_timestamp, GRACE)
        || view.warnings("Pod", &pod.metadata).iter().any(|event| event.reason == "FailedMount")
}

/// Reports the object of a reference if it does not exist, or lacks one of the keys.
fn unmet(view: &View<'_>, pod: &Pod, reference: &Reference<'_>) -> Option<Finding> {
    let key = Key::new(reference.kind, &pod.metadata.namespace, reference.name);
    let need = format!("{} needs it for {}", named(&view.workload(pod)), reference.purpose);
    let maps = match view.object(&key) {
        Some(Object::ConfigMap(map)) => vec![&map.data, &map.binary_data],
        Some(Object::Secret(secret)) => vec![&secret.data],
        _ => return view.missing(&key, &need),
    };
    let wanted = reference.keys.iter().find(|wanted| !maps.iter().any(|map| map.contains_key(wanted)))?;
    let present: Vec<&str> = maps.iter().flat_map(|map| map.keys()).map(Str::as_str).collect();
    let remedy = match view.nearest(&key.namespace, wanted, &present) {
        Some(similar) => format!("Did you mean {similar}? Correct the key, or add {wanted}."),
        None if present.is_empty() || present.len() > MAX_LISTED => "Add the key.".to_owned(),
        None => format!("Add the key, or use one of these: {}.", present.join(", ")),
    };
    let finding = Finding::error(&key, "KeyNotFound", format!("the key {wanted} is missing, but {need}"));
    Some(finding.remedy(remedy).part(wanted).suspect(&key))
}
