//! Builds the content of a pod's volumes from the pod and the objects it refers to. Pure.

use super::credentials::PROJECTION;
use super::error::ConfigError;
use super::files::{FileProjection, config_map_files, confined_path, downward_api_files, mode_bits, secret_files};
use super::sources::Sources;
use super::trust_bundles::trust_anchors;
use crate::sandbox::{Budget, memory_volume_size};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_domain::certificates::{BUNDLE_SOURCE, BundleProjection, CERTIFICATE_SOURCE, CertificateProjection};
use steersman_domain::ledger::Resources;
use steersman_domain::ports::VolumeContent;
use steersman_domain::restrictions::MOUNT_OPTIONS;
use steersman_domain::{
    Extra, KeyToPath, NfsVolumeSource, Node, PersistentVolume, PersistentVolumeClaim, Pod, Preserved,
    ProjectedVolumeSource, Quantity, Str, Volume,
};

/// The node of the pod.
#[derive(Clone, Copy, Debug)]
pub struct NodeContext<'a> {
    /// Name of the node.
    pub node: &'a Str,
    /// Root of the directories for claims, if the node provides them.
    pub root: Option<&'a Path>,
    /// Default for limits that are not set.
    pub allocatable: &'a Resources,
}

/// Returns the content of a volume. The error names a missing object or an unsupported volume type.
pub fn volume_content(
    pod: &Pod,
    volume: &Volume,
    sources: &Sources,
    context: &NodeContext<'_>,
) -> Result<VolumeContent, ConfigError> {
    content(pod, volume, sources, context, false)
}

/// Returns the content for a pod in containers. A `hostPath` without a type is created, as container
/// runtimes create the source of a mount.
pub fn container_volume_content(
    pod: &Pod,
    volume: &Volume,
    sources: &Sources,
    context: &NodeContext<'_>,
) -> Result<VolumeContent, ConfigError> {
    content(pod, volume, sources, context, true)
}

fn content(
    pod: &Pod,
    volume: &Volume,
    sources: &Sources,
    context: &NodeContext<'_>,
    creates_untyped: bool,
) -> Result<VolumeContent, ConfigError> {
    let namespace = &pod.metadata.namespace;
    let budget = &Budget::for_files();
    if let Some(empty) = &volume.empty_dir {
        let memory = empty.medium == "Memory";
        let size_limit = empty.size_limit.as_ref().map_or(0, Quantity::value);
        let limit_bytes = if memory { memory_volume_size(pod, size_limit, context.allocatable) } else { size_limit };
        return Ok(VolumeContent::Empty { limit_bytes, memory });
    }
    if let Some(source) = &volume.config_map {
        let from = projection(&source.name, &source.items, source.default_mode, source.optional);
        return Ok(VolumeContent::files(config_map_files(namespace, &from, sources, budget)?, false));
    }
    if let Some(source) = &volume.secret {
        let from = projection(&source.secret_name, &source.items, source.default_mode, source.optional);
        return Ok(VolumeContent::files(secret_files(namespace, &from, sources, budget)?, true));
    }
    if let Some(source) = &volume.downward_api {
        let files = downward_api_files(pod, &source.items, source.default_mode, context.allocatable, budget)?;
        return Ok(VolumeContent::files(files, false));
    }
    if let Some(source) = &volume.projected {
        return projected(pod, source, sources, context, budget);
    }
    if let Some(host) = &volume.host_path {
        return host_path(&host.path, &host.kind, creates_untyped);
    }
    if volume.claim_of(&pod.metadata.name).is_some() {
        return persistent(bound_volume(pod, volume, sources)?, sources, context, creates_untyped);
    }
    // A runtime that mounts images gets them with the start of a container, and needs no content.
    if volume.image.is_set() {
        return Err(ConfigError(
            "only the runtime container mounts volumes of the type image: run the pod in containers, or use another \
                type of volume"
                .to_owned(),
        ));
    }
    let kind = unsupported_source(&volume.nfs, &volume.extra);
    Err(ConfigError(format!(
        "volume {:?} has the unsupported type {kind}: use emptyDir, configMap, secret, downwardAPI, projected, \
            hostPath, csi, image, nfs or persistentVolumeClaim",
        volume.name
    )))
}

