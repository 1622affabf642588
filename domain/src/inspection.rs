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
    /// The user that the container runs as.
    pub user: Option<Account>,
    /// The file that the container's command runs. Its `names` and `hidden` lists are always empty, so that it reveals
    /// no other files.
    pub program: Option<FileFacts>,
    /// The details of each path in the query.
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
    /// All addresses that the pod listens on.
    pub listeners: Vec<Listener>,
    /// A sample of the addresses that have left a TCP connection attempt unanswered for several seconds.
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
    /// The IDs of all the user's groups.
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

/// What a container sees at a path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FileFacts {
    /// The path from the query.
    pub path: String,
    /// The file's absolute path, with links resolved. If the file is missing, this is its nearest existing ancestor.
    /// All other fields except `in_image` describe `found`.
    pub found: String,
    /// The first path component that does not exist under `found`, or empty if the file exists.
    pub missing: String,
    /// The file's type.
    pub file_type: FileType,
    /// The file's permissions.
    pub mode: u32,
    /// The file's owner, as seen from inside the container.
    pub owner: Option<u32>,
    /// The file's group, as seen from inside the container.
    pub group: Option<u32>,
    /// The file's size in bytes.
    pub size: u64,
    /// When the file was last modified.
    pub modified: Option<Time>,
    /// The free space on its file system, in bytes.
    pub free_bytes: Option<u64>,
    /// The mount point of the mount that contains the file, or empty if there is none.
    pub mount: String,
    /// The type of the image's own file at `path`, underneath all mounts.
    pub in_image: Option<FileType>,
    /// For a directory, a sample of its entries.
    pub names: Vec<String>,
    /// For a directory, a sample of the image's entries that the mount hides.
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
