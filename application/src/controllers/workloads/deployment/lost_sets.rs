//! Pods that have outlived their ReplicaSet in the repository of a host program. If their Deployment returns with
//! another template, they get a ReplicaSet again, and an ordinary rollout replaces them.

use super::Rollout;
use super::revision::{self, HASH};
use super::sets::Set;
use crate::controllers::ownership::LOST_OWNER;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::selector::Selector;
use steersman_domain::{Pod, PodTemplateSpec, ReplicaSet, Str};

impl Rollout<'_> {
    /// Adds a ReplicaSet for the pods of each earlier template. Returns whether there are any.
    pub(super) fn restore_lost_sets(&mut self, selector: &Selector) -> bool {
        let deployment = self.before;
        let namespace = &deployment.metadata.namespace;
        if deployment.metadata.is_deleting() {
            return false;
        }
        let mut by_hash = BTreeMap::<&Str, Vec<&Arc<Pod>>>::new();
        for pod in self.snapshot.unmanaged::<Pod>(namespace) {
            if let Some(owner) = pod.metadata.annotations.get(LOST_OWNER)
                && let Some(hash) = pod.metadata.labels.get(HASH)
                && *owner == format!("{}-{hash}", deployment.metadata.name)
                && pod.is_active()
                && selector.matches(&pod.metadata.labels)
                && self.snapshot.get::<ReplicaSet>(namespace, owner).is_none()
            {
                by_hash.entry(hash).or_default().push(pod);
            }
        }
        // The usual ReplicaSet of the current template adopts its pods.
        by_hash
            .retain(|hash, _| **hash != revision::hash(&deployment.spec.template, deployment.status.collision_count));
        for (hash, pods) in &by_hash {
            let name = format!("{}-{hash}", deployment.metadata.name);
            self.explain(format!("{} pods belong to the missing ReplicaSet {name}: recreating it", pods.len()));
            let mut set = revision::new_set(deployment, hash, name.into());
            set.spec.replicas = Some(i32::try_from(pods.len()).unwrap_or(i32::MAX));
            set.spec.template = Arc::new(template_of(pods[0]));
            self.sets.push(Set::to_create(set));
        }
        !by_hash.is_empty()
    }
}

fn template_of(pod: &Pod) -> PodTemplateSpec {
    let mut template = PodTemplateSpec { spec: pod.spec.clone(), ..PodTemplateSpec::default() };
    template.spec.node_name = Str::default();
    template.spec.clear_ephemeral_containers();
    template.metadata.labels = pod.metadata.labels.clone();
    template.metadata.annotations = pod.metadata.annotations.clone();
    template.metadata.annotations.remove(LOST_OWNER);
    template
}
