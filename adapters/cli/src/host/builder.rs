//! The programs that build images, and their command lines.

pub(crate) mod context;
mod origin;

use crate::errors::tool_error;
use crate::out;
use crate::shim_files::find_other_program;
use anyhow::{Context as _, bail, ensure};
use origin::inspect;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use steersman_compose::image_name;
use steersman_compose::model::{Build, Project};
use steersman_domain::ImageReference;
use steersman_domain::ports::Image;
use steersman_projects::Error;
use steersman_projects::ports::{BuildJob, ImageBuilder, LocalBuild, NodeImages};

/// The variable that chooses among several builders. It is no setting of a cluster, so it has another prefix.
pub(crate) const CHOICE: &str = "STEER_BUILDER";
/// The choice of the cluster's builder.
pub(crate) const BUILT_IN: &str = "built-in";
/// The choice of no builder at all.
pub(crate) const NONE: &str = "none";
/// The builders, in the order of preference.
const NAMES: [&str; 3] = ["docker", "podman", "buildah"];
/// The default name of the file with the steps of a build, and those that are tried in its place. Docker takes the
/// second one too, and podman the third.
const DOCKERFILES: [&str; 3] = ["Dockerfile", "dockerfile", "Containerfile"];
/// The remedy for the most common failure of podman and buildah, which have no default registry on Debian.
const SHORT_NAMES: &str = "If a short name does not resolve, write the registry in FROM, as in docker.io/library/nginx";

/// An installed builder.
#[derive(Debug)]
pub(crate) struct Builder {
    /// One of [`NAMES`].
    name: &'static str,
    program: PathBuf,
}

impl Builder {
    /// Returns the builder that the variable names, or else the first that is installed.
    pub(crate) fn find() -> anyhow::Result<Option<Self>> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        Self::find_in(&path, &choice())
    }

    fn find_in(path: &OsStr, choice: &str) -> anyhow::Result<Option<Self>> {
        for name in NAMES.into_iter().filter(|name| choice.is_empty() || choice == *name) {
            if let Some(program) = find_other_program(path, name) {
                return Ok(Some(Builder { name, program }));
            }
        }
        ensure!(
            matches!(choice, "" | BUILT_IN | NONE),
            "{CHOICE} is {choice:?}: set it to {BUILT_IN}, to {NONE}, or to docker, podman or buildah if that program is \
             in PATH"
        );
        Ok(None)
    }

    /// Runs a build with the arguments of `docker build`, and returns its exit status.
    pub(crate) fn build_with(&self, arguments: &[String]) -> anyhow::Result<ExitStatus> {
        let mut command = self.command();
        command.arg("build").stdin(Stdio::inherit()).env("BUILDAH_FORMAT", "docker");
        if self.name == "buildah" {
            command.arg("--layers");
        }
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            // The other builders always keep their result, and have only one kind of progress output.
            match argument.as_str() {
                _ if self.name == "docker" => _ = command.arg(argument),
                "--progress" => _ = arguments.next(),
                flag if flag == "--load" || flag.starts_with("--progress=") => {}
                _ => _ = command.arg(argument),
            }
        }
        command.status().with_context(|| format!("cannot run {}", self.program.display()))
    }

    /// Returns the command that writes the result of a build to its standard output, as an archive.
    fn save_command(&self, name: &str, id: &str) -> Command {
        let mut command = self.command();
        match self.name {
            "buildah" => command.args(["push", "--quiet", id, "docker-archive:/dev/stdout"]),
            "podman" => command.args(["save", "--quiet", id]),
            // Docker cannot always resolve its own ID if it keeps its images in containerd.
            _ => command.arg("save").arg(with_tag(name)),
        };
        command.stdout(Stdio::piped());
        command
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.stdin(Stdio::null()).env_remove("NOTIFY_SOCKET");
        command
    }

    /// Returns the command of a build, without its temporary files and its context.
    fn build_command(&self, project: &Project, service: &str, build: &Build) -> anyhow::Result<Command> {
        let mut command = self.command();
        // The default format of podman and buildah drops HEALTHCHECK, and Docker's attestations would give every build
        // a new ID. Variables also reach a podman that is installed under the name docker.
        command.arg("build").env("BUILDAH_FORMAT", "docker").env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1");
        // Any builder but the engine's own keeps the result to itself, and `docker save` would write an older image.
        command.env_remove("BUILDX_BUILDER");
        command.arg(format!("--tag={}", image_name(project, service)));
        let platform = project.services[service].platform.as_deref().or_else(|| platform_for_host(&build.platforms));
        command.args(platform.map(|platform| format!("--platform={platform}")));
        command.args(common_flags(project, build));
        if self.name == "buildah" {
            // Without this flag, buildah has no cache.
            command.arg("--layers");
        }
        if self.name == "docker" {
            command.args(build.cache_from.iter().map(|cache| format!("--cache-from={cache}")));
        } else if !build.cache_from.is_empty() {
            out::eprintln(format!("note: {}: cache_from is used only with docker", build.keys.of("cache_from")));
        }
        // The builder of Docker's engine refuses most exports of a cache, and with them the build.
        if !build.cache_to.is_empty() {
            let place = build.keys.of("cache_to");
            out::eprintln(format!(
                "note: {place}: cache_to has no effect: to export a build cache, use Docker's own `docker compose build`"
            ));
        }
        add_secrets(&mut command, project, build)?;
        Ok(command)
    }

    /// Builds the image of a service with the builder's output on standard error, and returns the builder's ID of it.
    async fn run_build(&self, project: &Project, service: &str, build: &Build) -> anyhow::Result<String> {
        let scratch = tempfile::tempdir().context("cannot create a temporary directory")?;
        let id_file = scratch.path().join("id");
        let mut build = build.clone();
        // The Dockerfile stays where it is, even if the context is copied.
        build.dockerfile = dockerfile(&build).map(|file| file.to_string_lossy().into_owned());
        context::withhold_variable_files(&mut build, &project.variable_files, self.name, scratch.path())?;
        let mut command = self.build_command(project, service, &build)?;
        if let Some(text) = &build.dockerfile_inline {
            let file = scratch.path().join("Dockerfile");
            std::fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
            command.arg("--file").arg(file);
        }
        command.arg("--iidfile").arg(&id_file).arg(&build.context).stdout(std::io::stderr());
        let spawned = tokio::process::Command::from(command).kill_on_drop(true).spawn();
        let mut child = spawned.with_context(|| format!("cannot run {}", self.program.display()))?;
        if let Some(pid) = child.id() {
            // `steer up` has protected itself from the OOM killer. A build must not inherit that.
            let _only_on_linux = std::fs::write(format!("/proc/{pid}/oom_score_adj"), "0");
        }
        let status = child.wait().await?;
        let name = self.name;
        if !status.success() {
            let remedy =
                if name == "docker" { format!("Set {CHOICE} to use another builder") } else { SHORT_NAMES.into() };
            bail!("{name} failed ({status}): see its output above. {remedy}");
        }
        let id = std::fs::read_to_string(&id_file)
            .with_context(|| format!("{name} did not report the ID of the built image"))?;
        Ok(id.trim().to_owned())
    }
}

