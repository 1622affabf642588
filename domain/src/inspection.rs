//! Pod inspection, which a node performs for diagnosis. It does not run or change anything in the pod.

use crate::{Key, Protocol, Str, Time};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// The maximum number of paths per query, enough for the paths in a message plus a typical container's mounts.
pub const MAX_PATHS: usize = 16;
/// The maximum length of each path in bytes, so that they all fit in a URL.
pub const MAX_PATH_BYTES: usize = 255;

/// What to inspect. The default query asks for the pod's sockets.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Query {
    /// The container whose program and `paths` to inspect, instead of the sockets.
    pub container: Str,
    /// Absolute paths, or paths relative to the working directory.
    pub paths: Vec<String>,
}

impl Query {
    /// Returns whether the query is within the path limits.
    pub fn is_bounded(&self) -> bool {
        self.paths.len() <= MAX_PATHS && self.paths.iter().all(|path| path.len() <= MAX_PATH_BYTES)
    }
}

/// The result of an inspection. Anything that the node cannot see is omitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inspection {
    /// The pod's sockets, if one of its containers is running.
    pub sockets: Option<Sockets>,
    /// The user of the container.
    pub user: Option<Account>,
    /// The container's program, without the names of other files.
    pub program: Option<FileFacts>,
    /// The facts of the paths of the query.
    pub files: Vec<FileFacts>,
    /// Whether the paths were omitted because the user is not allowed to run commands in the pod.
    pub are_files_withheld: bool,
}

impl Inspection {
    /// Returns the endpoint path for a pod. The endpoint takes a `container` parameter, and one `path` parameter per
    /// path.
    pub fn path(pod: &Key) -> String {
        format!("/apis/steersman.io/v1/namespaces/{}/inspections/{}", pod.namespace, pod.name)
    }
}

/// The sockets of a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sockets {
    /// All addresses on which it listens.
    pub listeners: Vec<Listener>,
    /// Some addresses that have not answered a TCP connection for several seconds.
    pub unanswered: Vec<SocketAddr>,
    /// The number of TCP connection attempts in the pod's own network. Zero on the host network.
    pub attempts: u64,
    /// The number of attempts that failed. The kernel does not record their addresses.
    pub failed_attempts: u64,
}

/// A socket that accepts connections or datagrams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Listener {
    /// TCP or UDP.
    #[serde(default)]
    pub protocol: Protocol,
    /// The address. An IPv4 address is never given in IPv6 form.
    pub address: SocketAddr,
}

/// The identity of a container's processes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Account {
    /// The ID of the user.
    pub id: u32,
    /// The IDs of all its groups.
    pub groups: Vec<u32>,
}

/// A file's type, after following all symbolic links.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileType {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A socket, a pipe or a device.
    #[default]
    #[serde(other)]
    Other,
}

/// A path as a container sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FileFacts {
    /// The path as it was asked for.
    pub path: String,
    /// The file's absolute path, with links resolved. If the file is missing, this is its nearest existing ancestor.
    /// All other fields except `in_image` describe `found`.
    pub found: String,
    /// The name that is missing from `found`, or empty if the file exists.
    pub missing: String,
    /// Its type.
    pub file_type: FileType,
    /// Its permissions.
    pub mode: u32,
    /// Its owner, as seen from inside the container.
    pub owner: Option<u32>,
    /// Its group, as seen from inside the container.
    pub group: Option<u32>,
    /// Its size in bytes.
    pub size: u64,
    /// The time of its last modification.
    pub modified: Option<Time>,
    /// The free space on its file system, in bytes.
    pub free_bytes: Option<u64>,
    /// The target of the mount that contains it, or empty if there is none.
    pub mount: String,
    /// The type of the image's own file at `path`, underneath all mounts.
    pub in_image: Option<FileType>,
    /// Some names in a directory.
    pub names: Vec<String>,
    /// Some of the image's entries in that directory that are hidden by the mount.
    pub hidden: Vec<String>,
    /// True for a script whose first line ends with a carriage return.
    pub has_carriage_return: bool,
    /// The system interpreter or loader that a program needs, if it is missing from the container.
    pub missing_interpreter: String,
}

impl FileFacts {
    /// Returns whether the path leads to a file of any type.
    pub fn exists(&self) -> bool {
        self.missing.is_empty()
    }
}
