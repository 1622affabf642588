//! The defaults of a new pod that mutating webhooks and policies expect to find.

use crate::api::Api;
use crate::api::write::batch::WriteBatch;
use crate::api::write::create::set_pod_defaults;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::Object;

impl Api {
    /// Gives a new pod its default limits, service account, tolerations and pull secrets. Its
    /// creation does the same for whatever is still missing. Other objects are unchanged.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub async fn add_pod_defaults(&self, object: &mut Object) -> Result<(), ApiError> {
        let Object::Pod(pod) = object else { return Ok(()) };
        let mut batch = WriteBatch::new(self, false);
        batch.apply_default_limits(pod).await?;
        set_pod_defaults(self, Arc::make_mut(pod));
        batch.add_token_volume(pod).await?;
        batch.inherit_pull_secrets(pod).await
    }
}
