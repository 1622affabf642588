//! The list of a pod's volumes, and the sources that they can have.

use crate::translate::names;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::{
    EmptyDirVolumeSource, HostPathVolumeSource, ImageVolumeSource, NfsVolumeSource, PersistentVolumeClaimVolumeSource,
    Preserved, PullPolicy, Volume,
};

/// The volumes of a pod, with distinct names.
#[derive(Default)]
pub(super) struct Volumes {
    pub(super) list: Vec<Volume>,
    names: BTreeSet<String>,
    /// The last number that a name has got, by the name without it.
    numbers: BTreeMap<String, usize>,
    /// The names of the volumes that mounts may share, by the name without its number and by the source as JSON.
    shared: BTreeMap<(String, String), String>,
    /// The volumes that start with the files of the image.
    pub(super) filled: Vec<String>,
}

impl Volumes {
    /// Adds a volume, and returns its name, which resembles `hint`.
    pub(super) fn add(&mut self, hint: &str, mut volume: Volume, is_filled: bool) -> String {
        let base = names::dns_label(hint);
        let identity = (base.clone(), json!(volume).to_string());
        if let Some(name) = self.shared.get(&identity) {
            if is_filled && !self.filled.contains(name) {
                self.filled.push(name.clone());
            }
            return name.clone();
        }
        let mut name = base.clone();
        while !self.names.insert(name.clone()) {
            let number = self.numbers.entry(base.clone()).or_insert(1);
            *number += 1;
            name = format!("{base}-{number}");
        }
        // Two mounts of one claim share a volume of the pod, but each empty directory is a new one.
        if volume.empty_dir.is_none() {
            self.shared.insert(identity, name.clone());
        }
        if is_filled {
            self.filled.push(name.clone());
        }
        volume.name = name.as_str().into();
        self.list.push(volume);
        name
    }
}

pub(super) fn claim(name: &str) -> Volume {
    let source = PersistentVolumeClaimVolumeSource { claim_name: name.into(), ..Default::default() };
    Volume { persistent_volume_claim: Some(source), ..Volume::default() }
}

/// Returns a path of the node. The node creates a missing path only if `kind` is empty.
pub(super) fn host_path(path: &str, kind: &str) -> Volume {
    let source = HostPathVolumeSource { path: path.into(), kind: kind.into(), ..Default::default() };
    Volume { host_path: Some(source), ..Volume::default() }
}

pub(super) fn empty_directory() -> Volume {
    Volume { empty_dir: Some(EmptyDirVolumeSource::default()), ..Volume::default() }
}

pub(super) fn memory(bytes: Option<u64>) -> Volume {
    let size_limit = bytes.map(names::byte_quantity);
    let source = EmptyDirVolumeSource { medium: "Memory".into(), size_limit, ..Default::default() };
    Volume { empty_dir: Some(source), ..Volume::default() }
}

pub(super) fn nfs(server: &str, path: &str) -> Volume {
    Volume { nfs: Preserved::new(NfsVolumeSource::new(server, path)), ..Volume::default() }
}

pub(super) fn image(reference: &str) -> Volume {
    let source = ImageVolumeSource::new(reference, PullPolicy::IfNotPresent);
    Volume { image: Preserved::new(source), ..Volume::default() }
}
