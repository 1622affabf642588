//! The further container of a service that `compose run` starts.

use super::names;
use crate::model::{Healthcheck, Project, Restart, Service};

/// On a Job created by `steer compose run`: the name of the Compose service.
pub const ONE_OFF: &str = "steersman.io/one-off";

/// Returns a service that runs once with the settings of the service `of`. It gets neither its names nor its ports.
///
/// # Panics
/// If the project has no such service.
#[must_use]
pub fn one_off(project: &Project, of: &str) -> Service {
    let mut service = project.services[of].clone();
    service.image = Some(names::image_name(project, of));
    service.restart = Some(Restart::No);
    service.healthcheck = Some(Healthcheck { disable: true, ..Healthcheck::default() });
    service.container_name = None;
    service.scale = None;
    service.ports.clear();
    service.extensions.clear();
    for attachment in service.networks.values_mut() {
        attachment.aliases.clear();
    }
    service.deploy.mode = Some("replicated-job".to_owned());
    service.deploy.replicas = None;
    service.deploy.restart_policy = None;
    service.deploy.labels.insert(ONE_OFF.to_owned(), of.to_owned());
    service
}

pub(super) fn is_one_off(service: &Service) -> bool {
    service.deploy.labels.contains_key(ONE_OFF)
}
