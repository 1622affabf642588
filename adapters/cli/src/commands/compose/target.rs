//! The project that a verb is about, and the cluster in which it runs.

use crate::client::{Api, ApiClient, ClientFlags, kubeconfig_variable};
use crate::compose_flags::ReleasedFlag;
use crate::{docker_endpoint, host, local, out};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::OnceLock;
use steersman_compose::{EncodingError, Input, decode_text, model, namespace_of};
use steersman_domain::Pod;
use steersman_projects::project::Project;
use steersman_projects::project::services::{Service, is_running};
use steersman_projects::project::stage::Stage;
use steersman_projects::releases::one_off::ReleasedProject;
use steersman_projects::releases::scope;
use steersman_projects::sources::{Compose, ProjectFiles, compose_files, file_names, input_in};

const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

/// The flags before the verb.
#[derive(Debug, Default, Args)]
pub(super) struct ProjectFlags {
    /// Compose file, or `-` for standard input. Later files override earlier ones. Default: the Compose file in the
    /// current directory or the nearest parent that has one
    #[arg(short, long = "file", value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Project name. Default: `name` in the Compose file, or else the name of its directory
    #[arg(short, long, value_name = "NAME")]
    project_name: Option<String>,
    /// Base directory for relative paths. Default: the directory of the first Compose file
    #[arg(long, value_name = "DIR")]
    project_directory: Option<PathBuf>,
    /// Enable the services in this profile; can be repeated. Default: $COMPOSE_PROFILES
    #[arg(long = "profile", value_name = "NAME")]
    profiles: Vec<String>,
    /// File to read variables from; can be repeated. Default: $COMPOSE_ENV_FILES, or `.env` next to the Compose file
    #[arg(long = "env-file", value_name = "FILE")]
    env_files: Vec<PathBuf>,
    #[command(flatten)]
    pub(super) client: ClientFlags,
    /// Existing namespace to run the project in. Default: a namespace named after the project
    #[arg(long, value_name = "NAME", help_heading = "Cluster")]
    namespace: Option<String>,
    #[command(flatten)]
    released: ReleasedFlag,
    /// Set by the shims. Their callers expect Docker's container IDs, and an engine that is always running.
    #[arg(long = "as-docker", hide = true)]
    pub(super) is_shim: bool,
    /// True if `piped_file` was made from the flags of `docker run`.
    #[arg(skip)]
    is_generated: bool,
    #[arg(skip)]
    piped_file: OnceLock<Vec<u8>>,
}

/// The behaviour of a verb when the local cluster is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IfStopped {
    /// It starts the cluster, or creates one.
    Create,
    /// It starts the cluster. Without one, there is no project.
    Start,
    /// It fails. Without a cluster, there is no project.
    Fail,
}

/// A project in its cluster, with its services at one moment.
pub(super) struct Found {
    pub(super) project: Project,
    pub(super) services: Vec<Service>,
    /// The project as its files have it, unless only its name was given.
    pub(super) written: Option<model::Project>,
}

impl ProjectFlags {
    /// Returns the flags for a command of the `docker` shim.
    pub(super) fn of_shim() -> Self {
        ProjectFlags { is_shim: true, ..Self::default() }
    }

    /// Returns flags that select a project, with a Compose file that exists only in memory.
    pub(super) fn of_file(project: &Project, file: Vec<u8>) -> Self {
        ProjectFlags {
            files: vec!["-".into()],
            is_generated: true,
            piped_file: file.into(),
            project_name: Some(project.name.clone()),
            namespace: (project.namespace != namespace_of(&project.name)).then(|| project.namespace.clone()),
            env_files: vec!["/dev/null".into()],
            ..Self::of_shim()
        }
    }

