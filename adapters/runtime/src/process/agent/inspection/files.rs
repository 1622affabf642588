//! The facts of the files of a container.
//!
//! A running container has its root in `/proc`. The root of any other is put together from its image and its volumes,
//! and lacks the files that the container has written to its own layer.

use super::root::{Mount, RootFile};
use super::tree::{self, Found, Node, Tree};
use std::ffi::OsStr;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use steersman_domain::Time;
use steersman_domain::inspection::{FileFacts, FileType};

/// The mounts of a container whose targets are looked up. With more, it has no facts.
const MAX_MOUNTS: usize = 128;
/// The directories of `PATH` that are searched.
const MAX_SEARCHED: usize = 16;
/// The directories of interpreters and loaders. Any other first line may be private, and stays on the node.
const SYSTEM_DIRECTORIES: [&str; 6] = ["/bin/", "/sbin/", "/usr/bin/", "/usr/local/bin/", "/lib/", "/lib64/"];
/// The length of the path of an interpreter. That of a loader has about 30 characters.
const MAX_INTERPRETER: usize = 48;

/// The way from the users and groups of the host to those of a container.
pub(super) enum Owners {
    AsOnHost,
    /// The texts of `uid_map` and `gid_map`.
    Mapped {
        users: String,
        groups: String,
    },
}

impl Owners {
    pub(super) const UNKNOWN: Self = Owners::Mapped { users: String::new(), groups: String::new() };

    /// Returns the IDs of the user namespace of a process.
    pub(super) fn of_process(pid: u32) -> Self {
        let read = |name: &str| std::fs::read_to_string(format!("/proc/{pid}/{name}")).unwrap_or_default();
        Owners::Mapped { users: read("uid_map"), groups: read("gid_map") }
    }
}

/// Returns the ID inside a namespace. Each line of the map has the first ID inside, the first outside, and a count.
fn inside(map: &str, outside: u32) -> Option<u32> {
    map.lines().find_map(|line| {
        let numbers: Vec<u32> = line.split_whitespace().filter_map(|number| number.parse().ok()).collect();
        let [first, first_outside, count] = numbers[..] else { return None };
        first.checked_add(outside.checked_sub(first_outside).filter(|offset| *offset < count)?)
    })
}

pub(super) struct Files<'a> {
    root: &'a RootFile,
    container: Tree,
    image: Tree,
    /// The target of each mount of `root`, without links.
    targets: Vec<PathBuf>,
    owners: Owners,
}

