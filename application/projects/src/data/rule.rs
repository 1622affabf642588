//! Finds the paths whose files a change would take away from their workload.
//!
//! A path is safe if it leads to the same directory of the same storage afterwards. A workload that is removed takes
//! nothing away, since its volumes stay and nothing looks for their files, unless a new workload replaces it.

use super::layout::{Location, Mount, Storage, Workload};
use std::collections::BTreeSet;
use std::path::Path;
use steersman_domain::compose::{is_build_directory, is_disposable};

/// A path that would no longer lead to its files.
#[derive(Debug)]
pub(super) struct Risk<'a> {
    pub(super) old: &'a Workload,
    pub(super) new: &'a Workload,
    /// The mount that has the files now.
    pub(super) mount: &'a Mount,
    /// The mount's own path, or a path inside it that a new mount would hide.
    pub(super) path: &'a Path,
    pub(super) from: Location,
    pub(super) to: Location,
}

impl Risk<'_> {
    /// Returns whether a new mount would hide a part of a mount that stays.
    pub(super) fn is_nested(&self) -> bool {
        self.path != self.mount.path
    }

    /// Returns whether the files are in a bind mount that is not replaced by a volume.
    pub(super) fn only_moves_bind_mount(&self) -> bool {
        matches!(self.from.storage, Storage::Host(_)) && (self.is_nested() || self.to.storage.claim().is_none())
    }
}

/// Returns the paths that would lose their files, if they have any.
pub(super) fn risks<'a>(before: &'a [Workload], after: &'a [Workload]) -> Vec<Risk<'a>> {
    let added: Vec<&Workload> = after.iter().filter(|new| before.iter().all(|old| old.name != new.name)).collect();
    let mut risks = Vec::new();
    for old in before {
        for mount in &old.mounts {
            let storage = &mount.location.storage;
            if !storage.is_persistent() && (*storage != Storage::Anonymous || is_disposable(&mount.path)) {
                continue;
            }
            let is_abandoned = !storage.is_persistent() || !after.iter().any(|new| new.uses(storage));
            let same_name = after.iter().find(|new| new.name == old.name);
            let Some(new) = same_name.or_else(|| successor(old, mount, &added, is_abandoned)) else { continue };
            let is_secondary = mount.is_secondary || is_removed_sidecar(old, new, &mount.container);
            if is_abandoned || !is_secondary {
                risks.extend(risks_of_mount(old, new, mount));
            }
        }
    }
    // A service's jobs and schedules repeat its mounts.
    risks.sort_by_key(|risk| risk.mount.is_secondary);
    let mut seen = BTreeSet::new();
    risks.retain(|risk| seen.insert((risk.from.clone(), risk.path)) || !risk.mount.is_secondary);
    risks
}

/// Returns the new workload that takes over a mount of a removed one, as after a service was renamed.
fn successor<'a>(old: &Workload, mount: &Mount, added: &[&'a Workload], is_abandoned: bool) -> Option<&'a Workload> {
    let storage = &mount.location.storage;
    let keeps = |new: &Workload| storage.is_persistent() && container_with(new, mount).is_some();
    let has_image = |new: &Workload| !new.images.is_disjoint(&old.images) && (is_abandoned || new.uses(storage));
    let has_path = |new: &Workload| is_abandoned && new.mounts.iter().any(|other| replaces(other, mount));
    let find = |matches: &dyn Fn(&Workload) -> bool| added.iter().copied().find(|new| matches(new));
    find(&keeps).or_else(|| find(&has_image)).or_else(|| find(&has_path))
}

/// Returns whether `new` is a writable mount at about the same path as `old`.
fn replaces(new: &Mount, old: &Mount) -> bool {
    new.location.storage != Storage::Provided && (new.path.starts_with(&old.path) || old.path.starts_with(&new.path))
}

/// Returns a container of `new` that finds the same files at a mount's path.
fn container_with<'a>(new: &'a Workload, mount: &Mount) -> Option<&'a String> {
    new.containers.iter().find(|container| new.locate(container, &mount.path) == mount.location)
}

fn is_removed_sidecar(old: &Workload, new: &Workload, container: &String) -> bool {
    !new.containers.contains(container) && old.containers.iter().any(|other| new.containers.contains(other))
}

fn risks_of_mount<'a>(old: &'a Workload, new: &'a Workload, mount: &'a Mount) -> Vec<Risk<'a>> {
    let same_name = new.containers.iter().find(|container| **container == mount.container);
    let container = same_name.or_else(|| container_with(new, mount)).or(new.containers.first());
    let Some(container) = container else { return Vec::new() };
    let risk = |path: &'a Path| Risk {
        old,
        new,
        mount,
        path,
        from: old.locate(&mount.container, path),
        to: new.locate(container, path),
    };
    let whole = risk(&mount.path);
    if mount.location.storage == Storage::Anonymous {
        // A `tmpfs` says that the files are disposable.
        return if new.replaces_pods && whole.to.storage != Storage::Scratch { vec![whole] } else { Vec::new() };
    }
    if whole.from != whole.to {
        let is_uploaded = matches!(whole.from.storage, Storage::Host(_)) && whole.to.storage == Storage::Provided;
        return if is_uploaded { Vec::new() } else { vec![whole] };
    }
    let inner = new.mounts.iter().filter(|inner| {
        inner.container == *container
            && inner.location.storage != Storage::Provided
            && !is_build_directory(&inner.path)
            && old.mount_of(&mount.container, &inner.path).is_some_and(|outer| outer.path == mount.path)
    });
    inner.map(|inner| risk(&inner.path)).filter(|risk| risk.from != risk.to).collect()
}
