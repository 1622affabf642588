//! Turns a saved state into the initial content of a store.

use super::{CurrentState, InitialState, State};
use crate::keys::KeyRing;
use crate::state_file::{StateFile, StateFileError};
use steersman_domain::Revision;

/// Offset from the saved revision to the first one of a restored store: more than any cluster
/// writes between two backups.
const REVISION_OFFSET: u64 = 1_000_000_000;

impl StateFile {
    /// Returns the initial content for a store with these objects, including their UIDs, revisions
    /// and times. The store's revision counter starts far above them. Clients that watched the old
    /// cluster beyond this state therefore never mistake new changes for known ones.
    ///
    /// # Errors
    /// If an object is encrypted with a key that is not in the ring, or is invalid for its kind.
    pub fn beginning(&self, keys: &KeyRing) -> Result<InitialState, StateFileError> {
        let mut current = CurrentState::default();
        for object in &self.objects {
            current.insert(object.stored(keys)?);
        }
        (current.revision, current.time) = (Revision(self.revision.0.saturating_add(REVISION_OFFSET)), self.time);
        Ok(InitialState(State::restored(current)))
    }
}
