//! The history of healing actions.

use super::{Handle, Query};
use steersman_application::client::ApiError;
use steersman_domain::Event;
use steersman_domain::healing::{HEALING_EVENT, HealingEvent, MAX_HEALING_EVENTS};

impl Handle {
    /// Returns the last `limit` healing actions on pods and nodes, oldest first. A cluster keeps
    /// the last 1000.
    ///
    /// # Errors
    /// Fails if the API is unavailable.
    pub async fn healing_events(&self, limit: usize) -> Result<Vec<HealingEvent>, ApiError> {
        let mut events = self.list::<Event>(&Query::all().label(HEALING_EVENT)).await?;
        // Events are written once, so the order of revisions is the order in time.
        events.sort_by_key(|event| event.metadata.resource_version);
        let surplus = events.len().saturating_sub(limit.min(MAX_HEALING_EVENTS));
        Ok(events[surplus..].iter().filter_map(|event| HealingEvent::of(event)).collect())
    }
}
