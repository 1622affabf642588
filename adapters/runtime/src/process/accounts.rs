//! The user of a container, by the accounts of its image and the rules of containerd.

use rustix::fs::{FileType, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Read as _;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use steersman_domain::ports::Identity;

/// Bytes of an account file that are read.
const MAX_FILE_BYTES: u64 = 4 << 20;
/// Symbolic links that are followed to an account file.
const MAX_LINKS: usize = 8;

/// The identity of a container's first process.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) user: u32,
    pub(super) group: u32,
    /// All groups, the primary one first.
    pub(super) groups: Vec<u32>,
    pub(super) home: String,
}

/// A line of `/etc/passwd`: `NAME:PASSWORD:UID:GID:COMMENT:HOME:SHELL`. A missing field is empty.
#[derive(Default)]
struct UserEntry<'a> {
    name: &'a str,
    uid: Option<u32>,
    gid: Option<u32>,
    home: &'a str,
}

impl<'a> UserEntry<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let fields: Vec<&str> = line.trim().split(':').collect();
        let [name, _password, uid, ..] = fields[..] else { return None };
        let gid = fields.get(3).and_then(|gid| gid.parse().ok());
        let home = fields.get(5).copied().unwrap_or_default();
        Some(UserEntry { name, uid: uid.parse().ok(), gid, home })
    }
}

/// A line of `/etc/group`: `NAME:PASSWORD:GID:MEMBER,MEMBER`.
struct GroupEntry<'a> {
    name: &'a str,
    gid: Option<u32>,
    members: &'a str,
}

impl<'a> GroupEntry<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let fields: Vec<&str> = line.trim().split(':').collect();
        let [name, _password, gid, ..] = fields[..] else { return None };
        let members = fields.get(3).copied().unwrap_or_default();
        Some(GroupEntry { name, gid: gid.parse().ok(), members })
    }

    fn has_member(&self, user: &str) -> bool {
        !user.is_empty() && self.members.split(',').any(|member| member == user)
    }
}

fn user_entries(passwd: &str) -> impl Iterator<Item = UserEntry<'_>> {
    passwd.lines().filter_map(UserEntry::parse)
}

fn group_entries(groups: &str) -> impl Iterator<Item = GroupEntry<'_>> {
    groups.lines().filter_map(GroupEntry::parse)
}

/// A name that the accounts of the image lack.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum UnknownName {
    #[error("the image runs as user {0:?}, which is not in its /etc/passwd")]
    User(String),
    #[error("the image runs as group {0:?}, which is not in its /etc/group")]
    Group(String),
}

/// Returns the account of a container. `image_user` is empty, `USER` or `USER:GROUP`, by name or
/// number. A number needs no entry.
pub(super) fn account(
    image_user: &str,
    requested: &Identity,
    passwd: &str,
    groups: &str,
) -> Result<Account, UnknownName> {
    // A user in the pod's spec replaces both the user and the group of the image.
    let from_spec = requested.user.map(|user| user.to_string());
    let named = from_spec.as_deref().unwrap_or(image_user);
    let (user, group) = named.split_once(':').unwrap_or((named, ""));
    let user = if user.is_empty() { "0" } else { user };

    let uid = user_id(user, passwd)?;
    let by_name = user_entries(passwd).find(|entry| entry.name == user);
    let entry = by_name.or_else(|| user_entries(passwd).find(|entry| entry.uid == Some(uid))).unwrap_or_default();
    let gid = match requested.group {
        Some(gid) => gid,
        None if group.is_empty() => entry.gid.unwrap_or(0),
        None => group_id(group, groups)?,
    };

    let mut others: BTreeSet<u32> = requested.supplemental_groups.iter().copied().collect();
    for group in group_entries(groups) {
        if group.has_member(entry.name) {
            others.extend(group.gid);
        }
    }
    others.remove(&gid);
    let mut all_groups = vec![gid];
    all_groups.extend(others);

    let home = if entry.home.is_empty() { "/" } else { entry.home };
    Ok(Account { user: uid, group: gid, groups: all_groups, home: home.to_owned() })
}

/// Returns the name of a user, if there is one.
pub(super) fn user_name(uid: u32, passwd: &str) -> Option<&str> {
    user_entries(passwd).find(|entry| entry.uid == Some(uid)).map(|entry| entry.name)
}

/// Returns the ID of a user that is given by number or by name.
fn user_id(user: &str, passwd: &str) -> Result<u32, UnknownName> {
    if let Ok(uid) = user.parse() {
        return Ok(uid);
    }
    let entry = user_entries(passwd).find(|entry| entry.name == user);
    entry.and_then(|entry| entry.uid).ok_or_else(|| UnknownName::User(user.to_owned()))
}

