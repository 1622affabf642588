//! A runtime that adds mailboxes to another one.

use super::super::settings::{MAILBOX, mailbox_capacity};
use super::super::switchboard::Switchboard;
use super::connection::serve;
use super::run::{Owner, PodNames, Run};
use super::{MAILBOX_VARIABLE, NAME_VARIABLE};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::net::Ipv4Addr;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::inspection::{Inspection, Query};
use steersman_domain::ports::{
    ContainerRecord, ContainerSpec, DiskCheck, DiskUsage, ExecOutput, ExitRecord, FullVolume, Headroom, HealthCheck,
    HealthMonitor, LogQuery, LogStream, MachineReading, Messenger, MetricsSource, PodReading, PodStream, ResizeSpec,
    Runtime, RuntimeError, RuntimeEvent, RuntimeEvents, SandboxRecord, SandboxSpec, Statistics, StreamRequest,
    Unhealthy, VolumeContent,
};
use steersman_domain::{Condition, NfsVolumeSource, Str, Uid};
use tokio::net::UnixListener;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// Maximum length of a Unix socket path: 108 bytes with the terminating zero.
const MAX_PATH: usize = 107;
/// Number of characters of the pod's UID in the socket's name.
const SOCKET_NAME_LEN: usize = 16;

/// The configuration of mailboxes.
#[derive(Clone, Debug)]
pub struct MailboxConfig {
    /// Routes messages to pods.
    pub switchboard: Switchboard,
    /// Sends to workers that `switchboard` does not know. `None`: there are none.
    pub remote: Option<Arc<dyn Messenger>>,
    /// Receives the names of the pods with open mailboxes, if set.
    pub open_names: Option<Arc<watch::Sender<PodNames>>>,
    /// Directory of the sockets. If its path is too long for a socket, a directory below the
    /// temporary directory replaces it.
    pub directory: PathBuf,
}

struct Mailbox {
    owner: Owner,
    capacity: usize,
    main: String,
    path: PathBuf,
    /// The attempt that currently receives messages.
    run: watch::Sender<Option<Arc<Run>>>,
    listener: JoinHandle<()>,
}

impl Drop for Mailbox {
    fn drop(&mut self) {
        self.listener.abort();
        if let Some(run) = self.run.borrow().as_ref() {
            run.end();
        }
        self.owner.slot.remove_sandbox();
        // The file may be gone already.
        let _none = std::fs::remove_file(&self.path);
    }
}

struct Shared {
    inner: Arc<dyn Runtime>,
    config: MailboxConfig,
    mailboxes: Mutex<BTreeMap<Uid, Arc<Mailbox>>>,
}

/// A runtime whose pods can have mailboxes.
#[derive(Clone)]
pub struct MailboxRuntime(Arc<Shared>);

impl std::fmt::Debug for MailboxRuntime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MailboxRuntime").field("directory", &self.0.config.directory).finish_non_exhaustive()
    }
}

/// Returns a directory whose path leaves room for the name of a socket.
fn socket_dir(directory: PathBuf) -> PathBuf {
    if directory.as_os_str().len() + 1 + SOCKET_NAME_LEN <= MAX_PATH {
        return directory;
    }
    let mut hasher = DefaultHasher::new();
    directory.hash(&mut hasher);
    std::env::temp_dir().join(format!("steersman-{:016x}", hasher.finish()))
}

/// Creates the directory. It must belong to this user, since others could place their own sockets
/// there.
fn create_dir(directory: &Path) -> io::Result<()> {
    std::fs::DirBuilder::new().recursive(true).mode(0o711).create(directory)?;
    let found = std::fs::symlink_metadata(directory)?;
    if !found.is_dir() || found.uid() != rustix::process::geteuid().as_raw() {
        return Err(io::Error::other(format!("{} belongs to another user", directory.display())));
    }
    Ok(())
}

