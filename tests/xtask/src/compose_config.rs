//! `compose-config`: compares the model of Compose files with that of Docker's own `config` command.
//!
//! The task records Docker's output for each project in `application/compose/cases`, and runs the tests that compare
//! our model with those records. The same tests run in the first tier, without Docker.

use crate::conda;
use crate::files::{recreate_dir, write};
use crate::run::{capture, cargo, root, run, target_dir};
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The place of the projects in the records.
const RECORDED_DIRECTORY: &str = "/my projects";

/// Records Docker's models, and compares ours with them.
///
/// # Errors
/// When `docker-compose` is not available or refuses a project, or when the models differ.
pub(crate) fn compose_config() -> Result<()> {
    let docker = docker_compose()?;
    let cases = root()?.join("application/compose/cases");
    let from_windows = target_dir()?.join("compose-config/from windows");
    recreate_dir(&from_windows)?;
    save_as_on_windows(&cases, &from_windows)?;

    for entry in std::fs::read_dir(&cases)? {
        let project = entry?.path();
        if !project.is_dir() {
            continue;
        }
        let name = project.strip_prefix(&cases)?;
        println!("-- {}", name.display());
        let model = config(&docker, &cases, name)?;
        // Docker keeps the carriage returns within a quoted variable of several lines.
        let other = config(&docker, &from_windows, name)?.replace(r"\r\n", r"\n");
        ensure!(model == other, "Docker reads {} differently in {}", name.display(), from_windows.display());
        write(&project.with_extension("json"), model)?;
    }
    run(&mut cargo(&["test", "--package", "steersman-compose", "--lib", "load::tests::docker"])?)
}

/// Returns the program of Docker Compose, which is fetched once.
pub(crate) fn docker_compose() -> Result<PathBuf> {
    let programs = conda::programs("docker-compose", &["docker-compose=5"])
        .context("docker-compose is not available; install micromamba, which fetches it from conda-forge")?;
    Ok(programs.join("docker-compose"))
}

/// Returns Docker's model of a project. The tests set the same variables.
fn config(docker: &Path, projects: &Path, name: &Path) -> Result<String> {
    let projects = projects.canonicalize()?;
    let mut command = Command::new(docker);
    command.args(["config", "--format", "json"]).current_dir(projects.join(name)).stdin(Stdio::null());
    command.env_clear().env("HOME", "/home/user").env("FROM_SHELL", "shell");
    Ok(capture(&mut command)?.replace(&projects.display().to_string(), RECORDED_DIRECTORY))
}

/// Copies a directory, and gives each file a byte order mark, CRLF, and no final line break.
fn save_as_on_windows(from: &Path, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.path().is_dir() {
            save_as_on_windows(&entry.path(), &copy)?;
        } else {
            let text = std::fs::read_to_string(entry.path())?;
            write(&copy, format!("\u{feff}{}", text.trim_end_matches('\n').replace('\n', "\r\n")))?;
        }
    }
    Ok(())
}
