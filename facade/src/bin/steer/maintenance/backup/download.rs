//! Copies the volumes of a cluster into the archives of a backup.

use super::volumes::{Progress, Volume, print_list};
use anyhow::{Context as _, anyhow, bail, ensure};
use serde_json::json;
use std::fs::{self, DirBuilder, File};
use std::hash::{DefaultHasher, Hasher as _};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use steersman::domain::Time;
use steersman::domain::ports::{Clock as _, StreamOutput, VolumeDirectories as _};
use steersman::{SystemClock, VolumeArchives};
use steersman_application::claims::companions::Companions;
use steersman_application::claims::last_backup::{BackupPlace, LAST_BACKUP, LastBackup};
use steersman_cli::client::{Api, ApiRequest, has_status};
use steersman_cli::commands::exec::{RESULT, STDERR, STDOUT, exit_code};
use steersman_cli::out;
use steersman_driver::api::saves::{SaveNote, SaveVolumes};
use steersman_driver::api::streams::UNKNOWN_STREAM;
use steersman_runtime::Directories;

/// Limits for copying volumes again whose files have changed meanwhile. A mostly idle database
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

/// The result of an attempt that has written all archives.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    OneMoment,
    Changed,
    TooBusy,
}

/// Saves the provisioned volumes, those of each group at one moment. A failure does not keep the others from being saved.
pub(super) async fn save_all(
    source: &Source,
    volumes: Vec<Volume>,
    companions: &Companions,
    archives: &VolumeArchives,
) -> anyhow::Result<()> {
    let directory = archives.path();
    let context = || format!("writing to {}", directory.display());
    DirBuilder::new().mode(0o700).create(directory).with_context(context)?;
    let (provisioned, others): (Vec<_>, Vec<_>) = volumes.into_iter().partition(|volume| volume.node.is_some());
    let total = provisioned.len();
    let mut failures = 0;
    for volumes in companions.divide(provisioned, |volume| &volume.name) {
        let started = SystemClock::new().now();
        if let Err(error) = save(source, &volumes, archives).await {
            for volume in &volumes {
                out::eprintln(format!("{} is not saved: {error:#}", volume.title));
            }
            failures += volumes.len();
        } else if let Source::Running(api) = source {
            record(api, &volumes, archives, started).await;
        }
    }
    File::open(directory).and_then(|directory| directory.sync_all()).with_context(context)?;
    print_list("the files of these volumes are not included; copy them with your own tools", &others);
    out::println(format!("{} of {total} volumes saved in {}", total - failures, directory.display()))?;
    ensure!(failures == 0, "the backup lacks {failures} of {total} volumes");
    Ok(())
}

/// Notes their archives in the objects of saved volumes, for `steer why`.
async fn record(api: &Api, volumes: &[Volume], archives: &VolumeArchives, time: Time) {
    for volume in volumes {
        let backup = LastBackup::new(time, BackupPlace::Archive(archives.file(&volume.name).display().to_string()));
        let patch = json!({"metadata": {"annotations": {LAST_BACKUP: backup.to_annotation()}}});
        let path = format!("/api/v1/persistentvolumes/{}", volume.name);
        if let Err(error) = api.json(ApiRequest::patch(path, "application/merge-patch+json", &patch)).await {
            out::eprintln(format!("warning: {} is saved, but `steer why` will not know: {error:#}", volume.title));
        }
    }
}

async fn save(source: &Source, volumes: &[Volume], archives: &VolumeArchives) -> anyhow::Result<()> {
    let started = Instant::now();
    let mut attempts = 0;
    loop {
        let mut files = NewArchives::new(volumes, archives);
        let verdict = match source {
            Source::Running(api) => download(api, &mut files).await?,
            Source::Stopped(data_dir) => read_local(data_dir, &mut files).await?,
        };
        attempts += 1;
        if verdict == Verdict::OneMoment {
            return files.keep("");
        }
        if verdict == Verdict::TooBusy || attempts == MAX_ATTEMPTS || started.elapsed() > RETRY_PERIOD {
            // A restore must not take such an archive by itself, but it may be the only copy.
            files.keep(".torn")?;
            let reason =
                files.reason.as_deref().unwrap_or("files have changed meanwhile: stop its pods, and save again");
            bail!("its copy shows no single moment, and is kept as VOLUME.tar.gz.torn: {reason}");
        }
    }
}

/// The archives of one attempt. They have temporary names until all of them are complete.
struct NewArchives<'a> {
    volumes: &'a [Volume],
    archives: &'a VolumeArchives,
    /// The number of complete archives.
    complete: usize,
    current: Option<(File, Progress<'a>)>,
    /// The hash of all that was written.
    digest: DefaultHasher,
    /// The node's reason why they show no single moment.
    reason: Option<String>,
}

impl<'a> NewArchives<'a> {
    fn new(volumes: &'a [Volume], archives: &'a VolumeArchives) -> Self {
        NewArchives { volumes, archives, complete: 0, current: None, digest: DefaultHasher::new(), reason: None }
    }

    /// Lets the next archive replace the first one. Returns the digest of those so far.
    fn rewind(&mut self) -> u64 {
        self.complete = 0;
        std::mem::take(&mut self.digest).finish()
    }

    fn partial(&self, index: usize) -> PathBuf {
        self.archives.path().join(format!(".partial-{index}"))
    }

    fn context(&self) -> String {
        format!("writing to {}", self.archives.path().display())
    }

