//! Claims without a volume, and volumes that cannot be used.

use super::{first_of, list};
use crate::finding::{Finding, argument, named};
use crate::reader::Collection;
use crate::view::{GRACE, View};
use steersman_domain::meta::condition;
use steersman_domain::{Key, Kind, Node, PersistentVolume, PersistentVolumeClaim, Pod, Resource as _, StorageClass};

const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

impl View<'_> {
    pub(super) fn volume(&self, volume: &PersistentVolume) -> Option<Finding> {
        let key = volume.key();
        let finding = match volume.status.phase.as_str() {
            "Failed" => {
                Finding::warning(&key, "VolumeFailed", format!("it could not be reclaimed: {}", volume.status.message))
                    .remedy("Remove its data by hand, and delete the volume.")
            }
            // That is the purpose of the policy Retain.
            "Released" if self.is_subject(&key) => {
                Finding::warning(&key, "VolumeReleased", "its claim was deleted, and no other can bind to it")
                    .remedy("Remove spec.claimRef to use its data again, or delete the volume.")
            }
            _ => return None,
        };
        Some(finding.since(volume.status.last_phase_transition_time))
    }

    pub(super) fn claim(&self, claim: &PersistentVolumeClaim) -> Vec<Finding> {
        let key = claim.key();
        let name = &claim.spec.volume_name;
        if name.is_empty() {
            let found = first_of(&[&|| list(self.missing_class(claim)), &|| list(self.unprovisioned(claim))]);
            return found
                .into_iter()
                .map(|it| it.suspect(&key, "spec").since(claim.metadata.creation_timestamp))
                .collect();
        }
        let Some(volume) = self.get::<PersistentVolume>("", name) else {
            let need = format!("{} names it as its volume", named(&key));
            return list(self.missing(&Key::cluster(Kind::PersistentVolume, name), &need));
        };
        if claim.status.phase == "Bound" {
            return list(self.stranded(claim, volume));
        }
        let taken = volume.spec.claim_ref.as_ref().filter(|_| !volume.is_for(claim));
        let obstacle = taken.map(|other| format!("is reserved for the claim {}/{}", other.namespace, other.name));
        list(obstacle.or_else(|| volume.lacks(claim)).map(|obstacle| {
            let finding = Finding::error(&key, "VolumeMismatch", format!("its volume {name} {obstacle}"));
            finding
                .remedy("Make both agree. A released volume is free again without its claimRef.")
                .suspect(&key, "spec")
        }))
    }

    /// Explains a claim whose data is on a lost node.
    fn stranded(&self, claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> Option<Finding> {
        let required = volume.spec.node_affinity.as_ref()?.required.as_ref()?;
        let mut nodes = self.all::<Node>("");
        nodes.retain(|node| volume.is_reachable_from(&node.metadata.name, &node.metadata.labels));
        if nodes.iter().any(|node| node.is_ready()) || !self.knows(&Collection::of(&Key::cluster(Kind::Node, ""))) {
            return None;
        }
        if let Some(finding) = nodes.iter().find_map(|node| self.cut_off(node)) {
            return Some(finding);
        }
        let (place, since) = match nodes.first() {
            Some(node) => {
                let since = condition(&node.status.conditions, "Ready").and_then(|it| it.last_transition_time);
                (format!("node {}, which has been unreachable for {}", node.metadata.name, self.age(since)), since)
            }
            None => {
                let term = required.node_selector_terms.first()?;
                let place = term.match_fields.iter().chain(&term.match_expressions).next()?;
                match place.key.ends_with("name") {
                    true => (format!("node {}, which was deleted", place.values.join(", ")), None),
                    false => (format!("nodes with {}={}, and there is none", place.key, place.values.join(", ")), None),
                }
            }
        };
        let finding = Finding::error(&claim.key(), "VolumeUnreachable", format!("its data is only on {place}"));
        let remedy =
            format!("Start that node, or begin empty: `kubectl delete {}`, and then its pod.", argument(&claim.key()));
        Some(finding.remedy(remedy).since(since))
    }

    fn missing_class(&self, claim: &PersistentVolumeClaim) -> Option<Finding> {
        let name = Some(claim.class()).filter(|name| !name.is_empty())?;
        // Static volumes may have a class that is only a name.
        let is_static = self.all::<PersistentVolume>("").iter().any(|volume| volume.spec.storage_class_name == name);
        self.missing(&Key::cluster(Kind::StorageClass, name), &format!("{} asks for it", named(&claim.key())))
            .filter(|_| !is_static)
    }

    fn unprovisioned(&self, claim: &PersistentVolumeClaim) -> Option<Finding> {
        let key = claim.key();
        let meta = &claim.metadata;
        let class = self.get::<StorageClass>("", claim.class());
        self.knows(&Collection::of(&Key::cluster(Kind::StorageClass, ""))).then_some(())?;
        let mut since = meta.creation_timestamp;
        if class.is_some_and(StorageClass::waits_for_consumer) {
            self.knows(&Collection::of(&Key::new(Kind::Pod, &meta.namespace, "")));
            since = self
                .scene
                .snapshot
                .pods_with(&meta.namespace, &meta.name)
                .map(|pod: &std::sync::Arc<Pod>| pod.metadata.creation_timestamp)
                .min()?;
        }
        if let Some(class) = class.filter(|class| class.provisioner != NO_PROVISIONER) {
            if let Some(event) =
                self.warnings("PersistentVolumeClaim", meta).iter().find(|it| it.reason == "ProvisioningFailed")
            {
                let finding = Finding::error(
                    &key,
                    "ProvisioningFailed",
                    format!("its volume cannot be created: {}", event.message),
                );
                return Some(
                    finding.remedy("Correct the claim or its StorageClass, or see the log of the provisioner."),
                );
            }
            // Otherwise it waits for the scheduler, and the pod has the reason.
            let is_asked =
                !class.waits_for_consumer() || meta.annotations.contains_key("volume.kubernetes.io/selected-node");
            let cause =
                format!("the provisioner {} has not created its volume in {}", class.provisioner, self.age(since));
            let finding = Finding::error(&key, "NoProvisioner", cause)
                .remedy("Check that this provisioner is installed and runs.");
            return (is_asked && self.is_older(since, GRACE * 2)).then_some(finding);
        }
        let mut free = self.all::<PersistentVolume>("");
        free.retain(|volume| volume.spec.claim_ref.is_none() || volume.is_for(claim));
        if free.iter().any(|volume| volume.lacks(claim).is_none()) {
            return None;
        }
        let closest = free.iter().max_by_key(|volume| (volume.spec.storage_class_name == claim.class(), volume.size()));
        let near =
            closest.and_then(|volume| Some(format!("; volume {} {}", volume.metadata.name, volume.lacks(claim)?)));
        Some(match claim.spec.storage_class_name {
            None if near.is_none() => {
                Finding::error(&key, "NoStorageClass", "it names no StorageClass, and the cluster has no default one")
                    .remedy("Set storageClassName, or make a class the default.")
            }
            _ => Finding::error(&key, "NoVolume", format!("no free volume fits it{}", near.unwrap_or_default()))
                .remedy("Create a PersistentVolume that fits, or use a class with a provisioner."),
        })
    }
}
