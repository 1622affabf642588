//! Volume index of the scheduler: claims, volumes, storage classes, the placed pods of each claim,
//! and the volumes promised to claims whose pod is placed but that are not bound yet. Pods without
//! claims do not use it.

use super::drivers::Drivers;
use super::node_info::NodeInfo;
use crate::claims::source::{creator, local_source};
use crate::client::{Part, Write};
use crate::storage::{
    MatchingVolumes, ProvisioningMethod, SELECTED_NODE, VolumeTopology, bound, is_possible, is_settled, taken,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::csi::CsiSource;
use steersman_domain::volume_copies::Copies;
use steersman_domain::{Node, Object, PersistentVolume, PersistentVolumeClaim, Pod, StorageClass, Str};

/// The reason of a pod whose claims must be bound before it is scheduled.
pub(crate) const UNBOUND_CLAIMS: &str = "pod has unbound immediate PersistentVolumeClaims";

/// Namespace and name of a claim.
type ClaimKey = (Str, Str);

/// The volume index.
#[derive(Clone, Debug, Default)]
pub(crate) struct Volumes {
    claims: BTreeMap<ClaimKey, Arc<PersistentVolumeClaim>>,
    volumes: BTreeMap<Str, Arc<PersistentVolume>>,
    /// Volumes that are not bound to a claim: available or pre-bound.
    unbound: BTreeMap<Str, Arc<PersistentVolume>>,
    classes: BTreeMap<Str, Arc<StorageClass>>,
    /// Placed pods by claim, each with its node.
    users: BTreeMap<ClaimKey, Vec<(Str, u32)>>,
    /// Promised volumes by claim, and claims by volume.
    promises: BTreeMap<ClaimKey, Str>,
    promised: BTreeMap<Str, ClaimKey>,
    pub(crate) drivers: Drivers,
}

/// A volume that counts against the limit of its driver on a node.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DriverVolume {
    pub(crate) driver: Str,
    /// Its handle, or the UID of a claim that has no volume yet.
    id: Str,
}

/// Volume requirements of a pod, prepared for one decision.
#[derive(Debug)]
pub(crate) struct VolumeRequirements<'a> {
    volumes: &'a Volumes,
    /// The reason that every node is infeasible.
    pub(crate) obstacle: Option<String>,
    /// Topology of the volumes that are bound to its claims.
    topologies: Vec<VolumeTopology>,
    /// The node on which its claims are about to get volumes for other pods.
    node: Option<u32>,
    /// Claims that are bound with this pod, smallest first.
    pending: Vec<PendingClaim<'a>>,
}

#[derive(Debug)]
struct PendingClaim<'a> {
    key: ClaimKey,
    claim: &'a Arc<PersistentVolumeClaim>,
    class: &'a StorageClass,
    suitable: MatchingVolumes,
}

/// Volumes for the pending claims of a pod on a node; `None`: one must be provisioned.
type Plan<'a> = Vec<(&'a PendingClaim<'a>, Option<Arc<PersistentVolume>>)>;

/// Writes that give the claims of a placed pod their volumes, by claim.
#[derive(Debug, Default)]
pub struct VolumeWrites {
    /// Written together with the bind: the volume and the claim.
    pub bound: BTreeMap<ClaimKey, [Write; 2]>,
    /// Written before the bind: requests to an external provisioner, for which the pod waits, each
    /// with a description.
    pub asked: BTreeMap<ClaimKey, (Write, String)>,
}

fn has_selected_node(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.annotations.contains_key(SELECTED_NODE)
}

impl Volumes {
    /// Adds or updates a claim. Returns whether an unschedulable pod might fit now.
    pub(crate) fn put_claim(&mut self, claim: &Arc<PersistentVolumeClaim>) -> bool {
        let key = (claim.metadata.namespace.clone(), claim.metadata.name.clone());
        if is_settled(claim) {
            self.drop_promise(&key);
        }
        let old = self.claims.insert(key, claim.clone());
        old.is_none_or(|old| {
            old.metadata.uid != claim.metadata.uid
                || old.spec != claim.spec
                || is_settled(&old) != is_settled(claim)
                || old.status.phase != claim.status.phase
                // A provisioner removes the annotation to ask for another node.
                || has_selected_node(&old) && !has_selected_node(claim)
        })
    }

    pub(crate) fn remove_claim(&mut self, claim: &PersistentVolumeClaim) {
        self.claims.remove(&(claim.metadata.namespace.clone(), claim.metadata.name.clone()));
    }

