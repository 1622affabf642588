//! The causes of failures, for host programs and tests.

use super::{Handle, key};
use steersman_application::client::ApiError;
use steersman_diagnosis::{Diagnosis, Subject, examine};
use steersman_domain::Resource;

impl Handle {
    /// Returns what is wrong in the cluster, worst first, as `steer why` does. It reads no logs.
    pub async fn diagnose(&self) -> Diagnosis {
        examine(&*self.client, &Subject::Cluster, self.clock.now()).await
    }

    /// Returns why an object fails, with the causes in all that it depends on.
    ///
    /// # Errors
    /// When the object cannot be read.
    pub async fn why<T: Resource>(&self, namespace: &str, name: &str) -> Result<Diagnosis, ApiError> {
        let object = self.client.get(&key::<T>(namespace, name)).await?.object.clone();
        Ok(examine(&*self.client, &Subject::Object(object), self.clock.now()).await)
    }
}
