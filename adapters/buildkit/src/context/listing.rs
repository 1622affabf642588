//! Lists the part of a context that BuildKit has asked for.

use crate::error::BuildError;
use crate::patterns::Patterns;
use crate::wire::Stat;
use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Component, Path, PathBuf};

// The bits of Go's `FileMode`.
const DIRECTORY: u32 = 1 << 31;
const SYMLINK: u32 = 1 << 27;
const PIPE: u32 = 1 << 25;
/// Setuid, setgid and sticky, each as a Unix bit and as Go's.
const SPECIAL_BITS: [(u32, u32); 3] = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];

/// The most links in one path, as in Linux. It also ends a loop.
const MAX_LINKS: usize = 40;

/// BuildKit's selection.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    pub(crate) includes: Vec<String>,
    /// The lines of `.dockerignore`.
    pub(crate) excludes: Vec<String>,
    /// The sources of the `COPY` instructions. They are included, and so is everything that their links lead to.
    pub(crate) followed: Vec<String>,
}

pub(super) struct Entry {
    pub(super) stat: Stat,
    pub(super) is_file: bool,
}

impl Entry {
    pub(super) fn path(&self) -> &Path {
        Path::new(OsStr::from_bytes(&self.stat.path))
    }

    /// Returns `None` for a socket or a device.
    fn new(root: &Path, path: &Path, metadata: &Metadata) -> io::Result<Option<Self>> {
        let kind = metadata.file_type();
        let mut stat = Stat {
            path: path.as_os_str().as_bytes().to_vec().into(),
            mode: metadata.mode() & 0o777,
            size: if kind.is_dir() { 0 } else { metadata.len().cast_signed() },
            modified_nanos: metadata.mtime().saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec()),
            ..Stat::default()
        };
        stat.mode |= SPECIAL_BITS.iter().filter(|(unix, _)| metadata.mode() & unix != 0).map(|(_, go)| go).sum::<u32>();
        if kind.is_dir() {
            stat.mode |= DIRECTORY;
        } else if kind.is_symlink() {
            stat.mode |= SYMLINK;
            stat.link_target = fs::read_link(root.join(path))?.into_os_string().into_vec().into();
        } else if kind.is_fifo() {
            stat.mode |= PIPE;
        } else if !kind.is_file() {
            return Ok(None);
        }
        Ok(Some(Entry { stat, is_file: kind.is_file() }))
    }
}

impl Filter {
    /// Returns the entries depth first, with each directory's names in byte order. Blocks.
    pub(super) fn list(self, root: &Path) -> Result<Vec<Entry>, BuildError> {
        let mut included = BTreeSet::new();
        for path in &self.followed {
            follow(root, &within_root(path.as_ref()), MAX_LINKS, &mut included)?;
        }
        if included.contains(Path::new("")) {
            included.clear();
        }
        let included: Vec<_> = included.iter().map(|path| path.to_string_lossy()).collect();
        let includes = self.includes.iter().map(String::as_str).chain(included.iter().map(AsRef::as_ref));
        let excludes = Patterns::of(self.excludes.iter().map(String::as_str))?;
        let mut walk = Walk { root, includes: Patterns::of(includes)?, excludes, entries: Vec::new() };
        walk.visit(Path::new(""))?;
        Ok(walk.entries)
    }
}

struct Walk<'a> {
    root: &'a Path,
    includes: Patterns,
    excludes: Patterns,
    entries: Vec<Entry>,
}

impl Walk<'_> {
    fn visit(&mut self, directory: &Path) -> Result<(), BuildError> {
        let root = self.root;
        for name in names_in(&root.join(directory))? {
            let path = directory.join(name);
            let is_included = self.includes.is_empty() || self.includes.matches(&path);
            let is_selected = is_included && !self.excludes.matches(&path);
            let may_have_selected =
                (is_included || self.includes.may_match_inside(&path)) && !self.excludes.matches_whole(&path);
            if !is_selected && !may_have_selected {
                continue;
            }
            let failed = |error| BuildError::reading(&root.join(&path), error);
            let metadata = match root.join(&path).symlink_metadata() {
                // An editor has just removed a temporary file.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                found => found.map_err(failed)?,
            };
            let Some(entry) = Entry::new(root, &path, &metadata).map_err(failed)? else { continue };
            let position = self.entries.len();
            self.entries.push(entry);
            if metadata.is_dir() {
                match self.visit(&path) {
                    // For example, a database's directory next to the `*.json` files that the build copies.
                    Err(BuildError::Local { cause, .. })
                        if !is_selected && cause.kind() == ErrorKind::PermissionDenied => {}
                    visited => visited?,
                }
            }
            // A directory that is not selected is still needed if anything inside it is.
            if !is_selected && self.entries.len() == position + 1 {
                self.entries.pop();
            }
        }
        Ok(())
    }
}