    /// Adds or updates a volume. Returns like [`Volumes::put_claim`].
    pub(crate) fn put_volume(&mut self, volume: &Arc<PersistentVolume>) -> bool {
        let name = &volume.metadata.name;
        let is_unbound = volume.spec.claim_ref.as_ref().is_none_or(|claim| claim.uid.0.is_empty());
        if is_unbound && !volume.metadata.is_deleting() {
            self.unbound.insert(name.clone(), volume.clone());
        } else {
            self.unbound.remove(name);
        }
        let old = self.volumes.insert(name.clone(), volume.clone());
        old.is_none_or(|old| {
            old.spec != volume.spec
                || old.metadata.labels != volume.metadata.labels
                || Copies::stage_of(&old) != Copies::stage_of(volume)
        })
    }

    pub(crate) fn remove_volume(&mut self, name: &str) {
        self.volumes.remove(name);
        self.unbound.remove(name);
    }

    /// Adds or updates a storage class. Returns like [`Volumes::put_claim`].
    pub(crate) fn put_class(&mut self, class: &Arc<StorageClass>) -> bool {
        self.classes.insert(class.metadata.name.clone(), class.clone()).is_none_or(|old| old != *class)
    }

    pub(crate) fn remove_class(&mut self, name: &str) {
        self.classes.remove(name);
    }

    /// Adds a pod on a node, and promises volumes to its claims there.
    pub(crate) fn add_pod(&mut self, pod: &Pod, at: u32, node: &NodeInfo) {
        let plan = self.requirements(pod).and_then(|required| {
            let plan = required.plan(node.node.as_deref()?)?;
            let promised = plan.into_iter().filter_map(|(w, v)| Some((v?.metadata.name.clone(), w.key.clone())));
            Some(promised.collect::<Vec<_>>())
        });
        for (volume, claim) in plan.into_iter().flatten() {
            self.promises.insert(claim.clone(), volume.clone());
            self.promised.insert(volume, claim);
        }
        for (_, claim) in pod.claims() {
            let users = self.users.entry((pod.metadata.namespace.clone(), claim)).or_default();
            users.push((pod.metadata.name.clone(), at));
        }
    }

    /// Drops the promise of a claim that is bound or has no pod left.
    fn drop_promise(&mut self, claim: &ClaimKey) {
        if let Some(volume) = self.promises.remove(claim) {
            self.promised.remove(&volume);
        }
    }

    /// Removes a pod.
    pub(crate) fn remove_pod(&mut self, pod: &Pod) {
        for (_, claim) in pod.claims() {
            let key = (pod.metadata.namespace.clone(), claim);
            let Some(users) = self.users.get_mut(&key) else { continue };
            users.retain(|(name, _)| *name != pod.metadata.name);
            if users.is_empty() {
                self.users.remove(&key);
                self.drop_promise(&key);
            }
        }
    }

