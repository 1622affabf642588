//! The volumes of a pod, as directories on the host.

use super::Inner;
use super::pod::Pod;
use crate::helper::HelperTask;
use crate::id_map::IdMap;
use crate::image::LocalImages;
use crate::layout;
use crate::process::record::{self, VolumeFile};
use crate::process::{fs_group, mount_table};
use rustix::mount::MountFlags;
use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};
use steersman_domain::ports::{RuntimeError, VolumeContent, VolumeOptions};

/// Symbolic link to the current files. Replacing it updates all files atomically.
const CURRENT: &str = "..data";

/// Result of a volume operation.
type Result<T> = std::result::Result<T, RuntimeError>;

fn unavailable(path: &Path, error: &io::Error) -> RuntimeError {
    RuntimeError::Unavailable(format!("volume {}: {error}", path.display()))
}

/// Creates or updates a volume.
pub(super) fn prepare(inner: &Inner, pod: &Pod, name: &str, content: &VolumeContent) -> Result<()> {
    if !layout::is_safe_name(name) {
        return Err(RuntimeError::Refused(format!("{name:?} is not a valid volume name")));
    }
    let dir = pod.dir.join(layout::VOLUMES).join(name);
    let data = dir.join(layout::VOLUME_DATA);
    fs::create_dir_all(&dir).map_err(|e| unavailable(&dir, &e))?;
    let file = match content {
        VolumeContent::Empty { limit_bytes, memory } => {
            let is_mounted = *memory && inner.privileges.can_mount();
            let kind =
                Kind { mode: if is_mounted { 0o1777 } else { 0o777 }, limit_bytes: *limit_bytes, memory: is_mounted };
            create_data_dir(&data, &kind)?;
            set_group(inner, pod, &data, true)?;
            // For memory volumes, the kernel enforces the limit.
            let limit = u64::try_from(*limit_bytes).unwrap_or(0);
            let pending_memory = (*memory && !kind.memory && inner.images.is_some()).then_some(limit);
            let limit_bytes = if kind.memory { 0 } else { limit };
            VolumeFile::Managed { files: false, limit_bytes, pending_memory }
        }
        VolumeContent::Files { files, secret, options } => {
            // The volume's directory has mode 0700. The one inside, which containers see, must be
            // open to any user. Secrets are kept in memory if possible.
            let kind = Kind { mode: 0o755, limit_bytes: 0, memory: *secret && inner.privileges.can_mount() };
            create_data_dir(&data, &kind)?;
            if has_files(&data.join(CURRENT), files, pod.sandbox.spec.fs_group.is_some(), options) {
                // The last update may have failed at this step.
                link_names(&data, files).map_err(|e| unavailable(&data, &e))?;
            } else {
                write_files(&data, files, |written| {
                    restrict(inner, pod, written, options)?;
                    set_group(inner, pod, &data, false)
                })?;
            }
            VolumeFile::Managed { files: true, limit_bytes: 0, pending_memory: None }
        }
        VolumeContent::Persistent { path } => {
            if !path.is_dir() {
                return Err(RuntimeError::Unavailable(format!(
                    "{} is not a directory on this node: create it, or change the path of the volume",
                    path.display()
                )));
            }
            set_group(inner, pod, path, true)?;
            VolumeFile::Host { path: path.clone() }
        }
        VolumeContent::Host { path, create } => {
            let logs = inner.images.as_ref().map_or(Ok(None), |_| super::log_mounts::redirect(&pod.dir, path));
            let logs = logs.map_err(|e| unavailable(path, &e))?;
            let path = logs.as_ref().unwrap_or(path);
            let path = super::kubelet_mounts::redirect(inner, path).map_err(|e| unavailable(path, &e))?;
            ensure_host_path(&path, *create)?;
            VolumeFile::Host { path }
        }
    };
    fs::set_permissions(&dir, Permissions::from_mode(0o700)).map_err(|e| unavailable(&dir, &e))?;
    record::write_json(&dir.join(layout::VOLUME), &file, false).map_err(|e| unavailable(&dir, &e))
}

/// Returns the location and the type of a volume.
pub(super) fn find(pod: &Path, name: &str) -> Result<(PathBuf, VolumeFile)> {
    let unknown = || RuntimeError::Unavailable(format!("volume {name} has not been prepared"));
    if !layout::is_safe_name(name) {
        return Err(unknown());
    }
    let dir = pod.join(layout::VOLUMES).join(name);
    let file: Option<VolumeFile> = record::read_json(&dir.join(layout::VOLUME)).map_err(|e| unavailable(&dir, &e))?;
    let file = file.ok_or_else(unknown)?;
    let path = match &file {
        VolumeFile::Managed { .. } => dir.join(layout::VOLUME_DATA),
        VolumeFile::Host { path } => path.clone(),
    };
    Ok((path, file))
}

