//! Joins an error about a file in a log with the volumes and the security context of the container.

use crate::facts::observed::{Explanation, Observed};
use crate::messages::mentions;
use crate::near;
use crate::view::View;
use std::path::Path;
use steersman_domain::{ConfigMap, Pod, Secret, ServiceAccount, Volume, VolumeMount};

/// The directory of shared memory, and its size if no volume is mounted there.
const SHARED_MEMORY: &str = "/dev/shm";
const SHARED_MEMORY_SIZE: &str = "64Mi";
/// The directory with the token of a pod's ServiceAccount.
const ACCOUNT_FILES: &str = "/run/secrets/kubernetes.io/serviceaccount";
/// The directories in which an image has no files that a program needs.
const SCRATCH_DIRECTORIES: &[&str] = &["/tmp", "/run", "/var/run", "/var/tmp", "/var/cache"];

/// A volume at its place in a container.
#[derive(Clone, Copy)]
struct Mounted<'p> {
    mount: &'p VolumeMount,
    volume: &'p Volume,
}

impl<'p> Mounted<'p> {
    fn all(container: Observed<'p>) -> Vec<Self> {
        let mut all = Vec::new();
        for mount in &container.spec.volume_mounts {
            let volume = container.pod.spec.volumes.iter().find(|volume| volume.name == mount.name);
            all.extend(volume.map(|volume| Mounted { mount, volume }));
        }
        all
    }

    /// Returns the innermost volume that has a path.
    fn at(container: Observed<'p>, path: &str) -> Option<Self> {
        let around = Mounted::all(container).into_iter().filter(|it| Path::new(path).starts_with(it.path()));
        around.max_by_key(|mounted| mounted.path().len())
    }

    fn path(self) -> &'p str {
        self.mount.mount_path.trim_end_matches('/')
    }
}

/// Returns the last absolute path in a line. An earlier one is mostly the program that reports the error.
fn path_in(line: &str) -> Option<&str> {
    let words = line.split(|letter: char| letter.is_whitespace() || "'\"`‘’:,;=()[]\\".contains(letter));
    words.rev().find(|word| word.starts_with('/') && !word.starts_with("//")).map(|path| path.trim_end_matches('.'))
}

fn full_volume(container: Observed<'_>, path: &str) -> Option<Explanation> {
    let volume = Mounted::at(container, path)?.volume;
    if let Some(claim) = &volume.persistent_volume_claim {
        return Some(Explanation {
            why: format!("{path} is on the claim {}", claim.claim_name),
            remedy: "Enlarge the claim or its disk, or remove data.".to_owned(),
        });
    }
    // On a disk, the limit leads to an eviction, and a write fails only when the disk of the node is full.
    let limit = volume.empty_dir.as_ref().filter(|directory| directory.medium == "Memory")?.size_limit.as_ref()?;
    Some(Explanation {
        why: format!("{path} is on the volume {}, whose sizeLimit is {limit}", volume.name),
        remedy: "Raise that sizeLimit, or write less.".to_owned(),
    })
}

/// Returns whether a line says that shared memory is full. Few programs name its directory.
fn lacks_shared_memory(container: Observed<'_>, line: &str) -> bool {
    let mut arguments = container.spec.command.iter().chain(&container.spec.args);
    let writes_there = path_in(line).is_none() && arguments.any(|argument| argument.contains(SHARED_MEMORY));
    (writes_there || mentions(line, &[SHARED_MEMORY, "shared memory", "shm_open"]))
        && mentions(line, &["no space left", "enospc", "insufficient", "bus error"])
}

fn full_shared_memory(container: Observed<'_>) -> Option<Explanation> {
    if Mounted::at(container, SHARED_MEMORY).is_some() {
        let remedy = format!("Raise the sizeLimit of the emptyDir at {SHARED_MEMORY}, or write less.");
        return Some(Explanation { remedy, ..full_volume(container, SHARED_MEMORY)? });
    }
    (!container.pod.spec.host_ipc()).then(|| Explanation {
        why: format!("{SHARED_MEMORY} has only {SHARED_MEMORY_SIZE}"),
        remedy: format!(
            "Mount an emptyDir with medium: Memory at {SHARED_MEMORY}. Its files count toward the memory limit."
        ),
    })
}