    /// Returns the nodes with pods that use a claim.
    fn users(&self, key: &ClaimKey) -> impl Iterator<Item = u32> + '_ {
        self.users.get(key).into_iter().flatten().map(|(_, node)| *node)
    }

    /// Returns the volumes of a pod that drivers provide, or will provide.
    pub(crate) fn of_drivers(&self, pod: &Pod) -> BTreeSet<DriverVolume> {
        let mut found = BTreeSet::new();
        for (_, name) in pod.claims() {
            let Some(claim) = self.claims.get(&(pod.metadata.namespace.clone(), name)) else { continue };
            if let Some(volume) = self.volumes.get(&claim.spec.volume_name) {
                found.extend(CsiSource::of(volume).map(|it| DriverVolume { driver: it.driver, id: it.handle }));
            } else if let Some(class) = self.classes.get(claim.class()) {
                found.insert(DriverVolume { driver: class.provisioner.clone(), id: claim.metadata.uid.0.clone() });
            }
        }
        found
    }

    /// Returns the `ReadWriteOncePod` claims of the pod.
    pub(crate) fn exclusive(&self, pod: &Pod) -> Vec<ClaimKey> {
        let keys = pod.claims().map(|(_, claim)| (pod.metadata.namespace.clone(), claim));
        let is_exclusive =
            |claim: &Arc<PersistentVolumeClaim>| claim.spec.access_modes.iter().any(|m| m == "ReadWriteOncePod");
        keys.filter(|key| self.claims.get(key).is_some_and(is_exclusive)).collect()
    }

    /// Returns the nodes with other pods that use an exclusive claim of this pod.
    pub(crate) fn nodes_in_conflict(&self, pod: &Pod) -> Vec<u32> {
        self.exclusive(pod).iter().flat_map(|key| self.users(key)).collect()
    }

    /// Returns the volume requirements of a pod; `None`: it has none.
    pub(crate) fn requirements<'a>(&'a self, pod: &Pod) -> Option<VolumeRequirements<'a>> {
        let mut claims = pod.claims().peekable();
        claims.peek()?;
        let mut required = VolumeRequirements::new(self);
        for (volume, name) in claims {
            let key = (pod.metadata.namespace.clone(), name);
            if let Err(reason) = required.add(pod, volume, key) {
                required.obstacle = Some(reason);
                break;
            }
        }
        required.sort();
        Some(required)
    }

    /// Returns whether a claim of the pod has no volume yet.
    pub(crate) fn has_unbound_claims(&self, pod: &Pod) -> bool {
        let claim = |name: Str| self.claims.get(&(pod.metadata.namespace.clone(), name));
        pod.claims().any(|(_, name)| claim(name).is_none_or(|claim| !is_settled(claim)))
    }

    /// Returns the writes that give the claims of a pod their volumes on a node; `None`: that is
    /// impossible there.
    pub(crate) fn binding_writes(&self, pod: &Pod, node: &NodeInfo) -> Option<VolumeWrites> {
        let mut writes = VolumeWrites::default();
        let mut required = VolumeRequirements::new(self);
        for (_, name) in pod.claims() {
            let key = (pod.metadata.namespace.clone(), name);
            let claim = self.claims.get(&key)?;
            if !is_settled(claim) {
                required.pending.push(self.pending_claim(key, claim)?);
            }
        }
        required.sort();
        let object = node.node.as_deref()?;
        for (pending, volume) in required.plan(object)? {
            let claim = pending.claim;
            let (volume, name) = match volume {
                Some(volume) => {
                    let volume = taken(&volume, claim);
                    let name = volume.metadata.name.clone();
                    (Write::Update(Object::PersistentVolume(Arc::new(volume)), Part::Main), name)
                }
                None => match ProvisioningMethod::of(claim, pending.class, Some(object))? {
                    ProvisioningMethod::Made(volume) => {
                        let name = volume.metadata.name.clone();
                        (Write::Create(Object::PersistentVolume(Arc::new(*volume))), name)
                    }
                    ProvisioningMethod::Asked(annotated) => {
                        let creator = creator(claim, pending.class);
                        let description = format!("{creator} to provision a volume for claim {}", pending.key.1);
                        let write = Write::Update(Object::PersistentVolumeClaim(Arc::new(*annotated)), Part::Main);
                        writes.asked.insert(pending.key.clone(), (write, description));
                        continue;
                    }
                },
            };
            let claim = Object::PersistentVolumeClaim(Arc::new(bound(claim, &name)));
            writes.bound.insert(pending.key.clone(), [volume, Write::Update(claim, Part::Main)]);
        }
        Some(writes)
    }

    /// Returns a claim that is bound with its first pod (`WaitForFirstConsumer`); `None`: the claim
    /// is of another kind.
    fn pending_claim<'a>(&'a self, key: ClaimKey, claim: &'a Arc<PersistentVolumeClaim>) -> Option<PendingClaim<'a>> {
        let class = self.classes.get(claim.class()).filter(|class| class.waits_for_consumer())?;
        let needs_volume = claim.spec.volume_name.is_empty() && local_source(claim, class).is_none();
        needs_volume.then(|| PendingClaim {
            suitable: MatchingVolumes::of(claim, self.unbound.values()),
            key,
            claim,
            class,
        })
    }
}

impl<'a> VolumeRequirements<'a> {
    fn new(volumes: &'a Volumes) -> Self {
        VolumeRequirements { volumes, obstacle: None, topologies: Vec::new(), node: None, pending: Vec::new() }
    }

    /// Sorts the smallest claims first, so that they leave large volumes to claims that need them.
    fn sort(&mut self) {
        self.pending.sort_by(|a, b| (a.claim.size(), &a.key).cmp(&(b.claim.size(), &b.key)));
    }