impl MailboxRuntime {
    /// Adds mailboxes to the pods of a runtime.
    pub fn new(inner: Arc<dyn Runtime>, mut config: MailboxConfig) -> Self {
        config.directory = socket_dir(config.directory);
        // Sockets of an earlier process. Its surviving pods get new ones with the same names.
        for stale in std::fs::read_dir(&config.directory).into_iter().flatten().flatten() {
            let _none = std::fs::remove_file(stale.path());
        }
        MailboxRuntime(Arc::new(Shared { inner, config, mailboxes: Mutex::default() }))
    }

    /// Creates the mailbox of a pod that requests one, if it is missing.
    fn create_mailbox(&self, spec: &SandboxSpec) -> Result<(), RuntimeError> {
        if spec.annotations.get(MAILBOX).is_none() || self.0.mailboxes.lock().contains_key(&spec.uid) {
            return Ok(());
        }
        let capacity = mailbox_capacity(&spec.annotations)?;
        let config = &self.0.config;
        let name: String = spec.uid.0.chars().filter(char::is_ascii_alphanumeric).take(SOCKET_NAME_LEN).collect();
        let path = config.directory.join(name);
        let listener = create_dir(&config.directory).and_then(|()| {
            // A socket of an earlier process.
            let _none = std::fs::remove_file(&path);
            let listener = UnixListener::bind(&path)?;
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).map(|()| listener)
        });
        let listener = listener.map_err(|error| {
            RuntimeError::Unavailable(format!("cannot create the mailbox socket {}: {error}", path.display()))
        })?;
        let slot = config.switchboard.slot(&spec.namespace, &spec.name);
        slot.add_sandbox();
        let owner = Owner {
            pod: spec.uid.clone(),
            namespace: spec.namespace.clone(),
            name: spec.name.clone(),
            slot,
            switchboard: config.switchboard.clone(),
            remote: config.remote.clone(),
            open_names: config.open_names.clone(),
        };
        let run = watch::Sender::new(None);
        let listener = tokio::spawn(listen(listener, run.subscribe()));
        let main = spec.main_container.to_string();
        let mailbox = Arc::new(Mailbox { owner, capacity, main, path, run, listener });
        let before = self.0.mailboxes.lock().insert(spec.uid.clone(), mailbox);
        drop(before);
        Ok(())
    }

    /// Returns the mailbox of a container. Only the main container of a pod has one.
    fn mailbox(&self, pod: &Uid, container: &str) -> Option<Arc<Mailbox>> {
        self.0.mailboxes.lock().get(pod).filter(|mailbox| mailbox.main == container).cloned()
    }

    /// Routes messages to a new attempt of a container.
    fn begin(&self, pod: &Uid, container: &str, attempt: u32) -> Option<Arc<Mailbox>> {
        let mailbox = self.mailbox(pod, container)?;
        let current = mailbox.run.borrow().as_ref().map(|run| run.attempt);
        if current.is_none_or(|current| current < attempt) {
            let run = Run::begin(mailbox.owner.clone(), attempt, mailbox.capacity);
            if let Some(before) = mailbox.run.send_replace(Some(run)) {
                before.end();
            }
        }
        Some(mailbox)
    }

    fn end(&self, pod: &Uid, container: &ContainerRecord) {
        let run = self.mailbox(pod, &container.name).and_then(|mailbox| mailbox.run.borrow().clone());
        if let Some(run) = run.filter(|run| run.attempt == container.attempt) {
            run.end();
        }
    }

    fn remove_mailbox(&self, pod: &Uid) {
        let mailbox = self.0.mailboxes.lock().remove(pod);
        // Dropped outside the lock.
        drop(mailbox);
    }
}

/// Accepts connections of a worker, each for the current attempt.
async fn listen(listener: UnixListener, run: watch::Receiver<Option<Arc<Run>>>) {
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                if let Some(run) = run.borrow().clone() {
                    connections.spawn(serve(stream, run));
                }
            }
            Err(error) => {
                tracing::warn!(%error, "lost a connection to a mailbox");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        while connections.try_join_next().is_some() {}
    }
}

