//! The containers of all projects, with the names, IDs and labels that Docker would give them.

use super::services::{Service, Workloads};
use super::{Project, list};
use crate::api::ApiClient;
use crate::errors::{Error, Result};
use crate::variables::StoredValues;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use steersman_application::hiding::HIDDEN;
use steersman_compose::PROJECT_LABEL;
use steersman_domain::compose::variables::{HELPER_PREFIX, fill_helpers, stored_at};
use steersman_domain::compose::{FILES, NETWORK_LABEL_PREFIX};
use steersman_domain::{EnvVar, Pod, Resource, Shared, Str};

/// A container of a service, or a one-off container.
#[derive(Clone)]
pub struct Container {
    pub project: Project,
    /// The service, with only this container's pod.
    pub service: Service,
    /// For a service that was only created, this is a stand-in that is not in the cluster.
    pub pod: Pod,
    /// Its number within the service, starting at 1.
    pub number: usize,
}

/// Lists objects in all namespaces, or else in the only one that the user may read.
pub async fn list_visible<T: Resource + DeserializeOwned>(api: &ApiClient, selector: &str) -> Result<Vec<T>> {
    match list(api, None, selector).await {
        Err(error) if error.has_status(403) => list(api, Some(&api.namespace), selector).await,
        listed => listed,
    }
}

/// Returns every project that the user may read, with its services. `notes_limit` says whether to tell a user who
/// may read only one namespace.
pub async fn all_projects(api: &ApiClient, notes_limit: bool) -> Result<Vec<(Project, Vec<Service>)>> {
    let mut namespace = None;
    let workloads = match Workloads::list(api, namespace, PROJECT_LABEL).await {
        Err(error) if error.has_status(403) => {
            let own = api.namespace.as_str();
            if notes_limit {
                api.host.note(format!("note: you may not list all projects, so only the namespace {own} is shown"));
            }
            namespace = Some(own);
            Workloads::list(api, namespace, PROJECT_LABEL).await?
        }
        listed => listed?,
    };
    let mut by_project: BTreeMap<(Str, Str), Vec<Service>> = BTreeMap::new();
    for service in workloads.into_services(list(api, namespace, PROJECT_LABEL).await?) {
        let name = service.metadata.labels.get(PROJECT_LABEL).cloned().unwrap_or_default();
        by_project.entry((name, service.metadata.namespace.clone())).or_default().push(service);
    }
    let mut projects = Vec::new();
    for ((name, namespace), services) in by_project {
        let project = Project { api: api.clone(), name: name.to_string(), namespace: namespace.to_string() };
        projects.push((project, services));
    }
    Ok(projects)
}

impl Container {
    /// Returns the containers of a service.
    pub fn all_of(project: &Project, service: &Service) -> Vec<Self> {
        let mut pods: Vec<Pod> = service.staying_pods().cloned().collect();
        if pods.is_empty() && service.is_only_created() {
            let mut pod = Pod { spec: service.template.spec.clone(), ..Pod::default() };
            pod.metadata = service.metadata.clone();
            pod.metadata.annotations = service.template.metadata.annotations.clone();
            pods.push(pod);
        }
        let mut containers = Vec::new();
        for (pod, number) in pods.into_iter().zip(1..) {
            let service = service.narrowed_to(&pod.metadata.uid);
            containers.push(Container { project: project.clone(), service, pod, number });
        }
        containers
    }

    /// Returns the containers of all projects.
    pub async fn all(api: &ApiClient) -> Result<Vec<Self>> {
        let mut containers = Vec::new();
        for (project, services) in all_projects(api, false).await? {
            containers.extend(services.iter().flat_map(|service| Self::all_of(&project, service)));
        }
        Ok(containers)
    }