    /// Returns the input of the loader, and the files that it reads. The profiles of `services` are active too.
    pub(super) fn input(&self, services: &[String]) -> anyhow::Result<(Input, ProjectFiles)> {
        let current = std::env::current_dir().context("cannot find the current directory")?;
        let host = host::local();
        let mut disk = ProjectFiles::new(host);
        let mut input = input_in(host, &current, &self.profiles, &self.env_files);
        if let Some(environment) = &self.client.environment {
            environment.apply_to(&mut input);
            input.known_variants = crate::environments::known_names();
        }
        input.services = services.to_vec();
        input.project_directory = self.project_directory.as_ref().map(|directory| current.join(directory));
        if let Some(name) = &self.project_name {
            input.variant_variables.remove(PROJECT_NAME);
            input.environment.insert(PROJECT_NAME.to_owned(), name.clone());
        }
        for file in &self.files {
            if file == Path::new("-") {
                let path = current.join(if self.is_generated { "command line" } else { "standard input" });
                disk.provide(&path, self.standard_input()?);
                input.files.push(path);
            } else {
                input.files.push(current.join(file));
            }
        }
        let is_chosen = !self.files.is_empty()
            || self.project_directory.is_some()
            || [&input.environment, &input.variant_variables].iter().any(|all| all.contains_key("COMPOSE_FILE"));
        if !is_chosen && compose_files(host, &current).is_empty() && !env_file_names_files(&current) {
            let parent = current.ancestors().find(|directory| !compose_files(host, directory).is_empty());
            input.directory = parent.map_or(current.clone(), Path::to_owned);
        }
        Ok((input, disk))
    }

    /// Returns the Compose file on standard input, which can be read only once.
    fn standard_input(&self) -> anyhow::Result<Vec<u8>> {
        if let Some(content) = self.piped_file.get() {
            return Ok(content.clone());
        }
        let content = host::local().workspace.read_stdin().context("cannot read standard input")?;
        Ok(self.piped_file.get_or_init(|| content).clone())
    }

    /// Loads the project, and checks that it has the named services.
    pub(super) fn load(&self, services: &[String]) -> anyhow::Result<model::Project> {
        let (input, disk) = self.input(services)?;
        let project = steersman_compose::load(&input, &disk)?;
        check_names(&project, services)?;
        Ok(project)
    }

    /// Loads and translates the project, and prints its warnings.
    pub(super) fn compose(&self, services: &[String]) -> anyhow::Result<Compose> {
        let (input, disk) = self.input(services)?;
        self.compose_of(&input, disk)
    }

    pub(super) fn compose_of(&self, input: &Input, disk: ProjectFiles) -> anyhow::Result<Compose> {
        let compose = Compose::load(input, disk, self.namespace().as_deref())?;
        check_names(&compose.project, &input.services)?;
        Ok(compose)
    }

    /// Returns the project in its cluster, or nothing if this machine has never had a cluster.
    pub(super) async fn find(&self, services: &[String], if_stopped: IfStopped) -> anyhow::Result<Option<Found>> {
        let (name, written) = match &self.project_name {
            // As in Docker, the name is enough.
            Some(name) if self.files.is_empty() => (name.clone(), None),
            _ => self.load(services).map(|project| (project.name.clone(), Some(project)))?,
        };
        let Some(api) = self.connect(if_stopped, &[]).await? else { return Ok(None) };
        let namespace = self.namespace_of(&name);
        let project = Project { api, name, namespace };
        let files = written.as_ref().map(|written| file_names(&project.api.host, written));
        project.api.announce(&project.namespace, &files.unwrap_or_default());
        let found = Found { services: project.services().await?, project, written };
        if found.written.is_none() {
            for name in services {
                ensure!(found.services.iter().any(|service| service.key == *name), "no such service: {name}");
            }
        }
        Ok(Some(found))
    }

    /// Returns the namespace of the project with a name.
    pub(super) fn namespace_of(&self, project: &str) -> String {
        self.namespace().unwrap_or_else(|| namespace_of(project))
    }

    fn namespace(&self) -> Option<String> {
        self.namespace.clone().or_else(|| self.client.environment_namespace())
    }