#[async_trait::async_trait]
impl HealthMonitor for MailboxRuntime {
    async fn check(&self, check: &HealthCheck) -> Result<(), Unhealthy> {
        self.0.inner.check(check).await
    }
}

#[async_trait::async_trait]
impl MetricsSource for MailboxRuntime {
    async fn usage(&self) -> Vec<PodReading> {
        self.0.inner.usage().await
    }

    async fn machine(&self) -> Option<MachineReading> {
        self.0.inner.machine().await
    }

    async fn statistics(&self, pod: &Uid, container: &str) -> Statistics {
        self.0.inner.statistics(pod, container).await
    }
}

#[async_trait::async_trait]
impl Runtime for MailboxRuntime {
    fn handler(&self) -> &'static str {
        self.0.inner.handler()
    }

    fn accepts_credentials(&self) -> bool {
        self.0.inner.accepts_credentials()
    }

    fn accepts_binary_variables(&self) -> bool {
        self.0.inner.accepts_binary_variables()
    }

    fn accepts_image_volumes(&self) -> bool {
        self.0.inner.accepts_image_volumes()
    }

    fn disks(&self) -> Vec<Arc<dyn DiskCheck>> {
        self.0.inner.disks()
    }

    async fn conditions(&self) -> Vec<Condition> {
        self.0.inner.conditions().await
    }

    async fn run_sandbox(&self, spec: &SandboxSpec) -> Result<Ipv4Addr, RuntimeError> {
        self.create_mailbox(spec)?;
        self.0.inner.run_sandbox(spec).await
    }

    async fn sandboxes(&self) -> Result<Vec<SandboxRecord>, RuntimeError> {
        let records = self.0.inner.sandboxes().await?;
        // Restores the mailboxes of pods that outlived an earlier process.
        for record in records.iter().filter(|record| !record.released) {
            if let Err(error) = self.create_mailbox(&record.spec) {
                tracing::warn!(%error, pod = %record.spec.name, "cannot restore the mailbox of a pod");
            }
            for container in record.containers.iter().filter(|container| container.exit.is_none()) {
                self.begin(&record.spec.uid, &container.name, container.attempt);
            }
        }
        Ok(records)
    }

    async fn prepare_volume(&self, pod: &Uid, name: &str, content: &VolumeContent) -> Result<(), RuntimeError> {
        self.0.inner.prepare_volume(pod, name, content).await
    }

    async fn mount_nfs(
        &self,
        pod: &Uid,
        name: &str,
        source: &NfsVolumeSource,
        options: &[Str],
    ) -> Result<(), RuntimeError> {
        self.0.inner.mount_nfs(pod, name, source, options).await
    }

    async fn start_container(&self, spec: &ContainerSpec) -> Result<ContainerRecord, RuntimeError> {
        let Some(mailbox) = self.begin(&spec.pod, &spec.name, spec.attempt) else {
            return self.0.inner.start_container(spec).await;
        };
        if let Some(user) = spec.identity.user {
            let owned = chown(&mailbox.path, Some(user), spec.identity.group);
            owned.map_err(|error| {
                RuntimeError::Refused(format!("failed to change the mailbox owner to user {user}: {error}"))
            })?;
        }
        let mut spec = spec.clone();
        spec.env.push((MAILBOX_VARIABLE.to_owned(), mailbox.path.display().to_string()));
        spec.env.push((NAME_VARIABLE.to_owned(), mailbox.owner.name.to_string()));
        let started = self.0.inner.start_container(&spec).await;
        let ended = started.as_ref().map_or(true, |record| record.exit.is_some());
        if let Some(run) = mailbox.run.borrow().as_ref().filter(|_| ended) {
            run.end();
        }
        started
    }

    async fn full_volumes(&self) -> Vec<FullVolume> {
        self.0.inner.full_volumes().await
    }

    async fn headroom(&self) -> Option<Headroom> {
        self.0.inner.headroom().await
    }

    async fn disk_usage(&self, pod: &Uid) -> Option<DiskUsage> {
        self.0.inner.disk_usage(pod).await
    }

    async fn task_count(&self, pod: &Uid) -> Option<u64> {
        self.0.inner.task_count(pod).await
    }

    async fn memory_usage(&self, pod: &Uid) -> Option<u64> {
        self.0.inner.memory_usage(pod).await
    }

    async fn pause_pod(&self, pod: &Uid, limit: Duration) -> Result<(), RuntimeError> {
        self.0.inner.pause_pod(pod, limit).await
    }

    async fn resume_pod(&self, pod: &Uid) -> Result<bool, RuntimeError> {
        self.0.inner.resume_pod(pod).await
    }

    async fn resize_container(&self, spec: &ResizeSpec) -> Result<(), RuntimeError> {
        self.0.inner.resize_container(spec).await
    }

    async fn stop_container(&self, pod: &Uid, name: &str, grace: Duration) -> Result<ExitRecord, RuntimeError> {
        let run = self.mailbox(pod, name).and_then(|mailbox| mailbox.run.borrow().clone());
        if let Some(run) = &run {
            run.close();
        }
        let exit = self.0.inner.stop_container(pod, name, grace).await?;
        if let Some(run) = run {
            run.end();
        }
        Ok(exit)
    }

    async fn run_on(&self, pod: &Uid, within: Duration, grace: Duration) -> Result<(), RuntimeError> {
        self.0.inner.run_on(pod, within, grace).await
    }

    async fn exec(
        &self,
        pod: &Uid,
        name: &str,
        command: &[String],
        timeout: Duration,
    ) -> Result<ExecOutput, RuntimeError> {
        self.0.inner.exec(pod, name, command, timeout).await
    }

    async fn open_stream(&self, request: &StreamRequest) -> Result<PodStream, RuntimeError> {
        self.0.inner.open_stream(request).await
    }

    async fn inspect(&self, pod: &Uid, query: Query) -> Option<Inspection> {
        self.0.inner.inspect(pod, query).await
    }

    async fn ports_open(&self, pod: &Uid, ports: &[u16]) -> Result<(), RuntimeError> {
        self.0.inner.ports_open(pod, ports).await
    }

    async fn logs(&self, query: LogQuery) -> Result<Box<dyn LogStream>, RuntimeError> {
        self.0.inner.logs(query).await
    }

    async fn release_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.remove_mailbox(pod);
        self.0.inner.release_sandbox(pod).await
    }

    async fn remove_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.remove_mailbox(pod);
        self.0.inner.remove_sandbox(pod).await
    }

    async fn reset_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.remove_mailbox(pod);
        self.0.inner.reset_sandbox(pod).await
    }

    async fn suspend_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.remove_mailbox(pod);
        self.0.inner.suspend_sandbox(pod).await
    }

    async fn pods_with_kept_files(&self) -> Vec<Uid> {
        self.0.inner.pods_with_kept_files().await
    }

    async fn discard_kept_files(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.0.inner.discard_kept_files(pod).await
    }

    async fn events(&self) -> Box<dyn RuntimeEvents> {
        Box::new(Events { runtime: self.clone(), inner: self.0.inner.events().await })
    }
}

/// The events of the wrapped runtime. An exit closes the mailbox of the worker.
struct Events {
    runtime: MailboxRuntime,
    inner: Box<dyn RuntimeEvents>,
}

#[async_trait::async_trait]
impl RuntimeEvents for Events {
    async fn next(&mut self) -> Option<RuntimeEvent> {
        let event = self.inner.next().await?;
        match &event {
            RuntimeEvent::Exited { pod, container } => self.runtime.end(pod, container),
            RuntimeEvent::SandboxLost { pod, .. } => self.runtime.remove_mailbox(pod),
            RuntimeEvent::Warned { .. } => {}
        }
        Some(event)
    }
}
