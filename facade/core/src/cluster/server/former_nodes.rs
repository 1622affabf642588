//! Nodes that this server ran at an earlier start, and runs no longer. Their objects are still `Ready`, so the scheduler
//! would send pods to them until their leases expire.
//!
//! If the server has a node with a new name instead, the former node is renamed: its directory, labels, taints, volumes
//! and pods pass to the new one. Otherwise it keeps all of that for a later start, and is reported as not ready.

use super::StartError;
use crate::core::Core;
use crate::data_dir::DataDirError;
use crate::nodes::{leftovers, machine};
use std::ffi::OsString;
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_application::client::{ApiError, DeleteOptions, Part, Selection, Write, WriteOptions, only};
use steersman_domain::meta::set_condition;
use steersman_domain::ports::{Op, Precondition, Scope, Txn};
use steersman_domain::{
    Condition, Key, Kind, Node, Object, ObjectMeta, PersistentVolume, Pod, Resource as _, Stored, Str, VOLUME_NODE,
    VOLUMES_DIRECTORY,
};

/// File in the directory of a node with its former names, until all objects have passed to the new one. A start that
/// is interrupted goes on from there.
const FORMER_NAMES: &str = "former-names";
/// Attempts of a step whose objects the controllers change meanwhile.
const MAX_ATTEMPTS: usize = 10;
const AUTHOR: &str = "node-agent";

/// The nodes of this server's own process in a data directory.
pub(super) struct OwnNodes<'a> {
    pub(super) core: &'a Core,
    pub(super) data_dir: &'a Path,
    pub(super) shim: &'a [OsString],
}

fn unusable(path: &Path, source: io::Error) -> DataDirError {
    DataDirError::Io { path: path.to_owned(), source }
}

/// Repeats a step while it meets a conflict.
async fn until_unchanged<F: Future<Output = Result<(), ApiError>>>(step: impl Fn() -> F) -> Result<(), ApiError> {
    for _ in 1..MAX_ATTEMPTS {
        match step().await {
            Err(ApiError::Conflict { .. }) => {}
            result => return result,
        }
    }
    step().await
}

