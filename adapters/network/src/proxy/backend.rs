//! Pods and their endpoints, with their connections.
//!
//! A [`Pod`] is shared by all Services that list it. It has the connections and the
//! draining flag under one lock, so that no connection is missed by a drain. A [`Backend`] is that
//! pod behind one Service port.

use super::activity::Activity;
use super::spec::{Endpoint, PodUid};
use parking_lot::Mutex;
use slab::Slab;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tokio::sync::Notify;
use tokio::time::Instant;

#[derive(Debug)]
pub(super) struct Pod {
    pub(super) uid: PodUid,
    state: Mutex<PodState>,
    /// Copy of `PodState::drained` for relays, which read it for every response head.
    drained: AtomicBool,
    /// The number of [`Withdrawal`]s in effect.
    withdrawals: AtomicUsize,
    /// Wakes relays when this pod or one of its backends starts draining.
    pub(super) changed: Notify,
    /// Wakes drains when a connection ends or becomes less busy.
    pub(super) calmer: Notify,
}

#[derive(Debug, Default)]
struct PodState {
    /// Open and connecting connections.
    connections: Slab<Arc<Mutex<Activity>>>,
    drained: bool,
    down_until: Option<Instant>,
    /// Addresses on this node at which the pod serves Services.
    addresses: BTreeSet<SocketAddrV4>,
    /// The addresses that a Service has declared as HTTP.
    http_addresses: BTreeSet<SocketAddrV4>,
}

impl PodState {
    fn accepts_connections(&self, now: Instant) -> bool {
        !self.drained && self.is_up(now)
    }

    fn is_up(&self, now: Instant) -> bool {
        self.down_until.is_none_or(|until| now >= until)
    }
}

impl Pod {
    pub(super) fn new(uid: PodUid) -> Self {
        let state = Mutex::default();
        let drained = AtomicBool::new(false);
        Self { uid, state, drained, withdrawals: AtomicUsize::new(0), changed: Notify::new(), calmer: Notify::new() }
    }

    /// Rejects new connections. When this returns, all existing ones are counted.
    pub(super) fn drain(&self) {
        self.state.lock().drained = true;
        self.drained.store(true, Ordering::Release);
        self.changed.notify_waiters();
    }

    pub(super) fn set_down(&self, until: Instant) {
        self.state.lock().down_until = Some(until);
    }

    /// Clears the down state, but not a drain.
    pub(super) fn clear_down(&self) {
        self.state.lock().down_until = None;
    }

    /// Accepts new connections again.
    pub(super) fn set_up(&self) {
        let mut state = self.state.lock();
        (state.drained, state.down_until) = (false, None);
        self.drained.store(false, Ordering::Release);
    }

    pub(super) fn is_drained(&self) -> bool {
        self.drained.load(Ordering::Acquire)
    }

    fn is_withdrawn(&self) -> bool {
        self.withdrawals.load(Ordering::Acquire) > 0
    }

    /// Returns whether this host or the pod's own host is draining it.
    fn is_leaving(&self) -> bool {
        self.is_drained() || self.is_withdrawn()
    }

    pub(super) fn accepts_connections(&self, now: Instant) -> bool {
        self.state.lock().accepts_connections(now)
    }

    /// Returns the number of open and connecting connections.
    pub(super) fn active(&self) -> usize {
        self.state.lock().connections.len()
    }

    /// Returns the state of the busiest connection, if there is one.
    pub(super) fn busiest(&self) -> Option<Activity> {
        self.state.lock().connections.iter().map(|(_, activity)| *activity.lock()).max()
    }

    /// Records an address on this node at which the pod listens.
    pub(super) fn add_address(&self, address: SocketAddrV4) {
        self.state.lock().addresses.insert(address);
    }

    pub(super) fn is_listening_on(&self, address: SocketAddrV4) -> bool {
        self.state.lock().addresses.contains(&address)
    }

    pub(super) fn has_ip(&self, ip: Ipv4Addr) -> bool {
        self.state.lock().addresses.iter().any(|address| *address.ip() == ip)
    }

    /// Records that the pod speaks HTTP at an address on this node.
    pub(super) fn add_http_address(&self, address: SocketAddrV4) {
        self.state.lock().http_addresses.insert(address);
    }

    pub(super) fn speaks_http_on(&self, address: SocketAddrV4) -> bool {
        self.state.lock().http_addresses.contains(&address)
    }
}

/// Until this is dropped, a pod gets new connections only if no other endpoint takes them, and its idle HTTP
/// connections close.
#[derive(Debug)]
pub(super) struct Withdrawal(Arc<Pod>);

