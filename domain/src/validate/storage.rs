//! Validation of persistent volumes, claims and storage classes.

use super::path::{Errors, Path};
use super::{meta, pod};
use crate::volume_copies::is_handover;
use crate::volume_settings::{ANY_NODE_ANNOTATION, ANY_NODE_PARAMETER, Setting, VolumeSettings, local_parameters};
use crate::{
    Map, PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimSpec, Quantity, StorageClass, Str, names,
};

const ACCESS_MODES: &[&str] = &["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod"];
const VOLUME_MODES: &[&str] = &["Block", "Filesystem"];
const STORAGE: &str = "storage";
const IMMUTABLE_SOURCE: &str = "spec.persistentvolumesource is immutable after creation";

/// Validates a volume.
pub(super) fn volume(volume: &PersistentVolume, errors: &mut Errors) {
    let root = Path::root();
    let spec = &volume.spec;
    let path = root.field("spec");
    access_modes(&spec.access_modes, &path, errors);
    let capacity = path.field("capacity");
    if spec.capacity.is_empty() {
        errors.required(&capacity, "set a size, such as capacity: {storage: 5Gi}");
    }
    for (name, _) in spec.capacity.iter().filter(|(name, _)| *name != STORAGE) {
        errors.unsupported(&capacity, name.as_str(), &[STORAGE]);
    }
    amount(&spec.capacity, &capacity, errors);
    source(volume, &path, errors);
    if !matches!(spec.reclaim_policy.as_str(), "" | "Delete" | "Retain") {
        let policies = ["Delete", "Retain"];
        errors.unsupported(&path.field("persistentVolumeReclaimPolicy"), spec.reclaim_policy.as_str(), &policies);
    }
    common(&spec.storage_class_name, &spec.volume_mode, &path, errors);
    let affinity = path.field("nodeAffinity");
    let required = spec.node_affinity.as_ref().map(|affinity| &affinity.required);
    match required {
        Some(None) => errors.required(&affinity.field("required"), "must specify required node constraints"),
        Some(Some(required)) => pod::node_selector(required, &affinity.field("required"), errors),
        None if spec.local.is_some() => errors.required(&affinity, "Local volume requires node affinity"),
        None => {}
    }
}

/// The only field in a volume spec's `extra` that is not a volume source.
const ATTRIBUTES_CLASS: &str = "volumeAttributesClassName";

fn source(volume: &PersistentVolume, path: &Path<'_>, errors: &mut Errors) {
    let spec = &volume.spec;
    let carried = spec.extra.iter().filter(|(name, _)| *name != ATTRIBUTES_CLASS).count();
    let typed = [spec.host_path.is_some(), spec.local.is_some(), spec.nfs.is_set()];
    match typed.iter().filter(|is_set| **is_set).count() + carried {
        0 => errors.required(path, "must specify a volume type: local, or hostPath"),
        1 => {}
        _ => errors.forbidden(path, "may not specify more than 1 volume type"),
    }
    let locations =
        [("hostPath", spec.host_path.as_ref().map(|s| &s.path)), ("local", spec.local.as_ref().map(|s| &s.path))];
    for (field, location) in locations {
        let Some(location) = location else { continue };
        let path = path.field(field);
        let path = path.field("path");
        if location.is_empty() {
            errors.required(&path, "");
        } else if location.split('/').any(|part| part == "..") {
            errors.invalid(&path, location.as_str(), "must not contain '..'");
        } else if field == "local" && !location.starts_with('/') {
            errors.invalid(&path, location.as_str(), "must be an absolute path");
        }
    }
}

/// Validates changes to a volume.
pub(super) fn update_volume(new: &PersistentVolume, old: &PersistentVolume, errors: &mut Errors) {
    let root = Path::root();
    let may_move = is_handover(new, old);
    let new = &new.spec;
    let old = &old.spec;
    let path = root.field("spec");
    let sources = |spec: &crate::PersistentVolumeSpec| {
        let mut carried = spec.extra.clone();
        carried.remove(ATTRIBUTES_CLASS);
        (spec.host_path.clone(), spec.local.clone(), spec.nfs.clone(), carried)
    };
    if sources(new) != sources(old) && !may_move {
        errors.forbidden(&path, IMMUTABLE_SOURCE);
    }
    errors.immutable(&path.field("volumeMode"), new.volume_mode.as_str(), new.volume_mode == old.volume_mode);
    let same = may_move || old.node_affinity.is_none() || new.node_affinity == old.node_affinity;
    errors.immutable(&path.field("nodeAffinity"), "", same);
}

