//! Deletion of the objects of a namespace or a definition.

use crate::client::{DeleteOptions, Part, Propagation, Write};
use crate::controllers::outcome::Outcome;
use steersman_domain::Object;

/// Maximum number of deletions per pass, so that the group of writes does not delay others. The
/// next pass follows when the first deletions are observed.
pub(super) const MAX_DELETES_PER_PASS: usize = 500;

pub(in crate::controllers) fn delete(object: &Object) -> Write {
    let options = DeleteOptions {
        uid: Some(object.meta().uid.clone()),
        propagation: Some(Propagation::Background),
        ..DeleteOptions::default()
    };
    Write::Delete(object.key(), options)
}

/// Removes objects whose namespace or definition no longer exists, regardless of their finalizers.
pub(super) fn purge(objects: Vec<&Object>) -> Outcome {
    let mut outcome = Outcome::default();
    for object in objects {
        if !object.meta().finalizers.is_empty() {
            let mut released = object.clone();
            released.meta_mut().finalizers.clear();
            outcome.writes.push(Write::Update(released, Part::Main));
        }
        if !object.meta().is_deleting() {
            outcome.writes.push(delete(object));
        }
    }
    outcome
}
