//! The servers of a cluster. Followers forward the heartbeats of nodes to the leader, which decides
//! which nodes are lost, and receive all heartbeats from it. Followers that cannot call the API of
//! the leader write their heartbeats to the shared store.

mod conditions;

use crate::core::Core;
pub(crate) use conditions::ConditionReporter;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Part, Selection, WriteOptions};
use steersman_application::controllers::nodes::node_lifecycle::HeartbeatTracker;
use steersman_domain::ports::{
    Change, Clock, Consensus, Family, Leadership, Meter, Page, Scope, Store, StoreError, Task, Value,
};
use steersman_domain::{Key, Kind, Lease, MicroTime, Resource as _, Stored, Time};
use steersman_driver::leadership::Fenced;
use steersman_driver::node_agent::LEASE_NAMESPACE;
use steersman_http::auth::pki::{Authority, PkiError};
use steersman_http::{Peers, RemoteClient};
use steersman_store::{HeartbeatStore, LeaseObserver};

/// Name of the Lease in `kube-system` that identifies the leader.
const LEASE: &str = "steersman";
/// Delay before reconnecting to the leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Forwards heartbeats to the current leader.
struct HeartbeatForwarder {
    group: Arc<dyn Consensus>,
    /// `None`: the other servers would not accept the certificate of this one.
    peers: Option<Arc<Peers>>,
}

#[async_trait::async_trait]
impl LeaseObserver for HeartbeatForwarder {
    async fn on_renewal(&self, lease: &Arc<Stored>) -> Result<(), StoreError> {
        let unavailable = |error: ApiError| {
            StoreError::Unavailable(format!(
                "cannot forward the heartbeat to the leader: \
            {error}"
            ))
        };
        let Some(peers) = &self.peers else { return Ok(()) };
        let Some(leader) = peers.leader().map_err(unavailable)? else { return Ok(()) };
        let options = WriteOptions { field_manager: "node-agent".into(), ..WriteOptions::default() };
        leader.update(lease.object.clone(), Part::Main, &options).await.map(drop).map_err(unavailable)
    }

    fn accepts_renewals(&self) -> bool {
        let Leadership { leader, is_self, .. } = self.group.leadership();
        let has_no_listener = leader.is_some_and(|leader| leader.address.is_empty());
        is_self || self.peers.is_some() && !has_no_listener
    }
}

/// The heartbeats and connections that the servers of a cluster share.
#[derive(Clone)]
pub(crate) struct PeerLinks {
    /// The store, with heartbeats kept in memory beside it.
    pub(crate) heartbeats: Arc<HeartbeatStore>,
    /// Clients of the other servers. `None`: there can be none, or they cannot connect.
    pub(crate) peers: Option<Arc<Peers>>,
}

impl PeerLinks {
    /// Creates the connections to the other servers of the store, if there can be any. They share their authority only
    /// through data directories.
    pub(crate) fn new(
        objects: Arc<dyn Store>,
        group: Option<Arc<dyn Consensus>>,
        authority: Option<&Authority>,
        has_data_dir: bool,
    ) -> Result<Self, PkiError> {
        let Some(group) = group else {
            return Ok(PeerLinks { heartbeats: Arc::new(HeartbeatStore::new(objects)), peers: None });
        };
        let peers = authority.map(|authority| Peers::new(group.clone(), authority)).transpose()?.map(Arc::new);
        let forwarder = HeartbeatForwarder { group, peers: if has_data_dir { peers.clone() } else { None } };
        let heartbeats = HeartbeatStore::with_observer(objects, Arc::new(forwarder));
        Ok(PeerLinks { heartbeats: Arc::new(heartbeats), peers })
    }