fn without_token(view: &View<'_>, pod: &Pod) -> Option<Explanation> {
    let account = &pod.spec.service_account_name;
    let (is_mounted, place) = match pod.spec.automount_service_account_token() {
        Some(is_mounted) => (is_mounted, "its pod".to_owned()),
        None => {
            let is_mounted =
                view.get::<ServiceAccount>(&pod.metadata.namespace, account)?.automount_service_account_token()?;
            (is_mounted, format!("serviceaccount/{account}"))
        }
    };
    if is_mounted {
        return None;
    }
    Some(Explanation {
        why: format!("the container gets no token, because automountServiceAccountToken is false in {place}"),
        remedy: "If the program should use the API, set that field to true in the pod.".to_owned(),
    })
}

/// Explains a script in a ConfigMap or a Secret, whose files are not executable by default.
fn not_executable(container: Observed<'_>, path: &str) -> Option<Explanation> {
    let volume = Mounted::at(container, path)?.volume;
    let mode = match (&volume.config_map, &volume.secret) {
        (Some(source), _) => source.default_mode,
        (_, source) => source.as_ref()?.default_mode,
    };
    let mut arguments = container.spec.command.iter().chain(&container.spec.args);
    let is_run = path.ends_with(".sh") || arguments.any(|argument| argument.starts_with(path));
    (is_run && mode.is_none_or(|mode| mode & 0o111 == 0 && mode & 0o004 != 0)).then(|| Explanation {
        why: format!("the files of the volume {} are not executable", volume.name),
        remedy: "Set defaultMode: 0755 in that volume, or start the script through its interpreter.".to_owned(),
    })
}

fn read_only(container: Observed<'_>, path: &str) -> Option<Explanation> {
    let Some(Mounted { mount, volume }) = Mounted::at(container, path) else {
        if container.spec.security_context.as_ref()?.read_only_root_filesystem != Some(true) {
            return None;
        }
        let directory = path.rsplit_once('/').map(|(parent, _)| parent).filter(|parent| !parent.is_empty());
        let directory = directory.unwrap_or(path);
        let is_scratch = SCRATCH_DIRECTORIES.iter().any(|scratch| Path::new(directory).starts_with(scratch));
        let remedy = if is_scratch {
            format!("Mount an emptyDir at {directory}.")
        } else {
            format!(
                "If these files must persist, mount a claim at {directory}. Otherwise, mount an emptyDir. Both kinds \
                 of mount hide the image's files in that directory."
            )
        };
        return Some(Explanation {
            why: format!("{path} is read-only, because readOnlyRootFilesystem is set and the path is not on a volume"),
            remedy,
        });
    };
    let remedy = if volume.config_map.is_some() || volume.secret.is_some() || volume.projected.is_some() {
        "This type of volume is read-only: copy its files to an emptyDir, or write elsewhere."
    } else if mount.read_only {
        "If the program should be able to change that data, remove readOnly from the mount. Otherwise, write \
         elsewhere."
    } else {
        return None;
    };
    Some(Explanation { why: format!("{path} is on the read-only volume {}", volume.name), remedy: remedy.to_owned() })
}

fn other_owner(container: Observed<'_>, path: &str) -> Option<Explanation> {
    let of_container = container.spec.security_context.as_ref().and_then(|context| context.run_as_user);
    let of_pod = container.pod.spec.security_context.as_ref().and_then(|context| context.run_as_user);
    let user = of_container.or(of_pod).filter(|user| *user != 0)?;
    let trouble = match Mounted::at(container, path) {
        Some(mounted) => Explanation {
            why: format!(
                "{path} is on the volume {}, which user {user} might not be allowed to access",
                mounted.volume.name
            ),
            remedy: "Set securityContext.fsGroup on the pod, or fix the file's owner and mode.".to_owned(),
        },
        None => Explanation {
            why: format!(
                "the container runs as user {user}, who may lack permission for {path} in the image (no \
                 volume is mounted there)"
            ),
            remedy: "Run the container as the user that the image expects, or mount a volume where the program writes."
                .to_owned(),
        },
    };
    Some(trouble)
}

