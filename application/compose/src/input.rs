//! The context of a project: the options of the command, its variables, and the files.

use crate::text::decode_text;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

/// The options and variables of a command that reads Compose files.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Input {
    /// The absolute working directory. Relative paths of this struct begin there, and so do those in messages.
    pub directory: PathBuf,
    /// The Compose files, of which later ones override earlier ones. The directory of the first is that of the project.
    /// If empty: those of `COMPOSE_FILE`, or else the [`default_files`](crate::default_files) of `directory`.
    pub files: Vec<PathBuf>,
    /// The directory of the project, in place of that of the first file.
    pub project_directory: Option<PathBuf>,
    /// The services that the command names. Their profiles are active too.
    pub services: Vec<String>,
    /// The active profiles, or `*` for all. If empty: those of `COMPOSE_PROFILES`.
    pub profiles: Vec<String>,
    /// The files with variables for interpolation. If empty: `.env`, if it exists.
    pub env_files: Vec<PathBuf>,
    /// The variables of the process, which precede those of `env_files`. `HOME` replaces `~` in paths.
    pub environment: BTreeMap<String, String>,
    /// Selects the files for one deployment target. For example, with `production` the loader reads `.env.production`
    /// and `compose.production.yaml` instead of `.env` and `compose.override.yaml`. Both are optional.
    pub variant: Option<String>,
    /// The variables that the definition of the `variant` sets. They take precedence over `environment`.
    pub variant_variables: BTreeMap<String, String>,
    /// The names of all of the project's deployment targets, whose variables files must stay apart.
    pub known_variants: BTreeSet<String>,
    pub purpose: Purpose,
    /// The name of the preview, if that is the purpose.
    pub preview: Option<String>,
}

/// The variable that holds a preview's name. It is unset outside previews.
pub const PREVIEW_VARIABLE: &str = "STEERSMAN_PREVIEW";
/// The variable that holds what a preview puts in front of each hostname, such as `pr7.`. It is unset outside previews.
pub const PREVIEW_PREFIX_VARIABLE: &str = "STEERSMAN_PREVIEW_PREFIX";

/// What a project is loaded for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// Everything is as in Docker.
    #[default]
    Development,
    /// An unset variable is an error, and an override file is read only if it is named.
    Release,
    /// A release that reads `.env.preview` instead of the variables of the project that it previews.
    Preview,
}

impl Input {
    /// Returns the input of a command without options and variables, in an absolute working directory.
    #[must_use]
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        Self { directory: directory.into(), ..Self::default() }
    }
}

/// Read access to the files of a project.
pub trait Files {
    /// Returns the content of the file at an absolute path.
    ///
    /// # Errors
    /// Those of [`std::fs::read`]. An optional file is skipped after `NotFound` or `IsADirectory`.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Returns the content of a text file, decoded by [`decode_text`].
    ///
    /// # Errors
    /// Those of [`read`](Self::read), and `InvalidData` for an unknown encoding.
    fn read_text(&self, path: &Path) -> io::Result<String> {
        decode_text(&self.read(path)?).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// Describes what is at an absolute path, or at the end of its links. The default knows no directories.
    ///
    /// # Errors
    /// Those of [`std::fs::metadata`] and [`std::fs::read_dir`].
    fn entry(&self, _path: &Path) -> io::Result<Entry> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Returns the advice to append to a read error. It is empty for other errors, such as a wrong encoding, which include
/// their own.
pub(crate) fn read_remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::NotFound => ": create the file, or correct the path",
        io::ErrorKind::IsADirectory | io::ErrorKind::NotADirectory => ": correct the path",
        io::ErrorKind::PermissionDenied => ": use a file that you have permission to read",
        _ => "",
    }
}

/// A file or a directory.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Entry {
    /// Its path without any links.
    pub real_path: PathBuf,
    pub kind: EntryKind,
}

#[doc(hidden)]
#[derive(Clone, Debug)]
pub enum EntryKind {
    File {
        bytes: u64,
        mode: u32,
    },
    /// A directory, with the names in it.
    Directory(BTreeSet<OsString>),
    /// A socket, a pipe or a device.
    Special,
}

/// Files in memory, by their absolute paths.
impl Files for BTreeMap<PathBuf, Vec<u8>> {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.get(path).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn entry(&self, path: &Path) -> io::Result<Entry> {
        let inner = self.keys().filter_map(|file| file.strip_prefix(path).ok()?.iter().next());
        let names: BTreeSet<OsString> = inner.map(OsString::from).collect();
        let kind = if names.is_empty() {
            EntryKind::File { bytes: self.read(path)?.len() as u64, mode: 0o644 }
        } else {
            EntryKind::Directory(names)
        };
        Ok(Entry { real_path: path.to_owned(), kind })
    }
}
