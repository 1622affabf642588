//! The sources of `steer up`, whose default is the Compose file of the current directory.
//!
//! Releases up to 0.1.2 started an empty cluster in such a directory. Their clusters keep that behaviour, and so do
//! services of systemd, whose directory no user has chosen.

use super::{UpOptions, check};
use crate::config::Start;
use anyhow::{Context as _, bail};
use std::path::Path;
use steersman_cli::local::shell_quote;
use steersman_cli::out;
use steersman_cli::sources::{Sources, compose_files};

/// The part that the current directory has in a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Folder {
    /// It has no Compose file, or the settings decide on the sources.
    Unused,
    /// Its Compose file is the source.
    Applied,
    /// It has a Compose file, but the cluster is that of an earlier release.
    LeftOut,
}

/// Makes the current directory the source if that is the default. A service has no `start`.
pub(super) fn add_default(options: &mut UpOptions, start: Option<&Start>) -> Folder {
    let Some(start) = start else { return Folder::Unused };
    if !options.files.is_empty() || options.no_compose || compose_files(Path::new(".")).is_empty() {
        return Folder::Unused;
    }
    if !start.applies_folder {
        return Folder::LeftOut;
    }
    options.files.push(".".into());
    Folder::Applied
}

/// Reads and checks the sources, and offers the devices that their services name.
pub(super) fn read(options: &mut UpOptions, folder: Folder, start: Option<&mut Start>) -> anyhow::Result<Sources> {
    match folder {
        Folder::Unused => {}
        Folder::Applied => {
            out::eprintln("note: applying the Compose file of this directory (--no-compose starts without it)");
        }
        Folder::LeftOut => out::eprintln(
            "note: a cluster of an earlier release applies the Compose file of this directory only with `-f .`",
        ),
    }
    if options.wait && options.files.is_empty() {
        bail!("--wait needs manifests to wait for: add --filename");
    }
    let sources = Sources::read(&options.files, false, &options.compose, None)?;
    if options.strict {
        check::documents(&sources.manifests)?;
    }
    if let Some(compose) = &sources.compose {
        for device in &compose.translation.devices {
            let setting = device.parse().with_context(|| format!("cannot offer the device {device}"))?;
            if !options.devices.devices.contains(&setting) {
                options.devices.devices.push(setting);
            }
        }
        if let Some(start) = start {
            start.compose_devices.clone_from(&compose.translation.devices);
        }
    }
    Ok(sources)
}

/// Returns the command to run next on a cluster that has just started.
pub(super) fn next_command(sources: &Sources) -> String {
    match &sources.compose {
        Some(compose) => format!("steer get pods -n {}", shell_quote(&compose.translation.namespace)),
        None if sources.manifests.is_empty() => "steer apply -f FILE".to_owned(),
        None => "steer get pods".to_owned(),
    }
}
