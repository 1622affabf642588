//! Adoption of pods: controllers adopt pods without an owner that match their selector, and release
//! pods that no longer match.

use crate::client::{Part, Write};
use crate::controllers::Outcome;
use crate::snapshot::Snapshot;
use std::sync::Arc;
use steersman_domain::selector::Selector;
use steersman_domain::{Object, OwnerReference, Pod, Resource};

/// On a pod from a host program's repository: the name of its controller, which was lost along with the store.
pub const LOST_OWNER: &str = "steersman.io/lost-owner";

/// Returns an owner reference with `controller: true`.
pub(crate) fn controller_reference<T: Resource>(owner: &T) -> OwnerReference {
    let info = T::KIND.info();
    let meta = owner.meta();
    OwnerReference {
        api_version: info.api_version.into(),
        kind: info.kind.into(),
        name: meta.name.clone(),
        uid: meta.uid.clone(),
        controller: Some(true),
        block_owner_deletion: Some(true),
        ..OwnerReference::default()
    }
}

/// Returns the pods of a controller in name order, including newly adopted ones. Adds adoptions and
/// releases to the outcome. Considers only pods for which `include` returns `true`.
pub(crate) fn claim<T: Resource>(
    owner: &T,
    selector: &Selector,
    snapshot: &Snapshot,
    include: impl Fn(&Pod) -> bool,
    outcome: &mut Outcome,
) -> Vec<Arc<Pod>> {
    let mut pods = Vec::new();
    let uid = &owner.meta().uid;
    let is_deleting = owner.meta().is_deleting();
    for pod in snapshot.controlled::<Pod>(uid).filter(|p| include(p)) {
        if selector.matches(&pod.metadata.labels) {
            pods.push(pod.clone());
        } else if !is_deleting {
            let mut released = Pod::clone(pod);
            released.metadata.owner_references.retain(|o| o.uid != *uid);
            outcome.why.push(format!("pod {} no longer matches the selector: released", pod.metadata.name));
            outcome.writes.push(Write::Update(Object::Pod(Arc::new(released)), Part::Main));
        }
    }
    if is_deleting {
        return pods;
    }
    for pod in snapshot.unmanaged::<Pod>(&owner.meta().namespace) {
        if pod.is_active() && include(pod) && selector.matches(&pod.metadata.labels) {
            let mut adopted = Pod::clone(pod);
            adopted.metadata.owner_references.push(controller_reference(owner));
            outcome.why.push(format!("pod {} matches the selector and has no owner: adopted", pod.metadata.name));
            outcome.writes.push(Write::Update(Object::Pod(Arc::new(adopted)), Part::Main));
            pods.push(pod.clone());
        }
    }
    pods.sort_by(|a, b| a.metadata.name.cmp(&b.metadata.name));
    pods
}
