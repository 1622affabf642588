//! The sources of `-f` for the commands that deploy: manifests, and the files of one Compose project.

mod adjacent;
mod project_files;
mod registry_auth;

use crate::api::Discovery;
use crate::environment::Environment;
use crate::errors::{Error, Result, WithContext as _};
use crate::files::{self, Document};
use crate::host::Host;
use crate::shell::shell_quote;
pub use adjacent::AdjacentManifests;
use project_files::is_default_file;
pub use project_files::{ProjectFiles, compose_files, is_project};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use steersman_compose::model::Project;
use steersman_compose::{Input, Object, Options, Purpose, ServiceImage, Translation};
use steersman_domain::ImageReference;
use steersman_domain::compose::pinned_name;
use steersman_domain::ports::Image;

/// The options that apply only to Compose files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ComposeOptions {
    /// The active profiles. If empty, `COMPOSE_PROFILES` selects them.
    pub profiles: Vec<String>,
    /// Files with variables. If empty, `.env` beside the Compose file is used.
    pub env_files: Vec<PathBuf>,
    /// True to copy the workspace's registry credentials into a pull secret for the project.
    pub with_registry_auth: bool,
    /// The environment whose files and variables to use.
    pub environment: Option<Environment>,
    /// The names of all of the project's environments. None of them gets another one's variables file.
    pub known_environments: BTreeSet<String>,
    /// [`deploy()`](crate::deploy()) sets this itself.
    pub purpose: Purpose,
    /// The name of the preview to release. [`deploy()`](crate::deploy()) sets this too.
    pub preview: Option<String>,
}

impl ComposeOptions {
    /// Fails if an option is set that only a Compose file can use. Call it when there is no Compose file.
    pub fn refuse(&self) -> Result<()> {
        if self.with_registry_auth {
            return Err(Error::Invalid(
                "--with-registry-auth applies only to Compose files: manifests have imagePullSecrets".to_owned(),
            ));
        }
        if !self.profiles.is_empty() || !self.env_files.is_empty() {
            return Err(Error::Invalid(
                "--profile and --env-file apply only to Compose files: specify one with -f".to_owned(),
            ));
        }
        Ok(())
    }
}

/// The content of the sources of one command.
#[derive(Debug, Default)]
pub struct Sources {
    pub manifests: Vec<Document>,
    pub compose: Option<Compose>,
    /// The manifests in the directory of the project. They are not among the `manifests` until the cluster is known.
    pub adjacent: AdjacentManifests,
}

/// A Compose project and its objects.
#[derive(Debug)]
pub struct Compose {
    pub project: Project,
    /// A change takes effect with the next [`Compose::translate`], which every apply calls.
    pub options: Options,
    pub translation: Translation,
    /// The images that this command has built or would build, by their names.
    pub built: BTreeMap<ImageReference, Image>,
    /// The images that services must run, whatever their names refer to in the cluster or its registry.
    pub(crate) fixed_images: BTreeMap<ImageReference, FixedImage>,
    /// True if the command goes on to show the pods, and with them the warnings of their nodes.
    pub is_followed: bool,
    /// True if the command waits until the services are ready, and names their published ports only then.
    pub is_awaited: bool,
    pub pulls_quietly: bool,
    /// True after [`Compose::add_registry_auth`].
    pub shares_registry_auth: bool,
    /// The Compose files of earlier applies that the user has dropped, so that their services are removed.
    pub dropped_files: Vec<PathBuf>,
    disk: ProjectFiles,
}

/// An image that another environment runs.
#[derive(Debug)]
pub(crate) struct FixedImage {
    pub(crate) id: String,
    /// The name by which a node that lacks it can get it, which includes the digest of an image from a registry.
    pub(crate) source: String,
}

impl Sources {
    /// Reads and checks all sources, and prints their warnings. A directory with a Compose file stands for that
    /// project and its [`AdjacentManifests`]. `namespace` replaces the project's own.
    ///
    /// # Errors
    /// When a source cannot be read, is malformed, or asks for something that a cluster cannot do.
    pub fn read(
        host: &Host,
        paths: &[PathBuf],
        recursive: bool,
        options: &ComposeOptions,
        namespace: Option<&str>,
    ) -> Result<Self> {
        let (mut sources, project) = Self::find(host, paths, recursive, options.purpose)?;
        sources.compose = project.load(options, namespace)?;
        Ok(sources)
    }

