//! Fetches the objects that a pod refers to, and watches them for changes. Each object has one
//! watch, shared by all pods of the node.

use super::inbox::Inbox;
use crate::spawner::{SpawnHandle, Spawner};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Selection};
use steersman_application::pod::Observation;
use steersman_application::pod::config::Sources;
use steersman_domain::certificates::BundleProjection;
use steersman_domain::dynamic::builtin::CLUSTER_TRUST_BUNDLE;
use steersman_domain::ports::{Clock, Scope};
use steersman_domain::selector::{FieldRequirement, FieldSelector};
use steersman_domain::{Key, Kind, PersistentVolume, PersistentVolumeClaim, Pod, Service, Str, Uid};

/// Reads objects and records the missing ones.
pub(crate) async fn fetch(client: &dyn Client, keys: Vec<Key>) -> Result<Sources, ApiError> {
    let mut sources = Sources::default();
    for key in keys {
        let found = match client.get(&key).await {
            Ok(stored) => Some(stored),
            Err(ApiError::NotFound(_)) => None,
            Err(error) => return Err(error),
        };
        sources.objects.insert(key, found);
    }
    Ok(sources)
}

/// Adds the volumes of the claims among the objects, and the node if a volume has a node affinity.
pub(crate) async fn fetch_volumes(
    client: &dyn Client,
    node: &Str,
    sources: &mut Sources,
) -> Result<Vec<Key>, ApiError> {
    let claims = sources.objects.values().flatten().filter_map(|stored| stored.typed::<PersistentVolumeClaim>());
    let named = claims.map(|claim| &claim.spec.volume_name).filter(|name| !name.is_empty());
    let keys: Vec<Key> = named.map(|name| Key::cluster(Kind::PersistentVolume, name)).collect();
    sources.objects.extend(fetch(client, keys.clone()).await?.objects);
    let volumes = sources.objects.values().flatten().filter_map(|stored| stored.typed::<PersistentVolume>());
    if volumes.clone().any(|volume| volume.spec.node_affinity.is_some()) {
        sources.objects.extend(fetch(client, vec![Key::cluster(Kind::Node, node)]).await?.objects);
    }
    Ok(keys)
}

/// Adds the ClusterTrustBundles with the names and the signers that the volumes of a pod ask for. They are listed, since
/// a server without this kind would answer a `get` as if an optional bundle did not exist.
pub(crate) async fn fetch_trust_bundles(client: &dyn Client, pod: &Pod, sources: &mut Sources) -> Result<(), ApiError> {
    let mut wanted = BTreeSet::new();
    for projection in BundleProjection::of_pod(pod) {
        wanted.extend(projection.name.map(|name| ("metadata.name", name)));
        wanted.extend(projection.signer_name.map(|signer| ("spec.signerName", signer)));
    }
    for (path, value) in wanted {
        let fields = FieldSelector(vec![field_is(path, &value)]);
        let page =
            client.list(&Selection { scope: CLUSTER_TRUST_BUNDLE.scope(), fields, ..Selection::default() }).await?;
        sources.objects.extend(page.items.into_iter().map(|stored| (stored.key.clone(), Some(stored))));
    }
    Ok(())
}

pub(crate) fn field_is(path: &str, value: &str) -> FieldRequirement {
    FieldRequirement { path: path.into(), value: value.into(), equal: true }
}

/// Selects the object with a key, or all objects of a dynamic kind if the key has no name.
pub(crate) fn selection_of(key: &Key) -> Selection {
    let mut fields = Vec::new();
    if !key.is_dynamic() || !key.name.is_empty() {
        fields.push(field_is("metadata.name", &key.name));
    }
    Selection { scope: Scope::around(key), fields: FieldSelector(fields), ..Selection::default() }
}

/// Lists the services of a namespace.
pub(crate) async fn services(client: &dyn Client, namespace: &str) -> Result<Vec<Arc<Service>>, ApiError> {
    let selection = Selection { scope: Scope::namespaced(Kind::Service, namespace), ..Selection::default() };
    let page = client.list(&selection).await?;
    Ok(page.items.iter().filter_map(|s| s.typed::<Service>().cloned()).collect())
}

struct Entry {
    subscribers: BTreeMap<Uid, Arc<Inbox>>,
    /// Ends the watch when the entry is dropped.
    _watch: SpawnHandle,
}

/// Watched objects with their subscribers.
pub(crate) struct SourceWatches {
    client: Arc<dyn Client>,
    clock: Arc<dyn Clock>,
    spawner: Arc<dyn Spawner>,
    entries: Mutex<BTreeMap<Key, Entry>>,
}

impl SourceWatches {
    /// Creates an empty set.
    pub(crate) fn new(client: Arc<dyn Client>, clock: Arc<dyn Clock>, spawner: Arc<dyn Spawner>) -> Self {
        SourceWatches { client, clock, spawner, entries: Mutex::default() }
    }

    /// Notifies `inbox` of every change of the object, and once at the start, because a change
    /// between the read and the watch would otherwise be lost.
    pub(crate) fn subscribe(self: &Arc<Self>, key: Key, inbox: &Arc<Inbox>) {
        let mut entries = self.entries.lock();
        let entry = entries.entry(key.clone()).or_insert_with(|| Entry {
            subscribers: BTreeMap::new(),
            _watch: self.spawner.spawn("agent-source-watch", Box::pin(watch(Arc::clone(self), key))),
        });
        entry.subscribers.insert(inbox.uid().clone(), Arc::clone(inbox));
    }

    /// Removes the subscriptions of a pod, and the watches that no other pod uses.
    pub(crate) fn unsubscribe(&self, uid: &Uid) {
        let mut entries = self.entries.lock();
        entries.retain(|_, entry| {
            entry.subscribers.remove(uid);
            !entry.subscribers.is_empty()
        });
    }

    /// Ends all watches, which hold the set.
    pub(crate) fn clear(&self) {
        self.entries.lock().clear();
    }

    fn notify(&self, key: &Key) {
        let entries = self.entries.lock();
        for inbox in entries.get(key).into_iter().flat_map(|e| e.subscribers.values()) {
            inbox.push(Observation::SourcesChanged);
        }
    }
}

/// Watches one object. Restarts a failed watch after a second. Never returns.
async fn watch(watches: Arc<SourceWatches>, key: Key) {
    let selection = selection_of(&key);
    loop {
        if let Ok(page) = watches.client.list(&selection).await {
            watches.notify(&key);
            if let Ok(mut stream) = watches.client.watch(&selection, page.revision).await {
                while stream.next().await.is_ok() {
                    watches.notify(&key);
                }
            }
        }
        watches.clock.sleep(Duration::from_secs(1)).await;
    }
}
