//! Reads the Secrets that hold the values of a project's variables, and chooses the salt for their checksums.

use crate::api::{ApiClient, ApiRequest, path_of};
use crate::errors::Result;
use crate::host::Host;
use crate::manifest::pod_template;
use crate::project::list;
use crate::sources::Compose;
use crate::typed;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use steersman_application::hiding::secret_values;
use steersman_application::pod::config::expand;
use steersman_application::releases::{Record, Reference};
use steersman_compose::{Object, SERVICE_LABEL, project_selector};
use steersman_domain::compose::variables::{SALT, is_secret_name, stored_at};
use steersman_domain::{Container, EnvVar, Kind, ObjectMeta, PodSpec, Secret, Str};

/// Returns the names of the variables Secrets that a pod reads.
pub(crate) fn secrets_of_pod(spec: &PodSpec) -> BTreeSet<Str> {
    let variables = spec.containers.iter().flat_map(|container| &container.env);
    variables.filter_map(stored_at).map(|selector| selector.name.clone()).collect()
}

/// Returns the variables Secrets that the workloads of a record read.
pub(crate) fn secrets_of_record(record: &Record) -> BTreeSet<Reference> {
    let names = record.objects.iter().flat_map(|entry| secrets_of_pod(&pod_template(&entry.manifest).spec));
    names.map(|name| Reference { kind: "Secret".to_owned(), name: name.into() }).collect()
}

/// Returns the salt that some live objects record, or else a new one.
pub(crate) fn salt<'a>(host: &Host, live: impl IntoIterator<Item = &'a ObjectMeta>) -> Result<String> {
    match live.into_iter().filter_map(|metadata| metadata.annotations.get(SALT)).min() {
        Some(salt) => Ok(salt.to_string()),
        None => Ok(host.workspace.random_text()?),
    }
}

/// The values in some variables Secrets, by key. A key includes a checksum of its value, so two Secrets never disagree.
#[derive(Default)]
pub(crate) struct StoredValues(BTreeMap<String, String>);

impl StoredValues {
    pub(crate) fn of_records(records: [&Record; 2]) -> Self {
        let entries = records.into_iter().flat_map(|record| &record.objects);
        let secrets = entries.filter(|entry| entry.reference.holds_variables());
        StoredValues(secrets.flat_map(|entry| secret_values(&typed::resource::<Secret>(&entry.manifest))).collect())
    }

    /// Reads a pod's values. Those that the user may not read are left out.
    pub(crate) async fn of_pod(api: &ApiClient, namespace: &str, spec: &PodSpec) -> Result<Self> {
        let mut values = BTreeMap::new();
        for name in secrets_of_pod(spec) {
            match api.find(ApiRequest::get(format!("{}/{name}", path_of(Kind::Secret, Some(namespace))))).await {
                Err(error) if error.has_status(403) => {}
                found => values.extend(found?.iter().flat_map(|it| secret_values(&typed::resource::<Secret>(it)))),
            }
        }
        Ok(StoredValues(values))
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// Returns the stored value of one of a container's variables.
    pub(crate) fn of_name(&self, container: &Container, name: &str) -> Option<&str> {
        let variable = container.env.iter().find(|variable| variable.name == name)?;
        self.get(&stored_at(variable)?.key)
    }

    /// Returns a word of a container's command as the program receives it.
    pub(crate) fn expand(&self, container: &Container, word: &str) -> String {
        expand(word, |name| self.of_name(container, name))
    }

    /// Returns the value that a container's variable gets, unless its Secret is unknown.
    pub(crate) fn value(&self, container: &Container, variable: &EnvVar) -> Option<String> {
        match &variable.value_from {
            Some(_) => self.get(&stored_at(variable)?.key).map(str::to_owned),
            None => Some(self.expand(container, &variable.value)),
        }
    }
}

impl Compose {
    /// Replaces the translation's variables Secrets with those that its services have in the cluster, for a command that
    /// deletes them. Their names depend on a salt and on the values, so they cannot be derived from the files.
    ///
    /// # Errors
    /// When the Secrets cannot be listed, unless the user just lacks the permission.
    pub async fn use_live_variables(&mut self, api: &ApiClient) -> Result<()> {
        let objects = &mut self.translation.objects;
        objects.retain(|object| !(object.kind() == "Secret" && is_secret_name(object.name())));
        let selector = project_selector(&self.project);
        let secrets = match list::<Secret>(api, Some(&self.translation.namespace), &selector).await {
            Err(error) if error.has_status(403) => Vec::new(),
            listed => listed?,
        };
        for Secret { metadata, .. } in secrets.iter().filter(|secret| is_secret_name(&secret.metadata.name)) {
            let service = metadata.labels.get(SERVICE_LABEL).map(Str::as_str);
            let Some(mut object) = objects.iter().find(|it| Object::service(it) == service).cloned() else { continue };
            let identity: Value = json!({"name": metadata.name, "namespace": metadata.namespace});
            object.manifest = json!({"apiVersion": "v1", "kind": "Secret", "metadata": identity});
            objects.push(object);
        }
        Ok(())
    }
}
