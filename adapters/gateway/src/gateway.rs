//! The state that all connections share.

use crate::passwords::Passwords;
use crate::pool::Pools;
use crate::rate_limits::Limiter;
use crate::record::{Counters, Recorder};
use crate::tally::{Tally, TallyGuard, counted_address};
use crate::tls::Configs;
use crate::unmatched::{MatchedHosts, Sites};
use parking_lot::{Mutex, RwLock};
use std::net::{IpAddr, SocketAddrV4};
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant};
use steersman_application::gateway::{ClusterSettings, Entry, Options, ServiceRef, Source, Table};
use steersman_domain::{Str, Uid};
use steersman_network::proxy::Proxy;
use tokio::sync::{Semaphore, watch};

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

/// The content of a Secret of the routing table.
#[derive(Debug)]
pub struct Published {
    /// The entry.
    pub entry: Entry,
    /// The options beside it.
    pub options: Options,
}

/// The one pod that gets all requests for a Service port, whatever the endpoints of that Service are.
#[derive(Debug)]
pub(crate) struct PinnedPod {
    pub(crate) service: ServiceRef,
    pub(crate) pod: Uid,
    pub(crate) address: SocketAddrV4,
}

/// The state of a route, which outlives changes of its entry.
#[derive(Debug)]
pub(crate) struct RouteState {
    /// Identifies the route in the limits of its clients.
    pub(crate) id: u64,
    pub(crate) counters: Arc<Counters>,
    pub(crate) matched_hosts: MatchedHosts,
    /// They change while the table is locked, so a reader of the table sees those of its entry.
    pub(crate) options: RwLock<Arc<Options>>,
}

impl Default for RouteState {
    fn default() -> Self {
        RouteState {
            id: fastrand::u64(..),
            counters: Arc::default(),
            matched_hosts: MatchedHosts::default(),
            options: RwLock::default(),
        }
    }
}

/// The gateway of a host.
#[derive(Debug)]
pub struct Gateway {
    pub(crate) proxy: Arc<Proxy>,
    pub(crate) limits: Limits,
    /// Only the gateway of a visit has one.
    pub(crate) pinned: Option<PinnedPod>,
    pub(crate) table: RwLock<Table<RouteState>>,
    /// A thread that needs both locks takes that of the table first.
    pub(crate) sites: Mutex<Sites>,
    settings: RwLock<Arc<ClusterSettings>>,
    pub(crate) limiter: Limiter,
    pub(crate) pools: Pools,
    pub(crate) tls: Configs,
    pub(crate) passwords: Passwords,
    pub(crate) retired: watch::Receiver<bool>,
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) copies: Arc<Semaphore>,
    /// Half of the proxy's descriptors. The rest stays for Services and DNS.
    pub(crate) descriptors: Arc<Semaphore>,
    /// The connections and streams of each client.
    clients: Tally<IpAddr>,
}

impl Gateway {
    /// Creates a gateway without entries, and makes it the handler of a proxy. `log` gets a line of JSON for each request.
    pub fn new(proxy: Arc<Proxy>, limits: Limits, log: Option<SyncSender<Vec<u8>>>) -> Arc<Self> {
        let gateway = Arc::new(Gateway::without_clients(proxy, limits, log));
        let handler = Arc::downgrade(&gateway);
        gateway.proxy.use_handler(handler);
        gateway
    }

    /// Creates a gateway that gets no connections from the proxy, and sends one Service's requests to a chosen pod.
    pub(crate) fn for_visit(proxy: Arc<Proxy>, pinned: PinnedPod) -> Self {
        Gateway { pinned: Some(pinned), ..Gateway::without_clients(proxy, Limits::default(), None) }
    }

    fn without_clients(proxy: Arc<Proxy>, limits: Limits, log: Option<SyncSender<Vec<u8>>>) -> Self {
        Gateway {
            pinned: None,
            retired: proxy.retirement(),
            descriptors: Arc::new(Semaphore::new(proxy.descriptors() / 2)),
            copies: Arc::new(Semaphore::new(MAX_COPIES)),
            table: RwLock::default(),
            sites: Mutex::default(),
            settings: RwLock::default(),
            limiter: Limiter::new(),
            pools: Pools::default(),
            tls: Configs::default(),
            passwords: Default::default(),
            recorder: Arc::new(Recorder { unrouted: Arc::default(), log }),
            clients: Tally::default(),
            proxy,
            limits,
        }
    }

    /// Replaces or removes entries, by the names of their Secrets. Requests see all of these changes or none.
    pub fn apply(&self, changes: Vec<(Str, Option<Published>)>) {
        let of_settings = Source::of_settings().entry_key().name;
        let mut table = self.table.write();
        for (name, published) in changes {
            let (entry, options) = published.map(|published| (published.entry, published.options)).unzip();
            let options = options.unwrap_or_default();
            if name == of_settings {
                *self.settings.write() = options.cluster.clone().unwrap_or_default();
            }
            let old = table.routes().get(&name).cloned();
            table.set(&name, entry);
            let new = table.routes().get(&name);
            self.sites.lock().replace(old.as_deref(), new.map(Arc::as_ref), Instant::now());
            if let Some(route) = new {
                *route.data.options.write() = Arc::new(options);
            }
        }
    }

    pub(crate) fn settings(&self) -> Arc<ClusterSettings> {
        self.settings.read().clone()
    }

    /// Counts a connection or a stream. One address gets a part of all, so that it cannot keep the others out. A proxy
    /// stands for many clients, and has no such limit.
    pub(crate) fn seat(&self, client: IpAddr, is_proxy: bool) -> Option<TallyGuard<IpAddr>> {
        let limit = if is_proxy { usize::MAX } else { self.proxy.descriptors() / 8 };
        self.clients.enter(counted_address(client), limit)
    }
}
