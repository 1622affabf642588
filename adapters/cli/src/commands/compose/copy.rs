//! `compose cp`: copies files with the `tar` of a running container, as `kubectl cp` does.

use super::target::ProjectFlags;
use crate::container_streams::{Captured, actions, capture, exec_request};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use std::fs::{self, File};
use std::io::{self, Read, Seek as _, Write};
use std::path::{Path, PathBuf};
use steersman_domain::Pod;
use steersman_domain::container_action::{Action, Command};
use steersman_projects::project::Project;

#[derive(Debug, Args)]
pub(super) struct Copy {
    /// SERVICE:PATH or a local path. Use `DIR/.` to copy a directory's contents
    #[arg(value_name = "SOURCE")]
    source: String,
    /// A local path or SERVICE:PATH. If this is an existing directory, the source is copied into it and keeps its name
    #[arg(value_name = "DESTINATION")]
    destination: String,
    /// Index of the container. Default: copy from the first container, or to all containers
    #[arg(long, value_name = "N")]
    index: Option<usize>,
}

/// Splits `SERVICE:PATH`. A path that begins with `.` or `/` may have a colon.
fn in_service(text: &str) -> Option<(&str, &str)> {
    if text.starts_with(['.', '/']) { None } else { text.split_once(':') }
}

/// Returns the directory of a path, and its last part. That is `.` for the content of a directory.
fn split(path: &str) -> (&str, &str) {
    match path.trim_end_matches('/').rsplit_once('/') {
        Some(("", name)) => ("/", name),
        Some(parts) => parts,
        None if path.starts_with('/') => ("/", "."),
        None => (".", path.trim_end_matches('/')),
    }
}

/// One container, and the commands in it.
struct Container<'a> {
    project: &'a Project,
    pod: &'a Pod,
    /// False to run the commands as the container's own user.
    is_root: bool,
}

impl Container<'_> {
    async fn run(&self, command: &[&str], input: impl Read, output: impl Write) -> anyhow::Result<Captured> {
        let Container { project, pod, .. } = self;
        let mut settings = Command::default();
        settings.words = command.iter().map(|word| (*word).to_owned()).collect();
        let call = if self.is_root {
            settings.user = Some("0".to_owned());
            actions::request(project, pod, &Action::Run(settings))
        } else {
            exec_request(&project.pod_path(pod), pod).queries("command", settings.words)
        };
        let ran = capture(&project.api, call, input, output).await;
        ran.context("the container must have the `tar` and `test` programs")
    }

    async fn tar(&self, arguments: &[&str], input: impl Read, output: impl Write) -> anyhow::Result<()> {
        let ended = self.run(&[&["tar"], arguments].concat(), input, output).await?;
        ensure!(ended.code == 0, "tar failed in the container: {}", ended.errors);
        Ok(())
    }

    async fn send(&self, source: &str, destination: &str) -> anyhow::Result<()> {
        let is_directory = self.run(&["test", "-d", destination], io::empty(), io::sink()).await?.code == 0;
        let (directory, name) = if is_directory { (destination, split(source).1) } else { split(destination) };
        let metadata = fs::symlink_metadata(source).with_context(|| format!("cannot read {source}"))?;
        ensure!(
            is_directory || metadata.is_dir() || !destination.ends_with('/'),
            "directory {destination} does not exist in the container"
        );
        let mut archive = tar::Builder::new(tempfile::tempfile()?);
        archive.follow_symlinks(false);
        if metadata.is_dir() {
            archive.append_dir_all(name, source)?;
        } else {
            archive.append_path_with_name(source, name)?;
        }
        let mut file = archive.into_inner()?;
        file.rewind()?;
        // With `-o`, the files belong to the user of the container.
        self.tar(&["-x", "-o", "-f", "-", "-C", directory], file, io::sink()).await
    }

    async fn fetch(&self, source: &str, destination: &Path) -> anyhow::Result<()> {
        let (directory, name) = split(source);
        let mut file: File = tempfile::tempfile()?;
        self.tar(&["-c", "-f", "-", "-C", directory, &format!("./{name}")], io::empty(), &mut file).await?;
        file.rewind()?;
        let target: PathBuf = if destination.is_dir() { destination.join(name) } else { destination.to_owned() };
        let target: PathBuf = std::path::absolute(target)?.components().collect();
        let parent = if target.is_dir() { &target } else { target.parent().unwrap_or(&target) };
        // The archive is the container's word, so it is unpacked where no link can lead it to other files.
        let unpacked = tempfile::tempdir_in(parent).with_context(|| format!("cannot write to {}", parent.display()))?;
        let content = unpacked.path().join("content");
        tar::Archive::new(file).unpack(&content)?;
        let fetched: PathBuf = content.join(name).components().collect();
        ensure!(
            fetched.is_dir() || destination.is_dir() || !destination.to_string_lossy().ends_with('/'),
            "directory {} does not exist",
            destination.display()
        );
        merge(&fetched, &target)
    }
}