    /// Reads the manifests, and returns them beside the files of the project, which is not loaded yet.
    ///
    /// # Errors
    /// When a source cannot be read, a manifest is malformed, or the sources have no objects.
    pub fn find(host: &Host, paths: &[PathBuf], recursive: bool, purpose: Purpose) -> Result<(Self, ProjectSources)> {
        let mut sources = Self::default();
        sources.adjacent.purpose = purpose;
        let mut project = ProjectSources {
            files: Vec::new(),
            of_directories: BTreeSet::new(),
            only_directory: None,
            disk: ProjectFiles::new(host),
        };
        for path in paths {
            if project.add_directory(path) {
                sources.adjacent.add(host, path, recursive, paths);
                continue;
            }
            for (origin, text) in files::texts(host, std::slice::from_ref(path), recursive, files::ENDINGS)? {
                if !host.is_dir(path) && (project.takes(path, &text) || is_default_file(host, path)) {
                    project.add_file(if path == Path::new("-") { Path::new(&origin) } else { path }, text)?;
                } else {
                    sources.manifests.extend(files::parse(host, &origin, &text, purpose)?);
                }
            }
        }
        if project.files.is_empty() && sources.manifests.is_empty() && !paths.is_empty() {
            return Err(files::no_objects(paths));
        }
        Ok((sources, project))
    }

    /// Returns whether there is nothing to apply.
    pub fn is_empty(&self) -> bool {
        self.compose.is_none() && self.manifests.is_empty() && self.adjacent.is_empty()
    }

    /// Moves the adjacent manifests that are objects of this cluster to the start of the manifests.
    ///
    /// # Errors
    /// When an adjacent manifest cannot be used or redefines an object, or the cluster does not serve the kind of any
    /// manifest.
    pub(crate) fn take_adjacent(&mut self, host: &Host, discovery: &Discovery, namespace: &str) -> Result<()> {
        let documents = self.documents();
        let served = self.adjacent.take_served(host, discovery, &documents)?;
        self.manifests.splice(0..0, adjacent::without_repeats(host, served, &documents, namespace)?);
        host.combine_errors(adjacent::unknown_kinds(discovery, &self.manifests, &[]).map(|(_, error)| error).collect())
    }

    /// Returns the namespaces that the objects go to, for the user. `default` is for manifests that name none.
    pub fn namespace(&self, default: &str) -> String {
        let mut namespaces = BTreeSet::from_iter(self.compose.iter().map(|it| it.translation.namespace.clone()));
        for document in self.manifests.iter().filter(|document| files::object_kind(&document.object).1 != "Namespace") {
            let own = crate::typed::metadata(&document.object).namespace;
            namespaces.insert(if own.is_empty() { default.to_owned() } else { own.to_string() });
        }
        if namespaces.is_empty() { default.to_owned() } else { Vec::from_iter(namespaces).join(" ") }
    }

    /// Returns the names of the files that were read, for the user.
    pub fn file_names(&self, host: &Host, given: &[PathBuf]) -> Vec<String> {
        let Some(compose) = &self.compose else { return given.iter().map(|path| host.relative(path)).collect() };
        let mut names = file_names(host, &compose.project);
        let named = given.iter().map(PathBuf::as_path).filter(|path| !is_project(host, path));
        for name in named.chain(self.adjacent.paths()).map(|path| host.relative(path)) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// Returns the objects of the project, and then the manifests.
    pub fn documents(&self) -> Vec<Document> {
        let mut documents = self.compose.as_ref().map(Compose::documents).unwrap_or_default();
        documents.extend_from_slice(&self.manifests);
        documents
    }
}

impl Compose {
    /// Loads and translates a project, and prints its warnings. `namespace` replaces the project's own.
    pub fn load(input: &Input, disk: ProjectFiles, namespace: Option<&str>) -> Result<Self> {
        let host = &disk.host;
        let project = steersman_compose::load(input, &disk)?;
        for warning in &project.warnings {
            host.note(format!("Warning: {warning}"));
        }
        let mut options = Options::default();
        options.namespace = namespace.map(str::to_owned);
        let translation = translate(&project, &options, &disk)?;
        for warning in &translation.warnings {
            host.note(format!("Warning: {warning}"));
        }
        Ok(Compose {
            project,
            options,
            translation,
            built: BTreeMap::new(),
            fixed_images: BTreeMap::new(),
            is_followed: false,
            is_awaited: false,
            pulls_quietly: false,
            shares_registry_auth: false,
            dropped_files: Vec::new(),
            disk,
        })
    }

    pub(crate) fn host(&self) -> &Host {
        &self.disk.host
    }

    /// Overrides the number of containers that the Compose files give a service.
    ///
    /// # Errors
    /// When the project has no such service, or the service cannot have that many containers.
    pub fn scale(&mut self, name: &str, count: u32) -> Result<()> {
        let service =
            self.project.services.get_mut(name).ok_or_else(|| Error::NotFound(format!("no such service: {name}")))?;
        if count >= 2 && service.container_name.is_some() {
            return Err(Error::Invalid(format!(
                "{name} sets container_name, so it cannot have more than one container"
            )));
        }
        service.scale = Some(count);
        Ok(())
    }