/// Returns the persistent volume of the claim that a pod's volume refers to.
pub(crate) fn bound_volume<'a>(
    pod: &Pod,
    volume: &Volume,
    sources: &'a Sources,
) -> Result<&'a Arc<PersistentVolume>, ConfigError> {
    let namespace = &pod.metadata.namespace;
    let name = volume.claim_of(&pod.metadata.name).unwrap_or_default();
    let error = |reason: String| ConfigError(format!("persistentvolumeclaim {name:?} {reason}"));
    let claim = sources.get::<PersistentVolumeClaim>(namespace, &name).ok_or_else(|| error("not found".into()))?;
    if !volume.may_have(pod, claim) {
        return Err(error("was not created for the pod (pod is not owner)".into()));
    }
    let volume_name = &claim.spec.volume_name;
    if volume_name.is_empty() {
        return Err(error("is not bound to a volume yet".into()));
    }
    let found = sources.get::<PersistentVolume>("", volume_name).filter(|found| found.belongs_to(claim));
    found.ok_or_else(|| error(format!("is not bound to volume {volume_name:?}")))
}

/// Returns the volume of a claim if it is a directory on this node.
pub fn local_volume<'a>(
    pod: &Pod,
    volume: &Volume,
    sources: &'a Sources,
    context: &NodeContext<'_>,
) -> Option<&'a Arc<PersistentVolume>> {
    volume.claim_of(&pod.metadata.name)?;
    bound_volume(pod, volume, sources).ok().filter(|volume| volume.made_by() == Some(context.node))
}

/// Returns the export and the mount options of a volume that is on an NFS server. Such a volume has no content. `None`
/// also if the node cannot use the volume of a claim: [`volume_content`] then says why.
pub fn nfs_volume(
    pod: &Pod,
    volume: &Volume,
    sources: &Sources,
    context: &NodeContext<'_>,
) -> Option<(NfsVolumeSource, Vec<Str>)> {
    if volume.claim_of(&pod.metadata.name).is_none() {
        return Some((volume.nfs.get()?.clone(), Vec::new()));
    }
    let bound = bound_volume(pod, volume, sources).ok()?;
    let source = bound.spec.nfs.get()?;
    let node = sources.get::<Node>("", context.node);
    let is_reachable = node.is_none_or(|node| bound.is_reachable_from(context.node, &node.metadata.labels));
    (is_reachable && bound.spec.volume_mode != "Block")
        .then(|| (source.clone(), bound.spec.mount_options.as_slice().to_vec()))
}

/// Returns the type of a volume that has no usable source, for an error message.
fn unsupported_source<'a>(nfs: &Preserved<NfsVolumeSource>, extra: &'a Extra) -> &'a str {
    if nfs.is_set() { "nfs" } else { extra.iter().next().map_or("no source", |(name, _)| name) }
}

fn persistent(
    volume: &PersistentVolume,
    sources: &Sources,
    context: &NodeContext<'_>,
    creates_untyped: bool,
) -> Result<VolumeContent, ConfigError> {
    let name = &volume.metadata.name;
    let spec = &volume.spec;
    let error = |reason: String| Err(ConfigError(format!("volume {name} {reason}")));
    let node = sources.get::<Node>("", context.node);
    if node.is_some_and(|node| !volume.is_reachable_from(context.node, &node.metadata.labels)) {
        let node = context.node;
        return error(format!("is not reachable from node {node}: delete the pod, so that it is rescheduled"));
    }
    if spec.volume_mode == "Block" {
        return error("is a block device, which only CSI drivers provide: use volumeMode Filesystem".into());
    }
    // Kubernetes applies mount options to a local volume, but not to a hostPath.
    let options = if spec.local.is_some() { spec.mount_options.as_slice() } else { &[] };
    let mut options = options.iter().flat_map(|entry| entry.split(','));
    if let Some(option) = options.find(|option| matches!(*option, "ro" | "noexec" | "nosuid")) {
        return error(format!(
            "would be mounted without its option {option}: remove it from mountOptions, and set readOnly or the \
             annotation {MOUNT_OPTIONS} on the pod"
        ));
    }
    match (volume.made_by().and(context.root), &spec.local, &spec.host_path) {
        // Resolved by name instead of the stored path, because the data directory may have moved.
        (Some(root), ..) => Ok(VolumeContent::Persistent { path: root.join(name.as_str()) }),
        (None, Some(local), _) => Ok(VolumeContent::Persistent { path: local.path.as_str().into() }),
        (None, None, Some(host)) => host_path(&host.path, &host.kind, creates_untyped),
        (None, None, None) => {
            let kind = unsupported_source(&spec.nfs, &spec.extra);
            error(format!("has the unsupported type {kind}: use local, hostPath, nfs or csi"))
        }
    }
}

