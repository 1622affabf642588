//! Claims of a local class that wait for the data of their source.

use crate::finding::Finding;
use crate::view::{GRACE, View};
use steersman_application::claims::source::{CLONE_FAILED, CLONE_WAITING, awaited_original, find_original};
use steersman_domain::{DataSource, Kind, PersistentVolume, PersistentVolumeClaim, Resource as _, StorageClass};

impl View<'_> {
    pub(super) fn not_cloned(
        &self,
        claim: &PersistentVolumeClaim,
        class: &StorageClass,
        source: DataSource,
    ) -> Option<Finding> {
        let key = claim.key();
        // The source may be the next object of the same manifest, and a small one is copied at once.
        if !self.is_older(claim.metadata.creation_timestamp, GRACE) && !self.is_subject(&key) {
            return None;
        }
        let is_known = [
            self.knows(Kind::PersistentVolumeClaim, &key.namespace),
            self.knows(Kind::PersistentVolume, ""),
            self.knows(Kind::Node, ""),
        ];
        if is_known.contains(&false) {
            return None;
        }
        if let Some(volume) = self.all::<PersistentVolume>("").into_iter().find(|volume| volume.belongs_to(claim)) {
            return self.stranded(claim, volume).or_else(|| self.unfinished_copy(claim, volume));
        }
        let error = find_original(&self.scene.snapshot, claim, class, source).err()?;
        let cause = format!("its volume cannot be created: {error}");
        Some(Finding::error(&key, "DataSource", cause).remedy(error.remedy()))
    }

    fn unfinished_copy(&self, claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> Option<Finding> {
        let key = claim.key();
        let original = awaited_original(volume)?;
        let warnings = self.warnings("PersistentVolumeClaim", &claim.metadata);
        if let Some(failure) = warnings.iter().find(|event| event.reason == CLONE_FAILED) {
            let finding = Finding::error(&key, CLONE_FAILED, &failure.message);
            return Some(finding.remedy("Remove that obstacle. The node tries again within five minutes."));
        }
        let node = volume.made_by()?;
        let age = self.age(volume.metadata.creation_timestamp);
        let cause = format!("it has waited {age} for node {node} to copy volume {original}");
        let remedy = "Large data takes a while. Agents up to 0.1.2 copy nothing: update steer on such a node.";
        let events = self.events_about("PersistentVolumeClaim", &claim.metadata);
        let queue = events.iter().find(|event| event.reason == CLONE_WAITING).map_or("", |event| &event.message);
        Some(Finding::warning(&key, "Cloning", cause).evidence(queue).remedy(remedy))
    }
}