fn make_dir(path: &Path, mode: u32) -> Result<()> {
    fs::create_dir_all(path)
        .and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode)))
        .map_err(|e| unavailable(path, &e))
}

/// The type of a volume's directory.
struct Kind {
    mode: u32,
    /// 0: no limit. Only for memory volumes.
    limit_bytes: i64,
    memory: bool,
}

/// Closes the private files in a directory to all but the pod's user and group, if it has either.
fn restrict(inner: &Inner, pod: &Pod, dir: &Path, options: &VolumeOptions) -> Result<()> {
    if options.user.is_none() && pod.sandbox.spec.fs_group.is_none() {
        return Ok(());
    }
    let helper = inner.images.as_ref().map(LocalImages::helper).filter(|helper| *helper.ids() != IdMap::Host);
    for path in options.private_files.iter().map(|file| dir.join(file)) {
        fs::set_permissions(&path, Permissions::from_mode(0o600)).map_err(|e| unavailable(&path, &e))?;
        let Some(user) = options.user else { continue };
        let given = match helper {
            Some(helper) => {
                helper.run(&HelperTask::SetUser { path: path.clone(), user }, None).map_err(io::Error::other)
            }
            None => std::os::unix::fs::lchown(&path, Some(user), None),
        };
        // The start of a container says why this node cannot have that user.
        if let Err(error) = given {
            tracing::warn!(file = %path.display(), user, %error, "failed to make the pod's user the owner of a token file");
        }
    }
    Ok(())
}

/// Assigns a volume to the pod's group, if it has one.
fn set_group(inner: &Inner, pod: &Pod, path: &Path, is_writable: bool) -> Result<()> {
    let Some(group) = pod.sandbox.spec.fs_group else { return Ok(()) };
    match inner.images.as_ref().map(LocalImages::helper).filter(|helper| *helper.ids() != IdMap::Host) {
        // All files belong to the only user.
        Some(helper) if *helper.ids() == IdMap::Single => Ok(()),
        Some(helper) => {
            let task = HelperTask::SetGroup { path: path.to_owned(), group, is_writable };
            helper.run(&task, None).map_err(|error| RuntimeError::Refused(format!("fsGroup {group}: {error}")))
        }
        None => fs_group::apply(path, group, is_writable).map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => RuntimeError::Refused(format!(
                "fsGroup {group} needs steer to run as root or as a member of that group: run steer as such a user, \
                 or remove fsGroup"
            )),
            _ => unavailable(path, &error),
        }),
    }
}

/// Creates the directory of a volume. An existing one is kept.
fn create_data_dir(data: &Path, kind: &Kind) -> Result<()> {
    if data.exists() && (!kind.memory || is_mounted(data)) {
        return Ok(());
    }
    make_dir(data, kind.mode)?;
    if kind.memory {
        let size = if kind.limit_bytes > 0 { format!(",size={}", kind.limit_bytes) } else { String::new() };
        let options = std::ffi::CString::new(format!("mode={:o}{size}", kind.mode)).unwrap_or_default();
        let flags = MountFlags::NOSUID | MountFlags::NODEV;
        rustix::mount::mount(layout::MEMORY_VOLUME_SOURCE, data, "tmpfs", flags, Some(options.as_c_str()))
            .map_err(|e| unavailable(data, &e.into()))?;
    }
    Ok(())
}

fn ensure_host_path(path: &Path, create: bool) -> Result<()> {
    if !path.is_absolute() {
        return Err(RuntimeError::Refused(format!("hostPath {} must be absolute", path.display())));
    }
    if path.exists() {
        return Ok(());
    }
    if !create {
        return Err(RuntimeError::Unavailable(format!(
            "{} does not exist on the host: mount its disk, or create it",
            path.display()
        )));
    }
    fs::create_dir_all(path).map_err(|e| unavailable(path, &e))
}

/// Returns whether a directory has exactly these files. Programs that watch their files would take a rewrite for a change.
fn has_files(dir: &Path, files: &[(PathBuf, Vec<u8>, u32)], has_group: bool, options: &VolumeOptions) -> bool {
    // The group of a pod gets the right to read.
    let of_group = if has_group { 0o440 } else { 0 };
    let is_present = |(path, bytes, mode): &(PathBuf, Vec<u8>, u32)| {
        let file = dir.join(path);
        let has_mode = |found: fs::Metadata| (found.permissions().mode() ^ mode) & 0o777 & !of_group == 0;
        let is_private = options.private_files.contains(path);
        (is_private || fs::metadata(&file).is_ok_and(has_mode)) && fs::read(file).is_ok_and(|found| found == *bytes)
    };
    count_files(dir).is_ok_and(|count| count == files.len()) && files.iter().all(is_present)
}

