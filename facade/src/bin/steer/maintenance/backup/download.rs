//! Copies the volumes of a cluster into the archives of a backup.

use super::volumes::{Progress, Volume, print_list};
use anyhow::{Context as _, anyhow, bail, ensure};
use std::fs::{DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use steersman::VolumeArchives;
use steersman::domain::ports::{StreamOutput, VolumeDirectories as _};
use steersman_cli::client::{Api, ApiRequest, has_status};
use steersman_cli::commands::exec::{RESULT, STDOUT, exit_code};
use steersman_cli::out;
use steersman_files::{Durability, Replacement};
use steersman_runtime::Directories;

/// Limits for copying a volume again whose files have changed meanwhile. A mostly idle database
/// soon has a quiet moment; a large or busy volume would only take longer.
const MAX_ATTEMPTS: u32 = 3;
const RETRY_PERIOD: Duration = Duration::from_secs(30);

/// The way to the volumes.
pub(super) enum Source {
    /// The nodes of a running cluster.
    Running(Api),
    /// The data directory of a stopped one.
    Stopped(PathBuf),
}

/// Saves the provisioned volumes. One that fails does not keep the others from being saved.
pub(super) async fn save_all(source: &Source, volumes: Vec<Volume>, archives: &VolumeArchives) -> anyhow::Result<()> {
    let directory = archives.path();
    let context = || format!("writing to {}", directory.display());
    DirBuilder::new().mode(0o700).create(directory).with_context(context)?;
    let (provisioned, others): (Vec<_>, Vec<_>) = volumes.into_iter().partition(|volume| volume.node.is_some());
    let mut failures = 0;
    for volume in &provisioned {
        if let Err(error) = save(source, volume, archives).await {
            out::eprintln(format!("{} is not saved: {error:#}", volume.title));
            failures += 1;
        }
    }
    File::open(directory).and_then(|directory| directory.sync_all()).with_context(context)?;
    print_list("the files of these volumes are not included; copy them with your own tools", &others);
    let total = provisioned.len();
    out::println(format!("{} of {total} volumes saved in {}", total - failures, directory.display()))?;
    ensure!(failures == 0, "the backup lacks {failures} of {total} volumes");
    Ok(())
}

async fn save(source: &Source, volume: &Volume, archives: &VolumeArchives) -> anyhow::Result<()> {
    let started = Instant::now();
    let mut attempts = 0;
    loop {
        // The directory is synced once, after the last volume.
        let replacement = Replacement::new(&archives.file(&volume.name), Durability::Content);
        let mut new = replacement.temporary(archives.path().join(".partial")).begin()?;
        let mut progress = Progress::new(volume, "saved");
        let write = |data: &[u8]| {
            progress.add(data.len() as u64);
            new.file().write_all(data).with_context(|| format!("writing to {}", archives.path().display()))
        };
        let is_unchanged = match source {
            Source::Running(api) => download(api, volume, write).await?,
            Source::Stopped(data_dir) => read_local(data_dir, volume, write).await?,
        };
        attempts += 1;
        if is_unchanged || attempts == MAX_ATTEMPTS || started.elapsed() > RETRY_PERIOD {
            new.commit()?;
            progress.print(match is_unchanged {
                true => "",
                false => "; warning: files changed meanwhile and may not fit together: stop its pods, and save again",
            });
            return Ok(());
        }
    }
}

/// Reads an archive from the node. Returns whether the files were unchanged meanwhile.
async fn download(
    api: &Api,
    volume: &Volume,
    mut write: impl FnMut(&[u8]) -> anyhow::Result<()>,
) -> anyhow::Result<bool> {
    let call = ApiRequest::get("/apis/steersman.io/v1/state").query("volume", volume.name.as_str());
    let (_sender, mut receiver) =
        api.channels(&call, "v5.channel.k8s.io").await.map_err(|error| match has_status(&error, 200) {
            true => anyhow!("the server is too old to save volumes: update steer there"),
            false => error,
        })?;
    loop {
        match receiver.next().await?.context("the server closed the connection")? {
            (STDOUT, data) => write(&data)?,
            (RESULT, data) => return Ok(exit_code(&serde_json::from_slice(&data)?)? == ExitCode::SUCCESS),
            _ => {}
        }
    }
}

/// Like [`download`], from the data directory.
async fn read_local(
    data_dir: &Path,
    volume: &Volume,
    mut write: impl FnMut(&[u8]) -> anyhow::Result<()>,
) -> anyhow::Result<bool> {
    let node = volume.node.as_deref().unwrap_or_default();
    // Nodes that run as processes have data directories of their own.
    let homes = [data_dir.to_owned(), data_dir.join("agents").join(node)];
    let Some(root) = homes.iter().map(|home| home.join("nodes").join(node).join("volumes")).find(|root| root.is_dir())
    else {
        bail!("its node is not in {}: start the cluster, and save without --data-dir and --store", data_dir.display());
    };
    let shim = vec![std::env::current_exe().context("cannot find the path of this program")?.into(), "__shim".into()];
    let mut stream = Directories::open(&root)?.with_shim(shim).pack(&volume.name).await?;
    loop {
        match stream.output.next().await? {
            StreamOutput::Data(data) => write(&data)?,
            StreamOutput::Stderr(_) => {}
            StreamOutput::End(code) => return Ok(code == 0),
        }
    }
}