fn projection<'a>(
    name: &'a Str,
    items: &'a [KeyToPath],
    mode: Option<i32>,
    optional: Option<bool>,
) -> FileProjection<'a> {
    FileProjection { name, items, mode, optional: optional == Some(true) }
}

/// Combines all sources in one directory. The agent adds the tokens, and the keys with their certificates.
fn projected(
    pod: &Pod,
    volume: &ProjectedVolumeSource,
    sources: &Sources,
    context: &NodeContext<'_>,
    budget: &Budget,
) -> Result<VolumeContent, ConfigError> {
    let namespace = &pod.metadata.namespace;
    let mode = volume.default_mode;
    let mut files = Vec::new();
    let mut has_secret = false;
    for source in &volume.sources {
        if let Some(map) = &source.config_map {
            let from = projection(&map.name, &map.items, mode, map.optional);
            files.extend(config_map_files(namespace, &from, sources, budget)?);
        } else if let Some(secret) = &source.secret {
            has_secret = true;
            let from = projection(&secret.name, &secret.items, mode, secret.optional);
            files.extend(secret_files(namespace, &from, sources, budget)?);
        } else if let Some(downward) = &source.downward_api {
            files.extend(downward_api_files(pod, &downward.items, mode, context.allocatable, budget)?);
        } else if let Some(bundles) = BundleProjection::of(source) {
            let anchors = trust_anchors(&bundles, sources)?;
            budget.take_file(anchors.len())?;
            files.push((confined_path(&bundles.path)?, anchors.into_bytes(), mode_bits(mode)));
        } else if source.extra.get(PROJECTION).is_some() || CertificateProjection::of(source).is_some() {
            has_secret = true;
        } else if let Some((kind, _)) = source.extra.iter().next() {
            return Err(ConfigError(format!(
                "a projected volume has the unsupported source {kind}: use configMap, secret, downwardAPI, \
                    {PROJECTION}, {BUNDLE_SOURCE} or {CERTIFICATE_SOURCE}"
            )));
        }
    }
    Ok(VolumeContent::files(last_of_each_path(files), has_secret))
}

/// Lets the file of a later source replace that of an earlier one, which is how charts override their defaults.
fn last_of_each_path(mut files: Vec<(PathBuf, Vec<u8>, u32)>) -> Vec<(PathBuf, Vec<u8>, u32)> {
    let mut seen = BTreeSet::new();
    files.reverse();
    files.retain(|(path, ..)| seen.insert(path.clone()));
    files.reverse();
    files
}