    /// Like [`find`](Self::find), for a verb that changes the project. `effect` says what the verb does to it.
    pub(super) async fn find_to_change(
        &self,
        services: &[String],
        if_stopped: IfStopped,
        effect: &str,
    ) -> anyhow::Result<Option<Found>> {
        let found = self.find(services, if_stopped).await?;
        if let Some(found) = &found {
            self.confirm(&found.project, effect).await?;
        }
        Ok(found)
    }

    /// Asks for confirmation if the project was released with `steer deploy`.
    pub(super) async fn confirm(&self, project: &Project, effect: &str) -> anyhow::Result<()> {
        self.released.confirm(project, effect).await
    }

    /// Returns the project if it has a current release.
    pub(super) async fn released(&self, service: &str) -> anyhow::Result<Option<ReleasedProject>> {
        let Some(project) = self.in_cluster(service).await? else { return Ok(None) };
        Ok(ReleasedProject::find(project).await?)
    }

    /// Returns the project if there is a cluster. An environment's files need not load for that, because a laptop may
    /// lack production's variables.
    pub(super) async fn in_cluster(&self, service: &str) -> anyhow::Result<Option<Project>> {
        let (input, disk) = self.input(&[service.to_owned()])?;
        let name = match (&self.project_name, steersman_compose::load(&input, &disk)) {
            (Some(name), _) => Some(name.clone()),
            (None, Ok(project)) => Some(project.name),
            (None, Err(_)) if self.client.environment.is_some() => None,
            (None, Err(error)) => return Err(error.into()),
        };
        let Some(api) = self.connect(IfStopped::Start, &[]).await? else { return Ok(None) };
        let name = match name {
            Some(name) => name,
            None => scope::only_project(&api, &self.namespace_of("")).await?.unwrap_or_default(),
        };
        Ok(Some(Project { api, namespace: self.namespace_of(&name), name }))
    }

    /// Like [`find`](Self::find), for a verb that needs the container of a service.
    pub(super) async fn find_service(&self, service: &str) -> anyhow::Result<Found> {
        let found = self.find(&[service.to_owned()], IfStopped::Fail).await?;
        found.with_context(|| not_running(service))
    }

    /// Returns the project of loaded files in its cluster, which starts if necessary.
    pub(super) async fn project_of(&self, compose: &Compose) -> anyhow::Result<Project> {
        let api = self.connect(IfStopped::Create, &compose.translation.devices).await?;
        let project = Project::of(&api.context("there is no cluster")?, compose);
        project.api.announce(&project.namespace, &file_names(&project.api.host, &compose.project));
        Ok(project)
    }

    /// Returns the client of the cluster. A new cluster offers `devices`.
    pub(super) async fn connect(&self, if_stopped: IfStopped, devices: &[String]) -> anyhow::Result<Option<ApiClient>> {
        // A flag that selects a cluster leaves no doubt about where the command should go.
        if self.is_shim && !self.client.is_set() {
            docker_endpoint::check_is_local()?;
        }
        let mut has_devices = devices.is_empty();
        if let Some(data_dir) = self.stopped_cluster()? {
            match (if_stopped, data_dir.join("kubeconfig").exists()) {
                (IfStopped::Start | IfStopped::Fail, false) => return Ok(None),
                (IfStopped::Fail, true) if !self.is_shim => {
                    bail!(
                        "the cluster in {} is not running: `steer compose up -d` or `steer restart` starts it",
                        data_dir.display()
                    );
                }
                _ => has_devices |= start_cluster(&data_dir, devices).await?,
            }
        }
        if !has_devices {
            Compose::note_devices_of(host::local(), devices);
        }
        Ok(Some(ApiClient::clone(&*Api::new(&self.client)?)))
    }

    /// Returns the data directory of this user's cluster, if the flags select that cluster and it does not run.
    fn stopped_cluster(&self) -> anyhow::Result<Option<PathBuf>> {
        let is_named = self.client.is_set() || kubeconfig_variable::value().is_some();
        if is_named {
            return Ok(None);
        }
        let data_dir = local::data_dir(None)?;
        // A service is left to its manager.
        Ok((!local::is_running(&data_dir) && !local::is_of_service(&data_dir)).then_some(data_dir))
    }
}

