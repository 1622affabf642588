//! The data of pods outside of claims: paths of the host, and NFS exports. Backups save the writable bind mounts of
//! Compose projects, and name the others.

use sha2::{Digest as _, Sha256};
use std::path::Path;
use steersman_domain::backups::Bind;
use steersman_domain::volume_copies::RESTORING;
use steersman_domain::{
    HostPathVolumeSource, ObjectMeta, ObjectReference, PersistentVolume, Pod, PodSpec, Quantity, Str, VOLUME_NODE,
    Volume,
};

/// The label on the volume that stands in for a bind mount while it is being restored.
pub const STAND_IN: &str = "steersman.io/restored-bind-mount";

/// Directories and files of the running system, which hold no application's data.
const WITHOUT_DATA: [&str; 7] = ["/dev", "/proc", "/sys", "/run", "/var/run", "/etc/localtime", "/etc/timezone"];

/// A volume of a pod that a container may write to, and that outlives the pod without a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outside {
    /// The path on the host, or `SERVER:PATH` of an export.
    pub path: String,
    /// True for an export.
    pub is_nfs: bool,
    /// The paths in containers at which it is writable.
    pub targets: Vec<Str>,
}

/// Returns a path without repeated or trailing slashes.
fn normal(path: &str) -> String {
    Path::new(path).components().collect::<std::path::PathBuf>().display().to_string()
}

/// Returns whether a path of the host may hold an application's data, unlike a socket or a device.
pub(super) fn may_hold_data(host: &HostPathVolumeSource) -> bool {
    !matches!(host.kind.as_str(), "Socket" | "CharDevice" | "BlockDevice")
        && !WITHOUT_DATA.iter().any(|system| Path::new(host.path.as_str()).starts_with(system))
}

fn outside(spec: &PodSpec, volume: &Volume) -> Option<Outside> {
    let (path, is_nfs) = match &volume.host_path {
        Some(host) if !may_hold_data(host) => return None,
        Some(host) => (normal(&host.path), false),
        None => {
            let export = volume.nfs.get().filter(|export| !export.read_only)?;
            (format!("{}:{}", export.server, export.path), true)
        }
    };
    let mounts = spec.init_containers.iter().chain(&spec.containers).flat_map(|it| it.volume_mounts.iter());
    let writable = mounts.filter(|mount| mount.name == volume.name && !mount.read_only);
    let targets: Vec<Str> = writable.map(|mount| mount.mount_path.clone()).collect();
    (!targets.is_empty()).then_some(Outside { path, is_nfs, targets })
}

/// Returns the places outside of claims that the pods of a spec write to.
pub fn written_by(spec: &PodSpec) -> Vec<Outside> {
    spec.volumes.iter().filter_map(|volume| outside(spec, volume)).collect()
}

/// Returns whether a pod can change files at or below a path of its host.
pub fn may_write(pod: &Pod, path: &Path) -> bool {
    let own = written_by(&pod.spec);
    own.iter().any(|own| !own.is_nfs && (path.starts_with(&own.path) || Path::new(&own.path).starts_with(path)))
}

/// Returns whether a pod mounts a path of its host, or one below it. It would keep the former files after a restore.
pub fn holds(pod: &Pod, path: &Path) -> bool {
    let mut own = pod.spec.volumes.iter().filter_map(|volume| volume.host_path.as_ref());
    own.any(|own| Path::new(own.path.as_str()).starts_with(path))
}

/// Returns the name under which backups have a bind mount. It is also a valid name of a volume.
pub fn name_of(node: &str, path: &str) -> Str {
    let digest = Sha256::digest(format!("{node}:{path}"));
    format!("bind-{}", hex::encode(&digest[..12])).into()
}

/// Returns the words for a bind mount in messages.
pub fn title(bind: &Bind) -> String {
    format!("bind mount {} of {} on node {}", bind.path, bind.namespace, bind.node)
}

/// Returns the volume that stands in for a bind mount during its restore. No claim can bind to it. While it exists, the
/// node starts no pod of a Compose project on that path, so that no database begins anew in an empty directory.
pub fn stand_in(bind: &Bind) -> PersistentVolume {
    let name = name_of(&bind.node, &bind.path);
    let metadata = ObjectMeta { name: name.clone(), ..ObjectMeta::default() };
    let mut volume = PersistentVolume { metadata, ..PersistentVolume::default() };
    volume.metadata.labels.insert(VOLUME_NODE, bind.node.clone());
    volume.metadata.labels.insert(STAND_IN, "true".into());
    volume.metadata.annotations.insert(RESTORING, "waiting for its turn".into());
    volume.spec.capacity.insert("storage", Quantity::from_bytes(1));
    volume.spec.access_modes = vec!["ReadWriteOnce".into()];
    volume.spec.host_path = Some(HostPathVolumeSource { path: bind.path.as_str().into(), ..Default::default() });
    volume.spec.storage_class_name = name.clone();
    volume.spec.claim_ref = Some(ObjectReference { namespace: bind.namespace.clone(), name, ..Default::default() });
    volume
}

/// Returns the path that a volume stands in for, while its restore runs.
pub fn restored_path(volume: &PersistentVolume) -> Option<&Path> {
    let meta = &volume.metadata;
    let host = volume.spec.host_path.as_ref()?;
    (meta.labels.contains_key(STAND_IN) && meta.annotations.contains_key(RESTORING))
        .then(|| Path::new(host.path.as_str()))
}
