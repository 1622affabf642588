//! Explains a file error in a log by the container's volumes and security context. This needs only the pod spec, so it
//! also works on Kubernetes, where the files cannot be inspected.

use crate::facts::configured::{Configuration, volume_of};
use crate::facts::observed::{Explanation, Observed};
use crate::messages::mentions;
use crate::near;
use crate::view::View;
use std::path::Path;
use steersman_domain::inspection::MAX_PATH_BYTES;
use steersman_domain::{Volume, VolumeMount};

/// The phrases for a missing file or package.
pub(super) const ABSENT: &[&str] = &[
    "no such file",
    "enoent",
    "not found",
    "does not exist",
    "notfound",
    "cannot find",
    "can't open",
    "could not find",
    "no module named",
    "cannot load such file",
    "unable to access",
    "nonexistent",
];
pub(super) const DENIED: &[&str] = &["permission denied", "eacces", "not writable"];
pub(super) const FULL: &[&str] = &["no space left", "enospc"];

/// Maximum number of paths taken from a message.
pub(super) const MAX_PATHS_OF_LINE: usize = 4;
const SHARED_MEMORY: &str = "/dev/shm";
/// The directory with the token of a pod's ServiceAccount.
const ACCOUNT_FILES: &str = "/run/secrets/kubernetes.io/serviceaccount";

/// Returns the words that may be paths: absolute paths first, and each group in reverse order. An earlier path is
/// usually the program that reports the error.
pub(super) fn paths_in(text: &str) -> Vec<&str> {
    let words = text.split(|letter: char| letter.is_whitespace() || "'\"`‘’:,;=()[]\\".contains(letter));
    let mut paths: Vec<&str> = words.rev().map(|word| word.trim_end_matches('.')).collect();
    // Parts of a URL may contain a password, which must not end up in a request's query string.
    paths.retain(|word| !word.starts_with("//") && !word.contains(['@', '?']) && word.len() <= MAX_PATH_BYTES);
    paths.retain(|word| word.starts_with('/') || word.starts_with("./") || has_extension(word));
    paths.sort_by_key(|path| !path.starts_with('/'));
    paths.truncate(MAX_PATHS_OF_LINE);
    paths
}

/// Returns whether a word ends like a file name, such as `app.yaml`.
fn has_extension(word: &str) -> bool {
    let extension = word.rsplit_once('.').map_or("", |(_, extension)| extension);
    (2..=4).contains(&extension.len()) && extension.bytes().all(|letter| letter.is_ascii_lowercase())
}

/// Returns the innermost mount that contains a path, with its volume.
fn mount_at<'p>(container: Observed<'p>, path: &str) -> Option<(&'p VolumeMount, &'p Volume)> {
    let around = container.spec.volume_mounts.iter().filter(|it| Path::new(path).starts_with(it.mount_path.as_str()));
    let mount = around.max_by_key(|mount| mount.mount_path.len())?;
    Some((mount, volume_of(container.pod, mount)?))
}

/// Explains a log line about a file that cannot be read or written.
pub(super) fn file_trouble(view: &View<'_>, container: Observed<'_>, line: &str) -> Option<Explanation> {
    let path = paths_in(line).into_iter().find(|path| path.starts_with('/'));
    // Few programs mention the directory of shared memory.
    let mut arguments = container.spec.command.iter().chain(&container.spec.args);
    let is_about_shared_memory = mentions(line, &[SHARED_MEMORY, "shared memory", "shm_open"])
        || (path.is_none() && arguments.any(|argument| argument.contains(SHARED_MEMORY)));
    if is_about_shared_memory && (mentions(line, FULL) || mentions(line, &["insufficient", "bus error"])) {
        full_shared_memory(container)
    } else if mentions(line, FULL) {
        full_volume(container, path?)
    } else if mentions(line, &["read-only file system", "erofs"]) {
        read_only(container, path?)
    } else if mentions(line, DENIED) {
        denied(container, path?)
    } else if mentions(line, ABSENT) {
        absent(view, container, path?)
    } else {
        None
    }
}

fn full_volume(container: Observed<'_>, path: &str) -> Option<Explanation> {
    let (_, volume) = mount_at(container, path)?;
    if let Some(claim) = &volume.persistent_volume_claim {
        let why = format!("{path} is on the claim {}", claim.claim_name);
        return Some(Explanation::new(why, "Enlarge the claim or its disk, or remove data."));
    }
    // On a disk, the limit leads to an eviction, and a write fails only when the node's disk is full.
    let limit = volume.empty_dir.as_ref().filter(|directory| directory.medium == "Memory")?.size_limit.as_ref()?;
    let why = format!("{path} is on the volume {}, whose sizeLimit is {limit}", volume.name);
    Some(Explanation::new(why, "Raise that sizeLimit, or write less."))
}

