//! `compose cp`: copies files with the `tar` of a running container, as `kubectl cp` does.

use super::target::ProjectFlags;
use crate::container_streams::{Captured, run_captured};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use std::fs::{self, File};
use std::io::{self, Read, Seek as _, Write};
use std::path::{Path, PathBuf};
use steersman_domain::Pod;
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
}

impl Container<'_> {
    async fn run(&self, command: &[&str], input: impl Read, output: impl Write) -> anyhow::Result<Captured> {
        let command = command.iter().map(|word| (*word).to_owned()).collect();
        let ran =
            run_captured(&self.project.api, &self.project.pod_path(self.pod), self.pod, command, input, output).await;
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
    let is_directory = |path: &Path| fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_dir());
    if !(is_directory(from) && is_directory(to)) {
        return fs::rename(from, to).with_context(|| format!("cannot write {}", to.display()));
    }
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        merge(&entry.path(), &to.join(entry.file_name()))?;
    }
    Ok(())
}

impl Copy {
    pub(super) async fn run(self, flags: &ProjectFlags) -> anyhow::Result<()> {
        ensure!(
            self.source != "-" && self.destination != "-",
            "cp does not accept archives: pipe the archive through `steer compose exec -T SERVICE tar …`"
        );
        // As in Docker, a path in a container begins at its root.
        let absolute = |path: &str| format!("/{}", path.trim_start_matches('/'));
        match (in_service(&self.source), in_service(&self.destination)) {
            (Some((service, path)), None) => {
                let found = flags.find_service(service).await?;
                let container = Container { project: &found.project, pod: found.running_pods(service, self.index)?[0] };
                container.fetch(&absolute(path), Path::new(&self.destination)).await
            }
            (None, Some((service, path))) => {
                let found = flags.find_service(service).await?;
                for pod in found.running_pods(service, self.index)? {
                    Container { project: &found.project, pod }.send(&self.source, &absolute(path)).await?;
                }
                Ok(())
            }
            _ => bail!("exactly one of the two paths has to be in a service: write it as SERVICE:PATH"),
        }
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
