//! The kubelet's side of the device plugin API.
//!
//! A plugin calls `Register` on `kubelet.sock` (`registration`). The node then follows the plugin's device list, which
//! becomes part of the inventory. The node picks the devices for a container as it does for any other resource, and
//! asks the plugin what the container needs in order to use them (`allocation`).

mod allocation;
mod registration;
mod wire;

use super::edits::Edits;
use super::error::DeviceError;
use super::inventory::Inventory;
use crate::device_setting::check_name;
use crate::kubelet_directory::{KubeletDirectory, connect, short_path};
use crate::process::record;
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use std::{fs, io};
use steersman_domain::Str;
use steersman_network::grpc::{self, GrpcError};
use tokio::net::UnixListener;
use tokio::task::{AbortHandle, JoinSet};
pub(in crate::process) use wire::Allocation;

const VERSION: &str = "v1beta1";
const SOCKET: &str = "kubelet.sock";
/// The resources that plugins have ever registered, in the node's directory. Without this list, a pod that starts before
/// its plugin after a reboot would run without its device.
const KNOWN_RESOURCES: &str = "device-plugins.json";
const MAX_RESOURCES: usize = 256;
/// The kubelet's limit for `PreStartContainer`.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Some plugins register before they listen.
const CONNECT_ATTEMPTS: u32 = 50;
const CONNECT_INTERVAL: Duration = Duration::from_millis(200);
/// After this time, a missing plugin has probably been uninstalled, and is no longer reported as a problem.
const MISSED_FOR: Duration = Duration::from_secs(600);

/// The device plugins of a node. Dropping it closes their connections.
#[derive(Debug)]
pub(in crate::process) struct Plugins {
    node_dir: PathBuf,
    /// The resources from `--devices`, which no plugin can take over.
    configured: BTreeSet<Str>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    listener: Option<Task>,
    resources: BTreeMap<Str, Resource>,
}

#[derive(Debug)]
struct Resource {
    status: Status,
    watch: Option<Task>,
}

#[derive(Debug)]
enum Status {
    Missing { since: Instant },
    Connected(Connection),
}

#[derive(Clone, Debug)]
struct Connection {
    socket: PathBuf,
    needs_pre_start: bool,
    /// Whether each device is healthy, by its ID.
    devices: Arc<BTreeMap<String, bool>>,
}

/// A task that is aborted on drop.
#[derive(Debug)]
struct Task(AbortHandle);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Resource {
    fn missing(watch: Option<Task>) -> Self {
        Resource { status: Status::Missing { since: Instant::now() }, watch }
    }
}

impl Plugins {
    pub(in crate::process) fn open(node_dir: &Path, configured: BTreeSet<Str>) -> Arc<Self> {
        let known: Vec<Str> = record::read_json(&node_dir.join(KNOWN_RESOURCES)).ok().flatten().unwrap_or_default();
        let known = known.into_iter().filter(|name| !configured.contains(name));
        let resources = known.map(|name| (name, Resource::missing(None))).collect();
        Arc::new(Plugins {
            node_dir: node_dir.to_owned(),
            configured,
            state: Mutex::new(State { listener: None, resources }),
        })
    }