fn count_files(dir: &Path) -> io::Result<usize> {
    let mut count = 0;
    let mut pending = vec![dir.to_owned()];
    while let Some(dir) = pending.pop() {
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                pending.push(entry.path());
            } else {
                count += 1;
            }
        }
    }
    Ok(count)
}

/// Writes all files to a new directory and then switches the symbolic link, so that readers see
/// either all old or all new files.
fn write_files(
    data: &Path,
    files: &[(PathBuf, Vec<u8>, u32)],
    set_owners: impl FnOnce(&Path) -> Result<()>,
) -> Result<()> {
    let at = |e: io::Error| unavailable(data, &e);
    for (path, ..) in files {
        let plain = !path.as_os_str().is_empty() && path.components().all(|c| matches!(c, Component::Normal(_)));
        if !plain || path.to_string_lossy().starts_with("..") {
            return Err(RuntimeError::Refused(format!("{} is not a valid file path in a volume", path.display())));
        }
    }
    let old = fs::read_link(data.join(CURRENT)).ok();
    let number = (0_u64..).map(|n| format!("..{}-{n}", record::now_micros())).find(|n| !data.join(n).exists());
    let name = number.unwrap_or_default();
    let new_dir = data.join(&name);
    make_dir(&new_dir, 0o755)?;
    for (path, bytes, mode) in files {
        let target = new_dir.join(path);
        if let Some(parent) = target.parent() {
            for directory in parent.ancestors().take_while(|directory| *directory != new_dir) {
                make_dir(directory, 0o755)?;
            }
        }
        let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&target).map_err(at)?;
        file.write_all(bytes).map_err(at)?;
        // Set afterwards, because the umask applies to the mode at creation.
        file.set_permissions(Permissions::from_mode(mode & 0o7777)).map_err(at)?;
    }
    set_owners(&new_dir)?;
    let temporary = data.join("..data.tmp");
    let _none = fs::remove_file(&temporary);
    std::os::unix::fs::symlink(&name, &temporary).map_err(at)?;
    fs::rename(&temporary, data.join(CURRENT)).map_err(at)?;
    link_names(data, files).map_err(at)?;
    if let Some(old) = old.filter(|old| old.as_os_str() != name.as_str()) {
        let _ignored = fs::remove_dir_all(data.join(old));
    }
    Ok(())
}

