//! Copies a cluster or a dump into a store, and keeps the copy current. It sends only GET requests (ADR 0043).
//!
//! ```text
//! source ─► follow: list and watch, one task for each kind ─► record ─► Store
//!                     └─ health ─► Recorder ─► Coverage
//! ```

mod follow;
mod record;
mod recorder;
mod recording;
mod source;

use crate::client::{Api, ApiRequest, ClientFlags, ContextId, has_status};
pub use record::load;
pub use recorder::Recorder;
pub use recording::{Recording, directory};
pub use source::Source;
use steersman_projects::api::REVISIONS;

impl Api {
    /// Returns the API of the mirror of the selected context, if one runs.
    pub async fn mirror(flags: &ClientFlags) -> Option<Api> {
        let context = ContextId::of(flags).ok()?;
        let kubeconfig = Some(Recording::of(flags).ok()?.dir.join("kubeconfig"));
        let api =
            Api::new(&ClientFlags { kubeconfig, ..ClientFlags::default() }).ok()?.with_namespace(context.namespace);
        api.send(ApiRequest::get("/healthz")).await.is_ok().then_some(api)
    }

    /// Returns whether the server keeps a history.
    ///
    /// # Errors
    /// When it does not respond.
    pub async fn has_history(&self) -> anyhow::Result<bool> {
        match self.json(ApiRequest::get(REVISIONS)).await {
            // Kubernetes checks the permission for a path before it looks for the path.
            Err(error) if has_status(&error, 404) || has_status(&error, 403) => Ok(false),
            result => Ok(result.map(|_| true)?),
        }
    }

    /// Returns an API with the history of the selected context: that of its mirror, or its own.
    pub(crate) async fn with_history(flags: &ClientFlags) -> anyhow::Result<Api> {
        if let Some(mirror) = Api::mirror(flags).await {
            return Ok(mirror);
        }
        let api = Api::new(flags)?;
        if api.has_history().await? {
            return Ok(api);
        }
        let has_recording = Recording::of(flags).is_ok_and(|recording| recording.dir.exists());
        let remedy = if has_recording { "to read and continue its recording" } else { "to record one" };
        anyhow::bail!("{} keeps no history: run `steer mirror` on this context {remedy}", api.server())
    }
}
