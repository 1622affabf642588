//! Extra containers of a service that run one command, for `compose run` and for schedules.

use super::escape::literals;
use super::names;
use crate::load::words::{self, Words};
use crate::model::{Healthcheck, Project, Restart, Service};
use std::collections::BTreeMap;
use steersman_domain::compose::{ALIASES, DEPENDS_ON, HEALTH_CHECK, KEEP_CONTAINERS, RESTART};
use steersman_domain::{Container, PodTemplateSpec, Preserved, RestartPolicy, Shared};

/// The annotation that marks a Job as a one-off container.
pub const ONE_OFF: &str = steersman_domain::compose::ONE_OFF;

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

/// How a one-off container differs from its service. The default changes nothing.
#[derive(Clone, Debug, Default)]
pub struct OneOffCommand {
    /// Replaces the entrypoint. As in Docker, the service's own arguments are then dropped.
    pub entrypoint: Option<Vec<String>>,
    /// Replaces the service's `command`, unless it is empty.
    pub arguments: Vec<String>,
    /// Variables to add or override. They need a Secret, so [`add_secret_variables`](super::add_secret_variables) sets
    /// them, and [`one_off_template`] does not.
    pub variables: BTreeMap<String, String>,
    pub working_dir: Option<String>,
    pub has_input: bool,
    pub has_terminal: bool,
}

/// Returns the pod template for a Job called `name`, which runs a command with a service's image, variables, volumes
/// and networks. The pod receives none of the service's traffic, and does not wait for its dependencies.
#[must_use]
pub fn one_off_template(service: &PodTemplateSpec, name: &str, command: &OneOffCommand) -> PodTemplateSpec {
    let mut template = service.clone();
    template.metadata.labels.insert(names::SERVICE_LABEL, name.into());
    for annotation in [ALIASES, DEPENDS_ON, HEALTH_CHECK, KEEP_CONTAINERS, RESTART] {
        template.metadata.annotations.remove(annotation);
    }
    template.spec.restart_policy = RestartPolicy::Never;
    if let Some(container) = template.spec.containers.first_mut() {
        *container = Shared::new(one_off_container(container, command));
    }
    template
}

fn one_off_container(service: &Container, command: &OneOffCommand) -> Container {
    let mut container = service.clone();
    container.ports.clear();
    container.readiness_probe = None;
    container.liveness_probe = None;
    container.startup_probe = None;
    if command.entrypoint.is_some() || !command.arguments.is_empty() {
        container.args = literals(&command.arguments);
    }
    match command.entrypoint.as_deref() {
        // Kubernetes has no empty entrypoint, so the command takes its place.
        Some([]) => container.command = std::mem::take(&mut container.args),
        Some(entrypoint) => container.command = literals(entrypoint),
        None => {}
    }
    if let Some(directory) = &command.working_dir {
        container.working_dir = directory.into();
    }
    let flag = |is_set: bool| if is_set { Preserved::new(true) } else { Preserved::default() };
    container.stdin = flag(command.has_input);
    container.stdin_once = flag(command.has_input);
    container.tty = flag(command.has_terminal);
    container
}

/// A command line that cannot be split into words.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidCommand {
    #[error("the command has an unclosed quote, or ends with a backslash")]
    Unclosed,
    #[error("commands do not run in a shell, so `{0}` would not work: wrap the command in `sh -c '…'`")]
    ShellOperator(char),
}

/// Splits a command line into words, by the rules for a service's `command`.
///
/// # Errors
/// If a quote is not closed, or the line needs a shell.
pub fn split_command(line: &str) -> Result<Vec<String>, InvalidCommand> {
    match words::split(line).ok_or(InvalidCommand::Unclosed)? {
        Words { operator: Some(operator), .. } => Err(InvalidCommand::ShellOperator(operator)),
        Words { words, .. } => Ok(words),
    }
}
