//! Selects the best volume for a claim.

use super::VolumeTopology;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::selector::Selector;
use steersman_domain::{Map, PersistentVolume, PersistentVolumeClaim, Str};

type Candidate = (Arc<PersistentVolume>, VolumeTopology);

/// The volumes that suit a claim: those pre-bound to it if there are any, else all available ones
/// that match. Sorted by size, then by name.
#[derive(Clone, Debug, Default)]
pub struct MatchingVolumes {
    /// Volumes of a single node, by host name. Avoids a search of all volumes for each node when
    /// every node has its own.
    by_host: BTreeMap<Str, Vec<Candidate>>,
    others: Vec<Candidate>,
}

fn rank(volume: &PersistentVolume) -> (i64, &Str) {
    (volume.size(), &volume.metadata.name)
}

impl MatchingVolumes {
    /// Selects from a list of volumes.
    pub fn of<'a>(
        claim: &PersistentVolumeClaim,
        volumes: impl Iterator<Item = &'a Arc<PersistentVolume>> + Clone,
    ) -> Self {
        let prebound: Vec<&Arc<PersistentVolume>> =
            volumes.clone().filter(|v| v.is_for(claim) && v.lacks(claim).is_none()).collect();
        // An available volume does not have the data that a claim with a source asks for.
        if !prebound.is_empty() || claim.spec.source().is_some() {
            return MatchingVolumes::sorted(prebound);
        }
        // Validation has rejected invalid selectors.
        let selector = claim.spec.selector.as_ref().map(|s| Selector::from_labels(s).ok());
        let selected = |v: &PersistentVolume| match &selector {
            None => true,
            Some(selector) => selector.as_ref().is_some_and(|s| s.matches(&v.metadata.labels)),
        };
        MatchingVolumes::sorted(
            volumes.filter(|v| v.spec.claim_ref.is_none() && v.lacks(claim).is_none() && selected(v)).collect(),
        )
    }

    fn sorted(mut volumes: Vec<&Arc<PersistentVolume>>) -> Self {
        volumes.sort_by(|a, b| rank(a).cmp(&rank(b)));
        let mut suitable = MatchingVolumes::default();
        for volume in volumes {
            let topology = VolumeTopology::of(volume);
            let list = match topology.host() {
                Some(host) => suitable.by_host.entry(host.clone()).or_default(),
                None => &mut suitable.others,
            };
            list.push((volume.clone(), topology));
        }
        suitable
    }

    /// Returns whether no volume suits.
    pub fn is_empty(&self) -> bool {
        self.by_host.is_empty() && self.others.is_empty()
    }

    /// Returns the best volume that `filter` accepts, on any node.
    pub fn best(&self, filter: impl Fn(&PersistentVolume) -> bool) -> Option<&Arc<PersistentVolume>> {
        let all = self.by_host.values().flatten().chain(&self.others).map(|(volume, _)| volume);
        all.filter(|volume| filter(volume)).min_by(|a, b| rank(a).cmp(&rank(b)))
    }

    /// Returns the best volume that `filter` accepts and that a node can reach.
    pub fn on(
        &self,
        (node, labels): (&Str, &Map<Str>),
        filter: impl Fn(&PersistentVolume) -> bool,
    ) -> Option<&Arc<PersistentVolume>> {
        let local = labels.get("kubernetes.io/hostname").and_then(|host| self.by_host.get(host));
        let local = local.into_iter().flatten().map(|(volume, _)| volume).find(|volume| filter(volume));
        let others = self.others.iter().find(|(volume, topology)| filter(volume) && topology.includes(node, labels));
        local.into_iter().chain(others.map(|(volume, _)| volume)).min_by(|a, b| rank(a).cmp(&rank(b)))
    }
}
