//! The state of a pod's shim, and its responses to agents.

use super::binds::Binder;
use super::connection::{Connection, ResponseTarget};
use super::isolation::PodNamespaces;
use super::lease::Lease;
use super::network::Network;
use super::pause::Pause;
use super::running::{Container, RunningCommand};
use super::session::Sessions;
use crate::process::record::SandboxFile;
use crate::process::sys::signals;
use crate::process::wire::{Failure, Reply};
use rustix::fs::inotify;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::time::Instant;
use steersman_domain::Str;
use steersman_domain::ports::Limits;

/// The state of one pod's shim.
#[derive(Debug)]
pub(super) struct Shim {
    pub(super) dir: PathBuf,
    pub(super) sandbox: SandboxFile,
    pub(super) listener: UnixListener,
    pub(super) children: OwnedFd,
    /// Notifies of deletions in the pod's directory. `None` if the user has no inotify instance
    /// left.
    pub(super) watch: Option<OwnedFd>,
    /// Locks the pod's directory and its address, so that a pod has a single shim.
    _locks: Vec<OwnedFd>,
    /// Set if the containers run in images.
    pub(super) namespaces: Option<PodNamespaces>,
    /// Set if they also have a network of their own.
    pub(super) network: Option<Network>,
    last_id: u64,
    pub(super) connections: BTreeMap<u64, Connection>,
    /// The latest attempt of each container.
    pub(super) containers: BTreeMap<Str, Container>,
    /// The limits of the whole pod, as the agent has last sent them.
    pub(super) pod_limits: Limits,
    /// True if the pod declares those limits itself.
    pub(super) has_fixed_pod_limits: bool,
    /// The limits that the cgroups of the pod have.
    pub(super) enforced_limits: Option<Limits>,
    pub(super) commands: BTreeMap<u64, RunningCommand>,
    pub(super) sessions: Sessions,
    pub(super) binds: BTreeMap<u64, OwnedFd>,
    pub(super) binder: Binder,
    /// Run limit of the pod without its agent.
    pub(super) lease: Option<Lease>,
    /// Set while the containers are frozen for a copy of their volumes.
    pub(super) pause: Option<Pause>,
    /// Time since when there is neither a container nor a connected agent.
    pub(super) idle_since: Option<Instant>,
    /// True if the last container that started is an init container.
    pub(super) is_initializing: bool,
    /// Requests to answer once all containers have ended; set at shutdown.
    pub(super) shutdown_waiters: Option<Vec<ResponseTarget>>,
}

impl Shim {
    pub(super) fn new(
        dir: PathBuf,
        sandbox: SandboxFile,
        listener: UnixListener,
        locks: Vec<OwnedFd>,
    ) -> io::Result<Self> {
        // A user has few inotify instances (128 by default), and a node has many shims. Those
        // without one poll instead.
        let watch = inotify::init(inotify::CreateFlags::CLOEXEC | inotify::CreateFlags::NONBLOCK)
            .and_then(|watch| inotify::add_watch(&watch, ".", inotify::WatchFlags::DELETE).map(|_| watch))
            .ok();
        let binder = Binder::new(sandbox.ip);
        Ok(Shim {
            children: signals::child_events()?,
            dir,
            sandbox,
            listener,
            watch,
            _locks: locks,
            namespaces: None,
            network: None,
            last_id: 0,
            connections: BTreeMap::new(),
            containers: BTreeMap::new(),
            pod_limits: Limits::default(),
            has_fixed_pod_limits: false,
            enforced_limits: None,
            commands: BTreeMap::new(),
            sessions: Sessions::new(),
            binds: BTreeMap::new(),
            binder,
            lease: None,
            pause: None,
            idle_since: None,
            is_initializing: false,
            shutdown_waiters: None,
        })
    }

    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(super) fn add_binds(&mut self, listener: OwnedFd) {
        let id = self.next_id();
        self.binds.insert(id, listener);
    }

    pub(super) fn reply(&mut self, waiter: ResponseTarget, reply: Reply) {
        if let Some(connection) = self.connections.get_mut(&waiter.connection)
            && connection.send(waiter.request, reply).is_err()
        {
            self.connections.remove(&waiter.connection);
        }
    }

    pub(super) fn fail(&mut self, waiter: ResponseTarget, failure: Failure) {
        self.reply(waiter, Reply::Failed(failure));
    }

    /// Sends an event to all subscribed agents.
    pub(super) fn publish(&mut self, event: &Reply) {
        self.connections.retain(|_, connection| !connection.subscribed || connection.send(0, event.clone()).is_ok());
    }
}