/// The type determines whether a missing directory is created. A missing file is created with the
/// sandbox.
fn host_path(path: &str, kind: &str, creates_untyped: bool) -> Result<VolumeContent, ConfigError> {
    match kind {
        "" => Ok(VolumeContent::Host { path: path.into(), create: creates_untyped }),
        "Directory" | "File" | "FileOrCreate" | "Socket" | "CharDevice" | "BlockDevice" => {
            Ok(VolumeContent::Host { path: path.into(), create: false })
        }
        "DirectoryOrCreate" => Ok(VolumeContent::Host { path: path.into(), create: true }),
        other => Err(ConfigError(format!(
            "hostPath {path} has the unsupported type {other:?}: use a standard type, such as Directory or File"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use steersman_domain::{ConfigMap, ConfigMapVolumeSource, Key, Kind, Object, Revision, Stored};

    fn sources() -> Sources {
        let map = ConfigMap {
            data: [("a", Str::from("1")), ("b", "2".into())].into_iter().collect(),
            binary_data: [("c", Str::from("AP8="))].into_iter().collect(),
            ..ConfigMap::default()
        };
        let key = Key::new(Kind::ConfigMap, "", "m");
        let stored = Stored::new(key.clone(), Revision(1), Object::ConfigMap(Arc::new(map)));
        Sources { objects: [(key, Some(Arc::new(stored)))].into_iter().collect(), services: Vec::new() }
    }

    fn volume(name: &str, items: &[(&str, &str)], optional: bool) -> Volume {
        let items =
            items.iter().map(|&(key, path)| KeyToPath { key: key.into(), path: path.into(), ..Default::default() });
        let source = ConfigMapVolumeSource {
            name: name.into(),
            items: items.collect(),
            default_mode: Some(0o400),
            optional: Some(optional),
            ..Default::default()
        };
        Volume { name: "v".into(), config_map: Some(source), ..Volume::default() }
    }

    #[test]
    fn keys_become_files() {
        let made = |v: &Volume| {
            let context = NodeContext { node: &"n1".into(), root: None, allocatable: &Resources::default() };
            volume_content(&Pod::default(), v, &sources(), &context)
        };
        let all = VolumeContent::files(
            vec![
                ("a".into(), b"1".to_vec(), 0o400),
                ("b".into(), b"2".to_vec(), 0o400),
                ("c".into(), vec![0, 255], 0o400),
            ],
            false,
        );
        assert_eq!(made(&volume("m", &[], false)), Ok(all));
        let one = VolumeContent::files(vec![("x/y".into(), b"2".to_vec(), 0o400)], false);
        assert_eq!(made(&volume("m", &[("b", "x/y"), ("gone", "z")], true)), Ok(one));
        assert!(made(&volume("m", &[("gone", "z")], false)).is_err());
        assert!(made(&volume("m", &[("a", "../z")], false)).is_err());
        assert_eq!(made(&volume("none", &[], true)), Ok(VolumeContent::files(Vec::new(), false)));
        assert_eq!(made(&volume("none", &[], false)), Err(ConfigError("configmap \"none\" not found".into())));
    }

    #[test]
    fn one_key_becomes_no_more_files_than_the_budget_allows() {
        let paths: Vec<String> = (0..10_000).map(|number| number.to_string()).collect();
        let items: Vec<(&str, &str)> = paths.iter().map(|path| ("a", path.as_str())).collect();
        let context = NodeContext { node: &"n1".into(), root: None, allocatable: &Resources::default() };
        let made = |items| volume_content(&Pod::default(), &volume("m", items, false), &sources(), &context);
        assert!(made(&items[..8000]).is_ok());
        assert!(made(&items).unwrap_err().0.contains("exceed 32 MiB"));
    }

    #[test]
    fn other_kinds_are_refused_by_name() {
        let volume: Volume = serde_json::from_str(r#"{"name":"v","iscsi":{"lun":0}}"#).expect("valid");
        let context = NodeContext { node: &"n1".into(), root: None, allocatable: &Resources::default() };
        let error =
            volume_content(&Pod::default(), &volume, &Sources::default(), &context).expect_err("cannot be mounted");
        assert!(error.0.contains("iscsi"), "{error}");
    }

    #[test]
    fn projected_volumes_hold_the_files_of_all_their_sources() {
        let context = NodeContext { node: &"n1".into(), root: None, allocatable: &Resources::default() };
        let pod = json!({"metadata": {"name": "p", "labels": {"b": "2", "a": "x\"y"}}, "spec": {"containers": [
            {"name": "c", "resources": {"limits": {"memory": "64Mi"}}}]}});
        let pod: Pod = serde_json::from_value(pod).expect("a pod");
        let made = |sources_: Value| {
            let volume = json!({"name": "v", "projected": {"defaultMode": 0o400, "sources": sources_}});
            volume_content(&pod, &serde_json::from_value(volume).expect("a volume"), &sources(), &context)
        };
        let all = json!([
            {"configMap": {"name": "m", "items": [{"key": "b", "path": "./conf/a"}]}},
            {"configMap": {"name": "m", "items": [{"key": "a", "path": "conf/a"}]}},
            {"secret": {"name": "none", "optional": true}},
            {},
            {"downwardAPI": {"items": [
                {"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}},
                {"path": "memory", "mode": 0o444, "resourceFieldRef":
                    {"containerName": "c", "resource": "limits.memory", "divisor": "1Mi"}}]}},
        ]);
        let files = vec![
            ("conf/a".into(), b"1".to_vec(), 0o400),
            (
                "labels".into(),
                br#"a="x\"y"
b="2""#
                    .to_vec(),
                0o400,
            ),
            ("memory".into(), b"64".to_vec(), 0o444),
        ];
        assert_eq!(made(all), Ok(VolumeContent::files(files, true)));
        let empty = VolumeContent::files(vec![("ca".into(), Vec::new(), 0o400)], false);
        assert_eq!(made(json!([{"clusterTrustBundle": {"name": "a", "path": "ca", "optional": true}}])), Ok(empty));
        let error = made(json!([{"futureSource": {"path": "ca"}}])).expect_err("no node knows it");
        assert!(error.0.contains("futureSource"), "{error}");
    }

    /// Returns the volume content for a pod on n1 whose claim is bound to this volume.
    fn content_of_claim(volume: Value) -> Result<VolumeContent, ConfigError> {
        let mut whole =
            json!({"metadata": {"name": "pv"}, "spec": {"claimRef": {"name": "c", "namespace": "d", "uid": "u"}}});
        for part in ["metadata", "spec"] {
            let more = volume[part].as_object().cloned().unwrap_or_default();
            whole[part].as_object_mut().expect("fields").extend(more);
        }
        let node = json!({"metadata": {"name": "n1", "labels": {"zone": "a"}}});
        let claim = json!({"metadata": {"name": "c", "namespace": "d", "uid": "u"}, "spec": {"volumeName": "pv"}});
        let objects =
            [(Kind::PersistentVolume, "", whole), (Kind::Node, "", node), (Kind::PersistentVolumeClaim, "d", claim)];
        let mut sources = Sources::default();
        for (kind, namespace, value) in objects {
            let object = Object::from_value(kind, value).expect("an object");
            let key = Key::new(kind, namespace, &object.meta().name);
            sources.objects.insert(key.clone(), Some(Arc::new(Stored::new(key, Revision(1), object))));
        }
        let pod: Pod = serde_json::from_value(json!({"metadata": {"name": "p", "namespace": "d"}})).expect("a pod");
        let volume = json!({"name": "v", "persistentVolumeClaim": {"claimName": "c"}});
        let volume = serde_json::from_value(volume).expect("a volume");
        let root = Some(Path::new("/data/volumes"));
        volume_content(
            &pod,
            &volume,
            &sources,
            &NodeContext { node: &"n1".into(), root, allocatable: &Resources::default() },
        )
    }

    #[test]
    fn claims_lead_to_their_volumes() {
        let made = json!({"metadata": {"labels": {"steersman.io/node": "n1"},
            "annotations": {"pv.kubernetes.io/provisioned-by": "steersman.io/local"}}, "spec": {"local": {"path": "/old/pv"}}});
        let is = |path: &str| Ok(VolumeContent::Persistent { path: path.into() });
        assert_eq!(content_of_claim(made), is("/data/volumes/pv"), "by its name, wherever the data directory was");
        assert_eq!(content_of_claim(json!({"spec": {"local": {"path": "/mnt/a"}}})), is("/mnt/a"));
        let host = json!({"spec": {"hostPath": {"path": "/srv", "type": "DirectoryOrCreate"}}});
        assert_eq!(content_of_claim(host), Ok(VolumeContent::Host { path: "/srv".into(), create: true }));
        let elsewhere = json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [
            {"key": "zone", "operator": "In", "values": ["b"]}]}]}});
        for (volume, expected) in [
            (json!({"spec": {"iscsi": {"lun": 0}}}), "has the unsupported type iscsi: use local"),
            (json!({"spec": {"volumeMode": "Block"}}), "is a block device"),
            (json!({"spec": {"local": {"path": "/a"}, "mountOptions": ["noatime,noexec"]}}), "its option noexec"),
            (json!({"spec": {"nodeAffinity": elsewhere}}), "is not reachable from node n1"),
            (
                json!({"spec": {"claimRef": {"name": "other", "namespace": "d", "uid": "u"}}}),
                "is not bound to volume \"pv\"",
            ),
        ] {
            let error = content_of_claim(volume).expect_err("cannot be mounted");
            assert!(error.0.contains(expected), "{error}");
        }
    }
}