    /// Translates the project again, with the current options and the current files of its secrets and configs.
    ///
    /// # Errors
    /// When one of those files cannot be used any longer.
    pub fn translate(&mut self) -> Result<()> {
        let translation = translate(&self.project, &self.options, &self.disk)?;
        let shown: BTreeSet<_> = self.translation.warnings.iter().collect();
        for warning in translation.warnings.iter().filter(|warning| !shown.contains(warning)) {
            self.host().note(format!("Warning: {warning}"));
        }
        self.translation = translation;
        Ok(())
    }

    /// Tells the user of a cluster that already runs how its node gets the devices of the services.
    pub fn note_devices(&self) {
        Self::note_devices_of(self.host(), &self.translation.devices);
    }

    pub fn note_devices_of(host: &Host, devices: &[String]) {
        if !devices.is_empty() {
            let setting = shell_quote(&devices.join(","));
            host.note(format!("note: the node must expose these devices: start it with --devices {setting}"));
        }
    }

    /// Returns the objects in the order in which they are to be applied.
    pub fn documents(&self) -> Vec<Document> {
        self.documents_of(|_| true)
    }

    pub(crate) fn documents_of(&self, is_wanted: impl Fn(&Object) -> bool) -> Vec<Document> {
        let objects = self.translation.objects.iter().filter(|object| is_wanted(object));
        objects.map(|object| Document { origin: object.place.to_string(), object: object.manifest.clone() }).collect()
    }

    /// Returns the names under which nodes keep the known images.
    pub(crate) fn pinned_images(&self) -> BTreeSet<ImageReference> {
        self.options.images.iter().filter_map(|(key, image)| self.pinned_image(key, image)).collect()
    }

    /// Returns the pinned name of a service's image, if the image's ID is known.
    fn pinned_image(&self, key: &str, image: &ServiceImage) -> Option<ImageReference> {
        let name = steersman_compose::image_name(&self.project, key).parse().ok()?;
        pinned_name(&name, &self.translation.namespace, image.id.as_ref()?)
    }
}

/// Returns the names of the Compose files and variable files that a project was loaded from, for the user.
pub fn file_names(host: &Host, project: &Project) -> Vec<String> {
    project.files.iter().map(|path| host.relative(path)).collect()
}

/// Returns the input of the loader for a working directory, with the workspace's environment variables.
pub fn input_in(host: &Host, current: &Path, profiles: &[String], env_files: &[PathBuf]) -> Input {
    let mut input = Input::new(current);
    input.profiles = profiles.to_vec();
    input.env_files = env_files.iter().map(|file| current.join(file)).collect();
    for (name, value) in host.workspace.variables() {
        // No Compose file can name such a variable.
        let Ok(name) = name.into_string() else { continue };
        match value.into_string() {
            Ok(value) => _ = input.environment.insert(name, value),
            Err(_) => host.note(format!("warning: the variable {name} is not UTF-8, so Compose files see it as unset")),
        }
    }
    input
}

fn translate(project: &Project, options: &Options, disk: &ProjectFiles) -> Result<Translation> {
    match steersman_compose::translate(project, options, disk) {
        Ok(translation) => Ok(translation),
        Err(refusal) => {
            for problem in &refusal.problems {
                disk.host.note(format!("error: {problem}"));
            }
            Err(crate::errors::AlreadyPrinted(refusal.problems.len()).into())
        }
    }
}

/// The sources that belong to the Compose project.
#[derive(Debug)]
pub struct ProjectSources {
    files: Vec<PathBuf>,
    /// The `files` that stand for their directory, and so also for its override file.
    of_directories: BTreeSet<PathBuf>,
    /// The directory that is the only source so far.
    only_directory: Option<PathBuf>,
    disk: ProjectFiles,
}

impl ProjectSources {
    /// Adds the Compose files of a directory, and returns whether it has any.
    fn add_directory(&mut self, directory: &Path) -> bool {
        let host = &self.disk.host;
        let found = if host.is_dir(directory) { compose_files(host, directory) } else { Vec::new() };
        let Some(first) = found.first() else { return false };
        self.only_directory = if self.files.is_empty() { first.parent().map(Path::to_owned) } else { None };
        self.files.push(first.clone());
        self.of_directories.insert(first.clone());
        true
    }

    /// Returns whether the project comes from a directory alone, so that no argument names a file of it.
    pub fn is_of_directory(&self) -> bool {
        self.only_directory.is_some()
    }

    /// Returns whether a file belongs to the project. Only the first file needs `services`.
    fn takes(&self, path: &Path, text: &str) -> bool {
        // The `name` of a `package.json` would rename the project.
        let may_override = !self.files.is_empty() && path.extension().is_none_or(|extension| extension != "json");
        steersman_compose::is_compose(text.as_bytes()) || (may_override && !files::is_manifest(text.as_bytes()))
    }

