//! The `mountOptions` of an NFS volume, sorted as the program `mount.nfs` would sort them for the kernel.

use rustix::mount::MountFlags;
use std::net::SocketAddr;
use steersman_domain::Str;

const DEFAULT_PORT: u16 = 2049;
/// The versions that are tried in turn. The kernel does not negotiate one.
const VERSIONS: [&str; 3] = ["4.2", "4.1", "4.0"];
/// Options of `mount` and `mount.nfs` themselves, and those that only name a default.
const NOT_FOR_THE_KERNEL: [&str; 12] =
    ["", "_netdev", "atime", "auto", "bg", "defaults", "dev", "exec", "fg", "nofail", "retry", "suid"];

/// The arguments of the system call.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Options {
    pub(super) flags: MountFlags,
    pub(super) versions: Vec<String>,
    pub(super) port: u16,
    /// False for RDMA and UDP.
    pub(super) uses_tcp: bool,
    others: Vec<String>,
}

impl Options {
    /// Sorts the options. One entry may have several, separated by commas. The kernel rejects those that it does not know.
    pub(super) fn parse(given: &[Str], is_read_only: bool) -> Self {
        let mut flags = MountFlags::empty();
        flags.set(MountFlags::RDONLY, is_read_only);
        let mut version = "4".to_owned();
        let mut minor_version = None;
        let mut port = DEFAULT_PORT;
        let mut uses_tcp = true;
        let mut others = Vec::new();
        for option in given.iter().flat_map(|entry| entry.split(',')).map(str::trim) {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            match name {
                "vers" | "nfsvers" => value.clone_into(&mut version),
                "minorversion" => minor_version = Some(value),
                "ro" => flags |= MountFlags::RDONLY,
                // The kernel would let this option override a volume's `readOnly`.
                "rw" => {}
                "nosuid" => flags |= MountFlags::NOSUID,
                "nodev" => flags |= MountFlags::NODEV,
                "noexec" => flags |= MountFlags::NOEXEC,
                "noatime" => flags |= MountFlags::NOATIME,
                "nodiratime" => flags |= MountFlags::NODIRATIME,
                "relatime" => flags |= MountFlags::RELATIME,
                "strictatime" => flags |= MountFlags::STRICTATIME,
                _ if NOT_FOR_THE_KERNEL.contains(&name) => {}
                _ => others.push(option.to_owned()),
            }
            match (name, value) {
                ("port", _) => port = value.parse().ok().filter(|port| *port != 0).unwrap_or(DEFAULT_PORT),
                ("rdma" | "udp", _) | ("proto", "rdma" | "rdma6" | "udp" | "udp6") => uses_tcp = false,
                _ => {}
            }
        }
        let versions = match (version.as_str(), minor_version) {
            ("4", None) => VERSIONS.map(str::to_owned).into(),
            ("4", Some(minor)) => vec![format!("4.{minor}")],
            (exact, _) => vec![exact.to_owned()],
        };
        Options { flags, versions, port, uses_tcp, others }
    }

    /// Returns the text that the kernel parses. It resolves no names, so the text has the address of the server.
    pub(super) fn data(&self, version: &str, server: SocketAddr) -> String {
        let mut options = self.others.clone();
        options.push(format!("vers={version},addr={}", server.ip()));
        options.join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(given: &[&str], is_read_only: bool) -> Options {
        Options::parse(&given.iter().map(|option| Str::from(*option)).collect::<Vec<_>>(), is_read_only)
    }

    #[test]
    fn only_a_version_without_a_minor_one_is_negotiated() {
        assert_eq!(parse(&[], false).versions, ["4.2", "4.1", "4.0"]);
        assert_eq!(parse(&["nfsvers=4"], false).versions, ["4.2", "4.1", "4.0"]);
        assert_eq!(parse(&["nfsvers=4.1"], false).versions, ["4.1"]);
        assert_eq!(parse(&["vers=4,minorversion=1"], false).versions, ["4.1"]);
        assert_eq!(parse(&["vers=3"], false).versions, ["3"]);
    }

    #[test]
    fn options_become_flags_or_data() {
        let options = parse(&["hard, noatime", "rw", "_netdev", "retry=5", "port=2050"], true);
        assert_eq!(options.flags, MountFlags::RDONLY | MountFlags::NOATIME);
        assert_eq!((options.port, options.uses_tcp), (2050, true));
        let server = "[2001:db8::1]:2050".parse().unwrap();
        assert_eq!(options.data("4.2", server), "hard,port=2050,vers=4.2,addr=2001:db8::1");
        assert!(!parse(&["proto=rdma"], false).uses_tcp);
    }
}