    /// Starts accepting registrations, unless it already does.
    pub(in crate::process) fn listen(self: &Arc<Self>) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.listener.is_some() {
            return Ok(());
        }
        let directory = self.directory()?;
        // Plugins register again when their own socket or the kubelet's is deleted.
        for entry in fs::read_dir(&directory)?.flatten() {
            if entry.file_type().is_ok_and(|kind| kind.is_socket()) {
                fs::remove_file(entry.path())?;
            }
        }
        let (path, _directory) = short_path(&directory.join(SOCKET))?;
        let accepting = accept(UnixListener::bind(path)?, Arc::downgrade(self));
        state.listener = Some(Task(tokio::spawn(accepting).abort_handle()));
        Ok(())
    }

    fn directory(&self) -> io::Result<PathBuf> {
        Ok(KubeletDirectory::open(&self.node_dir)?.root().join(KubeletDirectory::DEVICE_PLUGINS))
    }

    fn register(self: &Arc<Self>, request: &[u8]) -> Result<(), String> {
        let request = wire::RegisterRequest::decode(request).map_err(|error| error.to_string())?;
        if request.version != VERSION {
            return Err(format!(
                "the plugin uses API version {:.32}, but the node supports {VERSION}",
                request.version
            ));
        }
        if Path::new(&request.endpoint).file_name().is_none_or(|name| *name != *request.endpoint) {
            return Err("the endpoint must be the name of a socket in the device-plugins directory".into());
        }
        let name = Str::from(request.resource_name);
        check_name(&name).map_err(|_| format!("{name:.128} is not a valid extended resource name"))?;
        if self.configured.contains(&name) {
            return Err(format!("the node already offers {name}: remove it from --devices"));
        }
        let socket = self.directory().map_err(|error| error.to_string())?.join(request.endpoint);
        let mut state = self.state.lock();
        if !state.resources.contains_key(&name) {
            if state.resources.len() >= MAX_RESOURCES {
                return Err(format!("the node has reached the limit of {MAX_RESOURCES} plugin resources"));
            }
            let known = Vec::from_iter(state.resources.keys().chain([&name]));
            let saved = record::write_json(&self.node_dir.join(KNOWN_RESOURCES), &known, true);
            saved.map_err(|error| format!("cannot record the resource: {error}"))?;
        }
        let watch = tokio::spawn(follow(Arc::downgrade(self), name.clone(), socket));
        state.resources.insert(name, Resource::missing(Some(Task(watch.abort_handle()))));
        Ok(())
    }

    /// Adds the plugins' devices to an inventory.
    pub(in crate::process) fn add_to(&self, inventory: &mut Inventory) {
        for (name, resource) in &self.state.lock().resources {
            let mut healthy = Vec::new();
            match &resource.status {
                Status::Missing { since } if since.elapsed() > MISSED_FOR => {}
                Status::Missing { .. } => {
                    inventory.problems.push(format!("{name}: its device plugin is not connected"))
                }
                Status::Connected(Connection { devices, .. }) => {
                    healthy.extend(devices.iter().filter(|(_, is_healthy)| **is_healthy).map(|(id, _)| id.as_str()));
                    let unhealthy = devices.len() - healthy.len();
                    let all = devices.len();
                    if unhealthy > 0 {
                        let problem =
                            format!("{name}: its device plugin reports {unhealthy} of {all} devices as unhealthy");
                        inventory.problems.push(problem);
                    }
                }
            }
            inventory.add_plugin(name, &healthy);
        }
    }

    fn connection(&self, resource: &Str) -> Result<Connection, DeviceError> {
        match self.state.lock().resources.get(resource).map(|resource| &resource.status) {
            Some(Status::Connected(connection)) => Ok(connection.clone()),
            _ => Err(DeviceError::Plugin { resource: resource.clone(), reason: "it is not connected".into() }),
        }
    }

    /// Asks a resource's plugin what a container needs in order to use some devices. Call it once per container, because
    /// some plugins fail if they are asked again.
    pub(in crate::process) async fn allocate(&self, resource: &Str, ids: &[String]) -> Result<Allocation, DeviceError> {
        let failed = |reason: String| DeviceError::Plugin { resource: resource.clone(), reason };
        let request = wire::AllocateRequest { containers: vec![wire::DeviceIds { ids: ids.to_vec() }] };
        let socket = self.connection(resource)?.socket;
        let response: wire::AllocateResponse = call(&socket, "Allocate", &request).await.map_err(failed)?;
        response.containers.into_iter().next().ok_or_else(|| failed("its response is empty".into()))
    }

    /// Lets the plugin prepare allocated devices for a start or restart, and returns the container's edits.
    pub(in crate::process) async fn prepare(
        &self,
        resource: &Str,
        ids: Vec<String>,
        allocation: Allocation,
    ) -> Result<Edits, DeviceError> {
        let failed = |reason: String| DeviceError::Plugin { resource: resource.clone(), reason };
        let connection = self.connection(resource)?;
        if connection.needs_pre_start {
            call::<wire::Empty>(&connection.socket, "PreStartContainer", &wire::DeviceIds { ids })
                .await
                .map_err(failed)?;
        }
        let kubelet = KubeletDirectory::open(&self.node_dir).map_err(DeviceError::Record)?;
        let converted = tokio::task::spawn_blocking(move || allocation::edits(allocation, &kubelet)).await;
        converted.map_err(|error| failed(error.to_string()))?
    }
}

