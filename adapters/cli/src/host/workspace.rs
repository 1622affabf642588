//! The files, environment and tools of this machine.

use super::builder::Builder;
use super::{commit, credentials, fingerprint};
use crate::errors::tool_error;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{self, Read as _};
use std::net::{IpAddr, UdpSocket};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use steersman_compose::{Entry, EntryKind, Files};
use steersman_domain::ImageReference;
use steersman_domain::ports::RegistryCredential;
use steersman_projects::Result;
use steersman_projects::ports::{FileKind, ImageBuilder, Workspace};

/// The kernel's ID of this boot, which nodes report. Unlike the machine ID, it differs between clones of one disk.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// Maximum file size in bytes, many times the limit of a server for one object.
const MAX_FILE_BYTES: u64 = 64 * 1024 * 1024;

fn read_limited(reader: impl io::Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(io::Error::other(format!("larger than {MAX_FILE_BYTES} bytes")));
    }
    Ok(bytes)
}

pub(super) struct LocalWorkspace;

impl Files for LocalWorkspace {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        read_limited(std::fs::File::open(path)?)
    }

    fn entry(&self, path: &Path) -> io::Result<Entry> {
        let real_path = path.canonicalize()?;
        let metadata = real_path.metadata()?;
        let kind = if metadata.is_file() {
            EntryKind::File { bytes: metadata.len(), mode: metadata.mode() }
        } else if metadata.is_dir() {
            let names = real_path.read_dir()?.map(|entry| entry.map(|entry| entry.file_name()));
            EntryKind::Directory(names.collect::<io::Result<_>>()?)
        } else {
            EntryKind::Special
        };
        Ok(Entry { real_path, kind })
    }
}

#[async_trait::async_trait]
impl Workspace for LocalWorkspace {
    fn current_dir(&self) -> io::Result<PathBuf> {
        std::env::current_dir()
    }

    fn random_text(&self) -> io::Result<String> {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes).map_err(|error| io::Error::other(format!("cannot get random bytes: {error}")))?;
        Ok(format!("{:032x}", u128::from_le_bytes(bytes)))
    }

    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        path.canonicalize()
    }

    fn file_kind(&self, path: &Path) -> io::Result<FileKind> {
        let metadata = path.metadata()?;
        Ok(if metadata.is_dir() {
            FileKind::Directory
        } else if metadata.is_file() {
            FileKind::File
        } else {
            FileKind::Special
        })
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        path.read_dir()?.map(|entry| Ok(entry?.path())).collect()
    }

    fn is_symlink(&self, path: &Path) -> io::Result<bool> {
        Ok(path.symlink_metadata()?.is_symlink())
    }

    fn read_stdin(&self) -> io::Result<Vec<u8>> {
        read_limited(io::stdin().lock())
    }

    fn fingerprint(&self, paths: &[&Path]) -> Option<String> {
        fingerprint::of_files(paths)
    }

    fn variables(&self) -> Vec<(OsString, OsString)> {
        std::env::vars_os().collect()
    }

    async fn commit(&self, folder: &Path) -> Option<String> {
        commit::of_folder(folder).await
    }

    async fn contains_commit(&self, folder: &Path, commit: &str) -> Option<bool> {
        commit::contains(folder, commit).await
    }

    fn registry_credentials(
        &self,
        images: &BTreeSet<ImageReference>,
    ) -> Result<BTreeMap<ImageReference, RegistryCredential>> {
        credentials::for_images(images).map_err(tool_error)
    }

    fn builder(&self) -> Result<Option<Box<dyn ImageBuilder>>> {
        let Some(builder) = Builder::find().map_err(tool_error)? else { return Ok(None) };
        Ok(Some(Box::new(builder)))
    }

    fn is_root(&self) -> bool {
        rustix::process::geteuid().is_root()
    }

    fn boot_id(&self) -> Option<String> {
        // Only Linux has this file, and only Linux runs nodes.
        std::fs::read_to_string(BOOT_ID).ok().map(|id| id.trim().to_owned())
    }

    async fn resolve(&self, hostname: &str) -> io::Result<Vec<IpAddr>> {
        let addresses = tokio::net::lookup_host((hostname, 0)).await?.map(|address| address.ip());
        Ok(BTreeSet::from_iter(addresses).into_iter().collect())
    }

    fn has_address(&self, address: IpAddr) -> bool {
        UdpSocket::bind((address, 0)).is_ok()
    }
}
