//! `--with-registry-auth`: the accounts of this machine, as the pull secret of a project.

use super::Compose;
use crate::api::{ApiClient, ApiRequest, encode};
use crate::errors::{Result, WithContext as _};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use steersman_compose::{PROJECT_LABEL, PULL_SECRET_KEY, project_label, pull_secret_name};
use steersman_domain::ports::RegistryCredential;
use steersman_domain::{ImageReference, Secret};

/// The content of a pull secret.
#[derive(Default, Serialize)]
struct Accounts {
    auths: BTreeMap<String, Account>,
}

#[derive(PartialEq, Eq, Serialize)]
struct Account {
    username: String,
    password: String,
}

impl Compose {
    /// Gives the project the accounts that this machine has for the registries of its images.
    pub fn add_registry_auth(&mut self) -> Result<()> {
        self.shares_registry_auth = true;
        let written = self.project.services.values().filter_map(|service| service.image.as_ref());
        let images: BTreeSet<ImageReference> = written.filter_map(|image| image.parse().ok()).collect();
        let mut accounts = Accounts::default();
        let credentials =
            self.host().workspace.registry_credentials(&images).with_context(|| "--with-registry-auth")?;
        for (image, RegistryCredential { username, password }) in credentials {
            let account = Account { username, password };
            // podman can have an account for each repository of a registry.
            let is_second = accounts.auths.get(image.registry()).is_some_and(|first| *first != account);
            accounts.auths.insert(if is_second { image.location() } else { image.registry().to_owned() }, account);
        }
        if accounts.auths.is_empty() {
            // A build may need credentials for its base images, which only its builder knows.
            if self.project.services.values().all(|service| service.build.is_none()) {
                self.host().note(
                    "Warning: --with-registry-auth found no credentials for the project's images: run `docker login \
                     REGISTRY`",
                );
            }
            return Ok(());
        }
        self.options.registry_auth = Some(serde_json::to_vec(&accounts)?);
        self.translate()
    }

    /// Keeps the accounts of an earlier apply, unless this one has its own. The next pod would otherwise lack its image.
    pub async fn keep_registry_auth(&mut self, api: &ApiClient) -> Result<()> {
        if self.options.registry_auth.is_some() {
            return Ok(());
        }
        let mut path = "/api/v1/namespaces/".to_owned();
        encode(&self.translation.namespace, &mut path);
        let path = format!("{path}/secrets/{}", pull_secret_name(&self.project.name));
        let Some(found) = api.find(ApiRequest::get(path)).await? else { return Ok(()) };
        let secret: Secret = serde_json::from_str(&found.to_string())?;
        if secret.metadata.labels.get(PROJECT_LABEL).is_some_and(|label| *label == project_label(&self.project.name)) {
            let accounts = secret.data.get(PULL_SECRET_KEY);
            self.options.registry_auth = accounts.and_then(|text| BASE64_STANDARD.decode(text.as_str()).ok());
        }
        Ok(())
    }
}
