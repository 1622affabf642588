//! The files of single runs, in the directory of a pod or in the archive.

use crate::log_format::TIME;
use crate::log_reader::{LineFormat, LogReader, Step};
use crate::{layout, log_format};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use steersman_domain::pod_logs::{KeptRun, LogOrigin, LogPage, LogRun, PageQuery, RunId};
use steersman_domain::{MicroTime, Str, Time, Uid};
use steersman_files::{Durability, Replacement};

const RECORD: &str = "run.json";
/// In the directory of a pod or of a kept run, if the pod has [`LogOrigin::passwords`].
const PASSWORDS: &str = "log-passwords.json";
/// The time by which the modification time of a file may precede its last line. File systems use a coarse clock.
const CLOCK_MARGIN: Duration = Duration::from_secs(1);

pub(super) fn time_of(time: SystemTime) -> MicroTime {
    MicroTime(Time::default().after(time.duration_since(UNIX_EPOCH).unwrap_or_default()))
}

pub(super) fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Option<T> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

/// Does not wait for the disk: the logs themselves are not flushed either.
fn write_json(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let bytes = serde_json::to_vec(value)?;
    Replacement::new(path, Durability::Unsynced).temporary(path.with_extension("json.tmp")).write(&bytes)
}

pub(super) fn origin(pod: &Path) -> Option<LogOrigin> {
    read_json(&pod.join(layout::ORIGIN))
}

pub(super) fn set_origin(pod: &Path, origin: &LogOrigin) -> io::Result<()> {
    set_passwords(pod, &origin.passwords)?;
    write_json(&pod.join(layout::ORIGIN), origin)
}

pub(super) fn passwords(directory: &Path) -> Vec<Str> {
    read_json(&directory.join(PASSWORDS)).unwrap_or_default()
}

fn set_passwords(directory: &Path, passwords: &[Str]) -> io::Result<()> {
    if passwords.is_empty() { Ok(()) } else { write_json(&directory.join(PASSWORDS), &passwords) }
}

pub(super) fn record(kept: &Path) -> Option<KeptRun> {
    read_json(&kept.join(RECORD))
}

/// Returns the runs in the directory of a pod.
pub(super) fn run_ids(pod: &Path) -> Vec<RunId> {
    let uid = Uid::from(file_name(pod).as_str());
    let mut ids = Vec::new();
    for container in entries(&pod.join(layout::CONTAINERS)).map(|path| file_name(&path)) {
        for attempt in layout::attempts(pod, &container) {
            ids.push(RunId { uid: uid.clone(), container: container.as_str().into(), attempt });
        }
    }
    ids
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Describes the run in a directory, or returns `None` if it has no log file.
pub(super) fn describe(directory: &Path, id: RunId, origin: &LogOrigin) -> Option<LogRun> {
    let mut first = None;
    let mut modified = None;
    let mut bytes = 0;
    for sequence in log_format::sequences(directory).ok()? {
        // A rotation may have deleted the oldest file meanwhile.
        let Ok(file) = File::open(log_format::file(directory, sequence)) else { continue };
        let metadata = file.metadata().ok()?;
        bytes += metadata.len();
        modified = modified.max(metadata.modified().ok().map(time_of));
        first = first.or_else(|| first_time(&file));
    }
    let modified = modified?;
    Some(LogRun {
        id,
        origin: origin.clone(),
        first: first.unwrap_or(modified),
        last: MicroTime(modified.0.after(CLOCK_MARGIN)),
        bytes,
        ..LogRun::default()
    })
}

fn first_time(mut file: &File) -> Option<MicroTime> {
    let mut time = [0; TIME];
    file.read_exact(&mut time).ok()?;
    Time::parse(std::str::from_utf8(&time).ok()?).ok().map(MicroTime)
}

/// Gives the log files of a run further names in a new directory, and writes its record.
pub(super) fn link(source: &Path, target: &Path, kept: &KeptRun, passwords: &[Str]) -> io::Result<()> {
    link_files(source, target, kept, passwords).inspect_err(|_| remove(target))
}

/// Hard-links a run's log files into a new directory, and then writes the run's record there.
fn link_files(source: &Path, target: &Path, kept: &KeptRun, passwords: &[Str]) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(target)?;
    for sequence in log_format::sequences(source)? {
        fs::hard_link(log_format::file(source, sequence), log_format::file(target, sequence))?;
    }
    set_passwords(target, passwords)?;
    write_json(&target.join(RECORD), kept)
}

/// Deletes a kept run. The record goes first, so that the next start deletes whatever a crash leaves.
pub(super) fn remove(kept: &Path) {
    let _reported_below = fs::remove_file(kept.join(RECORD));
    if let Err(error) = fs::remove_dir_all(kept)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(directory = %kept.display(), %error, "failed to delete the log of a terminated container");
    }
}

/// Reads the records of an archive, and deletes the runs that have none.
pub(super) fn load(archive: &Path) -> Vec<KeptRun> {
    let mut runs = Vec::new();
    for directory in entries(archive) {
        match record(&directory) {
            Some(kept) => runs.push(kept),
            None => remove(&directory),
        }
    }
    runs
}

pub(super) fn read_page(directory: &Path, query: &PageQuery, passwords: Vec<Str>) -> io::Result<LogPage> {
    let format = LineFormat {
        tail: query.tail,
        since: query.since.map(stamp),
        until: query.until.map(stamp),
        timestamps: query.timestamps,
        limit_bytes: None,
    };
    let mut reader = match query.position {
        Some(position) => LogReader::resume(directory, format, position)?,
        None => LogReader::open(directory, format)?,
    };
    let mut text = Vec::new();
    while text.len() < LogPage::BYTES {
        let Step::Text(more) = reader.step()? else { return Ok(LogPage { text, next: None, passwords }) };
        text.extend(more);
    }
    Ok(LogPage { text, next: Some(reader.position()?), passwords })
}

/// Formats a time as it appears at the start of a log line.
fn stamp(time: MicroTime) -> [u8; TIME] {
    log_format::format_time(i128::from(time.0.micros()) * 1000)
}