    /// Receives heartbeats from the leader while another server leads. Runs until the task is
    /// dropped.
    pub(crate) fn sync_heartbeats(self, core: &Core) -> Task {
        let consensus = core.consensus.clone();
        let client = core.client();
        let clock = core.clock.clone();
        let tracker = core.settings.signs.clone();
        Box::pin(async move {
            let Some(peers) = &self.peers else { return };
            loop {
                let leadership = consensus.leadership();
                let ended = async {
                    match peers.leader() {
                        Ok(Some(leader)) => {
                            let ended = watch_heartbeats(&leader, &self.heartbeats, &tracker, &*clock).await;
                            ended.map(|never| match never {})
                        }
                        Ok(None) => {
                            let _listening = tracker.listen(&*clock);
                            write_leader_lease(&client, &leadership, clock.now()).await?;
                            std::future::pending().await
                        }
                        Err(_) => Ok(()),
                    }
                };
                tokio::select! {
                    biased;
                    _ = consensus.changed(&leadership) => continue,
                    ended = ended => if let Err(error) = ended {
                        tracing::debug!(%error, "connection to the leader lost, reconnecting");
                        clock.sleep(RETRY_INTERVAL).await;
                        continue;
                    }
                }
                consensus.changed(&leadership).await;
            }
        })
    }
}

/// Writes the Lease that identifies the leader to Kubernetes tools.
async fn write_leader_lease(client: &Arc<dyn Client>, leadership: &Leadership, now: Time) -> Result<(), ApiError> {
    let client = Fenced::new(client.clone(), leadership.term);
    let key = Key::new(Kind::Lease, "kube-system", LEASE);
    let old = match client.get(&key).await {
        Ok(stored) => stored.typed::<Lease>().cloned(),
        Err(ApiError::NotFound(_)) => None,
        Err(error) => return Err(error),
    };
    let mut lease = old.as_deref().cloned().unwrap_or_default();
    (lease.metadata.namespace, lease.metadata.name) = (key.namespace, key.name);
    lease.spec.holder_identity = leadership.leader.as_ref().map(|leader| leader.name.clone()).unwrap_or_default();
    lease.spec.acquire_time = Some(MicroTime(now));
    lease.spec.lease_transitions = i32::try_from(leadership.term).ok();
    let lease = Lease::into_object(Arc::new(lease));
    let options = WriteOptions::default();
    match old {
        Some(_) => client.update(lease, Part::Main, &options).await.map(drop),
        None => client.create(lease, &options).await.map(drop),
    }
}

/// Leader metrics under the names that Kubernetes uses.
pub(crate) struct LeaderMeter(pub(crate) Arc<dyn Consensus>);

impl Meter for LeaderMeter {
    fn read(&self, page: &mut dyn Page) {
        const IS_LEADER: Family<'_> =
            Family::gauge("leader_election_master_status", "1 if this server is the leader, else 0.");
        const TERM: Family<'_> = Family::gauge("steersman_leader_term", "The current term of this server.");
        let leadership = self.0.leadership();
        page.family(&IS_LEADER, &mut |series| {
            series.put(&[("name", "steersman")], Value::Count(leadership.is_self.into()))
        });
        page.family(&TERM, &mut |series| series.put(&[], Value::Count(leadership.term)));
    }
}

async fn watch_heartbeats(
    leader: &RemoteClient,
    heartbeats: &HeartbeatStore,
    tracker: &HeartbeatTracker,
    clock: &dyn Clock,
) -> Result<Infallible, ApiError> {
    let record = |stored: &Arc<Stored>| {
        heartbeats.apply_renewal(stored);
        stored.typed::<Lease>().into_iter().for_each(|lease| tracker.on_renewal(lease, clock.monotonic()));
    };
    let selection = Selection { scope: Scope::namespaced(Kind::Lease, LEASE_NAMESPACE), ..Selection::default() };
    let page = leader.list(&selection).await?;
    let _listening = tracker.listen(clock);
    page.items.iter().for_each(record);
    let mut watch = leader.watch(&selection, page.revision).await?;
    loop {
        for change in watch.next().await? {
            match &change {
                Change::Put { after, .. } => record(after),
                Change::Delete { last, .. } => tracker.forget(&last.key.name),
            }
        }
    }
}
