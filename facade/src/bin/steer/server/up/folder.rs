//! The sources of `steer up`, whose default is the Compose file of the current directory.
//!
//! A systemd service has no such default, because no user chose its directory. The user may not have meant to run the file
//! either, so a start continues without a Compose file that cannot run, unless its command line asks for that file. With
//! `--detach`, the command then still exits with an error.

use super::{UpOptions, check};
use crate::config::Start;
use anyhow::{Context as _, bail};
use std::path::Path;
use steersman_cli::client::ApiClient;
use steersman_cli::compose_flags::ComposeFlags;
use steersman_cli::develop::{self, Watcher};
use steersman_cli::local::shell_quote;
use steersman_cli::{errors, host, out};
use steersman_projects::ports::NodeImages;
use steersman_projects::project::Project;
use steersman_projects::releases::guard::running_release;
use steersman_projects::sources::{Sources, compose_files};

/// The part that the current directory has in a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Folder {
    /// It has no Compose file, or the settings decide on the sources.
    Unused,
    /// Its Compose file is the source.
    Applied,
}

/// Whether a start requires its Compose project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// The command line names the project, or has a flag that is about it. An error of the project ends the start.
    Required,
    /// The project only lies in the current directory, or beside the manifests of a named directory.
    Optional,
    /// The project was optional, and the cluster starts without it because of an error.
    Unmet,
}

impl Need {
    /// Returns the error of a required project, and prints that of an optional one.
    fn excuse(&mut self, error: anyhow::Error) -> anyhow::Result<()> {
        if *self == Need::Required {
            return Err(error);
        }
        *self = Need::Unmet;
        errors::print_once(&error);
        out::eprintln(
            "Warning: the cluster starts without the Compose file: fix it, then run `steer apply -f FILE`. With \
             --strict, this is a fatal error",
        );
        Ok(())
    }
}

/// Makes the current directory the source if that is the default. A service has no `start`.
pub(super) fn add_default(options: &mut UpOptions, start: Option<&Start>) -> Folder {
    let has_default = start.is_some() && options.files.is_empty() && !options.no_compose;
    if !has_default || compose_files(host::local(), Path::new(".")).is_empty() {
        return Folder::Unused;
    }
    options.files.push(".".into());
    Folder::Applied
}

/// Reads and checks the sources, and offers the devices that their services name.
pub(super) fn read(options: &mut UpOptions, start: Option<&mut Start>) -> anyhow::Result<(Sources, Need)> {
    let folder = options.folder;
    if folder == Folder::Applied {
        out::eprintln("note: applying the Compose file of this directory (--no-compose starts without it)");
    }
    if options.wait && options.files.is_empty() {
        bail!("--wait needs manifests to wait for: add --filename");
    }
    let (mut sources, project) =
        Sources::find(host::local(), &options.files, false, options.compose.options().purpose)?;
    let is_named = folder != Folder::Applied && (!project.is_of_directory() || sources.adjacent.paths().count() == 0);
    let mut need = if is_named || has_project_flags(options) { Need::Required } else { Need::Optional };
    leave_out_adjacent(&mut sources, folder);
    match project.load(&options.compose.options(), None) {
        Ok(compose) => sources.compose = compose,
        Err(error) => need.excuse(error.into())?,
    }
    if options.strict {
        check::documents(&sources.manifests)?;
    }
    if let Some(compose) = &sources.compose
        && let Err(error) = offer_devices(&compose.translation.devices, options, start)
    {
        need.excuse(error)?;
        sources.compose = None;
    }
    Ok((sources, need))
}

fn has_project_flags(options: &UpOptions) -> bool {
    options.strict || options.watch || options.compose != ComposeFlags::default()
}

/// Empties the sources if their project was released with `steer deploy`. Otherwise, a start in the project's directory
/// would replace the release, or a backup that was just restored, with the local files and variables.
///
/// # Errors
/// If the command line asked for the released project, or its releases cannot be read. The sources are then empty too.
pub(super) async fn skip_released(api: &ApiClient, sources: &mut Sources, options: &UpOptions) -> anyhow::Result<()> {
    let Some(compose) = &sources.compose else { return Ok(()) };
    let project = Project::of(api, compose);
    let Some(release) = running_release(&project).await.transpose() else { return Ok(()) };
    *sources = Sources::default();
    let reason = format!("project {} runs release {}", project.name, release?);
    if options.folder != Folder::Applied || has_project_flags(options) {
        bail!(
            "{reason}, so nothing was applied. To update it, run `steer deploy`. To replace it with your local files, \
             run `steer apply -f FILE --allow-released`"
        );
    }
    out::eprintln(format!(
        "note: the Compose file was not applied, because {reason}. To update it, run `steer deploy`"
    ));
    Ok(())
}

/// Leaves out the manifests beside a Compose file that no argument names.
pub(super) fn leave_out_adjacent(sources: &mut Sources, folder: Folder) {
    if folder == Folder::Applied {
        for file in std::mem::take(&mut sources.adjacent).paths() {
            out::eprintln(format!(
                "note: skipping {} because neither it nor its directory was passed to -f",
                file.display()
            ));
        }
    }
}

fn offer_devices(devices: &[String], options: &mut UpOptions, start: Option<&mut Start>) -> anyhow::Result<()> {
    for device in devices {
        let setting = device.parse().with_context(|| format!("cannot expose the device {device}"))?;
        if !options.devices.devices.contains(&setting) {
            options.devices.devices.push(setting);
        }
    }
    if let Some(start) = start {
        start.compose_devices = devices.to_vec();
    }
    Ok(())
}

/// Builds the images of the project, and returns the watcher of its files if `is_watching`.
pub(super) async fn prepare(
    sources: &mut Sources,
    images: &dyn NodeImages,
    is_watching: bool,
    need: &mut Need,
) -> anyhow::Result<Option<Watcher>> {
    match develop::prepare(sources, images, is_watching).await {
        Ok(watcher) => Ok(watcher),
        Err(error) => {
            need.excuse(error)?;
            sources.compose = None;
            Ok(None)
        }
    }
}

/// Returns the command to run next on a cluster that has just started.
pub(super) fn next_command(sources: &Sources) -> String {
    match &sources.compose {
        Some(compose) => format!("steer get pods -n {}", shell_quote(&compose.translation.namespace)),
        None if sources.is_empty() => "steer apply -f FILE".to_owned(),
        None => "steer get pods".to_owned(),
    }
}
