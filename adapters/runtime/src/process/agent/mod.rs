//! The agent's side of the process runtime: addresses, volumes, limits and the connections to the
//! shims.

mod anonymous_volumes;
mod block_volumes;
mod conditions;
mod connection;
mod container_support;
mod devices;
mod image_launch;
mod inspection;
mod kept_files;
mod kubelet_mounts;
mod launch;
mod log_mounts;
mod logs;
mod lookup;
mod low_ports;
mod network;
mod nfs;
mod pod;
mod propagation;
mod restrictions;
mod runtime;
mod sandbox;
mod seccomp;
mod shim_watch;
mod streams;
mod template;
mod volumes;

use super::address::AddressPool;
use super::cgroup::{self, Detected};
use super::config::{NodeConfig, OpenError, ProcessConfig};
use super::devices::Plugins;
use crate::image::LocalImages;
use crate::layout;
use crate::privileges::Privileges;
use crate::tree_removal::remove_tree;
use parking_lot::Mutex;
use pod::Pod;
use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use steersman_domain::Uid;
use steersman_domain::container_network::is_container_address;
use steersman_domain::ports::{RuntimeError, RuntimeEvent};
use template::Template;
use tokio::sync::{OnceCell, mpsc};

/// The process runtime: runs pods as operating-system processes. Clones are cheap and share the
/// same runtime. Dropping it leaves the pods running.
#[derive(Clone)]
pub struct ProcessRuntime {
    inner: Arc<Inner>,
}

impl fmt::Debug for ProcessRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProcessRuntime").field("data_dir", &self.inner.config.data_dir).finish_non_exhaustive()
    }
}

/// The state that all parts of the agent's side share.
struct Inner {
    config: ProcessConfig,
    node: NodeConfig,
    pods_dir: PathBuf,
    privileges: Privileges,
    detected: Detected,
    _roots: cgroup::Roots,
    pods: Mutex<BTreeMap<Uid, Arc<Pod>>>,
    addresses: Mutex<AddressPool>,
    /// Locked while a container gets its devices.
    assigning: Mutex<()>,
    /// Set if containers run in images.
    plugins: Option<Arc<Plugins>>,
    subscribers: Mutex<Vec<mpsc::UnboundedSender<RuntimeEvent>>>,
    /// Set if containers run in images.
    images: Option<LocalImages>,
    template: tokio::sync::Mutex<Option<Template>>,
    /// `Ok` if binds can be rewritten or, with images, if containers can run. Probed once.
    probed: OnceCell<Result<(), String>>,
    /// True if the missing enforcement of limits was logged: once per node, not per container.
    warned: AtomicBool,
}

impl ProcessRuntime {
    /// Opens the runtime on its data directory, and adopts all existing pods. It connects to
    /// running shims, and reads the exit records of containers that have ended. Call it in a tokio
    /// runtime with IO and time.
    ///
    /// # Errors
    /// When the directory is unusable or the configuration is invalid. A pod with damaged records
    /// is skipped with a warning.
    pub async fn open(config: ProcessConfig) -> Result<Self, OpenError> {
        Self::open_with(config, None, NodeConfig::default()).await
    }

    /// Opens the runtime `container`, whose pods run in images. Its `pod_subnet`, for pods whose
    /// options name no range, must be within 10.216.0.0/13. Its data directory must not be that of
    /// another runtime.
    ///
    /// # Errors
    /// As [`open`](Self::open). A host that cannot run containers is reported by the conditions.
    pub async fn open_for_containers(config: ProcessConfig, images: LocalImages) -> Result<Self, OpenError> {
        Self::open_with(config, Some(images), NodeConfig::default()).await
    }

