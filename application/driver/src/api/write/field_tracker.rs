//! The hook by which updates maintain `metadata.managedFields`. Ownership depends on the wire
//! format, so an adapter implements it.

use super::perform::perform_tracked;
use crate::api::Api;
use std::sync::Arc;
use steersman_application::client::{ApiError, Part, Write, WriteOptions};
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
}

impl Api {
    /// Sets the tracker of all updates but those of [`Api::update_tracked`]. Later calls have no effect.
    pub fn set_field_tracker(&self, tracker: Box<dyn FieldTracker>) {
        self.field_tracker.get_or_init(|| tracker);
    }

    /// Replaces a part of an object, with a tracker for this one request.
    ///
    /// # Errors
    /// As any update.
    pub async fn update_tracked(
        &self,
        object: Object,
        part: Part,
        options: &WriteOptions,
        tracker: &dyn FieldTracker,
    ) -> Result<Arc<Stored>, ApiError> {
        let results = Box::pin(perform_tracked(self, vec![Write::Update(object, part)], options, Some(tracker))).await;
        results.into_iter().next().expect("every write has a result")
    }
}
