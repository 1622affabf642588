//! The images that `steer image load`, `list` and `remove` are about: those of a node on this machine, or those of a
//! namespace of a cluster elsewhere.

use std::path::{Path, PathBuf};
use steersman_cli::client::TargetFlags;
use steersman_cli::develop::{RemoteImages, node_dir_of};
use steersman_cli::{local, out};
use steersman_runtime::spool_archive;

/// The place of some images.
pub(super) enum Place {
    /// The data directory of a node.
    Node(PathBuf),
    Namespace(Box<RemoteImages>),
}

/// Returns whether a node has run in a data directory.
pub(super) fn has_node(data_dir: &Path) -> bool {
    local::has_agent(data_dir) || data_dir.join("nodes").is_dir()
}

/// Returns the place that the flags of a cluster select.
///
/// # Errors
/// When the kubeconfig cannot be used.
pub(super) fn named(target: &TargetFlags) -> anyhow::Result<Option<Place>> {
    let TargetFlags { client, namespace } = target;
    if namespace.is_none() && !client.is_set() {
        return Ok(None);
    }
    if let (None, Ok(data_dir)) = (namespace, node_dir_of(client)) {
        return Ok(Some(Place::Node(data_dir)));
    }
    let images = RemoteImages::connect(client.clone(), namespace.as_deref(), spool_archive)?;
    Ok(Some(Place::Namespace(Box::new(images))))
}

/// Returns the place for a command without flags. It is the directory of this machine, as in earlier releases, unless no
/// node runs there and the kubeconfig leads to another one.
///
/// # Errors
/// When this machine has no node, and the cluster of the kubeconfig takes no images.
pub(super) async fn by_default(target: &TargetFlags, data_dir: PathBuf) -> anyhow::Result<Place> {
    let is_chosen = std::env::var_os("STEERSMAN_DATA_DIR").is_some_and(|directory| !directory.is_empty());
    if is_chosen {
        return Ok(Place::Node(data_dir));
    }
    if let Ok(of_cluster) = node_dir_of(&target.client) {
        return Ok(Place::Node(if has_node(&data_dir) { data_dir } else { of_cluster }));
    }
    // Without a kubeconfig, the images are for the first start of a cluster here.
    let Ok(images) = RemoteImages::connect(target.client.clone(), None, spool_archive) else {
        return Ok(Place::Node(data_dir));
    };
    if has_node(&data_dir) && local::is_running(&data_dir) {
        out::eprintln(format!(
            "note: this command applies to the node in {}, which is not part of the kubeconfig's cluster: use \
             --namespace to select that cluster",
            data_dir.display()
        ));
        return Ok(Place::Node(data_dir));
    }
    match images.list().await {
        Ok(_) => Ok(Place::Namespace(Box::new(images))),
        Err(error) if has_node(&data_dir) => {
            out::eprintln(format!(
                "Warning: falling back to the stopped node in {}, because the cluster request \
                failed: {error:#}",
                data_dir.display()
            ));
            Ok(Place::Node(data_dir))
        }
        Err(error) => {
            Err(error.context("no node is running on this machine, and --data-dir does not point to one").into())
        }
    }
}
