//! Explains a file error by inspecting the container's files on its node.

use super::files::{ABSENT, DENIED, FULL, MAX_PATHS_OF_LINE, paths_in, remedy_for_access};
use super::origins::LOCAL_SOCKET;
use crate::cost::COMPARISON;
use crate::facts::configured::volume_of;
use crate::facts::observed::{Explanation, Observed};
use crate::finding::named;
use crate::messages::mentions;
use crate::near;
use crate::view::View;
use steersman_domain::Volume;
use steersman_domain::inspection::{Account, FileFacts, FileType, Inspection, MAX_PATH_BYTES, MAX_PATHS, Query};

/// The phrases in [`ABSENT`] that can only refer to a file.
const NO_FILE: &[&str] = &["no such file", "enoent", "filenotfound", "can't open", "cannot find module", "nonexistent"];
const WRONG_TYPE: &[&str] = &["is a directory", "eisdir", "not a directory", "enotdir", "not a file", "not a regular"];
/// What web servers log for a directory without an index page.
const NO_INDEX: &[&str] = &["directory index of", "no matching directoryindex"];
/// What shells print for a line that ends with a carriage return, in addition to the phrases for a missing file.
const BAD_SCRIPT: &[&str] = &["bad interpreter", "illegal option", "invalid option", "syntax error", "\\r", "^m"];
/// The directories that package managers create next to a project's code.
const PACKAGE_DIRECTORIES: &[&str] = &["node_modules", "vendor", ".venv", "venv", "site-packages", "deps"];
/// Phrases that indicate a failure to load a package or to start one of its programs.
const NO_PACKAGE: &[&str] = &["module", "package", "autoload", "gem", ": not found", "executable file not found"];

/// Maximum number of entries listed for a directory.
const MAX_NAMES: usize = 5;
/// The free space below which a file system counts as full.
const NEARLY_FULL: u64 = 1 << 20;

/// An error message about a file, with the container inspection that may explain it.
struct FileError<'a> {
    container: Observed<'a>,
    line: &'a str,
    inspection: &'a Inspection,
    /// The paths in the message, last one first. An earlier path is usually the program that reports the error.
    paths: Vec<&'a str>,
}

/// Returns an explanation that is more precise than any based on the pod spec alone.
pub(crate) fn explain(view: &View<'_>, container: Observed<'_>, line: &str) -> Option<Explanation> {
    let error = FileError::inspect(view, container, line)?;
    error
        .directory_for_file()
        .or_else(|| error.broken_script())
        .or_else(|| error.hidden_file())
        .or_else(|| error.hidden_packages())
        .or_else(|| error.denied())
}

/// Returns an explanation for a message that the pod spec does not explain.
pub(crate) fn explain_further(view: &View<'_>, container: Observed<'_>, line: &str) -> Option<Explanation> {
    let error = FileError::inspect(view, container, line)?;
    if mentions(line, NO_INDEX) {
        return error.without_index();
    }
    let facts = error.of_line().next()?;
    view.spend(&container.pod.metadata.namespace, facts.names.len() * COMPARISON);
    if mentions(line, FULL) {
        let free = facts.free_bytes.filter(|free| *free < NEARLY_FULL)?;
        let why = format!("the file system of {} has {free} bytes left", facts.found);
        return Some(Explanation { why, remedy: "Remove data there, or give it a larger volume.".to_owned() });
    }
    if mentions(line, ABSENT) { error.absent(facts) } else { None }
}

/// Completes the sentence "the directory …" if the directory contains only a few files.
fn content(directory: &FileFacts) -> Option<String> {
    // The node stores ConfigMap and Secret versions under names that start with `..`.
    let names = Vec::from_iter(directory.names.iter().map(String::as_str).filter(|name| !name.starts_with("..")));
    match names.len() {
        0 => Some("is empty".to_owned()),
        1..=MAX_NAMES => Some(format!("has only {}", names.join(", "))),
        _ => None,
    }
}

