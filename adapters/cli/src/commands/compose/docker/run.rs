//! `docker run`: a one-off container in the project that has its volumes and its network.

use super::super::one_off::{OneOff, check_name_is_free, generated_name, volume_argument};
use super::super::target::{IfStopped, ProjectFlags};
use super::containers::TerminalFlags;
use super::inspect::mounts;
use super::volumes::default_project;
use crate::client::ApiClient;
use crate::compose_flags::ReleasedFlag;
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use serde::Serialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use steersman_compose::{object_name, one_off};
use steersman_domain::compose::{AWAIT_ATTACH, NETWORK_LABEL_PREFIX};
use steersman_projects::apply::ApplyOptions;
use steersman_projects::apply::project::{self, Orphans, ReconcileOptions};
use steersman_projects::ports::NodeImages;
use steersman_projects::project::Project;
use steersman_projects::project::containers::Container;
use steersman_projects::project::volumes::Volume;
use steersman_projects::project::waiting::Until;

#[derive(Debug, Args)]
pub(super) struct Run {
    /// Remove the container when it exits
    #[arg(long)]
    rm: bool,
    /// Run the container in the background and print its ID
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    terminal: TerminalFlags,
    /// Name of the container
    #[arg(long)]
    name: Option<String>,
    /// Set an environment variable; can be repeated
    #[arg(short, long = "env", value_name = "NAME[=VALUE]")]
    environment: Vec<String>,
    /// File with a NAME=VALUE on each line, whose values are passed exactly as written; can be repeated
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Override the image's entrypoint
    #[arg(long, value_name = "PROGRAM")]
    entrypoint: Option<String>,
    /// Mount a directory or a volume; can be repeated
    #[arg(short, long = "volume", value_name = "SOURCE:TARGET")]
    volumes: Vec<String>,
    /// The same as --volume, written as `type=bind|volume,source=SOURCE,target=TARGET[,readonly]`
    #[arg(long = "mount", value_name = "MOUNT", value_parser = parse_mount)]
    mounts: Vec<String>,
    /// Mount the volumes and directories of another container; can be repeated
    #[arg(long, value_name = "CONTAINER[:ro]")]
    volumes_from: Vec<String>,
    /// Network to join: `host`, `none`, or a project's network such as `shop_default`
    #[arg(long, alias = "net", value_name = "NAME")]
    network: Option<String>,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    released: ReleasedFlag,
    /// Image, followed by the command and its arguments. Default: the image's own command
    #[arg(value_names = ["IMAGE", "COMMAND"], num_args = 1.., required = true, trailing_var_arg = true)]
    words: Vec<String>,
}

/// The flags that have the same syntax as a key of a Compose service. Each field is named after that key.
#[derive(Debug, Args, Serialize)]
struct Settings {
    /// User to run as
    #[arg(short, long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Working directory for the command
    #[arg(short, long = "workdir", value_name = "DIR")]
    working_dir: Option<String>,
    /// Publish a port; can be repeated
    #[arg(short, long = "publish", value_name = "PORT")]
    ports: Vec<String>,
    /// Set a label; can be repeated
    #[arg(short, long = "label", value_name = "KEY=VALUE")]
    labels: Vec<String>,
    /// Hostname of the container
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// Add an entry to /etc/hosts; can be repeated
    #[arg(long = "add-host", value_name = "NAME:ADDRESS")]
    extra_hosts: Vec<String>,
    /// Mount a directory in memory; can be repeated
    #[arg(long, value_name = "DIR")]
    tmpfs: Vec<String>,
    /// Memory limit, such as `512m`
    #[arg(short, long = "memory", value_name = "BYTES")]
    mem_limit: Option<String>,
    /// CPU limit, in cores
    #[arg(long, value_name = "N")]
    cpus: Option<String>,
    /// Add a Linux capability; can be repeated
    #[arg(long, value_name = "NAME")]
    cap_add: Vec<String>,
    /// Drop a Linux capability; can be repeated
    #[arg(long, value_name = "NAME")]
    cap_drop: Vec<String>,
    /// Security option, such as `no-new-privileges`; can be repeated
    #[arg(long, value_name = "OPTION")]
    security_opt: Vec<String>,
    /// Give the container all capabilities and devices
    #[arg(long)]
    privileged: bool,
    /// Make the container's root filesystem read-only
    #[arg(long)]
    read_only: bool,
    /// Run the command below an init process that reaps zombies
    #[arg(long)]
    init: bool,
    /// Platform of the image, such as `linux/amd64`
    #[arg(long)]
    platform: Option<String>,
    /// When to pull the image
    #[arg(long = "pull", value_name = "POLICY", value_parser = ["always", "missing", "never"])]
    pull_policy: Option<String>,
}