#[async_trait::async_trait]
impl ImageBuilder for Builder {
    fn name(&self) -> &str {
        self.name
    }

    fn missing_dockerfile(&self, build: &Build) -> Option<PathBuf> {
        missing_dockerfile(build)
    }

    async fn build(&self, job: BuildJob<'_>) -> Result<String, Error> {
        self.run_build(job.project, job.service, job.build).await.map_err(tool_error)
    }

    /// Returns the ID of an image in the builder's own store. A builder whose engine does not run has none.
    async fn image_id(&self, name: &str) -> Option<String> {
        let mut command = self.command();
        match self.name {
            "buildah" => command.args(["inspect", "--type=image", "--format={{.FromImageID}}", name]),
            _ => command.args(["image", "inspect", "--format={{.Id}}", name]),
        };
        let id = format!("sha256:{}", inspect(command).await?.trim().trim_start_matches("sha256:"));
        steersman_domain::is_digest(&id).then_some(id)
    }

    /// A pulled image is left to the nodes, whose registry may have a newer one, and one for their architecture.
    async fn local_build(&self, name: &str) -> LocalBuild {
        if self.name == "docker" {
            return self.docker_build(name).await;
        }
        // These builders put `localhost` before the name of a build that has no registry.
        if let Some(id) = self.image_id(&format!("localhost/{}", name.trim_start_matches("localhost/"))).await {
            return LocalBuild::Found(id);
        }
        let Some(id) = self.image_id(name).await else { return LocalBuild::None };
        self.buildah_build(name, id).await
    }

