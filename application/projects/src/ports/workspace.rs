//! The port for the machine on which the project's files live.

use super::ImageBuilder;
use crate::errors::Result;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use steersman_compose::Files;
use steersman_domain::ImageReference;
use steersman_domain::ports::RegistryCredential;

/// What a path refers to, after following links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    File,
    Directory,
    /// A pipe, a socket or a device.
    Special,
}

/// The files, environment and tools around a project. Paths can be relative to the current directory, even in
/// [`Files::read`], and file operations fail like their counterparts in [`std::fs`].
///
/// Only file access is required. The defaults describe a machine with no variables, git, credentials, builder or node.
#[async_trait::async_trait]
pub trait Workspace: Files + Send + Sync {
    /// Returns the absolute working directory.
    fn current_dir(&self) -> io::Result<PathBuf>;

    /// Returns the absolute path of an existing file, with links and `..` resolved.
    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf>;

    /// Returns what a path refers to.
    fn file_kind(&self, path: &Path) -> io::Result<FileKind>;

    /// Returns a directory's entries in any order, each joined to `path`.
    fn read_dir(&self, path: &Path) -> io::Result<Vec<PathBuf>>;

    /// Returns whether the path itself is a symbolic link.
    fn is_symlink(&self, _path: &Path) -> io::Result<bool> {
        Ok(false)
    }

    /// Reads the source that is given as `-`.
    fn read_stdin(&self) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Returns a value that changes whenever a file under these paths does, or `None` if that cannot be determined.
    fn fingerprint(&self, _paths: &[&Path]) -> Option<String> {
        None
    }

    /// Returns the environment variables that Compose files can use.
    fn variables(&self) -> Vec<(OsString, OsString)> {
        Vec::new()
    }

    /// Returns text that nobody can guess, to salt the checksums of a project's secret values. The default is no salt.
    fn random_text(&self) -> io::Result<String> {
        Ok(String::new())
    }

    /// Returns a folder's git commit, such as `1f0c2a3` or `1f0c2a3-dirty`.
    async fn commit(&self, _folder: &Path) -> Option<String> {
        None
    }

    /// Returns whether a folder's checked-out commit is `commit` or descends from it. Returns `None` if that is unknown,
    /// as in a shallow clone.
    async fn contains_commit(&self, _folder: &Path, _commit: &str) -> Option<bool> {
        None
    }

    /// Returns the stored registry credentials for each image that has any.
    fn registry_credentials(
        &self,
        _images: &BTreeSet<ImageReference>,
    ) -> Result<BTreeMap<ImageReference, RegistryCredential>> {
        Ok(BTreeMap::new())
    }

    /// Returns the image builder, if one is installed.
    fn builder(&self) -> Result<Option<Box<dyn ImageBuilder>>> {
        Ok(None)
    }

    /// Returns whether the user is root.
    fn is_root(&self) -> bool {
        false
    }

    /// Returns the kernel's boot ID, which identifies the nodes that run on this machine.
    fn boot_id(&self) -> Option<String> {
        None
    }

    /// Returns the addresses in a hostname's A and AAAA records.
    async fn resolve(&self, _hostname: &str) -> io::Result<Vec<IpAddr>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Returns whether an IP address belongs to this machine.
    fn has_address(&self, _address: IpAddr) -> bool {
        false
    }
}