async fn accept(listener: UnixListener, plugins: Weak<Plugins>) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(CONNECT_INTERVAL).await;
            continue;
        };
        let plugins = plugins.clone();
        let serving = registration::serve(stream, move |request: &[u8]| register(&plugins, request));
        connections.spawn(tokio::time::timeout(CALL_TIMEOUT, serving));
    }
}

/// Handles a plugin's registration request, and logs the reason if it is refused.
fn register(plugins: &Weak<Plugins>, request: &[u8]) -> Result<(), String> {
    let registered = plugins.upgrade().ok_or("the node is shutting down")?.register(request);
    registered.inspect_err(|reason| tracing::warn!("refused a device plugin: {}", reason.escape_debug()))
}

/// Keeps a resource's devices up to date until its plugin goes away.
async fn follow(plugins: Weak<Plugins>, name: Str, socket: PathBuf) {
    let own = tokio::task::id();
    let result = watch(&socket, |connection| set_status(&plugins, &name, own, Status::Connected(connection))).await;
    tracing::info!(resource = %name, "the device plugin disconnected: {}", result.err().unwrap_or("it exited".into()));
    set_status(&plugins, &name, own, Status::Missing { since: Instant::now() });
}

/// Sets a resource's status, unless another task has taken over from the task `own`.
fn set_status(plugins: &Weak<Plugins>, name: &Str, own: tokio::task::Id, status: Status) {
    let Some(plugins) = plugins.upgrade() else { return };
    let mut state = plugins.state.lock();
    if let Some(resource) = state.resources.get_mut(name).filter(|resource| is_watched_by(resource, own)) {
        resource.status = status;
    }
}

/// Returns whether `task` is the one that watches the resource. An aborted task can still be running when its successor
/// starts.
fn is_watched_by(resource: &Resource, task: tokio::task::Id) -> bool {
    resource.watch.as_ref().is_some_and(|watch| watch.0.id() == task)
}

async fn watch(socket: &Path, update: impl Fn(Connection)) -> Result<(), String> {
    for _ in 1..CONNECT_ATTEMPTS {
        if connect(socket).await.is_ok() {
            break;
        }
        tokio::time::sleep(CONNECT_INTERVAL).await;
    }
    let options: wire::Options = call(socket, "GetDevicePluginOptions", &wire::Empty {}).await?;
    let stream = connect(socket).await.map_err(|error| error.to_string())?;
    grpc::call_streaming(stream, &uri("ListAndWatch"), &[], |message| {
        decode_connection(socket, &options, message).map(&update)
    })
    .await
    .map_err(describe)
}

/// Decodes a message from a plugin's `ListAndWatch` stream.
fn decode_connection(socket: &Path, options: &wire::Options, message: bytes::Bytes) -> Result<Connection, GrpcError> {
    let list = wire::DeviceList::decode(message).map_err(|error| GrpcError::Failed(error.to_string()))?;
    let devices = list.devices.into_iter().map(|device| (device.id, device.health == "Healthy")).collect();
    let needs_pre_start = options.pre_start_required;
    Ok(Connection { socket: socket.to_owned(), needs_pre_start, devices: Arc::new(devices) })
}

fn uri(method: &str) -> String {
    format!("http://localhost/{VERSION}.DevicePlugin/{method}")
}

async fn call<R: Message + Default>(socket: &Path, method: &str, request: &impl Message) -> Result<R, String> {
    let exchange = async {
        let stream = connect(socket).await.map_err(|error| error.to_string())?;
        let response = grpc::call(stream, &uri(method), &request.encode_to_vec()).await.map_err(describe)?;
        R::decode(response).map_err(|error| error.to_string())
    };
    let result = tokio::time::timeout(CALL_TIMEOUT, exchange).await.unwrap_or_else(|_| Err("timed out".into()));
    result.map_err(|reason| format!("{method}: {reason}"))
}

fn describe(error: GrpcError) -> String {
    match error {
        GrpcError::Status { message, .. } => percent_decode_str(&message).decode_utf8_lossy().into_owned(),
        other => other.to_string(),
    }
}
