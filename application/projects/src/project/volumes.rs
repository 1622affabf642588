//! The volumes of all projects, with the names that Docker would give them.

use super::Project;
use super::containers::{Container, list_visible};
use crate::api::{ApiClient, ApiRequest, Discovery, ObjectAddress, path_of, wait_gone};
use crate::errors::{Error, Result};
use serde_json::json;
use std::collections::BTreeMap;
use steersman_compose::{PROJECT_LABEL, SERVICE_LABEL, VOLUME_NAME, claim_manifest};
use steersman_domain::{Kind, ObjectMeta, PersistentVolumeClaim};

/// A claim that a Compose file or `docker volume create` has made.
#[derive(Clone, Debug)]
pub struct Volume {
    /// The name in Docker, such as `shop_db_data`.
    pub name: String,
    /// The claim's metadata.
    pub metadata: ObjectMeta,
}

impl Volume {
    fn of(metadata: ObjectMeta) -> Option<Self> {
        let name = match metadata.annotations.get(VOLUME_NAME) {
            Some(name) => name.to_string(),
            None => format!("{}_{}", metadata.labels.get(PROJECT_LABEL)?, metadata.name),
        };
        Some(Volume { name, metadata })
    }

    /// Returns the volumes that the user may read, in the order of their names.
    pub async fn all(api: &ApiClient) -> Result<Vec<Self>> {
        let claims = list_visible::<PersistentVolumeClaim>(api, "").await?;
        let mut volumes: Vec<Self> = claims.into_iter().filter_map(|claim| Self::of(claim.metadata)).collect();
        volumes.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(volumes)
    }

    /// Returns the volume that has this name.
    ///
    /// # Errors
    /// If several projects have such a volume.
    pub fn find<'a>(all: &'a [Self], name: &str) -> Result<Option<&'a Self>> {
        let mut found: Vec<&Self> = all.iter().filter(|volume| volume.name == name).collect();
        if found.len() > 1 {
            let namespaces = Vec::from_iter(found.iter().map(|volume| volume.metadata.namespace.as_str())).join(", ");
            return Err(Error::Invalid(format!(
                "these namespaces each have a volume called {name}, so use `steer compose` instead: {namespaces}"
            )));
        }
        Ok(found.pop())
    }

    /// Creates a volume in a project's namespace. It does not belong to the project, so `down -v` keeps it.
    pub async fn create(project: &Project, name: &str) -> Result<Self> {
        let api = &project.api;
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": project.namespace}});
        match api.json(ApiRequest::post(path_of(Kind::Namespace, None), &namespace)).await {
            // It exists, or the claim's own error will be clearer.
            Err(error) if !error.has_status(409) && !error.has_status(403) => return Err(error),
            Ok(_) | Err(_) => {}
        }
        let claims = path_of(Kind::PersistentVolumeClaim, Some(&project.namespace));
        let created = api.json(ApiRequest::post(claims, &claim_manifest(name)).idempotent()).await?;
        Ok(Volume { name: name.to_owned(), metadata: crate::typed::metadata(&created) })
    }

    /// Deletes the volume and its files.
    ///
    /// # Errors
    /// If one of `containers` uses the volume, even a stopped one.
    pub async fn remove(&self, api: &ApiClient, containers: &[Container]) -> Result<()> {
        if let Some(user) = containers.iter().find(|container| self.is_used_by(container)) {
            return Err(Error::Refused(format!(
                "volume {} is in use by {}: remove that container first, with `docker compose down`",
                self.name,
                user.name()
            )));
        }
        let resource = Discovery::load_for_projects(api).await?.of_kind("v1", "PersistentVolumeClaim")?.clone();
        let namespace = Some(self.metadata.namespace.to_string());
        let address = ObjectAddress { resource, namespace, name: self.metadata.name.to_string() };
        let options = json!({"preconditions": {"uid": self.metadata.uid}});
        api.find(ApiRequest::delete(address.path(), &options).idempotent()).await?;
        wait_gone(api, &address, Some(self.metadata.uid.as_str())).await
    }

    pub fn is_used_by(&self, container: &Container) -> bool {
        let mut claims = container.pod.spec.volumes.iter().filter_map(|volume| volume.claim_of(""));
        self.metadata.namespace == container.project.namespace && claims.any(|claim| claim == self.metadata.name)
    }

    /// Returns whether the volume has no name in the Compose file.
    pub fn is_anonymous(&self) -> bool {
        self.metadata.labels.contains_key(SERVICE_LABEL)
    }

    /// Returns the project in whose namespace the volume is.
    pub fn project(&self, api: &ApiClient) -> Project {
        let namespace = &self.metadata.namespace;
        let name = self.metadata.labels.get(PROJECT_LABEL).unwrap_or(namespace);
        Project { api: api.clone(), name: name.to_string(), namespace: namespace.to_string() }
    }

    /// Returns the volume's `labels`, and those that Docker Compose adds.
    pub fn labels(&self) -> BTreeMap<String, String> {
        let mut labels = BTreeMap::new();
        for (key, value) in self.metadata.labels.iter().chain(self.metadata.annotations.iter()) {
            if !key.contains("steersman.io/") && !key.contains("kubernetes.io/") {
                labels.insert(key.to_string(), value.to_string());
            }
        }
        if let Some(project) = self.metadata.labels.get(PROJECT_LABEL) {
            let key = self.name.strip_prefix(&format!("{project}_")).unwrap_or(&self.name);
            labels.insert("com.docker.compose.project".to_owned(), project.to_string());
            labels.insert("com.docker.compose.volume".to_owned(), key.to_owned());
        }
        labels
    }
}