impl<'a> Files<'a> {
    /// `running` is the root directory of the container, if it runs.
    pub(super) fn new(root: &'a RootFile, running: Option<OwnedFd>, owners: Owners) -> io::Result<Self> {
        if root.mounts.len() > MAX_MOUNTS {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let open_layers = || root.layers.iter().map(tree::open).collect::<io::Result<Vec<_>>>();
        let image = Tree { layers: open_layers()?, mounts: Vec::new() };
        let targets: Vec<PathBuf> = root.mounts.iter().map(|mount| without_links(&image, &mount.target)).collect();
        // The files of the kernel look different from the host, and reading one can have an effect.
        let mut mounts = vec![unseen("/proc"), unseen("/sys")];
        let layers = if let Some(directory) = running {
            vec![directory]
        } else {
            mounts.push(unseen("/dev"));
            for (mount, target) in root.mounts.iter().zip(&targets) {
                mounts.push(Mount { target: target.clone(), ..mount.clone() });
            }
            root.changes.iter().filter_map(|changes| tree::open(changes).ok()).chain(open_layers()?).collect()
        };
        Ok(Files { root, container: Tree { layers, mounts }, image, targets, owners })
    }

    /// Returns the facts of the program that the container starts, unless no directory of `PATH` has it.
    pub(super) fn program(&self) -> Option<FileFacts> {
        let name = &self.root.program;
        let facts = if name.contains('/') {
            self.facts(name).ok()?
        } else {
            let directories = self.root.search_path.split(':').take(MAX_SEARCHED);
            directories
                .filter_map(|directory| self.facts(&format!("{directory}/{name}")).ok())
                .find(FileFacts::exists)?
        };
        Some(FileFacts { names: Vec::new(), hidden: Vec::new(), ..facts })
    }

    pub(super) fn facts(&self, path: &str) -> io::Result<FileFacts> {
        let absolute = self.root.working_dir.join(path);
        let Found { path: found, node, missing } = self.container.find(&absolute)?;
        let around = self.root.mounts.iter().zip(&self.targets).filter(|(_, target)| found.starts_with(target));
        let mount = around.max_by_key(|(_, target)| target.as_os_str().len()).map(|(mount, _)| &mount.target);
        let (owner, group) = match &self.owners {
            Owners::AsOnHost => (Some(node.stat.st_uid), Some(node.stat.st_gid)),
            Owners::Mapped { users, groups } => (inside(users, node.stat.st_uid), inside(groups, node.stat.st_gid)),
        };
        let mut facts = FileFacts {
            path: path.to_owned(),
            found: found.to_string_lossy().into_owned(),
            missing: missing.iter().next().unwrap_or_default().to_string_lossy().into_owned(),
            file_type: type_of(&node),
            mode: node.stat.st_mode & 0o7777,
            owner,
            group,
            size: node.stat.st_size.unsigned_abs(),
            modified: Some(Time::from_secs(node.stat.st_mtime)),
            free_bytes: node.free_bytes(),
            mount: mount.map(|target| target.to_string_lossy().into_owned()).unwrap_or_default(),
            in_image: self.in_image(&absolute).as_ref().map(type_of),
            ..FileFacts::default()
        };
        if facts.file_type == FileType::Directory {
            facts.names = node.names()?;
            if mount.is_some() {
                facts.hidden = self.in_image(&found).and_then(|below| below.names().ok()).unwrap_or_default();
                facts.hidden.retain(|name| matches!(node.child(OsStr::new(name)), Ok(None)));
            }
        } else if facts.exists() {
            self.add_first_line(&node, &mut facts);
        }
        Ok(facts)
    }

    fn in_image(&self, path: &Path) -> Option<Node> {
        self.image.find(path).ok().filter(Found::exists).map(|found| found.node)
    }

    /// Adds what the start of a program or a script shows. Other files are not read.
    fn add_first_line(&self, node: &Node, facts: &mut FileFacts) {
        let is_shell_script = Path::new(&facts.found).extension().is_some_and(|ending| ending == "sh");
        if facts.mode & 0o111 == 0 && !is_shell_script {
            return;
        }
        let head = node.head();
        let first_line = head.split(|byte| *byte == b'\n').next().unwrap_or_default();
        facts.has_carriage_return = (is_shell_script || head.starts_with(b"#!")) && first_line.ends_with(b"\r");
        if let Some(interpreter) = interpreter(&head)
            && self.container.find(Path::new(interpreter)).is_ok_and(|found| !found.exists())
        {
            interpreter.clone_into(&mut facts.missing_interpreter);
        }
    }
}

/// Returns a mount that hides the files below `target`.
fn unseen(target: &str) -> Mount {
    Mount { target: target.into(), ..Mount::default() }
}

/// Resolves the image's symbolic links in a mount target. Returns the target unchanged if that fails.
fn without_links(image: &Tree, target: &Path) -> PathBuf {
    match image.find(target) {
        Ok(found) => found.path.components().chain(found.missing.components()).collect(),
        Err(_) => target.to_owned(),
    }
}

fn type_of(node: &Node) -> FileType {
    match node.file_type() {
        rustix::fs::FileType::RegularFile => FileType::File,
        rustix::fs::FileType::Directory => FileType::Directory,
        _ => FileType::Other,
    }
}

/// Returns the interpreter of a script or the loader of a program, if it is in a directory of the system.
fn interpreter(head: &[u8]) -> Option<&str> {
    let word = if let Some(line) = head.strip_prefix(b"#!") {
        line.split(u8::is_ascii_whitespace).find(|word| !word.is_empty())?
    } else {
        // Linkers put the path of the loader directly after the headers.
        let mut texts = head.strip_prefix(b"\x7fELF")?.split(|byte| *byte == 0);
        texts.find(|text| text.starts_with(b"/lib") && text.windows(4).any(|part| part == b"/ld-"))?
    };
    let path = std::str::from_utf8(word).ok()?;
    let is_of_system = SYSTEM_DIRECTORIES.iter().any(|directory| path.starts_with(directory));
    (is_of_system && path.len() <= MAX_INTERPRETER).then_some(path)
}
