//! Creates the user namespace that an [`IdMap`] describes.

use super::sys::{exec, namespaces};
use crate::id_map::{IdMap, IdRange};
use rustix::thread::UnshareFlags;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

impl IdMap {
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
                if output.status.success() {
                    Ok(())
                } else {
                    Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
                }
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

/// Returns whether the calling process is in a user namespace, where overlayfs needs other attributes.
pub(super) fn is_in_user_namespace() -> bool {
    fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| !map.split_whitespace().eq(["0", "0", "4294967295"]))
}
