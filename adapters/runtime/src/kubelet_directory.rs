//! The directory in which a node meets its CSI drivers and device plugins, which know it as `/var/lib/kubelet`.
//!
//! ```text
//! NODE/kubelet/device-plugins     the sockets of device plugins, and the one with which they register
//! NODE/kubelet/plugins_registry   the sockets by which drivers register
//! NODE/kubelet/plugins            the sockets of drivers, and staged volumes
//! NODE/kubelet/pods               the volumes that drivers publish for pods
//! ```
//!
//! A host can have several nodes and a real kubelet, and its user may not be root. So each node has a directory of its
//! own, to which the `hostPath` volumes of its pods lead. Paths in requests to a driver begin with
//! [`KubeletDirectory::PATH`], and [`KubeletDirectory::on_host`] translates them for the node's own use. For
//! drivers that enter the host, the first node that runs a driver makes that path a link to its directory, unless it exists.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use tokio::net::UnixStream;

/// The longest path that fits into the address of a socket on every system.
const MAX_ADDRESS_BYTES: usize = 103;

/// The `/var/lib/kubelet` of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KubeletDirectory {
    root: PathBuf,
}

impl KubeletDirectory {
    /// The path at which pods and drivers find the directory.
    pub const PATH: &str = steersman_domain::csi::KUBELET_DIRECTORY;
    /// The name of the directory in the data directory of a node.
    pub const NAME: &str = "kubelet";
    /// The subdirectory with the sockets by which drivers register.
    pub const REGISTRY: &str = "plugins_registry";
    /// The subdirectory with the sockets of drivers, and with staged volumes.
    pub const PLUGINS: &str = "plugins";
    /// The subdirectory with the volumes that drivers publish for pods.
    pub const PODS: &str = "pods";
    pub(crate) const DEVICE_PLUGINS: &str = "device-plugins";
    pub(crate) const PARTS: [&str; 4] = [Self::DEVICE_PLUGINS, Self::REGISTRY, Self::PLUGINS, Self::PODS];

    /// Opens the directory in the data directory of a node, and creates what is missing.
    ///
    /// # Errors
    /// When a directory cannot be created.
    pub fn open(data_dir: &Path) -> io::Result<Self> {
        let root = data_dir.join(Self::NAME);
        for part in Self::PARTS {
            DirBuilder::new().recursive(true).mode(0o750).create(root.join(part))?;
        }
        Ok(KubeletDirectory { root: root.canonicalize()? })
    }

    /// Returns the path of the directory on the host. It has no symbolic links, and may be too long for the address of
    /// a socket.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the path on the host for a path of a pod or a driver. `None`: that path is not below [`Self::PATH`].
    pub fn on_host(&self, path: &Path) -> Option<PathBuf> {
        let below = path.strip_prefix(Self::PATH).ok()?;
        Some(self.root.components().chain(below.components()).collect())
    }
}

/// Returns a path to a socket that fits into a socket address. It may only be valid while the returned directory is open.
pub(crate) fn short_path(socket: &Path) -> io::Result<(PathBuf, Option<File>)> {
    match (socket.parent(), socket.file_name()) {
        (Some(directory), Some(name)) if socket.as_os_str().len() > MAX_ADDRESS_BYTES => {
            let directory = File::open(directory)?;
            Ok((Path::new("/proc/self/fd").join(directory.as_raw_fd().to_string()).join(name), Some(directory)))
        }
        _ => Ok((socket.to_owned(), None)),
    }
}

/// Connects to a socket, however long its path is.
pub(crate) async fn connect(socket: &Path) -> io::Result<UnixStream> {
    let (path, _directory) = short_path(socket)?;
    UnixStream::connect(path).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_drivers_lead_to_the_directory_of_the_node() {
        let dir = tempfile::tempdir().unwrap();
        let kubelet = KubeletDirectory::open(dir.path()).unwrap();
        let on_host = |path: &str| kubelet.on_host(Path::new(path));
        assert_eq!(on_host("/var/lib/kubelet/").as_deref(), Some(kubelet.root()));
        assert!(on_host("/var/lib/kubelet/plugins_registry").unwrap().is_dir());
        assert_eq!(on_host("/var/lib/kubelet-2/pods"), None);
    }
}
