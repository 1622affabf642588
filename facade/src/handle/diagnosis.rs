//! The causes of failures, for host programs and tests.

use super::{Handle, key};
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_diagnosis::{Diagnosis, Reader, Subject, examine};
use steersman_domain::Resource;

impl Handle {
    pub(crate) fn with_reader(self, reader: Arc<dyn Reader + Send>) -> Self {
        Handle { reader: Some(reader), ..self }
    }

    async fn examine(&self, subject: Subject) -> Diagnosis {
        match &self.reader {
            Some(reader) => examine(&**reader, &subject, self.clock.now()).await,
            None => examine(&*self.client, &subject, self.clock.now()).await,
        }
    }

    /// Returns what is wrong in the cluster, worst first, as `steer why` does.
    pub async fn diagnose(&self) -> Diagnosis {
        self.examine(Subject::Cluster).await
    }

    /// Returns why an object fails, with the causes in all that it depends on.
    ///
    /// # Errors
    /// When the object cannot be read.
    pub async fn why<T: Resource>(&self, namespace: &str, name: &str) -> Result<Diagnosis, ApiError> {
        let object = self.client.get(&key::<T>(namespace, name)).await?.object.clone();
        Ok(self.examine(Subject::Object(object)).await)
    }
}