/// Moves a file or a tree to a path. The directories that exist there keep their other files.
fn merge(from: &Path, to: &Path) -> anyhow::Result<()> {
    if !(is_directory(from) && is_directory(to)) {
        return fs::rename(from, to).with_context(|| format!("cannot write {}", to.display()));
    }
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        merge(&entry.path(), &to.join(entry.file_name()))?;
    }
    Ok(())
}

/// Returns true for a directory, but not for a link to one.
fn is_directory(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_dir())
}

/// A copy between this machine and a container. `owner` is the service or container whose name is before the colon.
pub(super) struct Transfer<'a> {
    pub(super) owner: &'a str,
    path: String,
    local: &'a str,
    is_upload: bool,
}

impl<'a> Transfer<'a> {
    pub(super) fn parse(source: &'a str, destination: &'a str) -> anyhow::Result<Self> {
        ensure!(
            source != "-" && destination != "-",
            "cp does not accept archives: pipe the archive through `steer compose exec -T SERVICE tar …`"
        );
        let ((owner, path), local, is_upload) = match (in_service(source), in_service(destination)) {
            (Some(remote), None) => (remote, destination, false),
            (None, Some(remote)) => (remote, source, true),
            _ => bail!("exactly one of the two paths has to be in a container: write it as NAME:PATH"),
        };
        // As in Docker, a path in a container begins at its root.
        Ok(Transfer { owner, path: format!("/{}", path.trim_start_matches('/')), local, is_upload })
    }

    /// Copies to all pods, or from the first one.
    pub(super) async fn run(&self, project: &Project, pods: &[&Pod]) -> anyhow::Result<()> {
        for pod in pods.iter().take(if self.is_upload { pods.len() } else { 1 }) {
            match self.copy(Container { project, pod, is_root: false }).await {
                // Docker always copies as root. Here, the user may not be allowed to do that.
                Err(error) if error.to_string().contains("Permission denied") => {
                    self.copy(Container { project, pod, is_root: true }).await.or(Err(error))?;
                }
                result => result?,
            }
        }
        Ok(())
    }

    async fn copy(&self, container: Container<'_>) -> anyhow::Result<()> {
        if self.is_upload {
            container.send(self.local, &self.path).await
        } else {
            container.fetch(&self.path, Path::new(self.local)).await
        }
    }
}

impl Copy {
    pub(super) async fn run(self, flags: &ProjectFlags) -> anyhow::Result<()> {
        let transfer = Transfer::parse(&self.source, &self.destination)?;
        let found = flags.find_service(transfer.owner).await?;
        transfer.run(&found.project, &found.running_pods(transfer.owner, self.index)?).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_a_directory_and_a_name() {
        let paths = ["/etc/hosts", "/etc/", "/etc/.", "/", "notes", "docs/"];
        assert_eq!(
            paths.map(split),
            [("/etc", "hosts"), ("/", "etc"), ("/etc", "."), ("/", "."), (".", "notes"), (".", "docs")]
        );
        assert_eq!(["web:/a", "./a:b", "a"].map(in_service), [Some(("web", "/a")), None, None]);
    }
}