    fn write(&mut self, data: &[u8]) -> anyhow::Result<()> {
        let (mut file, mut progress) = match self.current.take() {
            Some(current) => current,
            None => {
                let volume = self.volumes.get(self.complete).context("the node sent too many archives")?;
                let path = self.partial(self.complete);
                let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
                (file.with_context(|| self.context())?, Progress::new(volume, "saved"))
            }
        };
        file.write_all(data).with_context(|| self.context())?;
        self.digest.write(data);
        progress.add(data.len() as u64);
        self.current = Some((file, progress));
        Ok(())
    }

    fn end_archive(&mut self) -> anyhow::Result<()> {
        let (file, mut progress) = self.current.take().context("the node sent an empty archive")?;
        file.sync_all().with_context(|| self.context())?;
        progress.print("");
        self.complete += 1;
        Ok(())
    }

    fn handle(&mut self, note: SaveNote) -> anyhow::Result<()> {
        match note {
            SaveNote::EndOfArchive => return self.end_archive(),
            SaveNote::NoMoment(reason) => self.reason = Some(reason),
            SaveNote::Paused(pause) if !pause.is_zero() => {
                for volume in self.volumes {
                    out::eprintln(format!("{}: its pods were paused for {} ms", volume.title, pause.as_millis()));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Gives the archives their names, with a suffix. The directory is synced once, after the last group.
    fn keep(&self, suffix: &str) -> anyhow::Result<()> {
        ensure!(self.complete == self.volumes.len(), "the node sent too few archives");
        for (index, volume) in self.volumes.iter().enumerate() {
            let mut path = self.archives.file(&volume.name).into_os_string();
            path.push(suffix);
            fs::rename(self.partial(index), path).with_context(|| self.context())?;
        }
        Ok(())
    }
}

impl Drop for NewArchives<'_> {
    fn drop(&mut self) {
        for index in 0..self.volumes.len() {
            let _kept_or_not_begun = fs::remove_file(self.partial(index));
        }
    }
}

/// Reads the archives from their node.
async fn download(api: &Api, files: &mut NewArchives<'_>) -> anyhow::Result<Verdict> {
    let volumes = files.volumes;
    let names: Vec<&str> = volumes.iter().map(|volume| volume.name.as_str()).collect();
    match receive(api, "volumes", &names.join(","), files).await {
        Err(error) if has_status(&error, 200) || error.to_string().contains(UNKNOWN_STREAM) => {}
        result => return result,
    }
    // A server or node of an earlier release checks each volume only while it sends that one. So several of them show
    // one moment if a second reading gives the same archives.
    let verdict = download_singly(api, &names, files).await?;
    if verdict != Verdict::OneMoment || names.len() == 1 {
        return Ok(verdict);
    }
    let first_digest = files.rewind();
    let verdict = download_singly(api, &names, files).await?;
    Ok(if files.digest.finish() == first_digest { verdict } else { Verdict::Changed })
}

/// Reads one archive at a time, without a pause.
async fn download_singly(api: &Api, names: &[&str], files: &mut NewArchives<'_>) -> anyhow::Result<Verdict> {
    let mut verdict = Verdict::OneMoment;
    for name in names {
        let result = receive(api, "volume", name, files).await.map_err(|error| match has_status(&error, 200) {
            true => anyhow!("the server is too old to save volumes: update steer there"),
            false => error,
        });
        if result? != Verdict::OneMoment {
            verdict = Verdict::Changed;
        }
        files.end_archive()?;
    }
    Ok(verdict)
}

async fn receive(
    api: &Api,
    parameter: &'static str,
    names: &str,
    files: &mut NewArchives<'_>,
) -> anyhow::Result<Verdict> {
    let call = ApiRequest::get("/apis/steersman.io/v1/state").query(parameter, names);
    let (_sender, mut receiver) = api.channels(&call, "v5.channel.k8s.io").await?;
    loop {
        match receiver.next().await?.context("the server closed the connection")? {
            (STDOUT, data) if !data.is_empty() => files.write(&data)?,
            (STDERR, data) => files.handle(serde_json::from_slice(&data)?)?,
            (RESULT, data) => {
                return Ok(match exit_code(&serde_json::from_slice(&data)?)? {
                    code if code == ExitCode::SUCCESS => Verdict::OneMoment,
                    code if code == ExitCode::from(SaveVolumes::TOO_BUSY as u8) => Verdict::TooBusy,
                    _ => Verdict::Changed,
                });
            }
            _ => {}
        }
    }
}

/// Like [`download`], from the data directory.
async fn read_local(data_dir: &Path, files: &mut NewArchives<'_>) -> anyhow::Result<Verdict> {
    let mut verdict = Verdict::OneMoment;
    for volume in files.volumes {
        let mut stream = local_directories(data_dir, volume)?.pack(&volume.name).await?;
        loop {
            match stream.output.next().await? {
                StreamOutput::Data(data) => files.write(&data)?,
                StreamOutput::Stderr(_) => {}
                StreamOutput::End(0) => break,
                StreamOutput::End(_) => {
                    verdict = Verdict::Changed;
                    break;
                }
            }
        }
        files.end_archive()?;
    }
    Ok(verdict)
}

fn local_directories(data_dir: &Path, volume: &Volume) -> anyhow::Result<Directories> {
    let node = volume.node.as_deref().unwrap_or_default();
    // Nodes that run as processes have data directories of their own.
    let homes = [data_dir.to_owned(), data_dir.join("agents").join(node)];
    let Some(root) = homes.iter().map(|home| home.join("nodes").join(node).join("volumes")).find(|root| root.is_dir())
    else {
        bail!("its node is not in {}: start the cluster, and save without --data-dir and --store", data_dir.display());
    };
    let shim = vec![std::env::current_exe().context("cannot find the path of this program")?.into(), "__shim".into()];
    Ok(Directories::open(&root)?.with_shim(shim))
}
