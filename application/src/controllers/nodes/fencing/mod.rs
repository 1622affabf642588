//! The fencing controller: lets a unique pod outlast a missing server if stopping it would gain nothing. That is so if
//! its volume ties it to its node, or if the cluster has only one server and asks for it. A volume with a
//! standby ties no pod to its node.
//!
//! It also shortens the wait for an automatic promotion, if there are enough servers. [`crate::fencing`] describes the
//! annotations.

#[cfg(test)]
mod tests;

use crate::client::{Part, Write};
use crate::controllers::cluster::api_access::ApiBoard;
use crate::controllers::{Moment, Outcome, Reconciler, volume_moves};
use crate::fencing::{ONE_SERVER, RESUMING, SHORTENED, SUSPENDED, has_receipt, suspended_seconds};
use crate::node_lease::LEASE_NAMESPACE;
use crate::snapshot::Snapshot;
use crate::storage::VolumeTopology;
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;
use steersman_domain::fencing::{UNIQUE, UNREACHABLE};
use steersman_domain::ports::Change;
use steersman_domain::volume_settings::{OnNodeLoss, VolumeSettings};
use steersman_domain::{
    Key, Kind, Lease, Namespace, Node, Object, PersistentVolume, PersistentVolumeClaim, Pod, Resource, Taint,
};

/// The next change of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Removes these `tolerationSeconds`, for this reason.
    Suspend(u32, &'static str),
    /// Marks the pod as unique, and removes these `tolerationSeconds`.
    MakeUnique(u32),
    /// Asks the node to fence the pod again.
    AskNode,
    /// Restores these `tolerationSeconds`, since the node has confirmed.
    Resume(u32),
    /// Asks the node to fence the pod as soon as its lease expires.
    AskToShorten,
    /// Sets the `tolerationSeconds` to 0, since the node has confirmed.
    Shorten,
    /// Withdraws that request, and restores these `tolerationSeconds`. A longer wait is safe even if the node misses it.
    Lengthen(u32),
}

/// With this many servers, a node that reaches none of them is almost certainly the one that has failed. With fewer,
/// rebooting a single server would stop the pod.
const SERVERS_FOR_FAST_FAILOVER: usize = 3;

/// The fencing controller. Stateless.
#[derive(Debug)]
pub(crate) struct Fencing(pub(crate) Arc<ApiBoard>);

/// Returns the position of the toleration that decides how long a pod stays on an unreachable node. One that also
/// covers other taints does not count, because a change would affect those.
fn deciding_toleration(pod: &Pod) -> Option<usize> {
    let taint = Taint { key: UNREACHABLE.into(), effect: "NoExecute".into(), ..Taint::default() };
    let tolerations = &pod.spec.tolerations;
    let position = tolerations.iter().position(|toleration| toleration.tolerates(&taint))?;
    (tolerations[position].key == UNREACHABLE).then_some(position)
}

/// Returns the volumes that a replacement of a pod would use too. It gets a new claim for an ephemeral volume.
fn lasting_volumes<'a>(snapshot: &'a Snapshot, pod: &'a Pod) -> impl Iterator<Item = &'a Arc<PersistentVolume>> {
    pod.claims()
        .filter(|(volume, _)| volume.ephemeral.is_none())
        .filter_map(move |(_, name)| snapshot.get::<PersistentVolumeClaim>(&pod.metadata.namespace, &name))
        .filter_map(move |claim| snapshot.get::<PersistentVolume>("", &claim.spec.volume_name))
}

/// Returns the settings of a volume if it is a local one with a standby.
fn with_standby(snapshot: &Snapshot, volume: &PersistentVolume) -> Option<VolumeSettings> {
    volume.made_by()?;
    Some(volume_moves::settings(snapshot, volume)).filter(|settings| settings.standby.is_some())
}

/// Returns whether a replacement of a pod could only run on the same node.
fn has_immovable_volume(snapshot: &Snapshot, pod: &Pod) -> bool {
    lasting_volumes(snapshot, pod)
        .filter(|volume| with_standby(snapshot, volume).is_none())
        .any(|volume| volume.made_by().is_some() || VolumeTopology::of(volume).host().is_some())
}

fn is_promoted_automatically(snapshot: &Snapshot, pod: &Pod) -> bool {
    let mut standbys = lasting_volumes(snapshot, pod).filter_map(|volume| with_standby(snapshot, volume));
    standbys.any(|settings| settings.on_node_loss == OnNodeLoss::Promote)
}

