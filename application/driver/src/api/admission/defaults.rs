//! The defaults of a new object that mutating webhooks and policies expect to find.

use crate::api::Api;
use crate::api::write::batch::WriteBatch;
use crate::api::write::create::set_pod_defaults;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::Object;

impl Api {
    /// Gives a new pod its default limits, service account, tolerations, pull secrets and what follows from its
    /// classes, and a Job, claim or volume their defaults. The creation does the same for whatever is still missing.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub async fn add_pod_defaults(&self, object: &mut Object) -> Result<(), ApiError> {
        let mut batch = WriteBatch::new(self, false);
        if let Object::Job(job) = object {
            // Its labels wait for the generated ones of its pods.
            let labels = job.metadata.labels.clone();
            Arc::make_mut(job).set_defaults();
            Arc::make_mut(job).metadata.labels = labels;
        }
        let Object::Pod(pod) = object else { return batch.admit_storage(object).await };
        batch.apply_default_limits(pod).await?;
        set_pod_defaults(self, Arc::make_mut(pod));
        batch.add_token_volume(pod).await?;
        // A mutation may still correct the class. Otherwise the creation reports the error.
        let mut classified = pod.clone();
        if batch.admit_classes(&mut classified, None).await.is_ok() {
            *pod = classified;
        }
        batch.inherit_pull_secrets(pod).await
    }
}
