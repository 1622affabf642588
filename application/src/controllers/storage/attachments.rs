//! The attach/detach controller: keeps a VolumeAttachment for each CSI volume on each node whose pods use it. The
//! attacher of the driver acts on those. Source of the rules: Kubernetes `pkg/controller/volume/attachdetach`.
//!
//! A volume is detached only if its node has unmounted it, or if nothing there can write to it any more. Kubernetes
//! assumes the latter after six minutes. Here it takes the fence of unique pods (ADR 0016), the taint `out-of-service`,
//! or the deletion of the node.

#[cfg(test)]
mod tests;

use super::claim::unreachable_since;
use super::{before_and_after, note, volume_key};
use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::csi::names;
use crate::snapshot::Snapshot;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::csi::{Attachment, CsiSource, DriverSpec, VOLUMES_IN_USE, field, set_field};
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::{CSI_DRIVER, VOLUME_ATTACHMENT};
use steersman_domain::fencing::UNIQUE;
use steersman_domain::ports::Change;
use steersman_domain::recovery::OUT_OF_SERVICE;
use steersman_domain::{Key, Kind, Node, Object, PersistentVolume, PersistentVolumeClaim, Pod, Resource, Str};

const VOLUMES_ATTACHED: &str = "volumesAttached";

/// The attach/detach controller. Stateless.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::controllers) struct Attachments;

/// An entry of `volumesAttached` in the status of a node.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct AttachedVolume {
    name: Str,
    device_path: Str,
}

/// The pods that need a volume, by their node.
type Users<'a> = BTreeMap<&'a Str, Vec<&'a Arc<Pod>>>;

fn is_of_driver(volume: &PersistentVolume) -> bool {
    volume.spec.extra.get("csi").is_some()
}

/// Returns whether containers of a pod may run, now or later.
fn may_run(pod: &Pod) -> bool {
    let has_ended = pod.metadata.is_deleting() && pod.metadata.deletion_grace_period_seconds == Some(0);
    !pod.spec.node_name.is_empty() && !pod.is_terminal() && !has_ended
}

fn is_out_of_service(node: &Node) -> bool {
    !node.is_ready() && node.spec.taints.iter().any(|taint| taint.key == OUT_OF_SERVICE && taint.effect == "NoExecute")
}

/// Returns the VolumeAttachments that mention a name. The search in their text saves decoding all others.
fn mentioning<'a>(snapshot: &'a Snapshot, name: &str) -> Vec<(&'a Object, Attachment)> {
    let quoted = format!("\"{name}\"");
    let mut found = Vec::new();
    for object in snapshot.dynamic(&VOLUME_ATTACHMENT) {
        if Dynamic::of(object).is_some_and(|dynamic| dynamic.content().contains(&quoted)) {
            found.extend(Attachment::of(object).map(|attachment| (object, attachment)));
        }
    }
    found
}

/// Returns the keys of the CSI volumes of a pod.
fn volumes_of(pod: &Pod, snapshot: &Snapshot) -> Vec<Key> {
    let mut keys = Vec::new();
    for (_, claim) in pod.claims() {
        let volumes = snapshot.volumes_of(&pod.metadata.namespace, &claim);
        keys.extend(volumes.filter(|volume| is_of_driver(volume)).map(|volume| volume.key()));
    }
    keys
}

/// Returns the keys of the volumes that are attached to a node, or that its pods need.
fn volumes_on(node: &str, snapshot: &Snapshot) -> Vec<Key> {
    let attached = mentioning(snapshot, node).into_iter().map(|(_, it)| volume_key(&it.spec.source.volume));
    attached.chain(snapshot.pods_on(node).flat_map(|pod| volumes_of(pod, snapshot))).collect()
}

fn all_volumes(snapshot: &Snapshot) -> Vec<Key> {
    snapshot.all::<PersistentVolume>().filter(|volume| is_of_driver(volume)).map(|volume| volume.key()).collect()
}

fn pod_triggers(change: &Change, snapshot: &Snapshot) -> Vec<Key> {
    let [before, after] = before_and_after::<Pod>(change);
    let Some(pod) = after.or(before).filter(|pod| pod.claims().next().is_some()) else { return Vec::new() };
    let need = |pod: &Arc<Pod>| (may_run(pod), pod.is_unique());
    if before.map(need) == after.map(need) { Vec::new() } else { volumes_of(pod, snapshot) }
}

fn node_triggers(change: &Change, snapshot: &Snapshot) -> Vec<Key> {
    let [before, after] = before_and_after::<Node>(change);
    if let (Some(before), Some(after)) = (before, after)
        && before.status.extra == after.status.extra
        && unreachable_since(before) == unreachable_since(after)
        && is_out_of_service(before) == is_out_of_service(after)
    {
        return Vec::new();
    }
    let mut keys = volumes_on(&change.key().name, snapshot);
    if !keys.is_empty() {
        keys.push(change.key().clone());
    }
    keys
}