/// Returns the first step for a pod whose claim got a standby after the pod got its node. That node may miss the
/// change, so the pod becomes unique with its fencing suspended, and is fenced only after the node's receipt.
fn make_unique(snapshot: &Snapshot, pod: &Pod) -> Option<Step> {
    lasting_volumes(snapshot, pod).find_map(|volume| with_standby(snapshot, volume))?;
    snapshot.get::<Node>("", &pod.spec.node_name)?;
    deciding_toleration(pod)?;
    let seconds = u32::try_from(pod.patience()?.as_secs()).ok()?;
    (!has_applied_tolerations(pod)).then_some(Step::MakeUnique(seconds))
}

/// Returns whether the cluster wants its pods to outlast its only server.
fn is_wanted_with_one_server(snapshot: &Snapshot) -> bool {
    let system = snapshot.get::<Namespace>("", "kube-system");
    system.and_then(|system| system.metadata.annotations.get(ONE_SERVER)).is_some_and(|value| value == "true")
}

/// An entry of `metadata.managedFields`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Manager {
    operation: String,
    #[serde(rename = "fieldsV1")]
    fields: Value,
}

/// Returns whether a server-side apply has set the tolerations of a pod. After a change, its next apply would conflict.
fn has_applied_tolerations(pod: &Pod) -> bool {
    let Some(text) = pod.metadata.extra.get("managedFields") else { return false };
    let managers: Vec<Manager> = serde_json::from_str(text).unwrap_or_default();
    managers.iter().any(|it| it.operation == "Apply" && it.fields.pointer("/f:spec/f:tolerations").is_some())
}

impl Fencing {
    /// Returns why a pod with these `tolerationSeconds` should not be fenced.
    fn exemption(&self, snapshot: &Snapshot, pod: &Pod, seconds: u32) -> Option<&'static str> {
        if has_immovable_volume(snapshot, pod) {
            return Some("its volume cannot move");
        }
        if is_promoted_automatically(snapshot, pod) {
            return None;
        }
        // A pod with its own `tolerationSeconds` asks to be replaced after that time, which takes fencing.
        let servers = self.0.servers()?;
        let has_default = servers.default_toleration.as_secs() == u64::from(seconds);
        let is_exempt = servers.count == 1 && has_default && is_wanted_with_one_server(snapshot);
        is_exempt.then_some("the cluster has one server")
    }

    /// Returns the next step to or from a fast failover, for a fenced pod with these `tolerationSeconds`.
    fn failover_step(&self, snapshot: &Snapshot, pod: &Pod, seconds: u32) -> Option<Step> {
        let servers = self.0.servers()?;
        let default = u32::try_from(servers.default_toleration.as_secs()).ok()?;
        let is_asked = pod.metadata.annotations.contains_key(SHORTENED);
        // With PostgreSQL, the failure that the pod must survive takes one server out of the count.
        let needed = SERVERS_FOR_FAST_FAILOVER - usize::from(is_asked);
        let is_wanted = servers.count >= needed
            && is_promoted_automatically(snapshot, pod)
            && !has_immovable_volume(snapshot, pod)
            && !has_applied_tolerations(pod);
        match (is_wanted, is_asked) {
            (false, false) => None,
            (false, true) => Some(Step::Lengthen(if seconds == 0 { default } else { seconds })),
            // A pod with its own `tolerationSeconds` keeps them.
            (true, false) => (seconds == default && seconds > 0).then_some(Step::AskToShorten),
            (true, true) => {
                let lease = snapshot.get::<Lease>(LEASE_NAMESPACE, &pod.spec.node_name)?;
                has_receipt(lease, pod).then_some(Step::Shorten)
            }
        }
    }

    fn next_step(&self, snapshot: &Snapshot, pod: &Pod) -> Option<Step> {
        if !pod.is_active() {
            return None;
        }
        if !pod.is_unique() {
            return make_unique(snapshot, pod);
        }
        let node = snapshot.get::<Node>("", &pod.spec.node_name)?;
        deciding_toleration(pod)?;
        if let Some(patience) = pod.patience() {
            let seconds = u32::try_from(patience.as_secs()).ok()?;
            if let Some(step) = self.failover_step(snapshot, pod, seconds) {
                return Some(step);
            }
            let reason = self.exemption(snapshot, pod, seconds)?;
            // A lost node would not learn of the change. It would stop the pod, which would not be replaced. The same
            // node does not learn either that a user has applied the old toleration again.
            let is_known_to_node = node.is_ready() || suspended_seconds(pod).is_some();
            return (is_known_to_node && !has_applied_tolerations(pod)).then_some(Step::Suspend(seconds, reason));
        }
        // Without the annotation, the user has chosen the toleration.
        let seconds = suspended_seconds(pod)?;
        let is_asked = pod.metadata.annotations.contains_key(RESUMING);
        if let Some(reason) = self.exemption(snapshot, pod, seconds) {
            return is_asked.then_some(Step::Suspend(seconds, reason));
        }
        if !is_asked {
            // A new leader may not have counted the servers yet.
            let is_certain = self.0.servers().is_some() || !is_wanted_with_one_server(snapshot);
            return is_certain.then_some(Step::AskNode);
        }
        let lease = snapshot.get::<Lease>(LEASE_NAMESPACE, &pod.spec.node_name)?;
        has_receipt(lease, pod).then_some(Step::Resume(seconds))
    }

    fn due<'a>(&self, snapshot: &Snapshot, pods: impl Iterator<Item = &'a Arc<Pod>>) -> Vec<Key> {
        pods.filter(|pod| self.next_step(snapshot, pod).is_some()).map(|pod| pod.key()).collect()
    }
}