/// Validates a claim.
pub(super) fn claim(claim: &PersistentVolumeClaim, errors: &mut Errors) {
    let root = Path::root();
    claim_spec(&claim.spec, &root.field("spec"), errors);
    let metadata = root.field("metadata");
    settings(
        &claim.metadata.annotations,
        Setting::annotation,
        ANY_NODE_ANNOTATION,
        &metadata.field("annotations"),
        errors,
    );
}

/// Validates the volume settings in a claim's annotations or a class's parameters.
fn settings(
    values: &Map<Str>,
    name_of: fn(Setting) -> &'static str,
    any_node: &str,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    if let Some(value) = values.get(any_node).filter(|value| !["true", "false"].contains(&value.as_str())) {
        errors.ratcheting(|errors| errors.invalid(&path.key(any_node), value.as_str(), "must be `true` or `false`"));
    }
    for setting in Setting::ALL {
        let name = name_of(setting);
        if let Some(value) = values.get(name)
            && let Err(error) = VolumeSettings::default().with(setting, value)
        {
            errors.ratcheting(|errors| errors.invalid(&path.key(name), value.as_str(), error.to_string()));
        }
    }
}

/// Validates the specification of a claim or of a claim template.
pub(super) fn claim_spec(spec: &PersistentVolumeClaimSpec, path: &Path<'_>, errors: &mut Errors) {
    access_modes(&spec.access_modes, path, errors);
    let resources = path.field("resources");
    let requests = resources.field("requests");
    if !spec.resources.requests.contains_key(STORAGE) {
        errors.required(&requests.key(STORAGE), "set a size, such as resources: {requests: {storage: 1Gi}}");
    }
    amount(&spec.resources.requests, &requests, errors);
    if let Some(selector) = &spec.selector {
        meta::selector(selector, &path.field("selector"), errors);
    }
    common(spec.storage_class_name.as_deref().unwrap_or_default(), &spec.volume_mode, path, errors);
    if !spec.volume_name.is_empty() {
        errors.check_name(&path.field("volumeName"), &spec.volume_name, names::subdomain(&spec.volume_name));
    }
    if let (Some(one), Some(other)) = (spec.data_source.get(), spec.data_source_ref.get())
        && (one.group() != other.group() || one.kind != other.kind || one.name != other.name)
    {
        errors.ratcheting(|errors| errors.invalid(path, "dataSource", "must match dataSourceRef"));
    }
}

/// Validates changes to a claim: a volume and a class can be set once, and the size can grow.
pub(super) fn update_claim(new: &PersistentVolumeClaim, old: &PersistentVolumeClaim, errors: &mut Errors) {
    let root = Path::root();
    let is_bound = old.status.phase == "Bound";
    let path = root.field("spec");
    let mut as_new = old.spec.clone();
    if old.spec.volume_name.is_empty() {
        as_new.volume_name = new.spec.volume_name.clone();
    }
    if old.spec.storage_class_name.is_none() && !is_bound {
        as_new.storage_class_name = new.spec.storage_class_name.clone();
    }
    if is_bound {
        as_new.resources = new.spec.resources.clone();
        as_new.volume_attributes_class_name = new.spec.volume_attributes_class_name.clone();
    }
    if as_new != new.spec {
        let detail = "spec is immutable after creation except resources.requests of bound claims: delete and recreate \
            the claim, or copy its data to another";
        return errors.forbidden(&path, detail);
    }
    // If the driver's resizer has not fulfilled a request yet, the request may be lowered again, so that a mistaken
    // size can be corrected.
    let is_unmet = old.status.extra.get("allocatedResources").is_some()
        && old.status.capacity.get(STORAGE).is_some_and(|capacity| new.size() > capacity.value());
    if new.size() < old.size() && !is_unmet {
        let resources = path.field("resources");
        errors.forbidden(&resources.field("requests").key(STORAGE), "a claim cannot shrink");
    }
}

