//! Restarts, undoes and follows the rollouts of Deployments, StatefulSets and DaemonSets, with kubectl's messages.

mod revisions;
mod selector;
mod status;

use crate::api::{ApiClient, ApiRequest, Resource, STRATEGIC_PATCH};
use crate::errors::{Error, Result};
use crate::typed;
pub use revisions::{Revision, UndoOptions, find_revision};
pub use selector::selector_of;
use serde_json::{Value, json};
pub use status::StatusOptions;
use steersman_domain::{Kind, Object};

/// A workload, as it was when it was loaded.
pub struct Workload<'a> {
    api: &'a ApiClient,
    resource: Resource,
    namespace: String,
    name: String,
    object: Object,
    /// The object as the server sent it, for the parts that are written back.
    json: Value,
}

impl<'a> Workload<'a> {
    /// Returns the kind of a resource.
    ///
    /// # Errors
    /// When the kind has no rollouts.
    pub fn kind_of(resource: &Resource) -> Result<Kind> {
        let mut kinds = [Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet].into_iter();
        kinds.find(|kind| resource.is("apps", kind.info().kind)).ok_or_else(|| {
            Error::Invalid(format!(
                "{} do not support rollouts: only deployments, statefulsets and daemonsets do",
                resource.qualified()
            ))
        })
    }

    /// Reads a workload.
    ///
    /// # Errors
    /// When it does not exist, or its kind has no rollouts.
    pub async fn load(api: &'a ApiClient, resource: &Resource, namespace: &str, name: &str) -> Result<Self> {
        let kind = Self::kind_of(resource)?;
        let json = api.json(ApiRequest::get(resource.path(Some(namespace), Some(name)))).await?;
        let object = typed::object(kind, &json);
        Ok(Workload { api, resource: resource.clone(), namespace: namespace.into(), name: name.into(), object, json })
    }

    /// Returns the name with its type, such as `deployment.apps/web`.
    pub fn object_ref(&self) -> String {
        self.resource.object_ref(&self.name)
    }

    /// Pauses or resumes the rollout of template changes.
    ///
    /// # Errors
    /// When the workload is not a Deployment, or is already in that state.
    pub async fn set_paused(&self, is_paused: bool) -> Result<()> {
        let name = &self.name;
        let refusal = match is_paused {
            _ if self.object.kind() != Kind::Deployment => "cannot be paused: only deployments can",
            true if self.is_paused() => "is already paused",
            false if !self.is_paused() => "is not paused",
            _ => {
                let patch = json!({"spec": {"paused": is_paused.then_some(true)}});
                self.patch(STRATEGIC_PATCH, &patch, false).await?;
                return self.print(if is_paused { "paused" } else { "resumed" });
            }
        };
        Err(Error::Invalid(format!("{} {name:?} {refusal}", self.resource.qualified())))
    }

    /// Replaces all pods with a rolling restart.
    ///
    /// # Errors
    /// When the workload is paused.
    pub async fn restart(&self, is_dry_run: bool) -> Result<()> {
        if self.is_paused() {
            let name = &self.name;
            return Err(Error::Invalid(format!("can't restart paused deployment {name:?} (run rollout resume first)")));
        }
        // Whole seconds, as in kubectl. Two restarts within one second count as one.
        let annotations = json!({"kubectl.kubernetes.io/restartedAt": self.api.host.now().truncated()});
        let patch = json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
        self.patch(STRATEGIC_PATCH, &patch, is_dry_run).await?;
        if is_dry_run { Ok(()) } else { self.print("restarted") }
    }

    fn is_paused(&self) -> bool {
        matches!(&self.object, Object::Deployment(deployment) if deployment.spec.paused)
    }

    fn path(&self) -> String {
        self.resource.path(Some(&self.namespace), Some(&self.name))
    }

    async fn patch(&self, media_type: &'static str, patch: &Value, is_dry_run: bool) -> Result<()> {
        let request = ApiRequest::patch(self.path(), media_type, patch).idempotent();
        self.api.json(request.query("dryRun", if is_dry_run { "All" } else { "" })).await.map(drop)
    }

    fn print(&self, outcome: &str) -> Result<()> {
        self.api.host.line(format!("{} {outcome}", self.object_ref()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{stub_client, test_response};

    #[tokio::test]
    async fn redundant_pause_and_resume_are_rejected() {
        let api = stub_client(|_, path| {
            test_response(200, &json!({"spec": {"paused": path.ends_with("paused")}}).to_string())
        });
        let resource = Resource {
            group: "apps".into(),
            kind: "Deployment".into(),
            plural: "deployments".into(),
            ..Resource::default()
        };
        let running = Workload::load(&api, &resource, "shop", "running").await.expect("it exists");
        let paused = Workload::load(&api, &resource, "shop", "paused").await.expect("it exists");
        assert!(running.set_paused(true).await.is_ok() && paused.set_paused(false).await.is_ok());
        let error = paused.set_paused(true).await.expect_err("paused").to_string();
        assert_eq!(error, "deployments.apps \"paused\" is already paused");
        assert!(running.set_paused(false).await.is_err() && paused.restart(false).await.is_err());
        assert!(running.restart(false).await.is_ok());
    }
}
