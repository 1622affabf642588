//! Freshness of the state that a write is based on. A server of a cluster may lag behind the
//! others. Before it rejects a write, or reports it as already done, it must confirm that its state
//! is up to date.

use crate::api::Api;
use steersman_application::client::ApiError;

/// Freshness of the local state, as far as a call has determined it.
#[derive(Debug, Default)]
pub(crate) enum Freshness {
    #[default]
    Unknown,
    /// Up to date with everything that was committed before the call.
    Confirmed,
    /// Cannot be determined. A retry would only wait for the same timeout again.
    Unavailable(ApiError),
}

impl Api {
    /// Returns whether a result from the local state is valid. `false`: newer writes have arrived,
    /// and the caller must read again.
    ///
    /// # Errors
    /// If freshness cannot be determined.
    pub(crate) async fn confirm_fresh(&self, freshness: &mut Freshness) -> Result<bool, ApiError> {
        match freshness {
            Freshness::Confirmed => Ok(true),
            Freshness::Unavailable(error) => Err(error.clone()),
            Freshness::Unknown => match self.store.fresh().await {
                Ok(has_other_writers) => {
                    *freshness = Freshness::Confirmed;
                    Ok(!has_other_writers)
                }
                Err(error) => {
                    let error = ApiError::from(error);
                    *freshness = Freshness::Unavailable(error.clone());
                    Err(error)
                }
            },
        }
    }
}
