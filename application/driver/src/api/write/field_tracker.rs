//! The hook by which updates maintain `metadata.managedFields`. Ownership depends on the wire
//! format, so an adapter implements it.

use crate::api::Api;
use steersman_application::client::Part;
use steersman_domain::{Object, Stored, Time};

/// An update that is being planned.
#[derive(Clone, Copy, Debug)]
pub struct TrackedUpdate<'a> {
    /// The object that is replaced. The update commits only if it is still current.
    pub old: &'a Stored,
    /// The part that is replaced.
    pub part: Part,
    /// The field manager of the write options.
    pub manager: &'a str,
    /// Time of the update.
    pub now: Time,
}

/// Records which manager owns which fields.
pub trait FieldTracker: Send + Sync {
    /// Sets the managed fields of the `new` object. Called for every attempt of an update.
    fn track(&self, update: TrackedUpdate<'_>, new: &mut Object);

    /// Returns whether the update is one of a pod's subresource `ephemeralcontainers`. It changes
    /// only those containers, and no other update can.
    fn is_for_ephemeral_containers(&self) -> bool {
        false
    }

    /// Returns whether the update is one of a pod's subresource `resize`. It changes only the
    /// resources of containers, and no other update can.
    fn is_for_resize(&self) -> bool {
        false
    }
}

impl Api {
    /// Sets the tracker of all updates but those of [`Api::update_tracked`]. Later calls have no effect.
    pub fn set_field_tracker(&self, tracker: Box<dyn FieldTracker>) {
        self.field_tracker.get_or_init(|| tracker);
    }
}
