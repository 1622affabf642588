//! The users and groups of containers as the host sees them.
//!
//! Without root, containers run in a user namespace in which the calling user is root. All processes
//! of that user derive the same mapping, so each can create a namespace of its own and still work on
//! the files of the others.

#[cfg(target_os = "linux")]
use crate::privileges::Privileges;
use std::fmt;
use std::path::PathBuf;
#[cfg(target_os = "linux")]
use std::{fs, path::Path};

/// Directories in which distributions install `newuidmap`. The shim has no `PATH`.
const PROGRAM_DIRECTORIES: [&str; 5] = ["/run/wrappers/bin", "/usr/bin", "/bin", "/usr/sbin", "/usr/local/bin"];

/// A range of subordinate IDs, which become the IDs from 1 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IdRange {
    pub(crate) first: u32,
    pub(crate) count: u32,
}

/// The mapping of IDs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum IdMap {
    /// There is no user namespace.
    Host,
    /// Only root exists.
    Single,
    /// `programs` is the directory of `newuidmap` and `newgidmap`.
    Ranges { users: IdRange, groups: IdRange, programs: PathBuf },
}

/// The text differs whenever the owners of unpacked files would.
impl fmt::Display for IdMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            IdMap::Host => f.write_str("host"),
            IdMap::Single => f.write_str("single"),
            IdMap::Ranges { users, groups, .. } => {
                write!(f, "{}+{} {}+{}", users.first, users.count, groups.first, groups.count)
            }
        }
    }
}

impl IdMap {
    /// Returns the only mapping of a system without user namespaces.
    #[cfg(not(target_os = "linux"))]
    pub(crate) fn detect() -> Self {
        IdMap::Host
    }

    /// Returns the best mapping that the calling process can have.
    #[cfg(target_os = "linux")]
    pub(crate) fn detect() -> Self {
        let privileges = Privileges::current();
        if privileges.can_mount() {
            return IdMap::Host;
        }
        let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
        let passwd = read("/etc/passwd");
        let uid = privileges.uid.to_string();
        let name = passwd.lines().find(|line| line.split(':').nth(2) == Some(&uid)).and_then(|l| l.split(':').next());
        let range = |path| subordinate_range(&read(path), &[name.unwrap_or(&uid), &uid]);
        let has_programs = |dir: &&Path| ["newuidmap", "newgidmap"].iter().all(|name| dir.join(name).exists());
        match (range("/etc/subuid"), range("/etc/subgid"), PROGRAM_DIRECTORIES.iter().map(Path::new).find(has_programs))
        {
            (Some(users), Some(groups), Some(programs)) => IdMap::Ranges { users, groups, programs: programs.into() },
            _ => IdMap::Single,
        }
    }

    /// Returns the highest user ID and group ID that a container can have.
    pub(crate) fn highest(&self) -> (u32, u32) {
        match self {
            IdMap::Host => (u32::MAX - 1, u32::MAX - 1),
            IdMap::Single => (0, 0),
            IdMap::Ranges { users, groups, .. } => (users.count, groups.count),
        }
    }
}

/// Returns the first range of an owner in `/etc/subuid` or `/etc/subgid`.
fn subordinate_range(text: &str, owners: &[&str]) -> Option<IdRange> {
    text.lines().find_map(|line| {
        let mut fields = line.split(':').map(str::trim);
        fields.next().filter(|owner| owners.contains(owner))?;
        let range = IdRange { first: fields.next()?.parse().ok()?, count: fields.next()?.parse().ok()? };
        (range.count > 0).then_some(range)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_found_by_name_or_number() {
        let text = "# ranges\nother:100000:65536\nada:broken\n1000:165536:65536\r\nada:300000:10\n";
        assert_eq!(subordinate_range(text, &["ada", "1000"]), Some(IdRange { first: 165_536, count: 65_536 }));
        assert_eq!(subordinate_range(text, &["bob", "1001"]), None);
    }
}