/// Creates a symbolic link for the first component of each path, through the link to the current
/// files. Removes links to deleted files.
fn link_names(data: &Path, files: &[(PathBuf, Vec<u8>, u32)]) -> io::Result<()> {
    let names: std::collections::BTreeSet<_> =
        files.iter().filter_map(|(path, ..)| path.components().next()).map(|c| c.as_os_str().to_owned()).collect();
    for name in &names {
        let link = data.join(name);
        if fs::symlink_metadata(&link).is_err() {
            std::os::unix::fs::symlink(Path::new(CURRENT).join(name), link)?;
        }
    }
    for entry in fs::read_dir(data)? {
        let entry = entry?;
        let name = entry.file_name();
        if entry.file_type()?.is_symlink() && name != CURRENT && !names.contains(&name) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

fn is_mounted(path: &Path) -> bool {
    let parent = path.parent().and_then(|p| rustix::fs::stat(p).ok());
    rustix::fs::stat(path).ok().zip(parent).is_some_and(|(stat, parent_stat)| stat.st_dev != parent_stat.st_dev)
}

/// Unmounts the volumes of a pod, and what its containers have mounted inside them. A mount that stays stops the
/// removal of the pod's directory, which is then repeated.
pub(super) fn unmount_all(pod: &Path) {
    let volumes = pod.join(layout::VOLUMES);
    if let Err(error) = mount_table::detach(|mount| mount.point.starts_with(&volumes)) {
        tracing::warn!(%error, "cannot unmount the volumes of a pod");
    }
}

/// Creates a symbolic link to a volume at the path where a container without mounts expects it, and
/// records the link.
pub(super) fn link(pod: &Path, source: &Path, target: &Path) -> Result<()> {
    let refused = |reason: String| RuntimeError::Refused(format!("mountPath {}: {reason}", target.display()));
    match fs::read_link(target) {
        Ok(present) if present == source => return Ok(()),
        Ok(present) if present.starts_with(pod) => fs::remove_file(target).map_err(|e| unavailable(target, &e))?,
        Ok(_) => {
            return Err(refused(
                "a symbolic link already exists at this path; without root, steer must create its own link to the \
                 volume there"
                    .to_owned(),
            ));
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(_) => {
            return Err(refused(
                "the path already exists; without root, steer must create a symbolic link to the volume there"
                    .to_owned(),
            ));
        }
    }
    let record_path = pod.join(layout::LINKS);
    // A power failure may leave the record empty.
    let mut links: Vec<PathBuf> = record::read_json(&record_path).ok().flatten().unwrap_or_default();
    links.push(target.to_owned());
    record::write_json(&record_path, &links, false).map_err(|e| unavailable(&record_path, &e))?;
    if let Some(parent) = target.parent() {
        fs::create_dir_all(parent).map_err(|e| refused(e.to_string()))?;
    }
    std::os::unix::fs::symlink(source, target).map_err(|e| refused(e.to_string()))
}

/// Removes the links that [`link`] created, if they still point to volumes of the pod.
pub(super) fn remove_links(pod: &Path) {
    let links: Option<Vec<PathBuf>> = record::read_json(&pod.join(layout::LINKS)).ok().flatten();
    let volumes = fs::read_dir(pod.join(layout::VOLUMES)).into_iter().flatten().flatten();
    let host_path = |volume: fs::DirEntry| match record::read_json(&volume.path().join(layout::VOLUME)) {
        Ok(Some(VolumeFile::Host { path })) => Some(path),
        _ => None,
    };
    let roots: Vec<PathBuf> = volumes.filter_map(host_path).chain([pod.to_owned()]).collect();
    for target in links.unwrap_or_default() {
        if fs::read_link(&target).is_ok_and(|to| roots.iter().any(|root| to.starts_with(root))) {
            let _ignored = fs::remove_file(target);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, text: &str, mode: u32) -> (PathBuf, Vec<u8>, u32) {
        (path.into(), text.into(), mode)
    }

    #[test]
    fn files_are_replaced_all_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path();
        write_files(data, &[file("a", "1", 0o640), file("sub/b", "2", 0o444)], |_| Ok(())).unwrap();
        assert_eq!(fs::read_to_string(data.join("sub/b")).unwrap(), "2");
        assert_eq!(fs::metadata(data.join("a")).unwrap().permissions().mode() & 0o7777, 0o640);
        let held = fs::read_link(data.join(CURRENT)).unwrap();
        write_files(data, &[file("a", "3", 0o600)], |_| Ok(())).unwrap();
        assert_eq!(fs::read_to_string(data.join("a")).unwrap(), "3");
        assert!(fs::symlink_metadata(data.join("sub")).is_err(), "the link to a deleted file is removed");
        assert!(!data.join(held).exists(), "the old files are gone");
    }

    #[test]
    fn only_the_same_paths_bytes_and_modes_count_as_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let written = [file("a", "1", 0o600), file("sub/b", "2", 0o444)];
        let has = |files: &[_]| has_files(&dir.path().join(CURRENT), files, false, &VolumeOptions::default());
        assert!(!has(&[]), "nothing was written yet");
        write_files(dir.path(), &written, |_| Ok(())).unwrap();
        assert!(has(&written));
        assert!(!has(&written[..1]));
        for other in [file("a", "3", 0o600), file("a", "1", 0o640), file("c", "1", 0o600)] {
            assert!(!has(&[other, written[1].clone()]));
        }
    }

    #[test]
    fn files_cannot_leave_their_volume() {
        let dir = tempfile::tempdir().unwrap();
        for bad in ["../x", "/x", "", "..data", "a/../../x"] {
            let error = write_files(dir.path(), &[file(bad, "", 0o644)], |_| Ok(())).unwrap_err();
            assert!(matches!(error, RuntimeError::Refused(_)), "{bad}: {error:?}");
        }
    }

    #[test]
    fn links_replace_nothing_of_the_host() {
        let dir = tempfile::tempdir().unwrap();
        let pod = dir.path().join("pod");
        let work = dir.path().join("work");
        fs::create_dir_all(&pod).unwrap();
        fs::create_dir_all(work.join("taken")).unwrap();
        link(&pod, &pod.join("v"), &work.join("deep/conf")).unwrap();
        link(&pod, &pod.join("v"), &work.join("deep/conf")).unwrap();
        link(&pod, &pod.join("w"), &work.join("deep/conf")).unwrap();
        assert_eq!(fs::read_link(work.join("deep/conf")).unwrap(), pod.join("w"));
        let error = link(&pod, &pod.join("v"), &work.join("taken")).unwrap_err();
        assert!(error.to_string().contains("the path already exists"), "{error}");
        remove_links(&pod);
        assert!(fs::symlink_metadata(work.join("deep/conf")).is_err());
        assert!(work.join("taken").exists());
    }
}