fn set_toleration_seconds(pod: &mut Pod, seconds: Option<i64>) {
    if let Some(position) = deciding_toleration(pod) {
        Arc::make_mut(&mut pod.spec.tolerations[position]).toleration_seconds = seconds;
    }
}

impl Reconciler for Fencing {
    fn name(&self) -> &'static str {
        "fencing-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let Change::Put { after, .. } = change else { return Vec::new() };
        match after.key.kind {
            Kind::Pod => self.due(snapshot, after.typed::<Pod>().into_iter()),
            // Heartbeats bring the receipts. They also stand in for a change of the servers, which no object shows,
            // and for one of `kube-system`.
            Kind::Lease if after.key.namespace == LEASE_NAMESPACE => {
                self.due(snapshot, snapshot.pods_on(&after.key.name))
            }
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        self.due(snapshot, snapshot.all::<Pod>())
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, _: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(pod) = snapshot.get::<Pod>(&key.namespace, &key.name) else { return outcome };
        let Some(step) = self.next_step(snapshot, pod) else { return outcome };
        let mut changed = Pod::clone(pod);
        match step {
            Step::Suspend(seconds, reason) => {
                outcome
                    .why
                    .push(format!("the pod keeps running even if its node cannot reach any server, because {reason}"));
                set_toleration_seconds(&mut changed, None);
                changed.metadata.annotations.insert(SUSPENDED, seconds.to_string().into());
                changed.metadata.annotations.remove(RESUMING);
            }
            Step::MakeUnique(seconds) => {
                outcome.why.push(
                    "two copies of the pod must never run at the same time, since its volume has a standby".into(),
                );
                set_toleration_seconds(&mut changed, None);
                changed.metadata.annotations.insert(UNIQUE, "true".into());
                changed.metadata.annotations.insert(SUSPENDED, seconds.to_string().into());
            }
            Step::AskNode => {
                outcome.why.push("asking the node to stop the pod whenever the node cannot reach any server".into());
                changed.metadata.annotations.insert(RESUMING, pod.metadata.resource_version.to_string().into());
            }
            Step::Resume(seconds) => {
                outcome.why.push(
                    "the pod can be replaced safely, because its node stops it when no server is reachable".into(),
                );
                set_toleration_seconds(&mut changed, Some(seconds.into()));
                changed.metadata.annotations.remove(SUSPENDED);
                changed.metadata.annotations.remove(RESUMING);
            }
            Step::AskToShorten => {
                outcome.why.push("asking the node to stop the pod as soon as the node's lease expires".into());
                changed.metadata.annotations.insert(SHORTENED, pod.metadata.resource_version.to_string().into());
            }
            Step::Shorten => {
                outcome.why.push("the pod's standby can be promoted as soon as the node's lease has expired".into());
                set_toleration_seconds(&mut changed, Some(0));
            }
            Step::Lengthen(seconds) => {
                outcome.why.push("a fast failover needs three servers, and a standby with automatic promotion".into());
                set_toleration_seconds(&mut changed, Some(seconds.into()));
                changed.metadata.annotations.remove(SHORTENED);
            }
        }
        outcome.writes.push(Write::Update(Object::Pod(Arc::new(changed)), Part::Main));
        outcome
    }
}
