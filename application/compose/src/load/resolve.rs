//! Selects the active services and the entries that they use, and adds what their keys imply.

use super::decode::{Draft, ServiceDraft};
use super::error::LoadError;
use super::interpolate::Variables;
use super::reader::Reader;
use crate::model::{Attachment, Condition, Dependency, FileObject, Keys, MountKind, Network, Place, Project, Service};
use std::collections::BTreeMap;

const DEFAULT_NETWORK: &str = "default";

/// Returns the project with the services that have no profile or an active one.
pub(crate) fn active_services(
    draft: Draft,
    profiles: &[String],
    variables: &Variables,
    reader: &mut Reader<'_>,
) -> Result<Project, LoadError> {
    let Draft { mut project, services } = draft;
    for (name, draft) in services {
        let own = &draft.service.profiles;
        if own.is_empty() || profiles.iter().any(|profile| profile == "*" || own.contains(profile)) {
            project.services.insert(name, with_files(draft, variables, reader)?);
        } else {
            project.inactive_services.push(name);
        }
    }
    if project.services.is_empty() {
        return Err(LoadError::NoActiveService { place: project.keys.of("services").clone() });
    }
    for service in project.services.values_mut() {
        add_implied_dependencies(service);
        service
            .depends_on
            .retain(|name, dependency| dependency.required || project.inactive_services.binary_search(name).is_err());
        if service.networks.is_empty() && service.network_mode.is_none() {
            let attachment = Attachment { aliases: Vec::new(), keys: keys_at(&service.keys.place) };
            service.networks.insert(DEFAULT_NETWORK.to_owned(), attachment);
        }
    }
    Ok(project)
}

/// Returns a service with the variables and labels of its files.
fn with_files(draft: ServiceDraft, variables: &Variables, reader: &mut Reader<'_>) -> Result<Service, LoadError> {
    let mut service = draft.service;
    for (name, value) in reader.variables(&draft.env_files, &[variables, &service.environment])? {
        if !draft.own_variables.contains(&name) {
            service.environment.insert(name.clone(), value);
            service.mark_as_secret(&name);
        }
    }
    for (name, value) in reader.variables(&draft.label_files, &[])? {
        service.labels.entry(name).or_insert(value);
    }
    Ok(service)
}

/// Adds the services whose names, volumes or namespaces a service uses to its dependencies.
fn add_implied_dependencies(service: &mut Service) {
    let mut implied = Vec::new();
    for link in &service.links {
        implied.push(("links", before_colon(link)));
    }
    for (key, mode) in [("network_mode", &service.network_mode), ("ipc", &service.ipc), ("pid", &service.pid)] {
        if let Some(name) = mode.as_deref().and_then(|mode| mode.strip_prefix("service:")) {
            implied.push((key, name));
        }
    }
    for source in &service.volumes_from {
        if !source.starts_with("container:") {
            implied.push(("volumes_from", before_colon(source)));
        }
    }
    for (key, name) in implied {
        let keys = keys_at(service.keys.of(key));
        let restart = key != "volumes_from";
        let dependency = Dependency { condition: Condition::Started, restart, required: true, keys };
        service.depends_on.entry(name.to_owned()).or_insert(dependency);
    }
}

pub(crate) fn before_colon(text: &str) -> &str {
    text.split_once(':').map_or(text, |(before, _)| before)
}

fn keys_at(place: &Place) -> Keys {
    Keys { place: place.clone(), written: BTreeMap::new() }
}

/// The names of one top-level section that services use, each with the place of a use.
type Uses = BTreeMap<String, Place>;

/// Keeps the networks, volumes, secrets and configs that the services use, and gives them their default names.
pub(crate) fn shared_entries(project: &mut Project) -> Result<(), LoadError> {
    let mut networks = Uses::new();
    let mut volumes = Uses::new();
    let mut secrets = Uses::new();
    let mut configs = Uses::new();
    for service in project.services.values() {
        for (name, attachment) in &service.networks {
            networks.insert(name.clone(), attachment.keys.place.clone());
        }
        for mount in &service.volumes {
            if let (MountKind::Volume, Some(name)) = (mount.kind, &mount.source) {
                volumes.insert(name.clone(), mount.keys.place.clone());
            }
        }
        for mount in service.secrets.iter().chain(service.build.iter().flat_map(|build| &build.secrets)) {
            secrets.insert(mount.source.clone(), mount.keys.place.clone());
        }
        for mount in &service.configs {
            configs.insert(mount.source.clone(), mount.keys.place.clone());
        }
    }
    let default = Network { keys: keys_at(project.keys.of("services")), ..Network::default() };
    project.networks.entry(DEFAULT_NETWORK.to_owned()).or_insert(default);
    keep_used(&mut project.networks, &networks, "networks")?;
    keep_used(&mut project.volumes, &volumes, "volumes")?;
    keep_used(&mut project.secrets, &secrets, "secrets")?;
    keep_used(&mut project.configs, &configs, "configs")?;

    for (key, network) in &mut project.networks {
        fill_name(&mut network.name, &project.name, key, network.external);
    }
    for (key, volume) in &mut project.volumes {
        fill_name(&mut volume.name, &project.name, key, volume.external);
    }
    for (key, object) in project.secrets.iter_mut().chain(&mut project.configs) {
        fill_name(&mut object.name, &project.name, key, object.external);
        check_content(key, object)?;
    }
    Ok(())
}

fn keep_used<T>(entries: &mut BTreeMap<String, T>, uses: &Uses, section: &'static str) -> Result<(), LoadError> {
    for (name, place) in uses {
        if !entries.contains_key(name) {
            return Err(LoadError::Undefined { place: place.clone(), section, name: name.clone() });
        }
    }
    entries.retain(|name, _| uses.contains_key(name));
    Ok(())
}

fn fill_name(name: &mut String, project: &str, key: &str, external: bool) {
    if name.is_empty() {
        *name = if external { key.to_owned() } else { format!("{project}_{key}") };
    }
}

fn check_content(key: &str, object: &FileObject) -> Result<(), LoadError> {
    if object.external || object.file.is_some() || object.content.is_some() {
        return Ok(());
    }
    let place = object.keys.of("environment").clone();
    Err(match object.environment.clone() {
        Some(name) => LoadError::RequiredVariable { place, name, reason: None },
        None => LoadError::MissingKey { place, key: key.to_owned(), missing: "file" },
    })
}
