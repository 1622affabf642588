//! Copies a cluster or a dump into a store, and keeps the copy current. It sends only GET requests (ADR 0043).
//!
//! ```text
//! source ─► follow: list and watch, one task for each kind ─► record ─► Store
//!                     └─ health ─► Recorder ─► Coverage
//! ```

mod follow;
mod record;
mod recorder;
mod source;

use crate::client::{Api, ApiRequest, ClientFlags, ContextId, has_status};
use crate::local::default_state_dir;
pub use record::load;
pub use recorder::Recorder;
pub use source::Source;
use std::path::PathBuf;
use steersman_application::controllers::fnv64;

/// The endpoint that maps times to revisions, which only Steersman has.
pub(crate) const REVISIONS: &str = "/apis/steersman.io/v1/revisions";

/// Returns the directory of a context's mirror. Each user of a server has one, since each sees other objects.
///
/// # Errors
/// When there is no state directory.
pub fn directory(context: &ContextId) -> anyhow::Result<PathBuf> {
    let address = context.server.rsplit("://").next().unwrap_or_default();
    let name: String = address.chars().take(60).map(|it| if it.is_ascii_alphanumeric() { it } else { '-' }).collect();
    let hash = fnv64(&[&context.server, &context.user]);
    Ok(default_state_dir()?.join("mirrors").join(format!("{name}-{hash:016x}")))
}

impl Api {
    /// Returns the API of the mirror of the selected context, if one runs.
    pub async fn mirror(flags: &ClientFlags) -> Option<Api> {
        let context = ContextId::of(flags).ok()?;
        let kubeconfig = Some(directory(&context).ok()?.join("kubeconfig"));
        let mut api = Api::new(&ClientFlags { kubeconfig, context: None }).ok()?;
        api.namespace = context.namespace;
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
            result => result.map(|_| true),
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
        let has_recording = ContextId::of(flags).and_then(|it| directory(&it)).is_ok_and(|dir| dir.exists());
        let remedy = if has_recording { "to read and continue its recording" } else { "to record one" };
        anyhow::bail!("{} keeps no history: run `steer mirror` on this context {remedy}", api.server())
    }
}