impl Withdrawal {
    pub(super) fn begin(pod: Arc<Pod>) -> Self {
        pod.withdrawals.fetch_add(1, Ordering::AcqRel);
        pod.changed.notify_waiters();
        Withdrawal(pod)
    }
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        self.0.withdrawals.fetch_sub(1, Ordering::AcqRel);
    }
}

#[derive(Debug)]
pub(super) struct Backend {
    pub(super) pod: Arc<Pod>,
    pub(super) address: SocketAddrV4,
    /// The node of the pod. `None`: this one.
    pub(super) node: Option<Arc<str>>,
    /// The Service lists this endpoint as draining, or no longer lists it.
    retired: AtomicBool,
    suspicious_until: Mutex<Option<Instant>>,
    /// A connect has gone unanswered, and no background retest has succeeded since.
    is_silent: AtomicBool,
}

impl Backend {
    pub(super) fn new(pod: Arc<Pod>, endpoint: &Endpoint, retired: bool) -> Self {
        let address = endpoint.address;
        let node = endpoint.node.clone();
        let is_silent = AtomicBool::new(false);
        Self { pod, address, node, retired: AtomicBool::new(retired), suspicious_until: Mutex::new(None), is_silent }
    }

    pub(super) fn set_retired(&self, retired: bool) {
        if self.retired.swap(retired, Ordering::AcqRel) != retired && retired {
            self.pod.changed.notify_waiters();
        }
    }

    /// Returns whether its connections should close as soon as possible.
    pub(super) fn is_draining(&self) -> bool {
        self.retired.load(Ordering::Acquire) || self.pod.is_leaving()
    }

    pub(super) fn is_usable(&self, now: Instant) -> bool {
        !self.retired.load(Ordering::Acquire) && self.pod.accepts_connections(now)
    }

    pub(super) fn suspect(&self, until: Instant) {
        *self.suspicious_until.lock() = Some(until);
    }

    pub(super) fn clear_suspicion(&self) {
        *self.suspicious_until.lock() = None;
    }

    /// Records whether the endpoint answers connects, and returns the previous value.
    pub(super) fn set_silent(&self, is_silent: bool) -> bool {
        self.is_silent.swap(is_silent, Ordering::AcqRel)
    }

    /// Returns whether other endpoints are preferred, because a connect failed recently or the pod is withdrawn.
    pub(super) fn is_suspicious(&self, now: Instant) -> bool {
        self.pod.is_withdrawn()
            || self.is_silent.load(Ordering::Acquire)
            || self.suspicious_until.lock().is_some_and(|until| now < until)
    }

    /// Counts a connection on the pod. Returns `None` if the pod accepts none.
    pub(super) fn lease(self: &Arc<Self>, now: Instant) -> Option<Lease> {
        if self.retired.load(Ordering::Acquire) {
            return None;
        }
        ConnectionGuard::acquire(&self.pod, now).map(|guard| Lease { backend: self.clone(), guard })
    }

    /// Counts a connection on a pod that may be draining. Returns `None` if it is down.
    pub(super) fn lease_draining(self: &Arc<Self>, now: Instant) -> Option<Lease> {
        ConnectionGuard::acquire_if(&self.pod, |state| state.is_up(now))
            .map(|guard| Lease { backend: self.clone(), guard })
    }
}

/// A connection that is counted on a pod, from before the connect until it is dropped.
#[derive(Debug)]
pub(super) struct Lease {
    pub(super) backend: Arc<Backend>,
    pub(super) guard: ConnectionGuard,
}

/// Counts as a connection of the pod until it is dropped.
#[derive(Debug)]
pub(super) struct ConnectionGuard {
    pod: Arc<Pod>,
    number: usize,
    activity: Arc<Mutex<Activity>>,
}

impl ConnectionGuard {
    /// Counts a connection on the pod. Returns `None` if the pod accepts none.
    pub(super) fn acquire(pod: &Arc<Pod>, now: Instant) -> Option<Self> {
        Self::acquire_if(pod, |state| state.accepts_connections(now))
    }

    fn acquire_if(pod: &Arc<Pod>, accepts: impl FnOnce(&PodState) -> bool) -> Option<Self> {
        let mut state = pod.state.lock();
        if !accepts(&state) {
            return None;
        }
        let activity = Arc::new(Mutex::new(Activity::Expected));
        let number = state.connections.insert(activity.clone());
        Some(Self { pod: pod.clone(), number, activity })
    }

    /// Records what the connection is doing now.
    pub(super) fn set(&self, activity: Activity) {
        let before = std::mem::replace(&mut *self.activity.lock(), activity);
        if activity < before && self.pod.is_leaving() {
            self.pod.calmer.notify_waiters();
        }
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.pod.state.lock().connections.remove(self.number);
        self.pod.calmer.notify_waiters();
    }
}
