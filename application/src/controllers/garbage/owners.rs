//! Classifies the owners of an object.

use super::FOREGROUND;
use crate::snapshot::Snapshot;
use std::sync::Arc;
use steersman_domain::{Namespace, Object, OwnerReference, Uid};

/// Owners of an object by state.
#[derive(Default)]
pub(super) struct Owners<'a> {
    /// True if an owner exists and stays, or its state is unknown: the object then stays too.
    pub(super) has_live: bool,
    /// Deleted owners.
    pub(super) absent: Vec<&'a Uid>,
    /// Owners that wait for the deletion of this object.
    pub(super) waiting: Vec<&'a Uid>,
}

impl<'a> Owners<'a> {
    pub(super) fn of(snapshot: &Snapshot, object: &'a Object) -> Self {
        let mut owners = Owners::default();
        let namespace = &object.meta().namespace;
        for reference in &object.meta().owner_references {
            match snapshot.owner(namespace, reference) {
                Some(owner) if owner.meta().is_deleting() && owner.meta().has_finalizer(FOREGROUND) => {
                    owners.waiting.push(&reference.uid);
                }
                Some(_) => owners.has_live = true,
                None if snapshot.is_deleted_owner(&reference.uid) => owners.absent.push(&reference.uid),
                // The kind is unknown here, which does not mean that the owner is absent.
                None if snapshot.owner_key(namespace, reference).is_none() => owners.has_live = true,
                None => owners.absent.push(&reference.uid),
            }
        }
        owners
    }
}

/// Returns references to existing owners outside the scope in which they can own this object.
pub(super) fn misplaced<'a>(snapshot: &'a Snapshot, object: &'a Object) -> impl Iterator<Item = &'a OwnerReference> {
    let namespace = &object.meta().namespace;
    let absent =
        object.meta().owner_references.iter().filter(|reference| snapshot.owner(namespace, reference).is_none());
    absent.filter(|reference| {
        let elsewhere = |other: &Arc<Namespace>| snapshot.owner(&other.metadata.name, reference).is_some();
        snapshot.owner_key(namespace, reference).is_some() && snapshot.all::<Namespace>().any(elsewhere)
    })
}