impl<'a> FileError<'a> {
    fn inspect<'v: 'a>(view: &View<'v>, container: Observed<'a>, line: &'a str) -> Option<Self> {
        if ![ABSENT, WRONG_TYPE, DENIED, FULL, BAD_SCRIPT, NO_INDEX].iter().any(|words| mentions(line, words)) {
            return None;
        }
        let paths = paths_in(line);
        let spec = container.spec;
        let words = spec.command.iter().chain(&spec.args).map(|word| word.as_str());
        let scripts = words.flat_map(paths_in).filter(|path| path.ends_with(".sh")).take(MAX_PATHS_OF_LINE);
        let mounts = spec.volume_mounts.iter().map(|mount| mount.mount_path.as_str());
        let mounts = mounts.filter(|path| path.len() <= MAX_PATH_BYTES && !path.starts_with("/var/run/secrets/"));
        let all = paths.iter().copied().chain(scripts).chain(mounts).take(MAX_PATHS);
        let query = Query { container: spec.name.clone(), paths: all.map(str::to_owned).collect() };
        let inspection = view.inspect(container.pod, query)?;
        if inspection.are_files_withheld {
            view.skip_detail("files", &named(&view.workload(container.pod)), "you may not create pods/exec");
        }
        Some(FileError { container, line, inspection, paths })
    }

