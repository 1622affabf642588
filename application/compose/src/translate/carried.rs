//! The files of a bind mount as a Secret, for a pod whose node does not have them.
//!
//! It is a Secret since nothing tells which of the files are keys. Its name has a checksum of the files, so a change
//! replaces the pods, and the pods of an earlier revision keep their own files.

use super::object::named;
use super::shared::MAX_FILE_BYTES;
use super::{Object, names};
use crate::model::{Place, Project, VariableFiles};
use crate::{EntryKind, Files};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::io;
use std::path::{Path, PathBuf};
use steersman_domain::compose::SOURCE_CODE_KEYS;
use steersman_domain::{KeyToPath, Map, Secret, SecretVolumeSource, Str, Volume};

/// On a Secret that holds a bind mount's files: their path within the Compose project directory.
pub const CARRIED_FROM: &str = steersman_domain::compose::CARRIED_FROM;

/// The path of the file or folder within the volume. A mount of the whole volume would show the links by which a node
/// swaps its files, and a program that walks the folder would find each file twice.
pub(super) const CONTENT: &str = "content";
/// The file that stands for an empty folder, which a Secret cannot express.
const PLACEHOLDER: &str = ".keep";
/// The files and folders of one mount. Each is a line of the pod template, and the limit also ends a circle of links.
const MAX_ENTRIES: usize = 500;

/// The extensions of the files that stack traces quote. Any other file may be a key or a list of passwords.
const SOURCE_CODE_EXTENSIONS: [&str; 14] =
    ["cjs", "ex", "exs", "go", "js", "jsx", "lua", "mjs", "php", "pl", "py", "rb", "ts", "tsx"];
/// A source file with one of these words in its name tends to hold credentials, like `settings.py` or `wp-config.php`.
const SETTINGS_WORDS: [&str; 6] = ["conf", "cred", "env", "key", "secret", "setting"];

/// The reason why a bind mount cannot be carried. The text completes a sentence that begins with its path.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("is writable")]
    Writable,
    #[error("is written to by a service")]
    Written,
    #[error("uses mount propagation")]
    Propagated,
    #[error("is outside the project directory")]
    Outside,
    #[error("was mounted from the node by an earlier apply")]
    Earlier,
    #[error("has more than 1 MiB or {MAX_ENTRIES} files")]
    TooLarge,
    #[error("points outside the project directory through the symlink {}", .0.display())]
    LinkOutside(PathBuf),
    #[error("contains {}, which is not a regular file with a UTF-8 name", .0.display())]
    Special(PathBuf),
    #[error("cannot be read at {}: {error}", path.display())]
    Unreadable { path: PathBuf, error: io::Error },
}

impl Obstacle {
    pub(super) fn remedy(&self) -> &'static str {
        match self {
            Obstacle::Writable => {
                "add `:ro` if the service only reads it, or use a named volume, or COPY it into the image"
            }
            Obstacle::Written | Obstacle::Propagated => "use a named volume",
            Obstacle::Outside => {
                "move it into the project directory and add `:ro`, or use a named volume, or COPY it into the image"
            }
            Obstacle::Earlier => "use `steer deploy` to send the files from this machine instead",
            Obstacle::TooLarge => "COPY it into the image, or use a named volume",
            Obstacle::LinkOutside(_) | Obstacle::Special(_) => "remove that, or COPY the files into the image",
            Obstacle::Unreadable { .. } => "use files that you have permission to read, or use a named volume",
        }
    }

    /// Returns whether the Compose file itself asks for the path of a host, whatever files are there.
    pub(super) fn is_intended(&self) -> bool {
        matches!(self, Obstacle::Writable | Obstacle::Written | Obstacle::Propagated | Obstacle::Outside)
    }
}

/// The files of one bind mount.
#[derive(Default)]
pub(super) struct Carried {
    items: Vec<KeyToPath>,
    data: Map<Str>,
    source_code_keys: Vec<Str>,
    bytes: usize,
    entries: usize,
    /// The variables files of other environments, which are left out.
    pub(super) withheld: Vec<PathBuf>,
}

impl Carried {
    /// Reads the file or the folder at `source`. No link may lead out of `project`, since a Compose file from a stranger
    /// could otherwise send any file of this machine.
    pub(super) fn read(source: &Path, project: &Project, files: &dyn Files) -> Result<Self, Obstacle> {
        let directory = files.entry(&project.directory).map_err(unreadable(&project.directory))?.real_path;
        let mut carried = Carried::default();
        carried.add(source, CONTENT, &directory, &project.variable_files, files)?;
        if carried.items.is_empty() {
            carried.add_file(&format!("{CONTENT}/{PLACEHOLDER}"), 0o644, &[])?;
        }
        Ok(carried)
    }