/// The service in the Compose file that stands for the command line.
#[derive(Serialize)]
struct Service<'a> {
    #[serde(flatten)]
    settings: &'a Settings,
    image: &'a str,
    entrypoint: Option<[&'a str; 1]>,
    command: &'a [String],
    environment: Vec<&'a String>,
    env_file: Vec<EnvFile<'a>>,
    volumes: Vec<String>,
    network_mode: Option<&'a str>,
}

/// An entry of `env_file`. Unlike Compose, `docker run` does not interpret quotes, comments or variables in a value.
#[derive(Serialize)]
struct EnvFile<'a> {
    path: &'a Path,
    format: &'static str,
}

/// Where the container runs, and what it uses there.
struct Placement {
    project: Project,
    /// The claim for each volume name.
    claims: BTreeMap<String, String>,
    /// The network to join, if the project's pods are labelled with their networks.
    network: Option<String>,
}

/// Converts a `--mount` value to `--volume` syntax.
fn parse_mount(text: &str) -> Result<String, String> {
    let mut source = None;
    let mut target = None;
    let mut is_bind = false;
    let mut mode = "rw";
    for option in text.split(',') {
        match option.split_once('=').unwrap_or((option, "true")) {
            ("type", kind @ ("bind" | "volume")) => is_bind = kind == "bind",
            ("source" | "src", path) => source = Some(path),
            ("target" | "destination" | "dst", path) => target = Some(path),
            ("readonly" | "ro", "true" | "1") => mode = "ro",
            ("readonly" | "ro", "false" | "0") => mode = "rw",
            _ => {
                return Err(format!(
                    "{option} is not supported: use type=bind or type=volume, source, target and readonly"
                ));
            }
        }
    }
    let (source, target) = source.zip(target).ok_or("specify both source and target")?;
    if is_bind != source.starts_with(['/', '.']) {
        return Err("the source must be a path for type=bind, and a name for type=volume".to_owned());
    }
    // Unlike `--volume`, this flag does not create a missing directory.
    if is_bind && !std::path::Path::new(source).exists() {
        return Err(format!("{source} does not exist"));
    }
    Ok(format!("{source}:{target}:{mode}"))
}

/// Returns the mounts of another container, as values of `--volume`. `written` is the value of `--volumes-from`.
fn mounts_from(written: &str, containers: &[Container], volumes: &[Volume]) -> anyhow::Result<Vec<String>> {
    let (name, mode) = written.split_once(':').unwrap_or((written, "rw"));
    let container = Container::find(containers, name)?.with_context(|| format!("No such container: {name}"))?;
    let mut arguments = Vec::new();
    for mount in mounts(container, volumes) {
        let mode = if mount.is_writable { mode } else { "ro" };
        arguments.push(format!("{}{}:{}:{mode}", mount.name, mount.source, mount.destination));
    }
    Ok(arguments)
}

/// Returns whether a value of `--volume` has a source, and lets the container write to it.
fn is_writable(mount: &str) -> bool {
    let mut parts = mount.split(':');
    parts.nth(1).is_some() && parts.next().is_none_or(|options| options.split(',').all(|option| option != "ro"))
}

/// Returns whether the source of a `--volume` is the host path `mounted`, or inside it, however it is spelled.
fn is_within(source: &str, mounted: &str) -> bool {
    let real = |path: &str| std::fs::canonicalize(path).unwrap_or_else(|_| path.into());
    source.starts_with(['/', '.']) && !mounted.is_empty() && real(source).starts_with(real(mounted))
}

