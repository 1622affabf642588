//! `compose run`: a further container of a service, as a Job.

use super::exec::{StreamFlags, assignment, check_variables, service_and_command};
use super::one_off::{OneOff, check_name_is_free, generated_name, volume_argument};
use super::start_flags::StartFlags;
use super::target::ProjectFlags;
use crate::container_streams::Streams;
use crate::out;
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::process::ExitCode;
use steersman_compose::{OneOffCommand, object_name, one_off, split_command};
use steersman_domain::compose::AWAIT_ATTACH;
use steersman_projects::apply::project;
use steersman_projects::ports::NodeImages;
use steersman_projects::project::Project;
use steersman_projects::project::waiting::{Until, Wait};
use steersman_projects::releases::one_off::ReleasedProject;
use steersman_projects::sources::Compose;
use steersman_projects::watchdog::OnStall;

#[derive(Debug, Args)]
pub(super) struct Run {
    /// Remove the container when it exits
    #[arg(long)]
    rm: bool,
    /// Run the container in the background and print its name
    #[arg(short, long)]
    detach: bool,
    /// Name of the container
    #[arg(long)]
    name: Option<String>,
    /// Override the image's entrypoint
    #[arg(long, value_name = "COMMAND")]
    entrypoint: Option<String>,
    /// Run this schedule of the service now, with the command and timeout that it has in the cluster
    #[arg(long, value_name = "NAME", conflicts_with = "entrypoint")]
    schedule: Option<String>,
    /// Set an environment variable for the command; can be repeated
    #[arg(short, long = "env", value_name = "NAME[=VALUE]")]
    environment: Vec<String>,
    /// User to run as in the container
    #[arg(short, long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Working directory for the command
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// Additional mount, in the same format as `volumes`; can be repeated
    #[arg(short, long = "volume", value_name = "SOURCE:TARGET")]
    volumes: Vec<String>,
    /// Port to publish, in the same format as `ports`; can be repeated
    #[arg(short, long, value_name = "PORT", conflicts_with = "service_ports")]
    publish: Vec<String>,
    /// Publish the service's ports
    #[arg(short = 'P', long)]
    service_ports: bool,
    #[command(flatten)]
    start: StartFlags,
    #[command(flatten)]
    streams: StreamFlags,
    /// Service name, followed by the command and its arguments. Default: the service's own command
    #[arg(value_names = ["SERVICE", "COMMAND"], num_args = 1.., required = true, trailing_var_arg = true)]
    words: Vec<String>,
}

impl Run {
    pub(super) async fn run(self, flags: &ProjectFlags, images: &dyn NodeImages) -> anyhow::Result<ExitCode> {
        check_variables("run", &self.environment)?;
        let (key, _) = service_and_command(&self.words);
        let name = self.name.clone().map_or_else(|| generated_name(key), Ok)?;
        let streams = if self.detach { Streams::default() } else { self.streams.streams() };
        let (project, started) = if let Some(schedule) = &self.schedule {
            Box::pin(self.create_from_schedule(flags, schedule, &name, streams)).await?
        } else if let Some(released) = flags.released(key).await? {
            Box::pin(self.create_in_release(released, key, &name, streams)).await?
        } else {
            Box::pin(self.create_from_files(flags, key, &name, streams, images)).await?
        };

        OneOff { project, name, streams, is_detached: self.detach, is_removed: self.rm, prints_id: false }
            .run(started)
            .await
    }

    /// Applies the container and its dependencies from the local files. Returns the wait for its start.
    async fn create_from_files(
        &self,
        flags: &ProjectFlags,
        key: &str,
        name: &str,
        streams: Streams,
        images: &dyn NodeImages,
    ) -> anyhow::Result<(Project, Wait)> {
        let mut compose = self.with_one_off(flags, key, name, streams)?;
        let project = flags.project_of(&compose).await?;
        // The project's first release may still be in progress.
        flags.confirm(&project, "`run` replaces its dependencies with those in your local files").await?;
        check_name_is_free(&project, name).await?;

        let mut services = self.start.services(&compose, &[name.to_owned()]);
        // The one-off container runs the image that its service builds.
        let built = services.iter().cloned().chain([key.to_owned()]).filter(|service| service != name).collect();
        self.start.build(&mut compose, &built, images).await?;
        services.insert(name.to_owned());
        let intent = self.start.intent(&compose, &services);
        let applied = project::apply(&project, &mut compose, images, self.start.apply_options(), &intent).await?;
        Ok((project, applied.wait(Until::Started)))
    }

    /// Creates the container from the current release, and leaves everything else alone. Returns the wait for its start.
    async fn create_in_release(
        &self,
        released: ReleasedProject,
        key: &str,
        name: &str,
        streams: Streams,
    ) -> anyhow::Result<(Project, Wait)> {
        let project = &released.project;
        let release = &released.release.metadata.name;
        project.api.announce(&project.namespace, &[]);
        if let Some(flag) = self.local_flag() {
            bail!("{flag} cannot be used here, because one-off commands run with the settings of release {release}");
        }
        check_name_is_free(project, name).await?;

        released.start(key, name, &self.command(streams)?, !self.detach).await?;
        out::eprintln(format!("running with the image and variables of release {release}"));
        Ok((released.project, wait_for_start(name)))
    }