/// Returns whether a directory's `.env` selects Compose files. Otherwise, it probably belongs to a part of the project,
/// such as its backend.
fn env_file_names_files(directory: &Path) -> bool {
    let bytes = std::fs::read(directory.join(".env")).unwrap_or_default();
    let text = match decode_text(&bytes) {
        Ok(text) => text,
        Err(EncodingError::InvalidUtf8 { .. }) => String::from_utf8_lossy(&bytes).into_owned(),
        // The file might select another project, so let the loader report it instead of using the parent's project.
        Err(_) => return true,
    };
    text.lines().any(|line| line.contains("COMPOSE_FILE") && !line.trim_start().starts_with('#'))
}

/// Starts the cluster in the background, as it last ran. Returns whether it is new, and so offers the devices.
async fn start_cluster(data_dir: &Path, devices: &[String]) -> anyhow::Result<bool> {
    out::eprintln("starting the cluster in the background: `steer down` stops it");
    if kubeconfig_variable::is_usual_ignored() {
        let own = kubeconfig_variable::OF_SHIMS;
        out::eprintln(format!("note: like Docker, this command ignores KUBECONFIG: to select a cluster, set {own}"));
    }
    let mut command =
        tokio::process::Command::new(std::env::current_exe().context("cannot find the path of this program")?);
    let is_new = !data_dir.join("last-start.json").exists();
    if is_new {
        command
            .args(["up", "--detach", "--no-compose"])
            .args(devices.iter().map(|device| format!("--devices={device}")));
    } else {
        command.arg("restart");
    }
    let output = command.arg("--data-dir").arg(data_dir).stdin(Stdio::null()).output().await?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "cannot start the cluster:\n{}", text.trim_end());
    // Such a line says what this host lacks.
    text.lines().filter(|line| line.to_ascii_lowercase().starts_with("warning")).for_each(out::eprintln);
    Ok(is_new)
}

pub(super) fn check_names(project: &model::Project, services: &[String]) -> anyhow::Result<()> {
    for name in services {
        ensure!(project.services.contains_key(name), "no such service: {name}");
    }
    Ok(())
}

fn not_running(service: &str) -> String {
    format!("service {service:?} is not running")
}

impl Found {
    /// Returns the services with these names. Without names, it returns all that the files have and whose profiles are
    /// active.
    pub(super) fn select(&self, names: &[String]) -> Vec<&Service> {
        let names: BTreeSet<&String> = names.iter().collect();
        self.services.iter().filter(|service| self.is_selected(service, &names)).collect()
    }

    /// Returns true if `names` includes the service. Without names, the Compose files decide, if there are any.
    fn is_selected(&self, service: &Service, names: &BTreeSet<&String>) -> bool {
        match &self.written {
            _ if !names.is_empty() => names.contains(&service.key),
            Some(written) => written.services.contains_key(&service.key),
            None => service.one_off_of().is_none(),
        }
    }

    /// Returns the running pods of a service, or only the one with a number.
    pub(super) fn running_pods(&self, key: &str, number: Option<usize>) -> anyhow::Result<Vec<&Pod>> {
        let service = self.services.iter().find(|service| service.key == key);
        let numbered = service.into_iter().flat_map(Service::staying_pods).zip(1..);
        let chosen = numbered.filter(|(pod, own)| is_running(pod) && number.is_none_or(|number| number == *own));
        let mut pods: Vec<&Pod> = chosen.map(|(pod, _)| pod).collect();
        // After an update that has failed, the earlier container is the one that serves.
        pods.sort_by_key(|pod| Stage::of(pod) != Stage::Running { is_ready: true });
        match number {
            _ if !pods.is_empty() => Ok(pods),
            Some(number) => bail!("{} as container {number}", not_running(key)),
            None => bail!(not_running(key)),
        }
    }
}
