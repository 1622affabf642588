//! Keeps the nodes from restarting a project's pods until `steer up` has applied the project. Otherwise, a service would
//! start on the old schema while the apply is still deciding to run its migration again.

use std::sync::Arc;
use std::time::Duration;
use steersman_projects::sources::Sources;
use tokio::sync::Semaphore;

/// An apply may itself wait for a node, for example to stop a renamed service.
const MAX_DELAY: Duration = Duration::from_secs(3);
/// More than any host has nodes, so that none waits for another.
const TURNS: usize = 1024;

/// The gate, which is open from the start unless the project has a migration.
#[derive(Clone, Debug)]
pub(super) struct PodGate(Option<Arc<Semaphore>>);

impl PodGate {
    pub(super) fn new(sources: &Sources) -> Self {
        let mut objects = sources.compose.iter().flat_map(|compose| &compose.translation.objects);
        PodGate(objects.any(|object| object.kind() == "Job").then(|| Arc::new(Semaphore::new(0))))
    }

    pub(super) fn turns(&self) -> Option<Arc<Semaphore>> {
        self.0.clone()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.0.as_ref().is_some_and(|turns| turns.available_permits() == 0)
    }

    pub(super) fn open(&self) {
        self.0.iter().for_each(|turns| turns.add_permits(TURNS));
    }

    /// Opens the gate after [`MAX_DELAY`] at the latest.
    pub(super) fn start_timer(&self) {
        let gate = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(MAX_DELAY).await;
            gate.open();
        });
    }
}
