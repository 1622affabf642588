//! Failure diagnosis for host programs and tests.

use super::{Handle, Timeout, key};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::snapshot::Snapshot;
use steersman_diagnosis::{Diagnosis, Finding, Reader, Subject, examine, repository_failure, server_not_live};
use steersman_domain::{Resource, Str};
use steersman_driver::supervision::Supervisor;
use steersman_store::WriteThroughStore;

/// The sources of the troubles of a server, which it may be unable to write to any object.
#[derive(Clone)]
pub(crate) struct ServerHealth {
    pub(crate) server: Str,
    pub(crate) supervisor: Supervisor,
    pub(crate) repositories: Option<Arc<WriteThroughStore>>,
}

impl ServerHealth {
    fn findings(&self) -> Vec<Finding> {
        let problems = self.supervisor.problems();
        let mut findings = Vec::new();
        if !problems.is_empty() {
            findings.push(server_not_live(&self.server, &problems.join("; ")));
        }
        let failure = self.repositories.as_ref().and_then(|repositories| repositories.recent_failure());
        findings.extend(failure.map(|error| repository_failure(&self.server, &error)));
        findings
    }
}

impl Handle {
    pub(crate) fn with_reader(self, reader: Arc<dyn Reader + Send>) -> Self {
        Handle { reader: Some(reader), ..self }
    }

    pub(crate) fn with_health(self, health: ServerHealth) -> Self {
        Handle { health: Some(health), ..self }
    }

    fn server_findings(&self) -> Vec<Finding> {
        self.health.as_ref().map(ServerHealth::findings).unwrap_or_default()
    }

    /// Returns the error of a wait, which begins with the troubles of the server.
    pub(super) fn timeout(&self, description: &str, within: Duration, snapshot: &Snapshot) -> Timeout {
        let mut timeout = Timeout::new(description, within, snapshot, "");
        for finding in self.server_findings() {
            timeout.state.insert_str(0, &format!("the server: {}\n", finding.cause));
        }
        timeout
    }

    async fn examine(&self, subject: Subject) -> Diagnosis {
        let mut diagnosis = match &self.reader {
            Some(reader) => examine(&**reader, &subject, self.clock.now()).await,
            None => examine(&*self.client, &subject, self.clock.now()).await,
        };
        diagnosis.findings.splice(..0, self.server_findings());
        diagnosis
    }

    /// Returns the cluster's problems, most severe first, like `steer why`.
    pub async fn diagnose(&self) -> Diagnosis {
        self.examine(Subject::Cluster).await
    }

    /// Explains why an object is failing, including causes in anything it depends on.
    ///
    /// ```
    /// use steersman::domain::Pod;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let cluster = steersman::Cluster::builder().nodes(0).start().await?;
    /// cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: app}]}}").await?;
    /// let diagnosis = cluster.why::<Pod>("default", "p").await?;
    /// assert!(diagnosis.to_string().contains("pod/p"), "{diagnosis}");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if the object cannot be read.
    pub async fn why<T: Resource>(&self, namespace: &str, name: &str) -> Result<Diagnosis, ApiError> {
        let object = self.client.get(&key::<T>(namespace, name)).await?.object.clone();
        Ok(self.examine(Subject::Object(object)).await)
    }
}
