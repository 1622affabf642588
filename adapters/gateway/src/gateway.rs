//! The state that all connections share.

use crate::passwords::Passwords;
use crate::pool::Pools;
use crate::record::{Counters, Recorder};
use crate::tls::Configs;
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::Duration;
use steersman_application::gateway::{Entry, Table};
use steersman_domain::Str;
use steersman_network::proxy::Proxy;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// The concurrent copies of requests for mirrors. Further ones are not sent.
const MAX_COPIES: usize = 1024;

/// The time limits for clients.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The time for the first bytes of a connection, with its TLS handshake.
    pub handshake: Duration,
    /// The time for the head of a request, with the pause before it, and for each part of a body.
    pub silence: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Limits { handshake: Duration::from_secs(10), silence: Duration::from_secs(75) }
    }
}

/// The gateway of a host.
#[derive(Debug)]
pub struct Gateway {
    pub(crate) proxy: Arc<Proxy>,
    pub(crate) limits: Limits,
    pub(crate) table: RwLock<Table<Counters>>,
    pub(crate) pools: Pools,
    pub(crate) tls: Configs,
    pub(crate) passwords: Passwords,
    pub(crate) retired: watch::Receiver<bool>,
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) copies: Arc<Semaphore>,
    /// Half of the proxy's descriptors. The rest stays for Services and DNS.
    pub(crate) descriptors: Arc<Semaphore>,
    /// The connections of each client.
    clients: Mutex<HashMap<Ipv4Addr, usize>>,
}

/// A counted connection or stream of a client.
pub(crate) struct Seat {
    gateway: Arc<Gateway>,
    client: Ipv4Addr,
    _descriptors: OwnedSemaphorePermit,
}

impl Gateway {
    /// Creates a gateway without entries, and makes it the handler of a proxy. `log` gets a line of JSON for each request.
    pub fn new(proxy: Arc<Proxy>, limits: Limits, log: Option<SyncSender<Vec<u8>>>) -> Arc<Self> {
        let gateway = Arc::new(Gateway {
            retired: proxy.retirement(),
            descriptors: Arc::new(Semaphore::new(proxy.descriptors() / 2)),
            copies: Arc::new(Semaphore::new(MAX_COPIES)),
            table: RwLock::default(),
            pools: Pools::default(),
            tls: Configs::default(),
            passwords: Default::default(),
            recorder: Arc::new(Recorder { unrouted: Arc::default(), log }),
            clients: Mutex::default(),
            proxy,
            limits,
        });
        let handler = Arc::downgrade(&gateway);
        gateway.proxy.use_handler(handler);
        gateway
    }

    /// Replaces or removes entries, by the names of their Secrets. Requests see all of these changes or none.
    pub fn apply(&self, changes: Vec<(Str, Option<Entry>)>) {
        let mut table = self.table.write();
        changes.into_iter().for_each(|(name, entry)| table.set(&name, entry));
    }

    /// Counts a connection or a stream. One address gets a part of all, so that it cannot keep the others out.
    pub(crate) fn seat(self: &Arc<Self>, client: Ipv4Addr, descriptors: u32) -> Option<Seat> {
        let descriptors = self.descriptors.clone().try_acquire_many_owned(descriptors).ok()?;
        let mut clients = self.clients.lock();
        if clients.get(&client).is_some_and(|count| *count >= self.proxy.descriptors() / 8) {
            return None;
        }
        *clients.entry(client).or_default() += 1;
        Some(Seat { gateway: self.clone(), client, _descriptors: descriptors })
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut clients = self.gateway.clients.lock();
        if let Some(count @ 2..) = clients.remove(&self.client) {
            clients.insert(self.client, count - 1);
        }
    }
}
