//! Keeps a deleted pod until its volumes have left a drained node. `kubectl drain` returns when the pods are gone, and
//! its user may then switch the node off. Before the last round, that would strand the latest writes.

use super::Storage;
use crate::api::streams::mounts;
use crate::node_agent::core::{Context, Core};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use steersman_domain::volume_copies::Copies;
use steersman_domain::{Key, Kind, Node, PersistentVolume, Pod, Str};
use tokio::sync::watch;

/// Maximum wait for the controller to begin a last round, or to name an obstacle. It does neither while another pod has
/// the volume. The round itself has no limit: it ends with the move, or when the node is uncordoned.
const DECISION_TIMEOUT: Duration = Duration::from_secs(30);

/// The volumes of the node by name.
type Volumes = BTreeMap<Str, Arc<PersistentVolume>>;

/// Returns the records of the volumes of a pod that keep a standby.
fn with_standby(volumes: &Volumes, pod: &Pod) -> Vec<Copies> {
    let mounted = volumes.values().filter(|volume| mounts(pod, volume));
    let records = mounted.filter_map(|volume| Copies::of(volume));
    records.filter(|copies| copies.interval().is_some() && copies.standby.is_some()).collect()
}

/// Returns whether a drain would move a volume of the pod.
pub(crate) fn may_depart(storage: &Storage, pod: &Pod) -> bool {
    let Some(claims) = &storage.claims else { return false };
    pod.claims().next().is_some() && !with_standby(&claims.volumes.borrow(), pod).is_empty()
}

/// Sets `is_over` and wakes the worker, once the volumes of the pod have left the node or will not leave it.
pub(crate) async fn await_departure(context: Context, storage: Arc<Storage>, is_over: Arc<AtomicBool>) {
    if let Some(claims) = &storage.claims
        && is_cordoned(&context.core).await
    {
        let mut volumes = claims.volumes.subscribe();
        tokio::select! {
            biased;
            () = until_all(&mut volumes, &context.pod, is_decided) => {}
            () = context.core.clock.sleep(DECISION_TIMEOUT) => {}
        }
        until_all(&mut volumes, &context.pod, is_at_rest).await;
    }
    is_over.store(true, Ordering::Release);
    context.inbox.wake();
}

/// Returns whether the node is cordoned. A node that cannot tell assumes so, which only delays the deletion.
async fn is_cordoned(core: &Core) -> bool {
    match core.client.get(&Key::cluster(Kind::Node, &core.config.node_name)).await {
        Ok(stored) => stored.typed::<Node>().is_some_and(|node| node.spec.unschedulable),
        Err(_) => true,
    }
}

fn is_decided(copies: &Copies) -> bool {
    copies.stage.is_sealed() || copies.obstacle.is_some()
}

fn is_at_rest(copies: &Copies) -> bool {
    !copies.stage.is_sealed()
}

/// Waits until a condition holds for each volume of the pod that the node still has.
async fn until_all(volumes: &mut watch::Receiver<Volumes>, pod: &Pod, holds: fn(&Copies) -> bool) {
    let _agent_has_ended = volumes.wait_for(|volumes| with_standby(volumes, pod).iter().all(holds)).await.is_err();
}