    /// Pipes the result of a build into the store, so that it needs no space in between.
    async fn export(
        &self,
        written_name: &str,
        id: &str,
        name: &ImageReference,
        images: &dyn NodeImages,
    ) -> Result<Image, Error> {
        let spawned = self.save_command(written_name, id).spawn();
        let mut child = spawned.map_err(|error| Error::tool(error).context(format!("cannot run {}", self.name)))?;
        let archive = child.stdout.take().expect("the command has a pipe");
        let loaded = images.load(Box::new(archive), name).await;
        // The load verifies every digest, so its success is enough. It may close the pipe before the last padding.
        let status = tokio::task::spawn_blocking(move || child.wait()).await.map_err(Error::tool)??;
        loaded.map_err(|error| error.context(format!("cannot load the archive of {} ({status})", self.name)))
    }
}

/// Returns the builder that the user has asked for, or nothing.
pub(crate) fn choice() -> String {
    std::env::var(CHOICE).unwrap_or_default()
}

pub(crate) fn missing_dockerfile(build: &Build) -> Option<PathBuf> {
    dockerfile(build).filter(|file| file.is_absolute() && !file.exists())
}

/// Adds the default tag to a name without one, for which `docker save` would write every tag of the repository.
fn with_tag(name: &str) -> String {
    let has_tag = name.rsplit_once(':').is_some_and(|(_, tag)| !tag.contains('/'));
    if has_tag { name.to_owned() } else { format!("{name}:latest") }
}

/// Returns the platform to build for: that of this host if it is listed, else the first.
pub(crate) fn platform_for_host(platforms: &[String]) -> Option<&str> {
    let host = if cfg!(target_arch = "aarch64") { "linux/arm64" } else { "linux/amd64" };
    platforms.iter().find(|platform| platform.starts_with(host)).or(platforms.first()).map(String::as_str)
}

/// Returns the Dockerfile of a build, unless that is inline. The path is relative only if the context is a URL.
pub(crate) fn dockerfile(build: &Build) -> Option<PathBuf> {
    let written = build.dockerfile.as_deref()?;
    let context = Path::new(&build.context);
    if !context.is_absolute() {
        return Some(written.into());
    }
    let file = context.join(written);
    if !file.ends_with(DOCKERFILES[0]) {
        return Some(file);
    }
    let found = DOCKERFILES.into_iter().map(|name| file.with_file_name(name)).find(|other| other.exists());
    Some(found.unwrap_or(file))
}

/// Returns the flags that all builders have. Each is one word, so that no value is taken for a flag.
fn common_flags(project: &Project, build: &Build) -> Vec<String> {
    let mut flags = Vec::new();
    flags.extend(dockerfile(build).map(|file| format!("--file={}", file.display())));
    flags.extend(build.tags.iter().map(|tag| format!("--tag={tag}")));
    flags.extend(build.target.iter().map(|stage| format!("--target={stage}")));
    flags.extend(build.args.iter().map(|(name, value)| format!("--build-arg={name}={value}")));
    flags.extend(build.labels.iter().map(|(name, value)| format!("--label={name}={value}")));
    for (name, context) in &build.additional_contexts {
        flags.push(match context.strip_prefix("service:") {
            Some(other) => format!("--build-context={name}=docker-image://{}", image_name(project, other)),
            None => format!("--build-context={name}={context}"),
        });
    }
    for (host, addresses) in &build.extra_hosts {
        flags.extend(addresses.iter().map(|address| format!("--add-host={host}:{address}")));
    }
    for (id, key) in &build.ssh {
        flags.push(if key.is_empty() { format!("--ssh={id}") } else { format!("--ssh={id}={key}") });
    }
    flags.extend(build.network.iter().map(|network| format!("--network={network}")));
    flags.extend(build.shm_size.map(|bytes| format!("--shm-size={bytes}")));
    if build.no_cache {
        flags.push("--no-cache".to_owned());
    }
    if build.pull {
        flags.push("--pull".to_owned());
    }
    flags
}