impl OwnNodes<'_> {
    /// Retires the nodes that are neither among the `local` ones of this process nor `provisioned`. Call it before any
    /// of those starts.
    pub(super) async fn retire_former(&self, local: &[Str], provisioned: &[Str]) -> Result<(), StartError> {
        let stored = self.stored();
        let mut new_names = local.iter().filter(|name| !stored.contains(name));
        for former in stored.iter().filter(|name| !local.contains(name) && !provisioned.contains(name)) {
            if self.node(former).await?.is_some_and(|node| !self.is_own(&node)) {
                continue;
            }
            match new_names.next() {
                Some(name) => self.rename_directory(former, name).await?,
                None => until_unchanged(|| self.report_stopped(former)).await?,
            }
        }
        for name in local {
            let file = self.directory(name).join(FORMER_NAMES);
            let Ok(former_names) = std::fs::read_to_string(&file) else { continue };
            for former in former_names.lines().filter(|former| *former != name.as_str()) {
                self.rename_node(former, name).await?;
                until_unchanged(|| self.move_volumes(former, name)).await?;
                until_unchanged(|| self.move_pods(former, name)).await?;
                tracing::info!(target: "steersman::events", "node {former} was renamed to {name} and kept its volumes \
                    and pods");
            }
            std::fs::remove_file(&file).map_err(|error| unusable(&file, error))?;
        }
        Ok(())
    }

    fn directory(&self, node: &str) -> PathBuf {
        self.data_dir.join("nodes").join(node)
    }

    /// Returns the names of the nodes that have a directory, in order.
    fn stored(&self) -> Vec<Str> {
        let entries = std::fs::read_dir(self.data_dir.join("nodes")).into_iter().flatten().flatten();
        let directories = entries.filter(|entry| entry.path().is_dir());
        let mut names: Vec<Str> = directories.filter_map(|entry| entry.file_name().to_str().map(Str::from)).collect();
        names.sort();
        names
    }

    async fn node(&self, name: &str) -> Result<Option<Arc<Node>>, ApiError> {
        match self.core.client().get(&Key::cluster(Kind::Node, name)).await {
            Err(ApiError::NotFound(_)) => Ok(None),
            stored => Ok(stored?.typed().cloned()),
        }
    }

    /// Returns whether a node last ran in this directory of this host. Another machine may have its name by now.
    fn is_own(&self, node: &Node) -> bool {
        let volumes = self.directory(&node.metadata.name).join("volumes");
        let is_here =
            node.metadata.annotations.get(VOLUMES_DIRECTORY).is_some_and(|path| volumes == Path::new(&**path));
        let of_this_host = machine::addresses();
        let mut addresses = node.status.addresses.iter().filter_map(|it| it.address.parse::<IpAddr>().ok());
        is_here && addresses.all(|ip| ip.is_loopback() || of_this_host.contains(&ip))
    }

    async fn list(&self, kind: Kind) -> Result<Vec<Arc<Stored>>, ApiError> {
        Ok(self.core.client().list(&Selection { scope: Scope::kind(kind), ..Selection::default() }).await?.items)
    }

    /// Writes an object. One that is gone needs no change.
    async fn write(&self, write: Write) -> Result<(), ApiError> {
        let options = WriteOptions { field_manager: AUTHOR.into(), ..WriteOptions::default() };
        match only(self.core.client().write(vec![write], &options).await) {
            Ok(_) | Err(ApiError::NotFound(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn report_stopped(&self, name: &str) -> Result<(), ApiError> {
        let Some(node) = self.node(name).await?.filter(|node| node.is_ready()) else { return Ok(()) };
        let message = "the node's server was started without this node: restart that server with a higher --nodes, or \
                       delete the node";
        let stopped = Condition::new("Ready", false, "NotStarted", message, self.core.clock.now().truncated());
        let mut node = Node::clone(&node);
        set_condition(&mut node.status.conditions, stopped);
        self.write(Write::Update(Object::Node(Arc::new(node)), Part::Status)).await
    }

    async fn rename_directory(&self, former: &str, name: &str) -> Result<(), DataDirError> {
        let directory = self.directory(former);
        // They would use their volumes beside the pods that replace them.
        let ended = leftovers::end_pods_of(&directory, self.shim).await;
        ended.map_err(|error| unusable(&directory, io::Error::other(error.to_string())))?;
        let file = directory.join(FORMER_NAMES);
        let earlier = std::fs::read_to_string(&file).unwrap_or_default();
        steersman_store::write_whole(&file, |file| writeln!(file, "{earlier}{former}"))
            .and_then(|()| std::fs::rename(&directory, self.directory(name)))
            .and_then(|()| std::fs::File::open(self.data_dir.join("nodes"))?.sync_all())
            .map_err(|error| unusable(&directory, error))
    }

    /// Replaces the object of a node by one with the labels and taints that its administrator has set.
    async fn rename_node(&self, former: &str, name: &Str) -> Result<(), ApiError> {
        let Some(old) = self.node(former).await? else { return Ok(()) };
        let mut new = Node::default();
        new.metadata.name = name.clone();
        new.metadata.labels = old.metadata.labels.clone();
        new.metadata.labels.insert("kubernetes.io/hostname", name.clone());
        new.spec.unschedulable = old.spec.unschedulable;
        new.spec.taints = old.spec.taints.clone();
        new.spec.taints.retain(|taint| !taint.key.starts_with("node.kubernetes.io/"));
        match self.write(Write::Create(Object::Node(Arc::new(new)))).await {
            Ok(()) | Err(ApiError::AlreadyExists(_)) => {}
            Err(error) => return Err(error),
        }
        self.write(Write::Delete(old.key(), DeleteOptions::default())).await
    }

    /// Writes to the store itself, since the API keeps the path and the node of a volume immutable.
    async fn move_volumes(&self, former: &str, name: &Str) -> Result<(), ApiError> {
        for stored in self.list(Kind::PersistentVolume).await? {
            let Some(volume) = stored.typed::<PersistentVolume>() else { continue };
            if volume.made_by().map(Str::as_str) != Some(former) {
                continue;
            }
            let moved = moved_volume(volume, name, &self.directory(name));
            let txn = Txn {
                preconditions: vec![Precondition::Revision(stored.key.clone(), stored.revision)],
                ops: vec![Op::Put(stored.key.clone(), Object::PersistentVolume(Arc::new(moved)))],
                at: self.core.clock.now(),
                by: AUTHOR.into(),
            };
            if self.core.store.commit(vec![txn]).await?.iter().any(Result::is_err) {
                let message =
                    format!("the object changed while it was being moved to node {name}: start the server again");
                return Err(ApiError::Conflict { key: stored.key.clone(), message });
            }
        }
        Ok(())
    }

    /// Replaces each pod of the former node by an equal one on the new node.
    async fn move_pods(&self, former: &str, name: &Str) -> Result<(), ApiError> {
        for stored in self.list(Kind::Pod).await? {
            let Some(pod) = stored.typed::<Pod>() else { continue };
            if pod.spec.node_name.as_str() != former || pod.is_terminal() {
                continue;
            }
            // A DaemonSet pins each of its pods to a name, and makes another for the new node.
            let is_pinned = pod.metadata.controller().is_some_and(|owner| owner.kind == "DaemonSet");
            let write = if is_pinned || pod.metadata.is_deleting() {
                Write::Delete(pod.key(), DeleteOptions { grace_period_seconds: Some(0), ..DeleteOptions::default() })
            } else {
                Write::Replace(Object::Pod(Arc::new(moved_pod(pod, name))), pod.metadata.uid.clone())
            };
            // A quota or a policy may refuse a pod that it once admitted. That must not keep the server from starting.
            match self.write(write).await {
                Ok(()) => {}
                Err(error @ ApiError::Conflict { .. }) => return Err(error),
                Err(error) => tracing::warn!(%error, "cannot move {} to node {name}", stored.key),
            }
        }
        Ok(())
    }
}

fn moved_volume(volume: &PersistentVolume, node: &Str, directory: &Path) -> PersistentVolume {
    let mut moved = volume.clone();
    moved.metadata.labels.insert(VOLUME_NODE, node.clone());
    if let Some(local) = &mut moved.spec.local {
        local.path = directory.join("volumes").join(volume.metadata.name.as_str()).display().to_string().into();
    }
    // The provisioner has written one requirement, for the name of the node.
    let required = moved.spec.node_affinity.as_mut().and_then(|affinity| affinity.required.as_mut());
    for term in required.into_iter().flat_map(|required| &mut required.node_selector_terms) {
        for requirement in term.match_expressions.iter_mut().chain(&mut term.match_fields) {
            requirement.values = vec![node.clone()];
        }
    }
    moved
}

fn moved_pod(pod: &Pod, node: &Str) -> Pod {
    let metadata = ObjectMeta { uid: Default::default(), resource_version: Default::default(), ..pod.metadata.clone() };
    let mut moved = Pod { metadata, spec: pod.spec.clone(), ..Pod::default() };
    moved.spec.node_name = node.clone();
    moved.spec.clear_ephemeral_containers();
    moved
}
