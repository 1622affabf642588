//! The rules that concern several keys of a service, or several services.

use super::error::LoadError;
use super::resolve::before_colon;
use crate::model::{Place, Project, Service};
use std::collections::BTreeSet;

pub(crate) fn services(project: &Project) -> Result<(), LoadError> {
    let mut container_names = BTreeSet::new();
    for (name, service) in &project.services {
        if service.image.is_none() && service.build.is_none() {
            return Err(LoadError::NoImage { place: service.keys.of("image").clone(), service: name.clone() });
        }
        contradictions(service)?;
        mount_targets(service)?;
        references(service, project)?;
        if let Some(name) = &service.container_name
            && !container_names.insert(name)
        {
            let place = service.keys.of("container_name").clone();
            return Err(LoadError::UsedTwice { place, what: "container name", name: name.clone() });
        }
    }
    no_circle(project)
}

fn contradictions(service: &Service) -> Result<(), LoadError> {
    let deploy = &service.deploy;
    let limits = &deploy.resources.limits;
    let reserved = deploy.resources.reservations.memory;
    let is_named = service.container_name.is_some();
    let rules = [
        ("network_mode", "networks", service.network_mode.is_some() && !service.networks.is_empty()),
        ("container_name", "scale", is_named && service.scale > Some(1)),
        ("container_name", "deploy.replicas", is_named && deploy.replicas > Some(1)),
        ("scale", "deploy.replicas", differ(service.scale, deploy.replicas)),
        ("cpus", "deploy.resources.limits.cpus", differ(service.cpus, limits.cpus)),
        ("mem_limit", "deploy.resources.limits.memory", differ(service.mem_limit, limits.memory)),
        ("pids_limit", "deploy.resources.limits.pids", differ(service.pids_limit, limits.pids)),
        ("mem_reservation", "deploy.resources.reservations.memory", differ(service.mem_reservation, reserved)),
    ];
    for (key, other, contradict) in rules {
        if contradict {
            return Err(LoadError::Conflict { place: service.keys.of(key).clone(), key, other });
        }
    }
    Ok(())
}

fn differ<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
    one.is_some() && other.is_some() && one != other
}

fn mount_targets(service: &Service) -> Result<(), LoadError> {
    let mut targets: BTreeSet<&str> = service.volumes.iter().map(|mount| mount.target.as_str()).collect();
    for entry in &service.tmpfs {
        let target = before_colon(entry);
        if !targets.insert(target) {
            let place = service.keys.of("tmpfs").clone();
            return Err(LoadError::UsedTwice { place, what: "mount point", name: target.to_owned() });
        }
    }
    Ok(())
}

fn references(service: &Service, project: &Project) -> Result<(), LoadError> {
    for (name, dependency) in &service.depends_on {
        is_active(name, &dependency.keys.place, project)?;
    }
    if let Some(build) = &service.build {
        for name in build.additional_contexts.values().filter_map(|context| context.strip_prefix("service:")) {
            is_active(name, build.keys.of("additional_contexts"), project)?;
        }
    }
    Ok(())
}

fn is_active(name: &str, place: &Place, project: &Project) -> Result<(), LoadError> {
    if project.services.contains_key(name) {
        return Ok(());
    }
    let name = name.to_owned();
    if project.inactive_services.contains(&name) {
        return Err(LoadError::InactiveService { place: place.clone(), name });
    }
    Err(LoadError::Undefined { place: place.clone(), section: "services", name })
}

/// Fails if some services could never start, since each waits for another of them.
fn no_circle(project: &Project) -> Result<(), LoadError> {
    let services = &project.services;
    let ordered: BTreeSet<&str> = project.in_order_of_dependencies().into_iter().collect();
    let waiting: BTreeSet<&String> = services.keys().filter(|name| !ordered.contains(name.as_str())).collect();
    // Each service that is left has a blocker, so following the blockers ends in a circle.
    let mut steps: Vec<String> = Vec::new();
    let mut next = waiting.first().copied();
    while let Some(name) = next {
        let start = steps.iter().position(|step| step == name);
        steps.push(name.clone());
        if let Some(start) = start {
            let place = services[name].keys.of("depends_on").clone();
            return Err(LoadError::Cycle { place, key: "depends_on", steps: steps.split_off(start) });
        }
        next = blocker(&services[name], &waiting);
    }
    Ok(())
}

/// Returns a dependency of a service that is itself waiting.
fn blocker<'a>(service: &'a Service, waiting: &BTreeSet<&String>) -> Option<&'a String> {
    service.depends_on.keys().find(|name| waiting.contains(*name))
}
