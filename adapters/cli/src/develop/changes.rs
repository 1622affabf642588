//! Changes to the files of a container, as an archive for `tar` or as the layer of an image.

use anyhow::{Context as _, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use tar::{Builder, EntryType, Header};

/// Maximum size of the files of an archive, which is held in memory.
const MAX_MEBIBYTES: u64 = 256;

/// Paths of a container that are removed, and those that are written afterwards. All paths are absolute.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    removed: BTreeSet<PathBuf>,
    /// The file of the host for each path.
    written: BTreeMap<PathBuf, PathBuf>,
}

impl Changes {
    pub(super) fn is_empty(&self) -> bool {
        self.removed.is_empty() && self.written.is_empty()
    }

    pub(super) fn has_files(&self) -> bool {
        !self.written.is_empty()
    }

    pub(super) fn remove(&mut self, target: PathBuf) {
        self.written.retain(|written, _| !written.starts_with(&target));
        self.removed.insert(target);
    }

    pub(super) fn write(&mut self, target: PathBuf, source: PathBuf) {
        self.written.insert(target, source);
    }

    /// Adds later changes.
    pub(super) fn extend(&mut self, later: &Changes) {
        for target in later.removals() {
            self.remove(target.to_owned());
        }
        self.written.extend(later.written.clone());
    }

    /// Returns the removed paths, without those in a removed directory.
    pub(super) fn removals(&self) -> Vec<&Path> {
        let all = self.removed.iter().map(PathBuf::as_path);
        all.filter(|path| !path.ancestors().skip(1).any(|parent| self.removed.contains(parent))).collect()
    }

    /// Returns the written files as a tar archive. It has no directories, so that existing ones keep their owners.
    pub(super) fn archive(&self) -> anyhow::Result<Vec<u8>> {
        Ok(self.files()?.into_inner()?)
    }

    /// Returns all changes as a layer.
    pub(super) fn layer(&self) -> anyhow::Result<Vec<u8>> {
        let mut archive = self.files()?;
        // A whiteout that follows the files hides only what the lower layers have.
        for path in self.removals() {
            let mut name = OsString::from(".wh.");
            name.push(path.file_name().unwrap_or_default());
            let whiteout = path.with_file_name(name);
            archive.append_data(&mut header(EntryType::Regular, 0), whiteout.strip_prefix("/")?, io::empty())?;
        }
        Ok(archive.into_inner()?)
    }

    fn files(&self) -> anyhow::Result<Builder<Vec<u8>>> {
        let sizes = self.written.values().filter_map(|source| fs::symlink_metadata(source).ok());
        let mebibytes = sizes.map(|meta| meta.len()).sum::<u64>() >> 20;
        ensure!(
            mebibytes <= MAX_MEBIBYTES,
            "the changed files total {mebibytes} MiB, but the sync limit is {MAX_MEBIBYTES}: list the large ones in \
             `ignore`"
        );
        let mut archive = Builder::new(Vec::new());
        for (target, source) in &self.written {
            match append(&mut archive, target.strip_prefix("/")?, source) {
                // The next look at the files finds the removal.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                result => result.with_context(|| format!("cannot copy {}", source.display()))?,
            }
        }
        Ok(archive)
    }
}

/// Returns the header of an entry that belongs to root, like a file that `COPY` has added.
fn header(kind: EntryType, size: usize) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(size as u64);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header
}

fn append(archive: &mut Builder<Vec<u8>>, name: &Path, source: &Path) -> io::Result<()> {
    let meta = fs::symlink_metadata(source)?;
    if meta.is_symlink() {
        return archive.append_link(&mut header(EntryType::Symlink, 0), name, fs::read_link(source)?);
    }
    // The file may grow while it is read, so the header gets the length of what was read.
    let content = fs::read(source)?;
    let mut header = header(EntryType::Regular, content.len());
    header.set_mode(meta.mode() & 0o777);
    header.set_mtime(meta.mtime().try_into().unwrap_or_default());
    archive.append_data(&mut header, name, content.as_slice())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(archive: &[u8]) -> Vec<String> {
        let mut archive = tar::Archive::new(archive);
        archive.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().display().to_string()).collect()
    }

    #[test]
    fn a_layer_has_the_sum_of_all_changes() {
        let source = tempfile::NamedTempFile::new().unwrap();
        let mut all = Changes::default();
        all.write("/app/kept".into(), source.path().into());
        all.write("/app/lib/a".into(), source.path().into());
        all.write("/app/vanished".into(), source.path().with_extension("missing"));
        let mut later = Changes::default();
        later.remove("/app/lib".into());
        later.remove("/app/lib/a".into());
        later.write("/app/lib/b".into(), source.path().into());
        all.extend(&later);

        assert_eq!(later.removals(), [Path::new("/app/lib")]);
        assert_eq!(names(&later.archive().unwrap()), ["app/lib/b"]);
        assert_eq!(names(&all.layer().unwrap()), ["app/kept", "app/lib/b", "app/.wh.lib"]);
    }

    #[test]
    fn too_large_files_are_refused_with_the_remedy() {
        let source = tempfile::NamedTempFile::new().unwrap();
        source.as_file().set_len((MAX_MEBIBYTES + 1) << 20).unwrap();
        let mut changes = Changes::default();
        changes.write("/app/large".into(), source.path().into());
        assert!(changes.archive().unwrap_err().to_string().contains("`ignore`"));
    }
}