fn full_shared_memory(container: Observed<'_>) -> Option<Explanation> {
    if mount_at(container, SHARED_MEMORY).is_some() {
        let remedy = "Raise the sizeLimit of the emptyDir at /dev/shm, or write less.";
        return Some(Explanation::new(full_volume(container, SHARED_MEMORY)?.why, remedy));
    }
    let remedy = "Mount an emptyDir with medium: Memory at /dev/shm. Its files count toward the memory limit.";
    (!container.pod.spec.host_ipc()).then(|| Explanation::new("/dev/shm has only 64Mi", remedy))
}

fn read_only(container: Observed<'_>, path: &str) -> Option<Explanation> {
    let Some((mount, volume)) = mount_at(container, path) else {
        container.spec.security_context.as_ref()?.read_only_root_filesystem.filter(|is_set| *is_set)?;
        let directory = path.rsplit_once('/').map(|(parent, _)| parent).filter(|parent| !parent.is_empty());
        let why = format!("{path} is read-only, because readOnlyRootFilesystem is set and the path is not on a volume");
        let remedy = format!(
            "Mount an emptyDir at {}, or a claim if these files must persist. Either hides the image's files there.",
            directory.unwrap_or(path)
        );
        return Some(Explanation { why, remedy });
    };
    let remedy = if volume.config_map.is_some() || volume.secret.is_some() || volume.projected.is_some() {
        "This type of volume is read-only: copy its files to an emptyDir, or write elsewhere."
    } else if mount.read_only {
        "If the program should be able to change that data, remove readOnly from the mount. Otherwise, write elsewhere."
    } else {
        return None;
    };
    Some(Explanation::new(format!("{path} is on the read-only volume {}", volume.name), remedy))
}

fn denied(container: Observed<'_>, path: &str) -> Option<Explanation> {
    let volume = mount_at(container, path).map(|(_, volume)| volume);
    let mut arguments = container.spec.command.iter().chain(&container.spec.args);
    let is_run = path.ends_with(".sh") || arguments.any(|argument| argument.starts_with(path));
    if let Some(volume) = volume.filter(|volume| is_run && has_plain_files(volume)) {
        let why = format!("the files of the volume {} are not executable", volume.name);
        let remedy = "Set defaultMode: 0755 in that volume, or start the script through its interpreter.";
        return Some(Explanation::new(why, remedy));
    }
    let of_container = container.spec.security_context.as_ref().and_then(|context| context.run_as_user);
    let of_pod = container.pod.spec.security_context.as_ref().and_then(|context| context.run_as_user);
    let user = of_container.or(of_pod).filter(|user| *user != 0)?;
    let place = volume.map_or("in the image".to_owned(), |volume| format!("on the volume {}", volume.name));
    let why = format!("the container runs as user {user}, who may lack permission for {path} {place}");
    Some(Explanation { why, remedy: remedy_for_access(volume, user) })
}

/// Returns whether a volume is a ConfigMap or a Secret whose files are readable but not executable, as by default.
fn has_plain_files(volume: &Volume) -> bool {
    let of_map = volume.config_map.as_ref().map(|source| source.default_mode);
    let mode = of_map.or(volume.secret.as_ref().map(|source| source.default_mode));
    mode.is_some_and(|mode| mode.is_none_or(|mode| mode & 0o111 == 0 && mode & 0o004 != 0))
}

/// Returns the remedy for a user who may not access a file, which is in the image unless it is on a volume.
pub(super) fn remedy_for_access(volume: Option<&Volume>, user: impl std::fmt::Display) -> String {
    match volume {
        Some(Volume { host_path: Some(host), .. }) => format!("Give user {user} access to {} on the host.", host.path),
        Some(_) => "Set securityContext.fsGroup on the pod, or fix the file's owner and mode.".into(),
        None => format!(
            "Give user {user} access to that path in the image, or run the container as the user that the image expects."
        ),
    }
}

/// Explains a missing file by a mounted file or volume with almost the same path.
fn absent(view: &View<'_>, container: Observed<'_>, path: &str) -> Option<Explanation> {
    let mounts = &container.spec.volume_mounts;
    if path.contains(ACCOUNT_FILES) && !mounts.iter().any(|mount| mount.mount_path.contains(ACCOUNT_FILES)) {
        let remedy = "If the program should use the API, set automountServiceAccountToken: true in the pod.";
        return Some(Explanation::new("the pod does not mount its ServiceAccount's token", remedy));
    }
    let (directory, name) = path.rsplit_once('/')?;
    let given = Configuration::of(view, container.pod, container.spec);
    if given.files.iter().any(|file| file.path == path) {
        return None;
    }
    let similar = given.files.iter().find(|it| it.path.ends_with(&format!("/{name}")) || near::is_typo(path, &it.path));
    let why = match similar {
        Some(file) => format!("{} is mounted at {}", file.title(), file.path),
        None if mount_at(container, path).is_some() => return None,
        None => {
            let mount =
                mounts.iter().find(|it| [path, directory].iter().any(|to| near::is_typo(to, &it.mount_path)))?;
            format!("the volume {} is mounted at {}", mount.name, mount.mount_path)
        }
    };
    Some(Explanation { why, remedy: format!("Correct the path that the program reads, or mount the file at {path}.") })
}