fn names_in(directory: &Path) -> Result<BTreeSet<OsString>, BuildError> {
    let names = fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
    names.map_err(|error| BuildError::reading(directory, error))
}

/// Resolves `.` and `..` as if the context were the root directory, so that no path leads out of it.
fn within_root(path: &Path) -> PathBuf {
    let mut clean = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => clean.push(name),
            Component::ParentDir => _ = clean.pop(),
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
        }
    }
    clean
}

/// Adds a path with wildcards to `found`, along with each link on the way and the path that the link leads to.
fn follow(root: &Path, path: &Path, links_left: usize, found: &mut BTreeSet<PathBuf>) -> Result<(), BuildError> {
    let mut parent = PathBuf::new();
    let mut components = path.iter();
    while let Some(name) = components.next() {
        let mut is_link = false;
        for link in expand(root, &parent, name)? {
            let Ok(target) = fs::read_link(root.join(&link)) else { continue };
            is_link |= link.ends_with(name);
            found.insert(link);
            if links_left > 0 {
                follow(root, &within_root(&parent.join(target).join(components.as_path())), links_left - 1, found)?;
            }
        }
        if is_link {
            return Ok(());
        }
        parent.push(name);
    }
    found.insert(path.to_owned());
    Ok(())
}

/// Returns the paths in a directory that a name with wildcards stands for.
fn expand(root: &Path, directory: &Path, name: &OsStr) -> Result<Vec<PathBuf>, BuildError> {
    let glob = name.to_string_lossy();
    if !glob.contains(['*', '?', '[']) {
        return Ok(vec![directory.join(name)]);
    }
    let pattern = Patterns::of([glob.as_ref()])?;
    let names = names_in(&root.join(directory)).unwrap_or_default();
    Ok(names.iter().filter(|name| pattern.matches(name.as_ref())).map(|name| directory.join(name)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    fn listed(followed: &[&str], excludes: &[&str]) -> String {
        let root = tempfile::tempdir().unwrap();
        for file in ["a.json", "a/b", "a-b", "#notes", "logs/keep", "logs/old", "src/lib/x.rs", "v2/app"] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        for (link, target) in [("current", "v2"), ("b.json", "src/lib/x.rs"), ("loop", "loop"), ("out", "../../etc")] {
            symlink(target, root.path().join(link)).unwrap();
        }
        let strings = |all: &[&str]| all.iter().map(ToString::to_string).collect();
        let filter = Filter { followed: strings(followed), excludes: strings(excludes), ..Filter::default() };
        let entries = filter.list(root.path()).unwrap();
        Vec::from_iter(entries.iter().map(|entry| entry.path().to_str().unwrap())).join(" ")
    }

    #[test]
    fn a_directory_comes_right_before_its_entries() {
        assert_eq!(listed(&["a*"], &[]), "a a/b a-b a.json");
    }

    #[test]
    fn only_the_copied_paths_and_their_parents_are_listed() {
        assert_eq!(listed(&["src/lib/x.rs", "#notes", "missing/file"], &[]), "#notes src src/lib src/lib/x.rs");
        assert_eq!(listed(&["a", "."], &[]), listed(&[], &[]));
    }

    #[test]
    fn an_exception_brings_back_a_file_in_an_ignored_directory() {
        assert_eq!(listed(&["logs", "v2"], &["logs", "!logs/keep", "v2"]), "logs logs/keep");
    }

    #[test]
    fn links_are_followed_only_within_the_context() {
        assert_eq!(listed(&["current/app"], &[]), "current v2 v2/app");
        assert_eq!(listed(&["*.json"], &[]), "a.json b.json src src/lib src/lib/x.rs");
        assert_eq!(listed(&["loop", "out/passwd"], &[]), "loop out");
    }
}