    /// Returns the inspection results for the paths in the message.
    fn of_line(&self) -> impl Iterator<Item = &'a FileFacts> {
        let Inspection { files, program, .. } = self.inspection;
        self.paths.iter().filter_map(move |path| files.iter().chain(program).find(|facts| facts.path == *path))
    }

    /// Returns the inspection result and the volume for each mount point.
    fn mounts(&self) -> impl Iterator<Item = (&'a FileFacts, &'a Volume)> {
        let points = self.inspection.files.iter().filter(|it| it.exists() && is_same_path(&it.path, &it.mount));
        points.filter_map(move |facts| Some((facts, self.volume(facts)?)))
    }

    /// Returns the volume that contains a file.
    fn volume(&self, facts: &FileFacts) -> Option<&'a Volume> {
        let Observed { pod, spec, .. } = self.container;
        let mount = spec.volume_mounts.iter().find(|mount| is_same_path(&mount.mount_path, &facts.mount))?;
        volume_of(pod, mount)
    }

    /// Explains a mount that is an empty directory where a file was expected.
    fn directory_for_file(&self) -> Option<Explanation> {
        let is_about_type = mentions(self.line, WRONG_TYPE);
        let (facts, volume) = self.mounts().find(|(facts, _)| {
            let is_named = self.of_line().any(|named| named.exists() && named.found == facts.found);
            let name = facts.found.rsplit('/').next().unwrap_or_default();
            let looks_like_file = facts.in_image.is_none() && !paths_in(name).is_empty();
            let is_meant = if is_about_type {
                is_named || facts.in_image == Some(FileType::File) || looks_like_file
            } else {
                is_named && looks_like_file
            };
            is_meant && facts.file_type == FileType::Directory && facts.names.is_empty()
        })?;
        let Some(host) = &volume.host_path else {
            return Some(Explanation {
                why: format!("the volume {} puts an empty directory at {}", volume.name, facts.mount),
                remedy: "To mount one file, set subPath to the name of a file that the volume has.".to_owned(),
            });
        };
        Some(Explanation {
            why: format!(
                "the host path {} is an empty directory, not a file (a missing host path is created as a directory)",
                host.path
            ),
            remedy: format!("Remove the empty directory {} and create the file, or correct the path.", host.path),
        })
    }

    /// Explains a script or program that exists but that the kernel or shell cannot run.
    fn broken_script(&self) -> Option<Explanation> {
        if !mentions(self.line, ABSENT) && !mentions(self.line, BAD_SCRIPT) {
            return None;
        }
        // A ready container has already run its startup scripts successfully.
        let Inspection { files, program, .. } = self.inspection;
        let starting = if self.container.status.ready.0 { Vec::new() } else { program.iter().chain(files).collect() };
        self.of_line().chain(starting).find_map(|facts| {
            let FileFacts { path, missing_interpreter: interpreter, .. } = facts;
            if facts.has_carriage_return {
                Some(Explanation {
                    why: format!("the first line of {path} ends in CR: the file has Windows line endings (CRLF)"),
                    remedy: "Convert it to LF, for example with dos2unix. Add `*.sh text eol=lf` to .gitattributes \
                         to keep it that way."
                        .to_owned(),
                })
            } else if interpreter.starts_with("/lib") {
                Some(Explanation {
                    why: format!("{path} exists, but needs the loader {interpreter}, which is not in the image"),
                    remedy: "Link the program statically, or use an image with the C library that it was built for."
                        .to_owned(),
                })
            } else if interpreter.is_empty() {
                None
            } else {
                Some(Explanation {
                    why: format!(
                        "{path} exists, but its first line refers to {interpreter}, which is not in the image"
                    ),
                    remedy: "Install that interpreter in the image, or use one that the image already has.".to_owned(),
                })
            }
        })
    }

    /// Explains a missing file that exists in the image but is hidden by a mount.
    fn hidden_file(&self) -> Option<Explanation> {
        if !mentions(self.line, ABSENT) {
            return None;
        }
        let facts = self.of_line().find(|facts| !facts.exists() && facts.in_image.is_some())?;
        Some(hidden(facts, self.volume(facts)?, &facts.missing))
    }

    /// Explains a missing package when the message does not include a path.
    fn hidden_packages(&self) -> Option<Explanation> {
        if !mentions(self.line, ABSENT) || !mentions(self.line, NO_PACKAGE) {
            return None;
        }
        self.mounts().find_map(|(facts, volume)| {
            Some(hidden(facts, volume, facts.hidden.iter().find(|name| self.is_package(name))?))
        })
    }

    /// Returns whether a directory entry holds installed packages, or is the module that the message quotes.
    fn is_package(&self, name: &str) -> bool {
        let stem = name.split('.').next().unwrap_or_default();
        PACKAGE_DIRECTORIES.contains(&name) || self.line.contains(&format!("'{stem}'"))
    }

    /// Explains a file or directory whose mode denies access to the container's user.
    fn denied(&self) -> Option<Explanation> {
        if !mentions(self.line, DENIED) {
            return None;
        }
        let facts = self.of_line().next()?;
        let FileFacts { found, mode, .. } = facts;
        let is_program = self.inspection.program.as_ref().is_some_and(|program| program.found == *found);
        let is_run = is_program || found.ends_with(".sh") || mentions(self.line, &["exec"]);
        if facts.file_type == FileType::File && mode & 0o111 == 0 && is_run {
            return Some(Explanation {
                why: format!("{} has the mode {mode:04o}, and is not executable", facts.path),
                remedy: "Make it executable with chmod +x, or with defaultMode for a ConfigMap or a Secret.".to_owned(),
            });
        }
        let user = self.inspection.user.as_ref().filter(|user| user.id != 0)?;
        let (owner, group) = facts.owner.zip(facts.group)?;
        let lacking = match permissions(facts, user) {
            allowed if allowed & 0o4 == 0 => "read",
            allowed if allowed & 0o2 == 0 => "write",
            _ => return None,
        };
        let id = user.id;
        let why = format!(
            "the container runs as user {id}, who is not allowed to {lacking} {found} (owner {owner}:{group}, \
                 mode {mode:04o})"
        );
        Some(Explanation { why, remedy: remedy_for_access(self.volume(facts), id) })
    }

    /// Explains a mounted site without an index page. The message also includes the request path, which is not a file.
    fn without_index(&self) -> Option<Explanation> {
        let (facts, volume) = self.of_line().find_map(|facts| Some((facts, self.volume(facts)?)))?;
        let source = match &volume.host_path {
            Some(host) => format!("the host path {}", host.path),
            None => format!("the volume {}", volume.name),
        };
        Some(Explanation {
            why: format!("{} from {source} {}", facts.found, content(facts)?),
            remedy: "Mount the directory that has the index page.".to_owned(),
        })
    }

    /// Explains a missing file by describing the directory that should contain it.
    fn absent(&self, facts: &FileFacts) -> Option<Explanation> {
        if facts.exists() || facts.file_type != FileType::Directory {
            return None;
        }
        let FileFacts { found, missing, .. } = facts;
        if let Some(similar) = facts.names.iter().find(|name| near::is_typo(missing, name)) {
            return Some(Explanation {
                why: format!("{found} has no {missing}, but it does have {similar}"),
                remedy: format!("Did you mean {similar}? Fix the path or the file name."),
            });
        }
        // Table and key names can look like file names, and a runtime error refers to paths on the host.
        let waiting = self.container.status.state.waiting.as_ref();
        if !mentions(self.line, NO_FILE) || waiting.is_some_and(|waiting| waiting.message == self.line) {
            return None;
        }
        let Some(volume) = self.volume(facts) else {
            // A web server falls back to a file when no rule matches the request, and a client falls back to a local
            // socket when it has no host.
            if self.line.contains("request: ") || mentions(self.line, LOCAL_SOCKET) {
                return None;
            }
            let image = &self.container.spec.image;
            let start = if facts.path.starts_with('/') && !facts.path.starts_with("//") {
                ""
            } else {
                "the working directory "
            };
            return facts.mount.is_empty().then(|| Explanation {
                why: format!("{start}{found} has no {missing} in the image {image}, and no volume is mounted there"),
                remedy: "Correct the path or the working directory, or mount the file there.".to_owned(),
            });
        };
        if let Some(host) = &volume.host_path
            && facts.names.is_empty()
            && is_same_path(found, &facts.mount)
        {
            return Some(Explanation {
                why: format!(
                    "the host path {} at {found} is empty (a missing host path is created as an empty directory)",
                    host.path
                ),
                remedy: "Correct the host path, or put the files there.".to_owned(),
            });
        }
        Some(Explanation {
            why: format!("{found} on the volume {} {}", volume.name, content(facts)?),
            remedy: "Correct the path, or put the file there.".to_owned(),
        })
    }
}

