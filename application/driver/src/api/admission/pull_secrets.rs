//! The Secrets of a service account: the `imagePullSecrets` that its pods inherit, and those that they may use.

use crate::api::write::batch::WriteBatch;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_application::service_account::account_of;
use steersman_application::service_account_secrets::{self, Checked};
use steersman_domain::{Pod, Resource as _, ServiceAccount};

impl WriteBatch<'_> {
    /// Rejects a pod that uses a Secret that its account does not allow.
    pub(crate) async fn check_account_secrets(&mut self, pod: &Pod, checked: Checked) -> Result<(), ApiError> {
        if !self.api.admits_service_accounts() {
            return Ok(());
        }
        let stored = self.get_cached(&account_of(pod)).await?;
        let Some(account) = stored.as_ref().and_then(|stored| stored.typed::<ServiceAccount>()) else { return Ok(()) };
        service_account_secrets::check(pod, checked, account)
            .map_err(|unlisted| ApiError::Forbidden { key: pod.key(), message: unlisted.to_string() })
    }

    /// Copies the references into a pod that has none of its own. Its node may then read the Secrets.
    pub(crate) async fn inherit_pull_secrets(&mut self, pod: &mut Arc<Pod>) -> Result<(), ApiError> {
        if !self.api.admits_service_accounts() || !pod.spec.image_pull_secrets().is_empty() {
            return Ok(());
        }
        let account = self.get_cached(&account_of(pod)).await?;
        if let Some(account) = account.as_ref().and_then(|stored| stored.typed::<ServiceAccount>())
            && account.image_pull_secrets.get().is_some()
        {
            Arc::make_mut(pod).spec.image_pull_secrets = account.image_pull_secrets.clone();
        }
        Ok(())
    }
}
