//! Leads the `hostPath` volumes below `/var/lib/kubelet` to the [`KubeletDirectory`] of the node.

use super::Inner;
use crate::kubelet_directory::KubeletDirectory;
use crate::process::kubelet_link;
use std::io;
use std::path::{Path, PathBuf};

/// Returns the path that a `hostPath` stands for on this node.
pub(super) fn redirect(inner: &Inner, path: &Path) -> io::Result<PathBuf> {
    let Ok(below) = path.strip_prefix(KubeletDirectory::PATH) else { return Ok(path.to_owned()) };
    let is_for_drivers =
        below.as_os_str().is_empty() || KubeletDirectory::PARTS.iter().any(|part| below.starts_with(part));
    // Earlier releases have created such paths in a real directory of the host, and they may hold data.
    if !is_for_drivers && kubelet_link::owner().is_none() && path.exists() {
        return Ok(path.to_owned());
    }
    let kubelet = KubeletDirectory::open(inner.node_dir())?;
    Ok(kubelet.on_host(path).unwrap_or_else(|| path.to_owned()))
}

/// Lets `/var/lib/kubelet` of the host lead to the kubelet's directory of the node, if that holds the source of a
/// bidirectional mount. Only a CSI driver needs the link, and log collectors or exporters have no such mount.
pub(super) fn link_on_host(inner: &Inner, source: &Path) {
    if let Some(root) = containing(inner, source)
        && let Err(error) = kubelet_link::claim(&root)
    {
        let link = KubeletDirectory::PATH;
        tracing::info!(%error, "{link} on the host does not point to this node's directory: CSI drivers that access it from the host's \
             mount namespace will fail");
    }
}

/// Returns the kubelet's directory of the node, if it holds a path of the host.
pub(super) fn containing(inner: &Inner, path: &Path) -> Option<PathBuf> {
    let root = inner.node_dir().join(KubeletDirectory::NAME).canonicalize().ok()?;
    path.starts_with(&root).then_some(root)
}