fn attachment_triggers(change: &Change, snapshot: &Snapshot) -> Vec<Key> {
    let object = match change {
        Change::Put { after, .. } => &after.object,
        Change::Delete { before, .. } => &before.object,
    };
    let Some(Attachment { spec, .. }) = Attachment::of(object) else { return Vec::new() };
    let mut keys = vec![volume_key(&spec.source.volume), Key::cluster(Kind::Node, &spec.node_name)];
    // Another volume with the same handle may have relied on this attachment.
    if matches!(change, Change::Delete { .. }) {
        keys.extend(volumes_on(&spec.node_name, snapshot));
    }
    keys
}

impl Reconciler for Attachments {
    fn name(&self) -> &'static str {
        "attachdetach-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        match key.kind {
            Kind::Pod => pod_triggers(change, snapshot),
            Kind::Node => node_triggers(change, snapshot),
            Kind::PersistentVolume => {
                let volume = snapshot.get::<PersistentVolume>("", &key.name);
                Vec::from_iter(volume.filter(|volume| is_of_driver(volume)).map(|_| key.clone()))
            }
            Kind::PersistentVolumeClaim => {
                let volumes = snapshot.volumes_of(&key.namespace, &key.name);
                volumes.filter(|volume| is_of_driver(volume)).map(|volume| volume.key()).collect()
            }
            _ if VOLUME_ATTACHMENT.contains(key) => attachment_triggers(change, snapshot),
            _ if CSI_DRIVER.contains(key) => all_volumes(snapshot),
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let mut keys = all_volumes(snapshot);
        let attachments = snapshot.dynamic(&VOLUME_ATTACHMENT).filter_map(Attachment::of);
        keys.extend(attachments.map(|attachment| Key::cluster(Kind::Node, &attachment.spec.node_name)));
        let listing = snapshot.all::<Node>().filter(|node| node.status.extra.get(VOLUMES_ATTACHED).is_some());
        keys.extend(listing.map(|node| node.key()));
        keys.sort();
        keys.dedup();
        keys
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, _: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        if key.kind == Kind::Node {
            if let Some(node) = snapshot.get::<Node>("", &key.name) {
                list_attached(snapshot, node, &mut outcome);
            }
        } else if let Some(volume) = snapshot.get::<PersistentVolume>("", &key.name)
            && let Some(source) = CsiSource::of(volume)
        {
            DriverVolume { snapshot, volume, source }.reconcile(&mut outcome);
        }
        outcome
    }
}

/// Keeps `volumesAttached` of a node, by which tools know when a drained node has no disks left.
fn list_attached(snapshot: &Snapshot, node: &Node, outcome: &mut Outcome) {
    let name = &node.metadata.name;
    let mut attached = Vec::new();
    for (_, attachment) in mentioning(snapshot, name) {
        let volume = snapshot.get::<PersistentVolume>("", &attachment.spec.source.volume);
        if attachment.spec.node_name == *name
            && attachment.status.attached
            && let Some(source) = volume.and_then(|volume| CsiSource::of(volume))
        {
            let name = names::unique_name(&source.driver, &source.handle);
            attached.push(AttachedVolume { name, device_path: Str::default() });
        }
    }
    if field::<Vec<AttachedVolume>>(&node.status.extra, VOLUMES_ATTACHED) != attached {
        let mut node = node.clone();
        set_field(&mut node.status.extra, VOLUMES_ATTACHED, &attached);
        outcome.writes.push(Write::Update(Object::Node(Arc::new(node)), Part::Status));
    }
}

/// A volume of a driver in a snapshot.
struct DriverVolume<'a> {
    snapshot: &'a Snapshot,
    volume: &'a PersistentVolume,
    source: CsiSource,
}

impl<'a> DriverVolume<'a> {
    fn attachment_name(&self, node: &str) -> Str {
        names::attachment(&self.source.driver, &self.source.handle, node)
    }

