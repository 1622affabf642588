//! The changes that devices need in a container.

use super::files::{Found, SeenFile};
use crate::device_setting::DeviceFile;
use crate::process::wire::{Launch, Link, MountPoint};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The directory in a container with a link to each library of its devices. The libraries' own directory would also put
/// those of the image before the ones that a program has brought along.
const LIBRARY_LINKS: &str = "/usr/local/lib/cdi";
const LIBRARY_PATH: &str = "LD_LIBRARY_PATH";

/// The changes for one or more devices.
#[derive(Clone, Debug, Default)]
pub(in crate::process) struct Edits {
    pub(super) files: Vec<DeviceFile>,
    pub(in crate::process) seen: Vec<SeenFile>,
    pub(super) mounts: Vec<MountPoint>,
    pub(super) links: Vec<Link>,
    pub(super) env: Vec<(String, String)>,
    pub(in crate::process) groups: Vec<u32>,
    /// Directories of the container in which the dynamic linker must find the mounted libraries.
    pub(super) library_folders: Vec<PathBuf>,
    /// The parts of a CDI file or a plugin's response that are not applied, in words.
    pub(in crate::process) skipped: Vec<String>,
}

/// Appends the items that a list lacks. Devices of one kind have most of their edits in common.
fn extend_distinct<T: PartialEq>(list: &mut Vec<T>, items: impl IntoIterator<Item = T>) {
    for item in items {
        if !list.contains(&item) {
            list.push(item);
        }
    }
}

impl From<Found> for Edits {
    fn from(found: Found) -> Self {
        let Found { files, seen, links, groups } = found;
        Edits { files, seen, links, groups, ..Edits::default() }
    }
}

impl Edits {
    /// Adds the edits of another device.
    pub(in crate::process) fn merge(&mut self, other: Edits) {
        extend_distinct(&mut self.files, other.files);
        extend_distinct(&mut self.seen, other.seen);
        extend_distinct(&mut self.mounts, other.mounts);
        extend_distinct(&mut self.links, other.links);
        extend_distinct(&mut self.env, other.env);
        extend_distinct(&mut self.groups, other.groups);
        extend_distinct(&mut self.library_folders, other.library_folders);
        extend_distinct(&mut self.skipped, other.skipped);
    }

    /// Removes the variables that a container sets itself.
    pub(in crate::process) fn yield_to(&mut self, env: &[(String, String)]) {
        self.env.retain(|(name, _)| env.iter().all(|(own, _)| own != name));
    }

    /// Adds the links that take the place of a run of `ldconfig` in the container. Blocks.
    pub(in crate::process) fn link_libraries(&mut self) {
        let is_library =
            |path: &Path| self.library_folders.iter().any(|folder| path.parent() == Some(folder.as_path()));
        let libraries: Vec<&MountPoint> = self.mounts.iter().filter(|mount| is_library(&mount.target)).collect();
        let mut links = links_of_host(&libraries);
        let linked = self.links.iter().map(|link| &link.path).filter(|path| is_library(path));
        for path in libraries.iter().map(|mount| &mount.target).chain(linked) {
            let name = path.file_name().unwrap_or_default();
            links.push(Link { path: Path::new(LIBRARY_LINKS).join(name), target: path.clone() });
        }
        extend_distinct(&mut self.links, links);
    }

    /// Changes the launch of a container in an image. Its own mounts take precedence, and its variables do not.
    pub(in crate::process) fn apply(self, launch: &mut Launch) {
        for mount in self.mounts {
            if launch.mounts.iter().all(|own| own.target != mount.target) {
                launch.mounts.push(mount);
            }
        }
        for (name, value) in self.env {
            launch.env.retain(|(own, _)| *own != name);
            launch.env.push((name, value));
        }
        if !self.library_folders.is_empty() {
            match launch.env.iter_mut().find(|(name, _)| name == LIBRARY_PATH) {
                Some((_, path)) if path.is_empty() => path.push_str(LIBRARY_LINKS),
                Some((_, path)) => *path = format!("{path}:{LIBRARY_LINKS}"),
                None => launch.env.push((LIBRARY_PATH.to_owned(), LIBRARY_LINKS.to_owned())),
            }
        }
        if let Some(groups) = &mut launch.credentials.groups {
            // The group of root would open far more than a device.
            extend_distinct(groups, self.groups.into_iter().filter(|group| *group != 0));
        }
        if let Some(image) = &mut launch.image {
            image.devices = self.files;
            image.links = self.links;
        }
    }
}

/// Returns a link for each name that the host's `ldconfig` has given to a library, such as `libcuda.so.1`.
fn links_of_host(libraries: &[&MountPoint]) -> Vec<Link> {
    let directories: BTreeSet<&Path> = libraries.iter().filter_map(|mount| mount.source.parent()).collect();
    let mut links = Vec::new();
    for directory in directories {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let Ok(target) = fs::read_link(entry.path()) else { continue };
            let target = directory.join(target);
            if let Some(library) = libraries.iter().find(|mount| mount.source == target) {
                let path = Path::new(LIBRARY_LINKS).join(entry.file_name());
                links.push(Link { path, target: library.target.clone() });
            }
        }
    }
    links
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_are_linked_under_all_their_names() {
        let host = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("libgpu.so.5.1", host.path().join("libgpu.so.1")).unwrap();
        std::os::unix::fs::symlink("libc.so.6", host.path().join("libc.so")).unwrap();
        let mount = |name: &str, folder: &str| MountPoint::new(host.path().join(name), Path::new(folder).join(name));
        let mut edits = Edits {
            mounts: vec![mount("libgpu.so.5.1", "/usr/lib64"), mount("gpu-smi", "/usr/bin")],
            links: vec![Link { path: "/usr/lib64/libgpu.so".into(), target: "libgpu.so.5.1".into() }],
            library_folders: vec!["/usr/lib64".into()],
            ..Edits::default()
        };
        edits.link_libraries();
        let shown: Vec<String> =
            edits.links.iter().map(|link| format!("{} {}", link.path.display(), link.target.display())).collect();
        let expected = [
            "/usr/lib64/libgpu.so libgpu.so.5.1",
            "/usr/local/lib/cdi/libgpu.so.1 /usr/lib64/libgpu.so.5.1",
            "/usr/local/lib/cdi/libgpu.so.5.1 /usr/lib64/libgpu.so.5.1",
            "/usr/local/lib/cdi/libgpu.so /usr/lib64/libgpu.so",
        ];
        assert_eq!(shown, expected);
    }
}