    fn add(&mut self, pod: &Pod, volume: &steersman_domain::Volume, key: ClaimKey) -> Result<(), String> {
        let volumes = self.volumes;
        let name = key.1.clone();
        let Some(claim) = volumes.claims.get(&key) else {
            return Err(match volume.ephemeral {
                None => format!("persistentvolumeclaim {name:?} not found"),
                Some(_) => {
                    format!("waiting for ephemeral volume controller to create the persistentvolumeclaim {name:?}")
                }
            });
        };
        if claim.metadata.is_deleting() {
            return Err(format!("persistentvolumeclaim {name:?} is being deleted"));
        }
        if !volume.may_have(pod, claim) {
            return Err(format!("persistentvolumeclaim {name:?} was not created for the pod"));
        }
        if is_settled(claim) {
            let bound = volumes.volumes.get(&claim.spec.volume_name).filter(|volume| volume.belongs_to(claim));
            let missing = || {
                let volume = &claim.spec.volume_name;
                format!("persistentvolumeclaim {name:?} bound to non-existent persistentvolume {volume:?}")
            };
            let bound = bound.ok_or_else(missing)?;
            if Copies::stage_of(bound).holds_scheduling() {
                return Err(format!("the volume of persistentvolumeclaim {name:?} is moving to another node"));
            }
            self.topologies.push(VolumeTopology::of(bound));
            return Ok(());
        }
        let pending = volumes.pending_claim(key.clone(), claim);
        let pending = pending.ok_or_else(|| UNBOUND_CLAIMS.to_owned())?;
        // If another pod is about to get the claim bound on its node, this pod must go there too.
        match volumes.users(&key).next() {
            None => self.pending.push(pending),
            Some(node) => match volumes.promises.get(&key).and_then(|volume| volumes.volumes.get(volume)) {
                Some(volume) => self.topologies.push(VolumeTopology::of(volume)),
                None => self.node = Some(node),
            },
        }
        Ok(())
    }

    /// Returns whether the pod's bound volumes are reachable from a node.
    pub(crate) fn is_reachable(&self, node: &NodeInfo) -> bool {
        let Some(object) = &node.node else { return false };
        let name = &object.metadata.name;
        let labels = &object.metadata.labels;
        self.node.is_none_or(|at| at == node.index)
            && self.topologies.iter().all(|topology| topology.includes(name, labels))
    }

    /// Selects volumes on a node for the pending claims; `None`: there are not enough.
    fn plan(&self, node: &Node) -> Option<Plan<'_>> {
        let location = (&node.metadata.name, &node.metadata.labels);
        let mut plan: Plan<'_> = Vec::with_capacity(self.pending.len());
        for pending in &self.pending {
            let is_available = |volume: &PersistentVolume| {
                let name = &volume.metadata.name;
                self.volumes.promised.get(name).is_none_or(|to| *to == pending.key)
                    && !plan.iter().any(|(_, assigned)| assigned.as_ref().is_some_and(|v| v.metadata.name == *name))
            };
            let found = match self.volumes.promises.get(&pending.key) {
                Some(promised) => pending.suitable.on(location, |volume| volume.metadata.name == *promised),
                None => pending.suitable.on(location, is_available),
            };
            if found.is_none() && !is_possible(pending.claim, pending.class, node) {
                return None;
            }
            plan.push((pending, found.cloned()));
        }
        Some(plan)
    }

    /// Returns whether the pending claims can get volumes on a node.
    pub(crate) fn can_bind(&self, node: &NodeInfo) -> bool {
        self.pending.is_empty() || node.node.as_deref().is_some_and(|node| self.plan(node).is_some())
    }

    /// Returns whether the drivers have room on a node for the volumes that they must provision. A volume that is being
    /// provisioned may have taken its room already.
    pub(crate) fn has_room(&self, node: &NodeInfo) -> bool {
        let drivers = &self.volumes.drivers;
        let is_limited = self.pending.iter().any(|pending| drivers.has_capacity(pending.class));
        if !is_limited {
            return true;
        }
        let Some(node) = node.node.as_deref() else { return true };
        self.plan(node).unwrap_or_default().iter().all(|(pending, volume)| {
            volume.is_some()
                || has_selected_node(pending.claim)
                || drivers.has_room(pending.class, pending.claim.size(), &node.metadata.labels)
        })
    }

    /// Returns whether nodes can differ in their score for the claims.
    pub(crate) fn affects_score(&self) -> bool {
        self.pending.iter().any(|pending| !pending.suitable.is_empty())
    }

    /// Returns the used share of the capacity of local volumes in percent. Volumes that must be
    /// provisioned count 0.
    pub(crate) fn utilization(&self, node: &NodeInfo) -> i64 {
        let plan = node.node.as_deref().and_then(|node| self.plan(node)).unwrap_or_default();
        let share = |(pending, volume): &(&PendingClaim<'_>, Option<Arc<PersistentVolume>>)| {
            let size = volume.as_ref().map_or(0, |volume| volume.size());
            if size > 0 { i128::from(pending.claim.size()) * 100 / i128::from(size) } else { 0 }
        };
        let sum: i128 = plan.iter().map(share).sum();
        i64::try_from(sum / i128::try_from(plan.len().max(1)).unwrap_or(1)).unwrap_or(0)
    }
}