/// Returns whether a container can write to the volume or directory `source`.
fn writes_to(container: &Container, source: &str, volumes: &[Volume]) -> bool {
    let mut writable = mounts(container, volumes).into_iter().filter(|mount| mount.is_writable);
    writable.any(|mount| mount.name == source || is_within(source, &mount.source))
}

impl Run {
    pub(super) async fn run(mut self, images: &dyn NodeImages) -> anyhow::Result<ExitCode> {
        let streams = self.terminal.streams(self.detach)?;
        let api = ProjectFlags::of_shim().connect(IfStopped::Create, &[]).await?.context("there is no cluster")?;
        let name = self.name.clone().map_or_else(|| generated_name("docker"), Ok)?;
        let containers = Container::all(&api).await?;
        let volumes = Volume::all(&api).await?;
        self.volumes.append(&mut self.mounts);
        for written in &self.volumes_from {
            self.volumes.extend(mounts_from(written, &containers, &volumes)?);
        }
        let placement = self.place(&api, &name, &containers, &volumes).await?;
        let flags = ProjectFlags::of_file(&placement.project, self.compose_file(&name, &placement)?);
        let project = placement.project;

        let mut compose = flags.compose(&[])?;
        let mut service = one_off(&compose.project, &name);
        service.ports.clone_from(&compose.project.services[&name].ports);
        compose.project.services[&name].environment.keys().for_each(|variable| service.mark_as_secret(variable));
        service.container_name = Some(name.clone());
        service.stdin_open = streams.has_input;
        service.tty = streams.has_terminal;
        if !self.detach {
            service.annotations.insert(AWAIT_ATTACH.to_owned(), "true".to_owned());
        }
        compose.project.services.insert(name.clone(), service);
        // The project's other services are not orphans.
        compose.project.inactive_services.extend(project.services().await?.into_iter().map(|service| service.key));
        let intent = ReconcileOptions {
            only: Some(BTreeSet::from([object_name(&name)])),
            is_up: true,
            orphans: Orphans::Keep,
            skips_shared: true,
            ..ReconcileOptions::default()
        };
        let applied = project::apply(&project, &mut compose, images, ApplyOptions::QUIET, &intent).await?;
        let container =
            OneOff { project, name, streams, is_detached: self.detach, is_removed: self.rm, prints_id: true };
        container.run(applied.wait(Until::Started)).await
    }

    /// Finds the project that has the container's volumes and network, and creates the volumes that are missing.
    async fn place(
        &self,
        api: &ApiClient,
        name: &str,
        containers: &[Container],
        volumes: &[Volume],
    ) -> anyhow::Result<Placement> {
        ensure!(containers.iter().all(|it| it.name() != name), "the container name {name} is already in use");
        let mut projects = Vec::new();
        let mut network = None;
        if let Some(wanted) =
            self.network.as_ref().filter(|it| !matches!(it.as_str(), "host" | "none" | "bridge" | "default"))
        {
            ensure!(
                !wanted.starts_with("container:"),
                "--network {wanted} is not supported: join that container's network"
            );
            let member = containers.iter().find(|container| container.networks().contains(wanted));
            let member = member.with_context(|| format!("network {wanted} not found: start a project that uses it"))?;
            let is_labelled = member.pod.metadata.labels.contains_key(&format!("{NETWORK_LABEL_PREFIX}{wanted}"));
            network = is_labelled.then(|| wanted.clone());
            projects.push(member.project.clone());
        }
        let mut claims = BTreeMap::new();
        let mut missing = BTreeSet::new();
        for mount in &self.volumes {
            let (_, Some(name)) = volume_argument(mount)? else { continue };
            if let Some(volume) = Volume::find(volumes, name)? {
                claims.insert(name.to_owned(), volume.metadata.name.to_string());
                projects.push(volume.project(api));
            } else {
                missing.insert(name);
            }
        }
        let project = projects.first().cloned().unwrap_or_else(|| default_project(api));
        if let Some(other) = projects.iter().find(|other| other.namespace != project.namespace) {
            bail!(
                "a container can use the volumes and networks of only one project, not of both {} and {}: copy the files \
                 through a bind mount, or use a volume that does not exist yet",
                project.name,
                other.name
            );
        }
        api.announce(&project.namespace, &[]);
        self.confirm_writes(api, containers, volumes).await?;
        check_name_is_free(&project, name).await?;
        for name in missing {
            claims.insert(name.to_owned(), Volume::create(&project, name).await?.metadata.name.to_string());
        }
        Ok(Placement { project, claims, network })
    }

