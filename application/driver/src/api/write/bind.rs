//! Binding pods to nodes.

use super::open_ledger::OpenLedger;
use crate::api::write::batch::{Plan, WriteBatch};
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::fencing::UNIQUE;
use steersman_domain::meta::set_condition;
use steersman_domain::volume_settings::VolumeSettings;
use steersman_domain::{
    Condition, Key, Kind, LOCAL_PROVISIONER, PersistentVolumeClaim, Pod, Resource, StorageClass, Str, Uid,
};

impl WriteBatch<'_> {
    /// Binds a pod to a node if it is still unbound, has this uid and fits into the node's ledger.
    pub(crate) async fn plan_bind(&mut self, key: &Key, uid: &Uid, node: &Str) -> Result<Plan, ApiError> {
        let old = self.get_existing(key).await?;
        let conflict = |message: String| ApiError::Conflict { key: key.clone(), message };
        let Some(pod) = old.typed::<Pod>() else {
            return Err(ApiError::BadRequest(format!("{key} is not a pod: only pods can be bound")));
        };
        if !uid.0.is_empty() && *uid != pod.metadata.uid {
            return Err(conflict(uid_mismatch_message(uid, &pod.metadata.uid)));
        }
        if pod.metadata.is_deleting() {
            return Err(conflict(format!("pod {} is being deleted, cannot be assigned to a host", key.name)));
        }
        if !pod.spec.node_name.is_empty() {
            let assigned = &pod.spec.node_name;
            return Err(conflict(format!("pod {} is already assigned to node \"{assigned}\"", key.name)));
        }
        if !pod.spec.scheduling_gates.is_empty() {
            return Err(conflict(format!("pod {} has non-empty .spec.schedulingGates", key.name)));
        }
        let mut bound = (**pod).clone();
        for (name, value) in self.extras.annotations.into_iter().flat_map(|annotations| annotations.iter()) {
            bound.metadata.annotations.insert(name.clone(), value.clone());
        }
        self.mark_unique(&mut bound).await?;
        bound.spec.node_name = node.clone();
        self.add_topology_labels(&mut bound).await?;
        // The pod no longer needs its nominated node.
        bound.status.nominated_node_name = Str::default();
        let ledger = match self.api.admits_to_nodes() {
            true => Some(self.enter_node(key, &bound).await?),
            false => None,
        };
        set_condition(&mut bound.status.conditions, scheduled_condition(self.now.truncated()));
        Ok(Plan::replace(&old, Pod::into_object(Arc::new(bound)), [ledger, None, None], Vec::new()))
    }

    /// Enters a pod into the ledger of its node if it fits, and returns the index of the ledger.
    async fn enter_node(&mut self, key: &Key, pod: &Pod) -> Result<usize, ApiError> {
        let conflict = |message: String| ApiError::Conflict { key: key.clone(), message };
        let node = &pod.spec.node_name;
        let Some(index) = self.node_ledger_for_bind(node).await? else {
            return Err(conflict(format!("node \"{node}\" does not exist")));
        };
        let Some((ledger, allocatable)) = self.ledger_mut(index).and_then(OpenLedger::node) else {
            return Err(conflict(format!("node \"{node}\" has no resource ledger")));
        };
        let obstacles = ledger.obstacles(allocatable, pod);
        if !obstacles.is_empty() {
            return Err(conflict(format!("pod does not fit on node \"{node}\": {}", obstacles.join(", "))));
        }
        ledger.enter(pod);
        Ok(index)
    }
}

impl WriteBatch<'_> {
    /// Marks a pod with a `ReadWriteOncePod` claim, or with a claim that has a standby. Its node agent does not know the claim, but
    /// must stop the pod if the node is partitioned.
    pub(crate) async fn mark_unique(&mut self, pod: &mut Pod) -> Result<(), ApiError> {
        if pod.is_unique() {
            return Ok(());
        }
        let claims: Vec<(Str, bool)> =
            pod.claims().map(|(volume, claim)| (claim, volume.ephemeral.is_none())).collect();
        for (claim, outlasts_pod) in claims {
            let key = Key::new(Kind::PersistentVolumeClaim, &pod.metadata.namespace, &claim);
            let stored = self.get_cached(&key).await?;
            let Some(claim) = stored.as_ref().and_then(|stored| stored.typed::<PersistentVolumeClaim>()) else {
                continue;
            };
            let is_exclusive = claim.spec.access_modes.iter().any(|mode| mode == "ReadWriteOncePod");
            if is_exclusive || outlasts_pod && self.has_standby(claim).await? {
                pod.metadata.annotations.insert(UNIQUE, "true".into());
                break;
            }
        }
        Ok(())
    }

    async fn has_standby(&mut self, claim: &PersistentVolumeClaim) -> Result<bool, ApiError> {
        if claim.class().is_empty() {
            return Ok(false);
        }
        let stored = self.get_cached(&Key::cluster(Kind::StorageClass, claim.class())).await?;
        let Some(class) = stored.as_ref().and_then(|stored| stored.typed::<StorageClass>()) else { return Ok(false) };
        Ok(class.provisioner == LOCAL_PROVISIONER && VolumeSettings::of(claim, Some(&**class)).standby.is_some())
    }
}

/// Returns the `PodScheduled` condition of a bound pod.
pub(crate) fn scheduled_condition(now: steersman_domain::Time) -> Condition {
    Condition::new("PodScheduled", true, "", "", now)
}

pub(crate) fn uid_mismatch_message(expected: &Uid, found: &Uid) -> String {
    format!("Precondition failed: UID in precondition: {expected}, UID in object meta: {found}")
}
