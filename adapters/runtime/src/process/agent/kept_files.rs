//! The files that outlast a pod's sandbox: its `emptyDir` volumes and working directories while the node is stopped, and a
//! container's changes to its image if the pod keeps them as Docker does.
//!
//! They are beside the pod directories, because a node removes those when it stops.

use super::Inner;
use crate::layout;
use crate::process::record::{self, VolumeFile};
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use steersman_domain::Uid;

/// What happens to a pod's own volumes when its sandbox is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Files {
    Keep,
    Remove,
}

/// Returns the place for a part of a pod's directory. A container's name cannot start with a dot.
fn kept_part(pod: &Path, part: &str) -> PathBuf {
    layout::kept_dir(pod).join(format!(".{part}"))
}

/// Returns whether a directory may have files. Without root, a container's directory can be unreadable.
fn may_have_files(dir: &Path) -> bool {
    fs::read_dir(dir).map_or_else(|error| error.kind() != io::ErrorKind::NotFound, |mut it| it.next().is_some())
}

/// Lists a directory that may not exist.
fn entries(dir: &Path) -> io::Result<Vec<fs::DirEntry>> {
    match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.collect(),
    }
}

/// Returns whether a volume holds files that its pod has written. The other volumes are prepared again from their
/// sources, and copies of Secrets must not stay on the disk.
fn has_written_files(volume: &Path) -> io::Result<bool> {
    match record::read_json::<VolumeFile>(&volume.join(layout::VOLUME)) {
        Ok(Some(VolumeFile::Managed { files: false, .. })) => Ok(may_have_files(&volume.join(layout::VOLUME_DATA))),
        Ok(Some(_) | None) => Ok(false),
        // No retry can repair a damaged record.
        Err(error) if matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Moves the files that a pod has written out of its directory. Its volumes must be unmounted. The caller deletes
/// whatever stays behind, so a read error must not count as an empty directory. Blocks.
pub(super) fn set_aside(pod: &Path) -> io::Result<()> {
    for part in [layout::VOLUMES, layout::WORK] {
        for entry in entries(&pod.join(part))? {
            let is_kept = match part {
                layout::VOLUMES => entry.file_type()?.is_dir() && has_written_files(&entry.path())?,
                _ => may_have_files(&entry.path()),
            };
            if is_kept {
                let kept = kept_part(pod, part);
                DirBuilder::new().recursive(true).mode(0o700).create(&kept)?;
                fs::rename(entry.path(), kept.join(entry.file_name()))?;
            }
        }
    }
    Ok(())
}

impl Inner {
    /// Reverses [`set_aside`]. Blocks.
    pub(super) fn bring_back(&self, pod: &Path) -> io::Result<()> {
        for part in [layout::VOLUMES, layout::WORK] {
            let kept = kept_part(pod, part);
            let entries = match fs::read_dir(&kept) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                entries => entries?,
            };
            for entry in entries {
                let entry = entry?;
                let target = pod.join(part).join(entry.file_name());
                // If the pod has the directory already, it has run since, and the retained copy is outdated.
                if !target.exists() {
                    fs::rename(entry.path(), target)?;
                }
            }
            self.remove_tree(&kept)?;
        }
        Ok(())
    }

    /// Returns the directory for the changes of a container. Changes to another image do not fit, and are removed. Blocks.
    pub(super) fn kept_root(&self, pod: &Path, container: &str, image_id: &str) -> io::Result<PathBuf> {
        let all = layout::kept_dir(pod).join(container);
        let own = all.join(image_id.trim_start_matches("sha256:"));
        // A container may leave set-user-ID programs, which other users of the host must not reach.
        DirBuilder::new().recursive(true).mode(0o700).create(&own)?;
        for entry in fs::read_dir(&all)? {
            let path = entry?.path();
            if path != own {
                self.remove_tree(&path)?;
            }
        }
        Ok(own)
    }

    /// Returns the pods that have kept files. Blocks.
    pub(super) fn pods_with_kept_files(&self) -> Vec<Uid> {
        let entries = fs::read_dir(self.pods_dir.with_file_name(layout::KEPT)).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().to_str().map(Uid::from)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_written_volumes_are_set_aside_and_a_read_error_stops_the_removal() {
        let node = tempfile::tempdir().unwrap();
        let pod = node.path().join("pods/uid");
        let volume = |name: &str| pod.join(layout::VOLUMES).join(name);
        for (name, files) in [("cache", false), ("secret", true)] {
            fs::create_dir_all(volume(name).join(layout::VOLUME_DATA).join("entry")).unwrap();
            let file = VolumeFile::Managed { files, limit_bytes: 0, pending_memory: None };
            record::write_json(&volume(name).join(layout::VOLUME), &file, false).unwrap();
        }
        set_aside(&pod).unwrap();
        let kept = kept_part(&pod, layout::VOLUMES);
        assert_eq!(["cache", "secret"].map(|name| kept.join(name).exists()), [true, false]);

        fs::create_dir_all(volume("unreadable").join(layout::VOLUME)).unwrap();
        set_aside(&pod).unwrap_err();
    }
}