    /// Asks for confirmation if the container could write to a released project's data.
    async fn confirm_writes(
        &self,
        api: &ApiClient,
        containers: &[Container],
        volumes: &[Volume],
    ) -> anyhow::Result<()> {
        // The first writable mount for each project, by namespace and project name.
        let mut written: BTreeMap<(String, String), (Project, &str)> = BTreeMap::new();
        for mount in self.volumes.iter().filter(|mount| is_writable(mount)) {
            let source = mount.split_once(':').map_or("", |(source, _)| source);
            let mut owners = Vec::from_iter(Volume::find(volumes, source)?.map(|volume| volume.project(api)));
            // Only its containers tell which project an external volume or a bind mount belongs to.
            let users = containers.iter().filter(|container| writes_to(container, source, volumes));
            owners.extend(users.map(|container| container.project.clone()));
            for owner in owners {
                written.entry((owner.namespace.clone(), owner.name.clone())).or_insert((owner, source));
            }
        }
        for (project, source) in written.into_values() {
            let effect =
                format!("this container could change or delete the data in {source}, which is not mounted with `:ro`");
            self.released.confirm(&project, &effect).await?;
        }
        Ok(())
    }

    fn compose_file(&self, name: &str, placement: &Placement) -> anyhow::Result<Vec<u8>> {
        let mut volumes = Vec::new();
        for mount in &self.volumes {
            volumes.push(match volume_argument(mount)? {
                (mount, Some(volume)) => mount.replacen(volume, &placement.claims[volume], 1),
                (mount, None) => mount,
            });
        }
        let (image, command) = self.words.split_first().context("specify an image")?;
        // The last value for a name counts. The loader looks up a name that has no value.
        let variables: BTreeMap<_, _> = self.environment.iter().map(|it| (it.split('=').next(), it)).collect();
        let mut service = json!(Service {
            settings: &self.settings,
            image,
            entrypoint: self.entrypoint.as_deref().map(|program| [program]),
            command,
            environment: variables.into_values().collect(),
            env_file: self.env_file.iter().map(|path| EnvFile { path, format: "raw" }).collect(),
            volumes,
            network_mode: self.network.as_deref().filter(|mode| matches!(*mode, "host" | "none")),
        });
        if let Some(keys) = service.as_object_mut() {
            keys.retain(|_, value| {
                !value.is_null() && *value != false && value.as_array().is_none_or(|it| !it.is_empty())
            });
        }
        let claims: BTreeMap<&String, _> = placement.claims.values().map(|claim| (claim, json!({}))).collect();
        let mut file = json!({"services": {name: service}, "volumes": claims});
        if let Some(network) = &placement.network {
            file["networks"] = json!({"default": {"name": network}});
        }
        // The shell has already expanded the variables.
        Ok(file.to_string().replace('$', "$$").into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mounted_directory_is_recognised_in_every_spelling() {
        let here = std::env::current_dir().unwrap().display().to_string();
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link").display().to_string();
        std::os::unix::fs::symlink(&here, &link).unwrap();
        for (source, mounted, expected) in [
            (".", here.as_str(), true),
            (link.as_str(), here.as_str(), true),
            ("/remote/data/", "/remote/data", true),
            ("/remote/data/uploads", "/remote/data", true),
            ("/remote/data-2", "/remote/data", false),
            ("/remote/data", "", false),
            ("src", here.as_str(), false),
        ] {
            assert_eq!(is_within(source, mounted), expected, "{source} in {mounted}");
        }
    }
}
