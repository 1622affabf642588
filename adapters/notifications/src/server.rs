//! The port to the server whose findings are reported.

use crate::monitor::Monitor;
use steersman_diagnosis::Survey;
use steersman_domain::Time;
use steersman_driver::api::Api;

/// A server or a mirror that can diagnose its cluster.
#[async_trait::async_trait]
pub trait Server: Send + Sync {
    /// Returns the API, which provides the clock and stores what each chat has been told.
    fn api(&self) -> &Api;

    /// Returns the server's open findings and alert settings.
    fn monitor(&self) -> &Monitor;

    /// Returns whether the objects are a copy of another cluster, in which case nothing is written to the API.
    fn is_mirror(&self) -> bool;

    /// Returns when a mirror lost its source, or `None` if the objects are current.
    fn source_lost_since(&self) -> Option<Time>;

    /// Diagnoses the cluster. Returns `None` if the diagnosis panics or the server stops.
    async fn survey(&self, time: Time) -> Option<Survey>;
}
