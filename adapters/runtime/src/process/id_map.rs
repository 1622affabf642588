//! The users and groups of containers as the host sees them.
//!
//! Without root, containers run in a user namespace in which the calling user is root. All processes
//! of that user derive the same mapping, so each can create a namespace of its own and still work on
//! the files of the others.

use super::identity::Privileges;
use super::sys::{exec, namespaces};
use rustix::thread::UnshareFlags;
use std::fmt;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

/// Directories in which distributions install `newuidmap`. The shim has no `PATH`.
const PROGRAM_DIRECTORIES: [&str; 5] = ["/run/wrappers/bin", "/usr/bin", "/bin", "/usr/sbin", "/usr/local/bin"];

/// A range of subordinate IDs, which become the IDs from 1 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IdRange {
    first: u32,
    count: u32,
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
    /// Returns the best mapping that the calling process can have.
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
    pub(super) fn highest(&self) -> (u32, u32) {
        match self {
            IdMap::Host => (u32::MAX - 1, u32::MAX - 1),
            IdMap::Single => (0, 0),
            IdMap::Ranges { users, groups, .. } => (users.count, groups.count),
        }
    }

    /// Moves the calling process, which must have one thread, to a user namespace with this mapping.
    pub(super) fn enter(&self) -> io::Result<()> {
        let uid = rustix::process::geteuid().as_raw();
        let gid = rustix::process::getegid().as_raw();
        let entered = match self {
            IdMap::Host => return Ok(()),
            IdMap::Single => namespaces::unshare(UnshareFlags::NEWUSER).and_then(|()| {
                fs::write("/proc/self/setgroups", "deny")?;
                fs::write("/proc/self/uid_map", format!("0 {uid} 1"))?;
                fs::write("/proc/self/gid_map", format!("0 {gid} 1"))
            }),
            IdMap::Ranges { users, groups, programs } => {
                enter_with(&[(programs.join("newuidmap"), uid, *users), (programs.join("newgidmap"), gid, *groups)])
            }
        };
        entered.map_err(|error| io::Error::new(error.kind(), format!("cannot create a user namespace: {error}")))
    }
}

/// Creates the namespace, and lets a child that stays outside run the programs that map it.
fn enter_with(mappings: &[(PathBuf, u32, IdRange); 2]) -> io::Result<()> {
    let pid = std::process::id();
    let (mut ours, mut theirs) = UnixStream::pair()?;
    let exec::Fork::Parent { child } = exec::fork()? else {
        drop(ours);
        let mapped = theirs.read_exact(&mut [0]).and_then(|()| {
            mappings.iter().try_for_each(|(program, own, range)| {
                let numbers = [pid, 0, *own, 1, 1, range.first, range.count].map(|number| number.to_string());
                let output = std::process::Command::new(program).args(numbers).output()?;
                let failure = || io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned());
                output.status.success().then_some(()).ok_or_else(failure)
            })
        });
        let _parent_gone = theirs.write_all(mapped.map_or_else(|error| error.to_string(), |()| "ok".into()).as_bytes());
        exec::exit_now(0)
    };
    drop(theirs);
    namespaces::unshare(UnshareFlags::NEWUSER)?;
    ours.write_all(&[0])?;
    let outcome = io::read_to_string(ours)?;
    rustix::process::waitpid(
        rustix::process::Pid::from_raw(child.cast_signed()),
        rustix::process::WaitOptions::empty(),
    )?;
    if outcome == "ok" { Ok(()) } else { Err(io::Error::other(outcome)) }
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

/// Returns whether the calling process is in a user namespace, where overlayfs needs other attributes.
pub(super) fn is_in_user_namespace() -> bool {
    fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| !map.split_whitespace().eq(["0", "0", "4294967295"]))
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