/// Validates a storage class.
pub(super) fn class(class: &StorageClass, errors: &mut Errors) {
    let root = Path::root();
    let provisioner = root.field("provisioner");
    if class.provisioner.is_empty() {
        let detail = "steersman.io/local creates directories on nodes; kubernetes.io/no-provisioner creates no volumes";
        errors.required(&provisioner, detail);
    } else {
        errors.check_name(&provisioner, &class.provisioner, names::qualified_name(&class.provisioner.to_lowercase()));
    }
    let parameters = local_parameters(class);
    let path = root.field("parameters");
    settings(&parameters, Setting::parameter, ANY_NODE_PARAMETER, &path, errors);
    // Reject unknown parameters, because a misspelt `standby` would silently leave the volumes unprotected.
    let known = [Setting::ALL.map(Setting::parameter).as_slice(), &[ANY_NODE_PARAMETER]].concat();
    for name in parameters.keys().filter(|name| !known.contains(&name.as_str())) {
        errors.ratcheting(|errors| {
            errors.forbidden(&path.key(name), format!("supported parameters are {}", known.join(", ")))
        });
    }
    if !class.reclaim_policy.is_empty() {
        errors.one_of(&root.field("reclaimPolicy"), &class.reclaim_policy, &["Delete", "Retain"]);
    }
    if !class.volume_binding_mode.is_empty() {
        let modes = ["Immediate", "WaitForFirstConsumer"];
        errors.one_of(&root.field("volumeBindingMode"), &class.volume_binding_mode, &modes);
    }
    let topologies = root.field("allowedTopologies");
    for (at, term) in class.allowed_topologies.iter().enumerate() {
        let path = topologies.index(at);
        let path = path.field("matchLabelExpressions");
        for (at, label) in term.match_label_expressions.iter().enumerate() {
            let path = path.index(at);
            errors.check_name(&path.field("key"), &label.key, names::qualified_name(&label.key));
            if label.values.is_empty() {
                errors.required(&path.field("values"), "");
            }
        }
    }
}

/// Validates changes to a storage class: the settings apply to all its volumes, so they are
/// immutable.
pub(super) fn update_class(new: &StorageClass, old: &StorageClass, errors: &mut Errors) {
    let root = Path::root();
    for (field, same) in [
        ("parameters", new.extra.get("parameters") == old.extra.get("parameters")),
        ("provisioner", new.provisioner == old.provisioner),
        ("reclaimPolicy", new.reclaim_policy == old.reclaim_policy),
        ("volumeBindingMode", new.volume_binding_mode == old.volume_binding_mode),
    ] {
        if !same {
            let detail = format!("updates to {field} are forbidden: create another class");
            errors.forbidden(&root.field(field), detail);
        }
    }
}

fn access_modes(modes: &[Str], path: &Path<'_>, errors: &mut Errors) {
    let path = path.field("accessModes");
    if modes.is_empty() {
        errors.required(&path, "at least 1 access mode is required, such as ReadWriteOnce");
    }
    for mode in modes.iter().filter(|mode| !ACCESS_MODES.contains(&mode.as_str())) {
        errors.unsupported(&path, mode.as_str(), ACCESS_MODES);
    }
    if modes.len() > 1 && modes.iter().any(|mode| mode == "ReadWriteOncePod") {
        errors.forbidden(&path, "may not use ReadWriteOncePod with other access modes");
    }
}

fn amount(list: &Map<Quantity>, path: &Path<'_>, errors: &mut Errors) {
    if let Some(amount) = list.get(STORAGE).filter(|amount| amount.value() <= 0) {
        errors.invalid(&path.key(STORAGE), amount.as_str(), "must be greater than zero");
    }
}

fn common(class: &str, mode: &str, path: &Path<'_>, errors: &mut Errors) {
    if !class.is_empty() {
        errors.check_name(&path.field("storageClassName"), class, names::subdomain(class));
    }
    if !mode.is_empty() {
        errors.one_of(&path.field("volumeMode"), mode, VOLUME_MODES);
    }
}
