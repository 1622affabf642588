//! The user of a container, by the accounts of its image and the rules of containerd.

use rustix::fs::{FileType, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use std::fs::File;
use std::io::Read as _;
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

fn entries(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().map(|line| line.trim().split(':').collect::<Vec<_>>()).filter(|fields| fields.len() >= 3)
}

/// Returns the account of a container. `image_user` is empty, `USER` or `USER:GROUP`, by name or
/// number. A number needs no entry.
pub(super) fn account(image_user: &str, requested: &Identity, passwd: &str, groups: &str) -> Result<Account, String> {
    let from_spec = requested.user.map(|user| user.to_string());
    let named = from_spec.as_deref().unwrap_or(image_user);
    let (user, group) = named.split_once(':').unwrap_or((named, ""));
    let user = if user.is_empty() { "0" } else { user };
    let by_name = |text: &str, name: &str| entries(text).find(|fields| fields[0] == name)?[2].parse::<u32>().ok();
    let unknown =
        |kind: &str, name: &str, file: &str| format!("the image runs as {kind} {name:?}, which is not in its {file}");
    let uid =
        user.parse().ok().or_else(|| by_name(passwd, user)).ok_or_else(|| unknown("user", user, "/etc/passwd"))?;
    let entry =
        entries(passwd).find(|fields| fields[0] == user).or_else(|| entries(passwd).find(|f| f[2].parse() == Ok(uid)));
    let field =
        |index: usize| entry.as_ref().and_then(|fields| fields.get(index).copied()).filter(|text| !text.is_empty());
    let gid = match (requested.group, group) {
        (Some(gid), _) => gid,
        (None, "") => field(3).and_then(|gid| gid.parse().ok()).unwrap_or(0),
        (None, name) => {
            name.parse().ok().or_else(|| by_name(groups, name)).ok_or_else(|| unknown("group", name, "/etc/group"))?
        }
    };
    let is_member =
        |fields: &Vec<&str>| fields.get(3).is_some_and(|list| list.split(',').any(|name| Some(name) == field(0)));
    let mut others: Vec<u32> = entries(groups).filter(is_member).flat_map(|fields| fields[2].parse()).collect();
    others.extend(&requested.supplemental_groups);
    others.sort_unstable();
    others.dedup();
    let groups = [gid].into_iter().chain(others.into_iter().filter(|other| *other != gid)).collect();
    Ok(Account { user: uid, group: gid, groups, home: field(5).unwrap_or("/").to_owned() })
}

/// Returns a text file of an image, or nothing. The top layer comes first.
pub(super) fn read_file(layers: &[PathBuf], path: &str) -> String {
    let mut path = PathBuf::from(path);
    for _ in 0..MAX_LINKS {
        let open = |layer: &PathBuf, flags: OFlags| {
            let layer = rustix::fs::open(layer, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
            rustix::fs::openat2(
                layer,
                &path,
                flags | OFlags::NOFOLLOW | OFlags::CLOEXEC,
                Mode::empty(),
                ResolveFlags::IN_ROOT,
            )
        };
        let mut found = layers.iter().map(|layer| (layer, open(layer, OFlags::PATH)));
        let Some((layer, Ok(entry))) = found.find(|(_, opened)| !matches!(opened, Err(Errno::NOENT))) else { break };
        match rustix::fs::fstat(&entry).map(|stat| FileType::from_raw_mode(stat.st_mode)) {
            Ok(FileType::RegularFile) => {
                let mut bytes = Vec::new();
                let _unreadable = open(layer, OFlags::RDONLY)
                    .map(|file| File::from(file).take(MAX_FILE_BYTES).read_to_end(&mut bytes));
                return String::from_utf8_lossy(&bytes).into_owned();
            }
            // Its target may be in another layer.
            Ok(FileType::Symlink) => {
                let target = rustix::fs::readlinkat(&entry, "", Vec::new()).unwrap_or_default();
                path = path.parent().unwrap_or(Path::new("/")).join(std::ffi::OsStr::from_bytes(target.as_bytes()));
            }
            Ok(_) | Err(_) => break,
        }
    }
    String::new()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(image_user: &str, requested: Identity) -> Result<(u32, u32, Vec<u32>, String), String> {
        let passwd = "root:x:0:0::/root:/bin/sh\n\n# comment\napp:x:70:71::/home/app:/bin/sh\r\n";
        let found = account(image_user, &requested, passwd, "app:x:71:\nssl:x:101:web,app\nstaff:x:50:\n")?;
        Ok((found.user, found.group, found.groups, found.home))
    }

    #[test]
    fn the_image_names_its_user_by_name_or_number() {
        let app = |group| Ok((70, group, vec![group, 101], "/home/app".into()));
        assert_eq!(check("", Identity::default()), Ok((0, 0, vec![0], "/root".into())));
        assert_eq!((check("app", Identity::default()), check("70", Identity::default())), (app(71), app(71)));
        assert_eq!((check("app:staff", Identity::default()), check("70:9", Identity::default())), (app(50), app(9)));
        assert_eq!(check("1001", Identity::default()), Ok((1001, 0, vec![0], "/".into())));
        assert!(check("nobody", Identity::default()).unwrap_err().contains("/etc/passwd"));
        assert!(check("app:none", Identity::default()).unwrap_err().contains("/etc/group"));
    }

    #[test]
    fn the_pod_overrides_the_image() {
        let requested = Identity { user: Some(5), supplemental_groups: vec![9, 0], ..Identity::default() };
        assert_eq!(check("missing:staff", requested), Ok((5, 0, vec![0, 9], "/".into())));
        assert_eq!(check("app", Identity { group: Some(3), ..Identity::default() }).unwrap().1, 3);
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