    pub(super) async fn open_with(
        config: ProcessConfig,
        images: Option<LocalImages>,
        node: NodeConfig,
    ) -> Result<Self, OpenError> {
        check(&config, images.is_some())?;
        let pods_dir = config.data_dir.join("pods");
        make_private_dir(&config.data_dir)?;
        make_private_dir(&pods_dir)?;
        let at = |source| OpenError::Directory { path: pods_dir.clone(), source };
        let pods_dir = fs::canonicalize(&pods_dir).map_err(at)?;
        let last = fs::read_to_string(config.data_dir.join("next-address")).ok();
        let last = last.and_then(|text| text.trim().parse().ok()).unwrap_or(0);
        let detected = cgroup::detect(&config.cgroup_parent);
        if let Some(logs) = &node.logs {
            logs.add_runtime(&pods_dir);
            if let Some(images) = &images {
                images.take_space_from(logs);
            }
        }
        let configured = node.devices.iter().map(|setting| setting.resource.clone()).collect();
        let node_dir = node.data_dir.as_deref().unwrap_or(&config.data_dir);
        let plugins = images.is_some().then(|| Plugins::open(node_dir, configured));
        let inner = Arc::new(Inner {
            plugins,
            addresses: Mutex::new(AddressPool::new(last)),
            _roots: cgroup::Roots::hold(&detected.cgroups),
            detected,
            privileges: Privileges::current(),
            pods: Mutex::default(),
            assigning: Mutex::default(),
            subscribers: Mutex::default(),
            images,
            template: tokio::sync::Mutex::default(),
            probed: OnceCell::new(),
            warned: AtomicBool::new(false),
            pods_dir,
            config,
            node,
        });
        inner.adopt_all().await.map_err(|source| OpenError::Directory { path: inner.pods_dir.clone(), source })?;
        tokio::spawn(shim_watch::run(Arc::downgrade(&inner)));
        Ok(ProcessRuntime { inner })
    }
}

fn check(config: &ProcessConfig, has_images: bool) -> Result<(), OpenError> {
    let invalid = |message: String| Err(OpenError::Invalid(message));
    if has_images && !is_container_address(config.pod_subnet) {
        return invalid(format!("container addresses must be within 10.216.0.0/13, not {}", config.pod_subnet));
    }
    if !has_images && config.pod_subnet.octets()[0] != 127 {
        return invalid(format!("pod addresses must be loopback addresses (127.x.y.0), not {}", config.pod_subnet));
    }
    if config.shim.is_empty() {
        return invalid("no shim command: set it to the steer binary and `__shim`".to_owned());
    }
    let parts = Path::new(&config.cgroup_parent);
    if config.cgroup_parent.is_empty() || !parts.components().all(|c| matches!(c, std::path::Component::Normal(_))) {
        return invalid(format!("{:?} is not a valid cgroup name", config.cgroup_parent));
    }
    Ok(())
}

fn make_private_dir(path: &Path) -> Result<(), OpenError> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(|source| OpenError::Directory { path: path.to_owned(), source })
}

impl Inner {
    fn pod(&self, uid: &Uid) -> Result<Arc<Pod>, RuntimeError> {
        self.pods.lock().get(uid).cloned().ok_or_else(|| RuntimeError::NotFound(format!("pod {uid}")))
    }

    /// Sends an event to all subscribers. Their queues are unbounded: there is one event per
    /// container attempt, and attempts are slower than any reader.
    fn publish(&self, event: &RuntimeEvent) {
        self.subscribers.lock().retain(|subscriber| subscriber.send(event.clone()).is_ok());
    }

    /// Returns whether binds can be rewritten on this host, or the reason why not. The first call
    /// probes it.
    async fn rewriting(&self) -> &Result<(), String> {
        self.probed.get_or_init(|| self.try_rewriting()).await
    }

    async fn try_rewriting(&self) -> Result<(), String> {
        let mut command = self.shim_command()?;
        let output = command.arg("probe").output().await;
        let output = output.map_err(|e| format!("{}: {e}", self.config.shim[0].to_string_lossy()))?;
        if output.status.success() {
            return Ok(());
        }
        Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
    }

    /// Returns the shim command with an empty environment.
    fn shim_command(&self) -> Result<tokio::process::Command, String> {
        let (program, args) = self.config.shim.split_first().ok_or("no shim command")?;
        let mut command = tokio::process::Command::new(program);
        command.args(args).env_clear().stdin(std::process::Stdio::null()).kill_on_drop(false);
        Ok(command)
    }

    /// Removes a directory of a pod. Succeeds if it is missing.
    fn remove_tree(&self, path: &Path) -> std::io::Result<()> {
        self.images.as_ref().map_or_else(|| remove_tree(path), |images| images.helper().remove_tree(path))
    }

    /// Returns the data directory of the node.
    fn node_dir(&self) -> &Path {
        self.node.data_dir.as_deref().unwrap_or(&self.config.data_dir)
    }

    fn pod_dir(&self, uid: &Uid) -> Result<PathBuf, RuntimeError> {
        if !layout::is_safe_name(uid.as_str()) {
            return Err(RuntimeError::Refused(format!("{uid:?} is not a valid pod UID")));
        }
        Ok(self.pods_dir.join(uid.as_str()))
    }
}
