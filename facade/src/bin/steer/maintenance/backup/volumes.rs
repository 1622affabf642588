//! The volumes of a backup: which there are, and the checks of their archives.

use anyhow::Context as _;
use flate2::read::GzDecoder;
use serde::de::DeserializeOwned;
use std::fs::File;
use std::io::{self, IsTerminal as _, Read as _};
use std::path::Path;
use std::time::{Duration, Instant};
use steersman::StateFile;
use steersman::domain::ports::is_directory_name;
use steersman::domain::{DIRECTORY, Kind, PersistentVolume, Pod, Str};
use steersman_application::claims::companions::Companions;
use steersman_cli::out;

/// A volume that may have files.
#[derive(Debug)]
pub(super) struct Volume {
    pub(super) name: Str,
    /// The claim and the volume, for messages.
    pub(super) title: String,
    /// The node that provisioned it. `None`: it is a path that a user has defined.
    pub(super) node: Option<Str>,
}

fn objects<T: DeserializeOwned>(state: &StateFile, kind: Kind) -> anyhow::Result<Vec<T>> {
    let mut all = Vec::new();
    for object in state.objects.iter().filter(|object| object.key.kind == kind) {
        all.push(serde_json::from_value(object.value()?).with_context(|| object.key.to_string())?);
    }
    Ok(all)
}

/// Returns the groups of the volumes of a saved state.
pub(super) fn companions_of(state: &StateFile) -> anyhow::Result<Companions> {
    let volumes: Vec<PersistentVolume> = objects(state, Kind::PersistentVolume)?;
    let pods: Vec<Pod> = objects(state, Kind::Pod)?;
    Ok(Companions::of(&volumes, &pods))
}

/// Returns the volumes of a saved state, except those that no pod has used yet.
pub(super) fn volumes_of(state: &StateFile) -> anyhow::Result<Vec<Volume>> {
    let mut volumes = Vec::new();
    for volume in objects::<PersistentVolume>(state, Kind::PersistentVolume)? {
        let name = volume.metadata.name.clone();
        let node = volume.made_by().filter(|node| is_directory_name(node) && is_directory_name(&name)).cloned();
        if node.is_some() && !volume.metadata.has_finalizer(DIRECTORY) {
            continue;
        }
        let place = node.as_ref().map_or("with a user-defined path".into(), |node| format!("on node {node}"));
        let title = match &volume.spec.claim_ref {
            Some(claim) => format!("claim {}/{} (volume {name} {place})", claim.namespace, claim.name),
            None => format!("volume {name} {place}"),
        };
        volumes.push(Volume { name, title, node });
    }
    volumes.sort_by(|a, b| a.title.cmp(&b.title));
    Ok(volumes)
}

/// Prints volumes below a heading, if there are any. It goes to standard error, like the progress.
pub(super) fn print_list(heading: &str, volumes: &[Volume]) {
    if !volumes.is_empty() {
        out::eprintln(format!("{heading}:"));
    }
    for volume in volumes {
        out::eprintln(format!("  {}", volume.title));
    }
}

/// Reads an archive to its checksum.
pub(super) fn verify(volume: &Volume, archive: &Path) -> io::Result<()> {
    let mut content = GzDecoder::new(File::open(archive)?);
    let mut progress = Progress::new(volume, "checked");
    loop {
        match io::copy(&mut content.by_ref().take(1 << 20), &mut io::sink())? {
            0 => return Ok(()),
            bytes => progress.add(bytes),
        }
    }
}

/// Prints the bytes of a volume so far, at intervals.
pub(super) struct Progress<'a> {
    volume: &'a Volume,
    verb: &'static str,
    bytes: u64,
    printed_at: Instant,
    interval: Duration,
}

impl<'a> Progress<'a> {
    pub(super) fn new(volume: &'a Volume, verb: &'static str) -> Self {
        let interval = Duration::from_secs(if io::stderr().is_terminal() { 2 } else { 10 });
        Progress { volume, verb, bytes: 0, printed_at: Instant::now(), interval }
    }

    pub(super) fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
        if self.printed_at.elapsed() >= self.interval {
            self.print(" so far");
        }
    }

    pub(super) fn print(&mut self, suffix: &str) {
        let size = self.bytes as f64 / f64::from(1 << 20);
        out::eprintln(format!("{}: {size:.1} MiB {}{suffix}", self.volume.title, self.verb));
        self.printed_at = Instant::now();
    }
}