    fn add(
        &mut self,
        source: &Path,
        target: &str,
        project: &Path,
        variable_files: &VariableFiles,
        files: &dyn Files,
    ) -> Result<(), Obstacle> {
        self.entries += 1;
        if self.entries > MAX_ENTRIES {
            return Err(Obstacle::TooLarge);
        }
        let entry = files.entry(source).map_err(unreadable(source))?;
        if !entry.real_path.starts_with(project) {
            return Err(Obstacle::LinkOutside(source.to_owned()));
        }
        match entry.kind {
            EntryKind::Special => Err(Obstacle::Special(source.to_owned())),
            // A mount of such a file itself is refused when the project loads.
            EntryKind::File { .. } if target != CONTENT && variable_files.is_foreign(source) => {
                self.withheld.push(source.to_owned());
                Ok(())
            }
            EntryKind::File { bytes, .. } if bytes > MAX_FILE_BYTES as u64 => Err(Obstacle::TooLarge),
            EntryKind::File { mode, .. } => {
                self.add_file(target, mode, &files.read(&entry.real_path).map_err(unreadable(source))?)?;
                if is_source_code(source) {
                    self.source_code_keys.extend(self.items.last().map(|item| item.key.clone()));
                }
                Ok(())
            }
            EntryKind::Directory(names) if names.is_empty() => {
                self.add_file(&format!("{target}/{PLACEHOLDER}"), 0o644, &[])
            }
            EntryKind::Directory(names) => names.iter().try_for_each(|name| {
                let inner = source.join(name);
                let name = name.to_str().ok_or_else(|| Obstacle::Special(inner.clone()))?;
                self.add(&inner, &format!("{target}/{name}"), project, variable_files, files)
            }),
        }
    }

    fn add_file(&mut self, path: &str, mode: u32, content: &[u8]) -> Result<(), Obstacle> {
        self.bytes += content.len();
        if self.bytes > MAX_FILE_BYTES {
            return Err(Obstacle::TooLarge);
        }
        // The keys of a Secret allow only a few characters.
        let key = Str::from(format!("file-{}", self.items.len()));
        self.data.insert(key.clone(), STANDARD.encode(content).into());
        let mode = i32::try_from(mode & 0o777).ok();
        self.items.push(KeyToPath { key, path: path.into(), mode, ..KeyToPath::default() });
        Ok(())
    }

    /// Returns whether a file is closed to users other than its owner and its group, which are root in the container.
    pub(super) fn has_private_file(&self) -> bool {
        self.items.iter().any(|item| item.mode.is_some_and(|mode| mode & 0o004 == 0))
    }

    /// Returns the Secret, whose name begins like `hint`, and the source of its volume. `origin` is the relative path.
    pub(super) fn into_secret(self, place: &Place, hint: &str, origin: &str, salt: &str) -> (Object, Volume) {
        let text = serde_json::to_string(&(origin, &self.items, &self.data)).expect("these have only texts as keys");
        let name = format!("{}-{}", names::dns_label(hint), names::checksum(&format!("{salt}{text}")));
        let mut secret = Object::new(place, &Secret { metadata: named(&name), data: self.data, ..Secret::default() });
        secret.annotate(CARRIED_FROM, origin);
        if !self.source_code_keys.is_empty() {
            secret.annotate(SOURCE_CODE_KEYS, &self.source_code_keys.join(","));
        }
        secret.record_salt(salt);
        let source = SecretVolumeSource { secret_name: name.into(), items: self.items, ..Default::default() };
        (secret, Volume { secret: Some(source), ..Volume::default() })
    }
}

fn is_source_code(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let has_extension = name.rsplit_once('.').is_some_and(|(_, extension)| SOURCE_CODE_EXTENSIONS.contains(&extension));
    has_extension && !SETTINGS_WORDS.iter().any(|word| name.contains(word))
}

fn unreadable(path: &Path) -> impl FnOnce(io::Error) -> Obstacle {
    move |error| Obstacle::Unreadable { path: path.to_owned(), error }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_that_may_hold_credentials_are_not_source_code() {
        for name in ["app.py", "src/Index.TSX", "config/routes.rb"] {
            assert!(is_source_code(Path::new(name)), "{name}");
        }
        for name in ["settings.py", "wp-config.php", "secrets.js", "tls.key", "users.txt", ".pgpass", "py"] {
            assert!(!is_source_code(Path::new(name)), "{name}");
        }
    }
}