    fn add_file(&mut self, path: &Path, text: String) -> Result<()> {
        let path = self.disk.host.absolute(path).with_context(|| "cannot find the current directory")?;
        self.only_directory = None;
        self.disk.provide(&path, text.into_bytes());
        self.files.push(path);
        Ok(())
    }

    /// Loads and translates the project, if there is one, and prints its warnings.
    ///
    /// # Errors
    /// When a file has a mistake, or asks for something that a cluster cannot do. When there are flags without a project.
    pub fn load(self, options: &ComposeOptions, namespace: Option<&str>) -> Result<Option<Compose>> {
        if self.files.is_empty() {
            options.refuse()?;
            if let Some(environment) = options.environment.as_ref().filter(|it| !it.variables.is_empty()) {
                let name = &environment.name;
                self.disk
                    .host
                    .note(format!("Warning: the variables of environment {name} apply only to Compose files"));
            }
            return Ok(None);
        }
        let host = &self.disk.host;
        let current = host.workspace.current_dir().with_context(|| "cannot find the current directory")?;
        let mut input = input_in(host, &current, &options.profiles, &options.env_files);
        if let Some(environment) = &options.environment {
            environment.apply_to(&mut input);
        }
        input.known_variants = options.known_environments.clone();
        input.purpose = options.purpose;
        input.preview.clone_from(&options.preview);
        match self.only_directory {
            // The loader then chooses the files as `docker compose` does there, also by `COMPOSE_FILE`.
            Some(directory) => input.directory = directory,
            None => {
                for file in self.files {
                    let found = match file.parent() {
                        Some(directory) if self.of_directories.contains(&file) => {
                            steersman_compose::files_of_directory(directory, &input, &self.disk)
                        }
                        Some(_) | None => vec![file],
                    };
                    input.files.extend(found);
                }
            }
        }
        let mut compose = Compose::load(&input, self.disk, namespace)?;
        if options.with_registry_auth {
            compose.add_registry_auth()?;
        }
        Ok(Some(compose))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{DIRECTORY, host_with};

    const MANIFEST: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: extra}\n";

    fn read(host: &Host, names: &[&str]) -> Sources {
        let paths: Vec<PathBuf> = names.iter().map(|name| Path::new(DIRECTORY).join(name)).collect();
        Sources::read(host, &paths, false, &ComposeOptions::default(), None).expect("valid")
    }

    fn image(sources: &Sources) -> Option<&str> {
        sources.compose.as_ref()?.project.services["web"].image.as_deref()
    }

    #[test]
    fn a_directory_is_its_project_with_the_override_and_a_file_only_itself() {
        let host = host_with(&[
            ("docker-compose.yml", "\u{feff}name: shop\r\nservices:\r\n  web: {image: one}"),
            ("docker-compose.override.yml", "services: {web: {image: two}}"),
            ("my prod.yml", "services: {web: {image: three}}"),
            ("volumes.yml", "volumes: {data: {name: old}}"),
            ("package.json", "{\"name\": \"shop\"}"),
            ("extra.yaml", MANIFEST),
        ]);
        let whole = read(&host, &["."]);
        assert_eq!((image(&whole), whole.manifests.len()), (Some("two"), 0));
        assert_eq!(Vec::from_iter(whole.adjacent.paths()), [Path::new(DIRECTORY).join("extra.yaml")]);
        assert_eq!(image(&read(&host, &["docker-compose.yml"])), Some("one"));
        let mixed = read(&host, &["docker-compose.yml", "extra.yaml", "my prod.yml", "volumes.yml"]);
        assert_eq!((image(&mixed), mixed.manifests.len()), (Some("three"), 1));
    }

    #[test]
    fn a_compose_file_of_the_first_format_gets_its_remedy() {
        let host = host_with(&[("docker-compose.yml", "web:\n  image: nginx\n")]);
        let paths = [Path::new(DIRECTORY).join("docker-compose.yml")];
        let error = Sources::read(&host, &paths, false, &ComposeOptions::default(), None).expect_err("no services");
        assert!(error.to_string().contains("below the key `services`"), "{error}");
    }

    #[test]
    fn manifests_in_a_file_with_the_name_of_a_compose_file_stay_manifests() {
        let host = host_with(&[("compose.yaml", MANIFEST)]);
        let sources = read(&host, &["."]);
        assert!(sources.compose.is_none() && sources.manifests.len() == 1);

        let flags = ComposeOptions { profiles: vec!["debug".to_owned()], ..ComposeOptions::default() };
        let error = Sources::read(&host, &[DIRECTORY.into()], false, &flags, None).expect_err("no effect");
        assert!(error.to_string().contains("only to Compose files"), "{error}");
    }
}