/// Passes secrets as files or variables, since other users of the host can read a command line.
fn add_secrets(command: &mut Command, project: &Project, build: &Build) -> anyhow::Result<()> {
    for (index, mount) in build.secrets.iter().enumerate() {
        let place = &mount.keys.place;
        let name = &mount.source;
        let secret = project.secrets.get(name).with_context(|| format!("{place}: there is no secret {name}"))?;
        let source = match (&secret.file, &secret.content) {
            (Some(file), _) => format!("src={}", file.display()),
            (None, Some(content)) => {
                let variable = format!("STEER_BUILD_SECRET_{index}");
                command.env(&variable, content);
                format!("env={variable}")
            }
            (None, None) => {
                bail!("{place}: a build cannot read the secret {name}: define the secret with `file` or `environment`")
            }
        };
        ensure!(
            !source.contains(','),
            "{place}: builders do not allow a comma in the path of the secret {name}: move the file"
        );
        command.arg(format!("--secret=id={},{source}", mount.target));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use std::os::unix::fs::PermissionsExt as _;
    use steersman_compose::{Input, load};

    const PROJECT: &str = r#"
services:
  base: {build: base, image: "base:1"}
  web:
    build:
      context: my app
      dockerfile: docker/Web
      target: prod
      args: {GREETING: "--a b; c"}
      additional_contexts: {base: "service:base"}
      extra_hosts: ["mirror=192.0.2.7"]
      ssh: [default]
      cache_from: ["web:cache"]
      no_cache: true
      secrets: [key, {source: token, target: npm}]
secrets:
  key: {file: key.pem}
  token: {environment: TOKEN}
"#;

    #[test]
    fn the_keys_of_a_build_become_flags() {
        let mut input = Input::new("/shop");
        input.environment.insert("TOKEN".into(), "hidden".into());
        let project =
            load(&input, &BTreeMap::from([(PathBuf::from("/shop/compose.yaml"), Vec::from(PROJECT))])).unwrap();
        let build = project.services["web"].build.as_ref().unwrap();
        let tag = format!("--tag={}", image_name(&project, "web"));
        for (name, own_flag) in [("docker", "--cache-from=web:cache"), ("buildah", "--layers")] {
            let command = Builder { name, program: name.into() }.build_command(&project, "web", build).unwrap();
            let expected = [
                "build",
                tag.as_str(),
                "--file=/shop/my app/docker/Web",
                "--target=prod",
                "--build-arg=GREETING=--a b; c",
                "--build-context=base=docker-image://base:1",
                "--add-host=mirror:192.0.2.7",
                "--ssh=default",
                "--no-cache",
                own_flag,
                "--secret=id=key,src=/shop/key.pem",
                "--secret=id=npm,env=STEER_BUILD_SECRET_1",
            ];
            assert_eq!(command.get_args().collect::<Vec<_>>(), expected.map(OsStr::new));
            let secret = (OsStr::new("STEER_BUILD_SECRET_1"), Some(OsStr::new("hidden")));
            assert!(command.get_envs().any(|variable| variable == secret));
        }
    }

    #[test]
    fn other_names_stand_in_for_a_missing_dockerfile() {
        let dir = tempfile::tempdir().unwrap();
        let mut build = Build::default();
        build.context = dir.path().display().to_string();
        build.dockerfile = Some("Dockerfile".to_owned());
        assert_eq!(dockerfile(&build), Some(dir.path().join("Dockerfile")));
        for name in ["Containerfile", "dockerfile", "Dockerfile"] {
            std::fs::write(dir.path().join(name), "").unwrap();
            assert_eq!(dockerfile(&build), Some(dir.path().join(name)));
        }
    }

    #[test]
    fn docker_saves_only_the_tag_that_was_built() {
        let docker = Builder { name: "docker", program: "docker".into() };
        for (name, saved) in [("app", "app:latest"), ("app:1", "app:1"), ("host:5000/app", "host:5000/app:latest")] {
            let command = docker.save_command(name, "sha256:1");
            assert_eq!(command.get_args().collect::<Vec<_>>(), ["save", saved].map(OsStr::new));
        }
    }

    #[test]
    fn the_first_installed_builder_is_used_unless_another_is_chosen() {
        let dir = tempfile::tempdir().unwrap();
        let found = |choice| Builder::find_in(dir.path().as_os_str(), choice).map(|it| it.map(|builder| builder.name));
        assert_eq!(found("").unwrap(), None);
        for (name, mode) in [("docker", 0o644), ("podman", 0o755), ("buildah", 0o755)] {
            std::fs::write(dir.path().join(name), "").unwrap();
            std::fs::set_permissions(dir.path().join(name), std::fs::Permissions::from_mode(mode)).unwrap();
        }
        assert_eq!(found("").unwrap(), Some("podman"));
        assert_eq!(found("buildah").unwrap(), Some("buildah"));
        assert_eq!([BUILT_IN, NONE].map(|choice| found(choice).unwrap()), [None; 2]);
        assert!(found("docker").is_err() && found("kaniko").is_err());
    }
}