    /// Creates the container from a schedule's CronJob, and leaves everything else alone. Returns the wait for its start.
    async fn create_from_schedule(
        &self,
        flags: &ProjectFlags,
        schedule: &str,
        name: &str,
        streams: Streams,
    ) -> anyhow::Result<(Project, Wait)> {
        let (key, arguments) = service_and_command(&self.words);
        ensure!(arguments.is_empty(), "--schedule runs the schedule's own command, so specify only the service");
        if let Some(flag) = self.local_flag() {
            bail!("{flag} cannot be used with --schedule, which runs with the settings in the cluster");
        }
        let project = flags.in_cluster(key).await?.context("there is no cluster: start the project first")?;
        project.api.announce(&project.namespace, &[]);
        check_name_is_free(&project, name).await?;

        project.run_schedule(key, schedule, name, &self.command(streams)?, !self.detach).await?;
        Ok((project, wait_for_start(name)))
    }

    /// Returns a flag that works only for a container from the local files.
    fn local_flag(&self) -> Option<&'static str> {
        let own_flags = [
            ("--user", self.user.is_some()),
            ("--volume", !self.volumes.is_empty()),
            ("--publish", !self.publish.is_empty()),
            ("--service-ports", self.service_ports),
        ];
        own_flags.into_iter().find(|(_, is_set)| *is_set).map(|(flag, _)| flag).or(self.start.local_flag())
    }

    fn command(&self, streams: Streams) -> anyhow::Result<OneOffCommand> {
        let assignments = self.environment.iter().filter_map(|written| assignment(written));
        let variables =
            assignments.filter_map(|it| it.split_once('=').map(|(name, value)| (name.into(), value.into())));
        Ok(OneOffCommand {
            entrypoint: self.entrypoint.as_deref().map(split_command).transpose().context("--entrypoint")?,
            arguments: service_and_command(&self.words).1.to_vec(),
            variables: variables.collect(),
            working_dir: self.workdir.clone(),
            has_input: streams.has_input,
            has_terminal: streams.has_terminal,
        })
    }

    /// Returns the project with a further service for the container.
    fn with_one_off(&self, flags: &ProjectFlags, key: &str, name: &str, streams: Streams) -> anyhow::Result<Compose> {
        let (mut input, mut disk) = flags.input(&[key.to_owned()])?;
        let plain = steersman_compose::load(&input, &disk)?;
        ensure!(plain.services.contains_key(key), "no such service: {key}");
        ensure!(!plain.services.contains_key(name), "{name} is the name of a service: choose another --name");
        // The flags have the syntax of the file's keys, so they become one more file.
        let overrides = plain.directory.join("command line");
        disk.provide(&overrides, self.overrides(key)?.to_string().into_bytes());
        input.project_directory = Some(plain.directory.clone());
        input.files = plain.compose_files.iter().cloned().chain([overrides]).collect();
        let mut compose = flags.compose_of(&input, disk)?;
        let project = &mut compose.project;

        let mut service = one_off(project, key);
        let published =
            project.services[key].ports.iter().filter(|port| self.service_ports || is_from_flags(&port.keys.place));
        service.ports = published.cloned().collect();
        for written in &self.environment {
            service.mark_as_secret(written.split_once('=').map_or(written.as_str(), |(name, _)| name));
        }
        service.stdin_open = streams.has_input;
        service.tty = streams.has_terminal;
        if !self.detach {
            service.annotations.insert(AWAIT_ATTACH.to_owned(), "true".to_owned());
        }
        if self.start.no_deps {
            service.depends_on.clear();
        }
        project.compose_files.clone_from(&plain.compose_files);
        project.services.insert(key.to_owned(), plain.services[key].clone());
        project.services.insert(name.to_owned(), service);
        Ok(compose)
    }

    /// Returns the flags as a Compose file.
    fn overrides(&self, key: &str) -> anyhow::Result<Value> {
        let mut service = json!({});
        let mut file = json!({"volumes": {}});
        for (field, value) in [("entrypoint", &self.entrypoint), ("user", &self.user), ("working_dir", &self.workdir)] {
            if let Some(value) = value {
                service[field] = literal(value);
            }
        }
        let (_, command) = service_and_command(&self.words);
        // As in Docker, another entrypoint gets none of the service's arguments.
        if !command.is_empty() || self.entrypoint.is_some() {
            service["command"] = command.iter().map(|it| literal(it)).collect();
        }
        service["environment"] =
            self.environment.iter().filter_map(|it| assignment(it)).map(|it| literal(&it)).collect();
        service["ports"] = self.publish.iter().map(|it| literal(it)).collect();
        let mut mounts = Vec::new();
        for mount in &self.volumes {
            let (mount, volume) = volume_argument(mount)?;
            if let Some(volume) = volume {
                file["volumes"][volume] = json!({});
            }
            mounts.push(literal(&mount));
        }
        service["volumes"] = mounts.into();
        file["services"][key] = service;
        Ok(file)
    }
}

fn wait_for_start(name: &str) -> Wait {
    Wait {
        services: BTreeSet::from([object_name(name)]),
        until: Until::Started,
        resting: BTreeSet::new(),
        ignores_other_services: false,
        on_stall: OnStall::GiveUp,
    }
}

fn is_from_flags(place: &steersman_compose::model::Place) -> bool {
    place.file.ends_with("command line")
}

/// Escapes text so that Compose does not interpolate it.
fn literal(text: &str) -> Value {
    json!(text.replace('$', "$$"))
}