    fn users(&self) -> Users<'a> {
        let snapshot = self.snapshot;
        let mut users = Users::new();
        let driver = snapshot.object(&CSI_DRIVER.key("", &self.source.driver)).and_then(DriverSpec::of);
        let to = self.volume.spec.claim_ref.as_ref();
        let claim = to.and_then(|to| snapshot.get::<PersistentVolumeClaim>(&to.namespace, &to.name));
        let Some(claim) = claim.filter(|claim| self.volume.belongs_to(claim)) else { return users };
        if claim.spec.volume_name != self.volume.metadata.name || !driver.unwrap_or_default().attaches() {
            return users;
        }
        for pod in snapshot.pods_with(&claim.metadata.namespace, &claim.metadata.name) {
            let is_own = pod.claims().any(|(volume, name)| name == claim.metadata.name && volume.may_have(pod, claim));
            if is_own && may_run(pod) && snapshot.get::<Node>("", &pod.spec.node_name).is_some() {
                users.entry(&pod.spec.node_name).or_default().push(pod);
            }
        }
        users
    }

    fn reconcile(&self, outcome: &mut Outcome) {
        let mut users = self.users();
        // The node that has the volume, unless several may have it.
        let mut holder = None;
        for (object, attachment) in mentioning(self.snapshot, &self.volume.metadata.name) {
            let node = attachment.spec.node_name;
            // Attachments under other names are managed by their creators.
            if object.meta().name != self.attachment_name(&node) {
                continue;
            }
            match users.remove(&node) {
                _ if object.meta().is_deleting() => outcome.why.push(format!("being detached from node {node}")),
                Some(pods) => keep(object, &node, &pods, outcome),
                None => self.detach(object, &node, outcome),
            }
            holder = Some(node);
        }
        let is_shared = self.volume.spec.access_modes.iter().any(|mode| mode.ends_with("Many"));
        for (node, pods) in users {
            if self.snapshot.object(&VOLUME_ATTACHMENT.key("", &self.attachment_name(node))).is_some()
                || !pods.iter().any(|pod| pod.is_active())
            {
                continue;
            }
            match &holder {
                Some(holder) if !is_shared => self.explain_conflict(holder, &pods, outcome),
                Some(_) | None => {
                    self.attach(node, &pods, outcome);
                    holder = Some(node.clone());
                }
            }
        }
    }

    fn attach(&self, node: &Str, pods: &[&Arc<Pod>], outcome: &mut Outcome) {
        let source = json!({"persistentVolumeName": self.volume.metadata.name});
        let spec = json!({"attacher": self.source.driver, "nodeName": node, "source": source});
        let object = json!({"apiVersion": "storage.k8s.io/v1", "metadata": {"name": self.attachment_name(node)},
            "spec": spec, "status": {"attached": false}});
        let mut object = VOLUME_ATTACHMENT.object(object).expect("the metadata is only a name");
        if pods.iter().all(|pod| pod.is_unique()) {
            object.meta_mut().annotations.insert(UNIQUE, "true".into());
        }
        outcome.why.push(format!("attaching to node {node}"));
        outcome.writes.push(Write::Create(object));
    }

    fn explain_conflict(&self, holder: &Str, pods: &[&Arc<Pod>], outcome: &mut Outcome) {
        let mut message = format!(
            "Multi-Attach error for volume \"{}\": it can only be attached to one node, and is still attached to node \
             {holder}",
            self.volume.metadata.name
        );
        if self.snapshot.get::<Node>("", holder).is_some_and(|node| unreachable_since(node).is_some()) {
            message += &format!(". If that machine is off: kubectl taint node {holder} {OUT_OF_SERVICE}=off:NoExecute");
        }
        for pod in pods {
            outcome.notes.push(note(pod.key(), pod.metadata.uid.clone(), true, "FailedAttachVolume", message.clone()));
        }
        outcome.why.push(message);
    }

    /// Removes an attachment that no pod needs, once that is safe.
    fn detach(&self, attachment: &Object, node: &Str, outcome: &mut Outcome) {
        let meta = attachment.meta();
        if let Some(object) = self.snapshot.get::<Node>("", node) {
            let in_use: Vec<Str> = field(&object.status.extra, VOLUMES_IN_USE);
            // A unique pod leaves an unreachable node only after that node must have stopped it.
            let is_fenced = unreachable_since(object).is_some() && meta.annotations.contains_key(UNIQUE);
            let is_mounted = in_use.contains(&names::unique_name(&self.source.driver, &self.source.handle));
            if is_mounted && !is_fenced && !is_out_of_service(object) {
                outcome.why.push(format!("waiting for node {node} to unmount it"));
                return;
            }
        }
        outcome.why.push(format!("detaching from node {node}"));
        let options = DeleteOptions { uid: Some(meta.uid.clone()), ..DeleteOptions::default() };
        outcome.writes.push(Write::Delete(attachment.key(), options));
    }
}

/// Keeps an attachment. It is marked as unique only while every pod that has ever used it is unique.
fn keep(attachment: &Object, node: &Str, pods: &[&Arc<Pod>], outcome: &mut Outcome) {
    outcome.why.push(format!("needed on node {node}"));
    if attachment.meta().annotations.contains_key(UNIQUE) && !pods.iter().all(|pod| pod.is_unique()) {
        let mut unmarked = attachment.clone();
        unmarked.meta_mut().annotations.remove(UNIQUE);
        outcome.writes.push(Write::Update(unmarked, Part::Main));
    }
}
