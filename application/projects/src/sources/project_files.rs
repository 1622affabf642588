//! Finds and reads the files of a Compose project.

use crate::files;
use crate::host::Host;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use steersman_compose::{Entry, Files};

/// The workspace's files, overlaid with contents that exist only in memory.
#[derive(Debug)]
pub struct ProjectFiles {
    pub(super) host: Host,
    /// The sources that were read to find their format. A pipe cannot be read again.
    read_before: BTreeMap<PathBuf, Vec<u8>>,
}

impl ProjectFiles {
    /// Creates a view of a host's workspace with an empty overlay.
    pub fn new(host: &Host) -> Self {
        ProjectFiles { host: host.clone(), read_before: BTreeMap::new() }
    }

    /// Sets the content of a file that cannot be read from its path.
    pub fn provide(&mut self, path: &Path, content: Vec<u8>) {
        self.read_before.insert(path.to_owned(), content);
    }
}

impl Files for ProjectFiles {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        match self.read_before.get(path) {
            Some(content) => Ok(content.clone()),
            None => self.host.workspace.read(path),
        }
    }

    fn entry(&self, path: &Path) -> io::Result<Entry> {
        self.host.workspace.entry(path)
    }
}

/// Returns the Compose file of a directory and its override file, or nothing.
pub fn compose_files(host: &Host, directory: &Path) -> Vec<PathBuf> {
    // The last part of the path is the name of the project, so it must not be `..`.
    let Ok(directory) = host.workspace.canonicalize(directory) else { return Vec::new() };
    let disk = ProjectFiles::new(host);
    let found = steersman_compose::default_files(&directory, &disk);
    // Manifests may have such a name too.
    let is_manifest =
        found.first().and_then(|file| disk.read(file).ok()).is_some_and(|content| files::is_manifest(&content));
    if is_manifest { Vec::new() } else { found }
}

/// Returns whether a source is a Compose file, or a directory with one.
pub fn is_project(host: &Host, source: &Path) -> bool {
    let is_file = host.is_file(source)
        && ProjectFiles::new(host).read(source).is_ok_and(|text| steersman_compose::is_compose(&text));
    is_file || !compose_files(host, source).is_empty()
}

/// Returns whether a file is the Compose file of its directory, whatever mistakes it has.
pub(super) fn is_default_file(host: &Host, path: &Path) -> bool {
    compose_files(host, &path.with_file_name(".")).first().is_some_and(|file| file.file_name() == path.file_name())
}
