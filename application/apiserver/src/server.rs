//! The state of an API server, and its ports.

use crate::access::rbac::Rbac;
use crate::access::references::References;
use crate::access::signer::CertificateSigner;
use crate::admission_config::Configurations;
use crate::definitions::CustomKind;
use crate::informer::{Informer, Objects};
use crate::managed_fields::UpdateTracker;
use crate::webhook::WebhookClient;
use dashmap::DashSet;
use serde_json::Value;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::KubernetesVersion;
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;
use steersman_driver::api::Api;
use steersman_kubernetes::{FieldProblem, Gvk, remove_absent_fields};

/// Maximum names of webhooks that are remembered as skipped: more than a report can show.
const MAX_SKIPPED: usize = 1000;

/// Access rules, admission and schemas over one [`Api`]. Clones share their state.
#[derive(Clone)]
pub struct ApiServer(Arc<Shared>);

struct Shared {
    api: Arc<Api>,
    webhooks: Option<Arc<dyn WebhookClient>>,
    skipped: DashSet<String>,
    signer: Arc<dyn CertificateSigner>,
    references: References,
    rbac: Rbac,
    definitions: Informer<CustomKind>,
    admission: Configurations,
}

impl std::fmt::Debug for ApiServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApiServer").finish_non_exhaustive()
    }
}

impl ApiServer {
    /// Creates a server. Without a client for webhooks, it [skips](Self::skipped_webhooks) them.
    pub fn new(api: Arc<Api>, webhooks: Option<Arc<dyn WebhookClient>>, signer: Arc<dyn CertificateSigner>) -> Self {
        api.set_field_tracker(Box::new(UpdateTracker(None)));
        ApiServer(Arc::new(Shared {
            api,
            webhooks,
            skipped: DashSet::new(),
            signer,
            references: References::default(),
            rbac: Rbac::default(),
            definitions: Informer::new(&CUSTOM_RESOURCE_DEFINITION, CustomKind::parse),
            admission: Configurations::default(),
        }))
    }

    /// Returns the operations on the store. Their writes pass neither admission nor schemas.
    pub fn api(&self) -> &Arc<Api> {
        &self.0.api
    }

    /// Removes the fields of a written object that the served version of Kubernetes lacks, and reports them. Only test
    /// clusters do that: the others serve the latest version, and keep accepting the fields that it has removed.
    pub fn remove_absent_fields(&self, gvk: Gvk<'_>, object: &mut Value) -> Vec<FieldProblem> {
        let version = self.api().kubernetes_version();
        if version == KubernetesVersion::LATEST && !self.api().is_strict() {
            return Vec::new();
        }
        remove_absent_fields(gvk, object, version)
    }

    /// Returns the roles and bindings.
    pub fn rbac(&self) -> &Rbac {
        &self.0.rbac
    }

    /// Returns the CustomResourceDefinitions that this server knows.
    pub async fn definitions(&self) -> Result<Arc<Objects<CustomKind>>, ApiError> {
        self.0.definitions.get(self.api()).await
    }

    /// Returns the webhooks that writes should have passed, but that this server cannot call.
    pub fn skipped_webhooks(&self) -> Vec<String> {
        let mut names: Vec<String> = self.0.skipped.iter().map(|name| name.clone()).collect();
        names.sort_unstable();
        names
    }

    /// Returns the client for a webhook, or notes that it is skipped.
    pub(crate) fn webhook_client(&self, name: impl FnOnce() -> String) -> Option<&dyn WebhookClient> {
        if self.0.webhooks.is_none() && self.0.skipped.len() < MAX_SKIPPED {
            self.0.skipped.insert(name());
        }
        self.0.webhooks.as_deref()
    }

    pub(crate) fn signer(&self) -> &dyn CertificateSigner {
        &*self.0.signer
    }

    /// Returns the index of the objects that the pods of each node refer to.
    pub(crate) fn references(&self) -> &References {
        &self.0.references
    }

    pub(crate) fn admission(&self) -> &Configurations {
        &self.0.admission
    }
}