/// Returns the ID of a group that is given by number or by name.
fn group_id(group: &str, groups: &str) -> Result<u32, UnknownName> {
    if let Ok(gid) = group.parse() {
        return Ok(gid);
    }
    let entry = group_entries(groups).find(|entry| entry.name == group);
    entry.and_then(|entry| entry.gid).ok_or_else(|| UnknownName::Group(group.to_owned()))
}

/// Returns a text file of an image, or an empty text if it cannot be read. The top layer comes first.
pub(super) fn read_file(layers: &[PathBuf], path: &str) -> String {
    let mut path = PathBuf::from(path);
    for _ in 0..MAX_LINKS {
        let Some((layer, entry)) = find_in_layers(layers, &path) else { break };
        let Ok(stat) = rustix::fs::fstat(&entry) else { break };
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::RegularFile => return read_text(layer, &path),
            // The target of the link may be in another layer, so the search starts again.
            FileType::Symlink => {
                let target = rustix::fs::readlinkat(&entry, "", Vec::new()).unwrap_or_default();
                path = path.parent().unwrap_or(Path::new("/")).join(OsStr::from_bytes(target.as_bytes()));
            }
            _ => break,
        }
    }
    String::new()
}

/// Returns the topmost layer that has a path, and a descriptor that only tells the type of the entry.
/// Opening the entry for reading could block, since it may be a pipe or a device.
fn find_in_layers<'a>(layers: &'a [PathBuf], path: &Path) -> Option<(&'a Path, OwnedFd)> {
    for layer in layers {
        match open_in_layer(layer, path, OFlags::PATH) {
            Ok(entry) => return Some((layer, entry)),
            Err(Errno::NOENT) => {}
            Err(_) => return None,
        }
    }
    None
}

/// A running container could have replaced the file with a pipe since its type was checked.
fn read_text(layer: &Path, path: &Path) -> String {
    let mut bytes = Vec::new();
    if let Ok(file) = open_in_layer(layer, path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY) {
        let _unreadable = File::from(file).take(MAX_FILE_BYTES).read_to_end(&mut bytes);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Opens a path with the layer as its root, so that no link leads to a file of the host.
fn open_in_layer(layer: &Path, path: &Path, flags: OFlags) -> Result<OwnedFd, Errno> {
    let root = rustix::fs::open(layer, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    rustix::fs::openat2(root, path, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty(), ResolveFlags::IN_ROOT)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0::/root:/bin/sh\n\n# comment\napp:x:70:71::/home/app:/bin/sh\r\n";
    const GROUPS: &str = "app:x:71:\nssl:x:101:web,app\nstaff:x:50:\n";

    fn of_image(image_user: &str) -> Result<Account, UnknownName> {
        account(image_user, &Identity::default(), PASSWD, GROUPS)
    }

    fn app_in_group(group: u32) -> Account {
        Account { user: 70, group, groups: vec![group, 101], home: "/home/app".into() }
    }

    #[test]
    fn the_image_names_its_user_by_name_or_number() {
        assert_eq!(of_image(""), Ok(Account { user: 0, group: 0, groups: vec![0], home: "/root".into() }));
        assert_eq!(of_image("app"), Ok(app_in_group(71)));
        assert_eq!(of_image("70"), Ok(app_in_group(71)));
        assert_eq!(of_image("app:staff"), Ok(app_in_group(50)));
        assert_eq!(of_image("70:9"), Ok(app_in_group(9)));
        assert_eq!(of_image("1001"), Ok(Account { user: 1001, group: 0, groups: vec![0], home: "/".into() }));
        assert!(of_image("nobody").unwrap_err().to_string().contains("/etc/passwd"));
        assert!(of_image("app:none").unwrap_err().to_string().contains("/etc/group"));
    }

    #[test]
    fn the_pod_overrides_the_image() {
        let requested = Identity { user: Some(5), supplemental_groups: vec![9, 0], ..Identity::default() };
        let expected = Account { user: 5, group: 0, groups: vec![0, 9], home: "/".into() };
        assert_eq!(account("missing:staff", &requested, PASSWD, GROUPS), Ok(expected));
        let requested = Identity { group: Some(3), ..Identity::default() };
        assert_eq!(account("app", &requested, PASSWD, GROUPS), Ok(app_in_group(3)));
    }

    #[test]
    fn links_are_resolved_in_the_image() {
        let dir = tempfile::tempdir().unwrap();
        let layers = ["top", "base"].map(|name| dir.path().join(name));
        layers.iter().for_each(|layer| std::fs::create_dir_all(layer.join("etc")).unwrap());
        std::os::unix::fs::symlink("/etc/group", layers[0].join("etc/passwd")).unwrap();
        assert_eq!(read_file(&layers, "/etc/passwd"), "", "the file of the host is out of reach");
        std::fs::write(layers[1].join("etc/group"), "of the image").unwrap();
        assert_eq!(read_file(&layers, "/etc/passwd"), "of the image");
    }
}