    /// Returns the container that has this name, or else the one whose ID starts with it.
    ///
    /// # Errors
    /// If several containers match.
    pub fn find<'a>(all: &'a [Self], name: &str) -> Result<Option<&'a Self>> {
        let name = name.trim_start_matches('/');
        let mut found: Vec<&Self> = all.iter().filter(|container| container.name() == name).collect();
        if found.is_empty() && !name.is_empty() {
            found.extend(all.iter().filter(|container| container.id().starts_with(name)));
        }
        if found.len() > 1 {
            let ids = found.iter().map(|it| format!("{} in namespace {}", it.id(), it.project.namespace));
            return Err(Error::Invalid(format!(
                "{name} matches several containers, so use one of their IDs: {}",
                Vec::from_iter(ids).join(", ")
            )));
        }
        Ok(found.pop())
    }

    /// Writes the values of its stored variables into its command, variables and labels, as Docker shows them. A user who
    /// may not read Secrets gets `***` for a variable, and the references elsewhere.
    ///
    /// # Errors
    /// If the server cannot be reached.
    pub async fn reveal_variables(&mut self) -> Result<()> {
        let values = StoredValues::of_pod(&self.project.api, &self.project.namespace, &self.pod.spec).await?;
        let Some(container) = self.pod.spec.containers.first_mut() else { return Ok(()) };
        let written = Shared::clone(container);
        let container = Shared::make_mut(container);
        for word in container.command.iter_mut().chain(&mut container.args) {
            *word = values.expand(&written, word).into();
        }
        container.env.retain(|it| !(it.name.starts_with(HELPER_PREFIX) && stored_at(it).is_some()));
        for variable in &mut container.env {
            let value = values.value(&written, variable).unwrap_or_else(|| HIDDEN.to_owned());
            *variable = EnvVar { name: variable.name.clone(), value: value.into(), ..EnvVar::default() };
        }
        for label in Shared::make_mut(&mut self.service.template).metadata.annotations.values_mut() {
            *label = fill_helpers(label, |name| values.of_name(&written, name)).into();
        }
        Ok(())
    }

    pub fn name(&self) -> String {
        self.project.container_name(&self.service, self.number)
    }

    /// Returns hexadecimal digits that are unique in the cluster. As in Docker, a restart does not change them.
    pub fn id(&self) -> String {
        self.pod.metadata.uid.as_str().replace('-', "")
    }

    /// Returns the name of its service in the Compose file.
    pub fn service_key(&self) -> &str {
        self.service.one_off_of().unwrap_or(&self.service.key)
    }

    /// Returns its service's `labels`, and those that Docker Compose adds.
    pub fn labels(&self) -> BTreeMap<String, String> {
        let mut labels = BTreeMap::new();
        for (key, value) in self.service.template.metadata.annotations.iter() {
            if !key.starts_with("steersman.io/") {
                labels.insert(key.to_string(), value.to_string());
            }
        }
        let files: Vec<String> =
            self.service.annotation(FILES).and_then(|list| serde_json::from_str(list).ok()).unwrap_or_default();
        let directory = files.first().and_then(|file| file.rsplit_once('/')).map_or("", |(directory, _)| directory);
        for (key, value) in [
            ("project.config_files", files.join(",").as_str()),
            ("project.working_dir", directory),
            ("project", self.project.name.as_str()),
            ("service", self.service_key()),
            ("container-number", &self.number.to_string()),
            ("oneoff", if self.service.one_off_of().is_some() { "True" } else { "False" }),
        ] {
            labels.insert(format!("com.docker.compose.{key}"), value.to_owned());
        }
        labels
    }

    /// Returns the names of its networks.
    pub fn networks(&self) -> Vec<String> {
        if self.pod.spec.host_network() {
            return vec!["host".to_owned()];
        }
        let labels = self.service.template.metadata.labels.keys();
        let names: Vec<String> =
            labels.filter_map(|label| label.strip_prefix(NETWORK_LABEL_PREFIX)).map(str::to_owned).collect();
        if names.is_empty() { vec![format!("{}_default", self.project.name)] } else { names }
    }
}
