//! Computes the status of a StatefulSet.

use super::StatefulSetPass;
use crate::client::{Part, Write};
use crate::controllers::Outcome;
use std::sync::Arc;
use steersman_domain::{Object, Pod, REVISION_HASH, StatefulSet, StatefulSetStatus};

/// Writes the status if it has changed.
pub(super) fn report(pass: &StatefulSetPass<'_>, collisions: Option<i32>, outcome: &mut Outcome) {
    let set = pass.set;
    let pods = || pass.pods.values();
    let count = |predicate: &dyn Fn(&Pod) -> bool| {
        i32::try_from(pods().filter(|pod| predicate(pod)).count()).unwrap_or(i32::MAX)
    };
    let has_revision = |pod: &Pod, name: &str| pod.metadata.labels.get(REVISION_HASH).is_some_and(|hash| hash == name);
    let mut status = StatefulSetStatus {
        observed_generation: set.metadata.generation,
        collision_count: collisions,
        conditions: set.status.conditions.clone(),
        current_revision: pass.current.name.clone(),
        update_revision: pass.update.name.clone(),
        ready_replicas: count(&|pod| pod.is_active() && pod.is_ready()),
        current_replicas: count(&|pod| pod.is_active() && has_revision(pod, &pass.current.name)),
        updated_replicas: count(&|pod| pod.is_active() && has_revision(pod, &pass.update.name)),
        ..StatefulSetStatus::default()
    };
    status.replicas.0 = count(&|pod| !pod.is_terminal());
    status.available_replicas.0 = count(&|pod| pod.is_active() && pass.available(pod));
    let desired = set.replicas();
    let done = status.updated_replicas == desired && status.ready_replicas == desired && status.replicas.0 == desired;
    if done && set.spec.update_strategy.kind != "OnDelete" && status.current_revision != status.update_revision {
        outcome.why.push(format!("all pods have revision {}", pass.update.name));
        status.current_revision = pass.update.name.clone();
        status.current_replicas = status.updated_replicas;
    }
    outcome.why.push(format!("{} of {desired} pods are ready", status.ready_replicas));
    if status == set.status {
        return;
    }
    let mut changed = StatefulSet::clone(set);
    changed.status = status;
    outcome.writes.push(Write::Update(Object::StatefulSet(Arc::new(changed)), Part::Status));
}