/// Explains a line of a log about a file that cannot be read or written.
pub(super) fn file_trouble(view: &View<'_>, container: Observed<'_>, line: &str) -> Option<Explanation> {
    if lacks_shared_memory(container, line) {
        return full_shared_memory(container);
    }
    let path = path_in(line)?;
    if mentions(line, &["no space left", "enospc"]) {
        full_volume(container, path)
    } else if mentions(line, &["read-only file system", "erofs"]) {
        read_only(container, path)
    } else if mentions(line, &["permission denied", "eacces"]) {
        not_executable(container, path).or_else(|| other_owner(container, path))
    } else if mentions(line, &["no such file", "enoent", "not found", "does not exist", "filenotfound"]) {
        match Mounted::at(container, path) {
            None if path.contains(ACCOUNT_FILES) => without_token(view, container.pod),
            Some(mounted) => absent_key(view, container, mounted, path),
            None => mounted_elsewhere(view, container, path),
        }
    } else {
        None
    }
}

fn absent_key(view: &View<'_>, container: Observed<'_>, mounted: Mounted<'_>, path: &str) -> Option<Explanation> {
    let wanted = path.strip_prefix(mounted.path())?.strip_prefix('/')?;
    let files = files_of(view, container, mounted.volume)?;
    if files.is_empty() || files.contains(&wanted) {
        return None;
    }
    let remedy = match near::name(wanted, files.iter().copied()) {
        Some(similar) => format!("Did you mean {similar}? Correct the key, or the path."),
        None => "Add the key. If the volume hides a file in the image, mount its keys by subPath.".to_owned(),
    };
    let why = format!("the volume {} at {} has only {}", mounted.volume.name, mounted.path(), files.join(", "));
    Some(Explanation { why, remedy })
}

fn mounted_elsewhere(view: &View<'_>, container: Observed<'_>, path: &str) -> Option<Explanation> {
    let (directory, file) = path.rsplit_once('/')?;
    for mounted in Mounted::all(container) {
        let has_file = files_of(view, container, mounted.volume).is_some_and(|files| files.contains(&file));
        let meant = if near::is_typo(path, mounted.path()) || (has_file && mounted.mount.sub_path == file) {
            path
        } else if has_file || near::is_typo(directory, mounted.path()) {
            directory
        } else {
            continue;
        };
        return Some(Explanation {
            why: format!("the volume {} is mounted at {}", mounted.volume.name, mounted.path()),
            remedy: format!("Correct the path that the program reads, or set the mountPath to {meant}."),
        });
    }
    None
}

/// Returns the names of the files in the volume of a ConfigMap or a Secret.
fn files_of<'v>(view: &'v View<'_>, container: Observed<'_>, volume: &'v Volume) -> Option<Vec<&'v str>> {
    let namespace = &container.pod.metadata.namespace;
    let keys: Vec<&str>;
    let items;
    if let Some(source) = &volume.config_map {
        let map = view.get::<ConfigMap>(namespace, &source.name)?;
        keys = map.data.keys().chain(map.binary_data.keys()).map(|key| key.as_str()).collect();
        items = &source.items;
    } else {
        let source = volume.secret.as_ref()?;
        keys = view.get::<Secret>(namespace, &source.secret_name)?.data.keys().map(|key| key.as_str()).collect();
        items = &source.items;
    }
    if items.is_empty() { Some(keys) } else { Some(items.iter().map(|item| item.path.as_str()).collect()) }
}