fn is_same_path(one: &str, other: &str) -> bool {
    !other.is_empty() && one.trim_matches('/') == other.trim_matches('/')
}

/// Returns the three bits of a file's mode that apply to a user.
fn permissions(facts: &FileFacts, user: &Account) -> u32 {
    if facts.owner == Some(user.id) {
        facts.mode >> 6 & 0o7
    } else if facts.group.is_some_and(|group| user.groups.contains(&group)) {
        facts.mode >> 3 & 0o7
    } else {
        facts.mode & 0o7
    }
}

/// Explains that a volume hides the image's directory entry `name`.
fn hidden(directory: &FileFacts, volume: &Volume, name: &str) -> Explanation {
    let path = format!("{}/{name}", directory.found.trim_end_matches('/'));
    let (source, remedy) = match &volume.host_path {
        Some(host) if directory.names.is_empty() => (
            format!("the empty host path {}", host.path),
            "Fix the host path. A missing host path is created as an empty directory.".to_owned(),
        ),
        Some(host) => (
            format!("the host path {}", host.path),
            format!("Mount only the parts that you edit, or create {name} in the host path too."),
        ),
        None => (
            format!("the volume {}", volume.name),
            "Mount the volume at another path, or mount its files one by one with subPath.".to_owned(),
        ),
    };
    Explanation {
        why: format!("the image has {path}, but the mount of {source} at {} hides it", directory.mount),
        remedy,
    }
}
