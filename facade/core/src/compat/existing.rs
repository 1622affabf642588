//! This interface on an existing cluster, which has neither transactions nor simulated pods.

use super::AsyncOrchestrator;
use super::objects::{DEPLOYMENT, SPEC_ANNOTATION};
use crate::handle::options;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, DeleteOptions, Write, only};
use steersman_domain::{GANG, GANG_SIZE, Pod, ReplicaSet, Resource as _, ServiceAccount};

/// The wait for a controller, which normally takes milliseconds.
const ACCOUNT_TIMEOUT: Duration = Duration::from_secs(10);

impl AsyncOrchestrator {
    /// Returns whether the cluster runs in another process.
    pub(super) fn is_remote(&self) -> bool {
        self.consensus.is_none()
    }

    /// Creates the replicas of a pod, and removes them again if one is rejected.
    pub(super) async fn create_each(&self, pods: Vec<Pod>) -> Result<Vec<Arc<Pod>>, ApiError> {
        let Some(first) = pods.first() else { return Ok(Vec::new()) };
        let deployment = first.metadata.labels.get(DEPLOYMENT).cloned().unwrap_or_default();
        let set = self.handle.find::<ReplicaSet>(&first.metadata.namespace, &deployment).await?;
        let mut created: Vec<Arc<Pod>> = Vec::new();
        for mut pod in pods {
            if pod.spec.runtime_class_name == "simulated" {
                pod.spec.runtime_class_name = Default::default();
            }
            // A gang is unschedulable until its last pod exists.
            pod.metadata.annotations.remove(GANG);
            pod.metadata.annotations.remove(GANG_SIZE);
            // The set would adopt the pod and delete it as surplus, before its count could follow.
            if set.as_ref().is_some_and(|set| set.metadata.annotations.contains_key(SPEC_ANNOTATION)) {
                pod.metadata.labels.remove(DEPLOYMENT);
            }
            match self.handle.create(pod).await {
                Ok(pod) => created.push(pod),
                Err(error) => {
                    let deletes = created.iter().map(|pod| Write::Delete(pod.key(), DeleteOptions::default()));
                    return self.delete_each(deletes).await.and(Err(error));
                }
            }
        }
        Ok(created)
    }

    /// Deletes pods in order, up to the first conflict.
    pub(super) async fn delete_each(&self, deletes: impl Iterator<Item = Write>) -> Result<(), ApiError> {
        for delete in deletes {
            match only(self.handle.client().write(vec![delete], &options()).await) {
                Ok(_) | Err(ApiError::NotFound(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Waits until a new namespace admits pods. After a timeout, the rejection of the pod says what is missing.
    pub(super) async fn wait_for_account(&self, namespace: &str) -> Result<(), ApiError> {
        let exists = |account: Option<&ServiceAccount>| account.is_some();
        super::asynchronous::log_error(self.handle.wait_for((namespace, "default"), ACCOUNT_TIMEOUT, exists).await);
        Ok(())
    }
}
