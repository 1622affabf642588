//! Snapshot files: a header line with the last included entry, then the lines of the state, in
//! frames. A snapshot counts once it is complete, synced and renamed. Only the latest one is kept.
//! Readers of an older one can finish.

use crate::disk::{Disk, IoQueue};
use crate::frames::{self, FrameRead};
use crate::log::MembersText;
use crate::state_machine::AppliedRequests;
use crate::types::{LogId, SnapshotMeta, StoredMembership, log_id};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use steersman_store::{KeyRing, ReplicaSnapshot, SnapshotReader};
use tokio::sync::oneshot;

/// Approximate frame size: one message on the network.
const FRAME_BYTES: usize = 256 << 10;

/// Bytes between syncs. Frequent small syncs keep the log's own sync from waiting for large amounts
/// of unwritten data.
const SYNC_INTERVAL_BYTES: u64 = 512 << 10;

/// A file that is removed after its last reader, if another has replaced it.
struct StoredFile {
    disk: Arc<dyn Disk>,
    name: Mutex<String>,
    /// Known length of the file in bytes.
    length: AtomicU64,
    superseded: AtomicBool,
}

impl Drop for StoredFile {
    fn drop(&mut self) {
        if self.superseded.load(Ordering::Relaxed) {
            // A file that cannot be removed now is removed at the next start.
            let _ignored = self.disk.remove(&self.name.lock());
        }
    }
}

/// A complete snapshot in a file. Clones share it.
#[derive(Clone)]
pub(crate) struct SnapshotFile(Arc<StoredFile>);

impl std::fmt::Debug for SnapshotFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("SnapshotFile").field(&self.name()).finish()
    }
}

/// The header line.
#[derive(Serialize, Deserialize)]
struct SnapshotHeader {
    /// Term and index of the last included entry.
    last: Option<(u64, u64)>,
    members: MembersText,
    /// Term and index of the membership entry.
    members_at: Option<(u64, u64)>,
    /// Applied commands, for deduplication.
    #[serde(rename = "done")]
    requests: AppliedRequests,
}

fn damaged(name: &str, offset: u64, reason: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the snapshot {name} is damaged at byte {offset}: {reason}"))
}

impl SnapshotFile {
    fn new(disk: Arc<dyn Disk>, name: String) -> Self {
        SnapshotFile(Arc::new(StoredFile {
            disk,
            name: Mutex::new(name),
            length: AtomicU64::new(0),
            superseded: AtomicBool::new(false),
        }))
    }

    fn set_superseded(&self, superseded: bool) {
        self.0.superseded.store(superseded, Ordering::Relaxed);
    }

    fn name(&self) -> String {
        self.0.name.lock().clone()
    }

    /// Returns the length in bytes, as far as this process has written or read the file.
    pub(crate) fn length(&self) -> u64 {
        self.0.length.load(Ordering::Relaxed)
    }

    /// Appends a frame, and syncs at intervals.
    fn append(&self, frame: &[u8]) -> io::Result<()> {
        let name = self.name();
        self.0.disk.append(&name, frame)?;
        let before = self.0.length.fetch_add(frame.len() as u64, Ordering::Relaxed);
        let after = before + frame.len() as u64;
        if before / SYNC_INTERVAL_BYTES == after / SYNC_INTERVAL_BYTES { Ok(()) } else { self.0.disk.sync(&name) }
    }

    /// Returns the frame at an offset with its header, or an empty one at the end.
    pub(crate) fn frame(&self, offset: u64) -> io::Result<Vec<u8>> {
        let name = self.name();
        let head = self.0.disk.read(&name, offset, frames::HEADER_LEN)?;
        if head.is_empty() {
            return Ok(head);
        }
        let length =
            frames::body_len(&head).ok_or_else(|| damaged(&name, offset, "no frame starts at this position"))?;
        self.0.disk.read(&name, offset, frames::HEADER_LEN + length)
    }

    /// Calls `read` with the lines of each frame, in order.
    fn lines(&self, mut read: impl FnMut(&[&[u8]]) -> Result<(), String>) -> io::Result<()> {
        let mut offset = 0;
        loop {
            let frame = self.frame(offset)?;
            let body = match frames::read_at(&frame, 0) {
                FrameRead::End => {
                    self.0.length.store(offset, Ordering::Relaxed);
                    return Ok(());
                }
                FrameRead::Frame(body) => body,
                FrameRead::Invalid => return Err(damaged(&self.name(), offset, "checksum mismatch")),
            };
            let text = str::from_utf8(body).map_err(|error| damaged(&self.name(), offset, error))?;
            let lines: Vec<&[u8]> = text.lines().map(str::as_bytes).collect();
            read(&lines).map_err(|reason| damaged(&self.name(), offset, reason))?;
            offset += frame.len() as u64;
        }
    }

    /// Parses the header.
    fn read_header(&self) -> io::Result<(SnapshotMeta, AppliedRequests)> {
        let frame = self.frame(0)?;
        let FrameRead::Frame(body) = frames::read_at(&frame, 0) else {
            return Err(damaged(&self.name(), 0, "the header is missing"));
        };
        let line = body.split(|byte| *byte == b'\n').next().unwrap_or_default();
        parse_header(line).map_err(|reason| damaged(&self.name(), 0, reason))
    }

    /// Restores the state.
    fn read_state(&self, keys: Option<KeyRing>) -> io::Result<SnapshotReader> {
        let mut header_lines = 1;
        let mut restored = SnapshotReader::new(keys);
        self.lines(|lines| restored.read_lines(lines.get(std::mem::take(&mut header_lines)..).unwrap_or_default()))?;
        restored.finished().map_err(|reason| damaged(&self.name(), 0, reason))
    }
}

fn parse_header(line: &[u8]) -> Result<(SnapshotMeta, AppliedRequests), String> {
    let header: SnapshotHeader = serde_json::from_slice(line).map_err(|error| error.to_string())?;
    let to_log_id = |(term, index)| log_id(term, index);
    let members = StoredMembership::new(header.members_at.map(to_log_id), header.members.read()?);
    Ok((SnapshotMeta { last_log_id: header.last.map(to_log_id), last_membership: members }, header.requests))
}

/// Frame writer for a snapshot file.
struct FrameWriter {
    file: SnapshotFile,
    buffer: Vec<u8>,
}

impl FrameWriter {
    fn line(&mut self, line: &[u8]) -> io::Result<()> {
        self.buffer.extend_from_slice(line);
        self.buffer.push(b'\n');
        if self.buffer.len() >= FRAME_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.buffer.len() > frames::HEADER_LEN {
            frames::finish(&mut self.buffer);
            self.file.append(&self.buffer)?;
            frames::begin(&mut self.buffer);
        }
        Ok(())
    }
}

/// Snapshots of a member.
pub(crate) struct SnapshotStore {
    disk: Arc<dyn Disk>,
    keys: Option<KeyRing>,
    current: Mutex<Option<(SnapshotMeta, SnapshotFile)>>,
    /// Counter for temporary file names.
    temp_counter: AtomicU64,
    /// True if a snapshot is requested although none is due.
    requested: AtomicBool,
    /// True while the log is long and quiet, so that a snapshot delays no write and shortens the next start.
    pub(crate) is_due_early: AtomicBool,
}

/// Name prefix of complete snapshots, and of temporary files.
const SNAPSHOT_PREFIX: &str = "image-";
const TEMP_PREFIX: &str = "part-";

impl SnapshotStore {
    /// Opens the snapshots on a disk. Incomplete files are removed.
    pub(crate) fn open(disk: Arc<dyn Disk>, keys: Option<KeyRing>) -> io::Result<Arc<Self>> {
        let mut names = disk.list()?;
        names.sort_unstable();
        let newest = names.iter().rfind(|name| name.starts_with(SNAPSHOT_PREFIX)).cloned();
        let others = names.iter().filter(|name| name.starts_with(SNAPSHOT_PREFIX) || name.starts_with(TEMP_PREFIX));
        for name in others.filter(|name| Some(*name) != newest.as_ref()) {
            disk.remove(name)?;
        }
        let current = newest.map(|name| {
            let file = SnapshotFile::new(disk.clone(), name);
            file.read_header().map(|(meta, _)| (meta, file))
        });
        let current = Mutex::new(current.transpose()?);
        let temp_counter = AtomicU64::new(0);
        let requested = AtomicBool::new(false);
        Ok(Arc::new(SnapshotStore {
            disk,
            keys,
            current,
            temp_counter,
            requested,
            is_due_early: AtomicBool::new(false),
        }))
    }

    /// Requests a snapshot even if the log is short.
    pub(crate) fn request(&self) {
        self.requested.store(true, Ordering::Relaxed);
    }

    pub(super) fn take_requested(&self) -> bool {
        self.requested.swap(false, Ordering::Relaxed)
    }

    /// Encrypts new snapshots with this key, if encryption is enabled.
    pub(crate) fn activate_key(&self, key: &str) -> io::Result<()> {
        self.keys.as_ref().map_or(Ok(()), |keys| keys.put_first(key).map_err(io::Error::other))
    }

    /// Returns the latest snapshot.
    pub(crate) fn current(&self) -> Option<(SnapshotMeta, SnapshotFile)> {
        self.current.lock().clone()
    }

    /// Runs work in the snapshot queue and waits for it.
    async fn run_blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        let (sender, receiver) = oneshot::channel();
        // The caller may have been cancelled.
        self.disk.spawn_blocking(IoQueue::Snapshots, Box::new(move || drop(sender.send(work()))));
        receiver.await.map_err(|_| io::Error::other("the disk is closed"))
    }

    /// Creates a temporary file for a snapshot.
    pub(crate) fn temp_file(&self) -> SnapshotFile {
        let file = SnapshotFile::new(
            self.disk.clone(),
            format!("{TEMP_PREFIX}{}", self.temp_counter.fetch_add(1, Ordering::Relaxed)),
        );
        // Until it is complete, the file is removed on drop.
        file.set_superseded(true);
        file
    }

    /// Appends a received frame.
    pub(crate) async fn receive(&self, temp: &SnapshotFile, frame: Vec<u8>) -> io::Result<()> {
        if !matches!(frames::read_at(&frame, 0), FrameRead::Frame(_)) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a snapshot frame was damaged in transit"));
        }
        let temp = temp.clone();
        self.run_blocking(move || temp.append(&frame)).await?
    }

    /// Writes and stores a snapshot of a state.
    pub(crate) async fn write(
        self: &Arc<Self>,
        meta: SnapshotMeta,
        requests: AppliedRequests,
        state: ReplicaSnapshot,
    ) -> io::Result<(SnapshotMeta, SnapshotFile)> {
        let store = self.clone();
        let temp = self.temp_file();
        let work = move || {
            let mut writer = FrameWriter { file: temp.clone(), buffer: Vec::new() };
            frames::begin(&mut writer.buffer);
            let pair = |id: LogId| (id.leader_id.term, id.index);
            let members = meta.last_membership.membership().into();
            let at = *meta.last_membership.log_id();
            let header =
                SnapshotHeader { last: meta.last_log_id.map(pair), members, members_at: at.map(pair), requests };
            writer.line(&serde_json::to_vec(&header)?)?;
            state.write(store.keys.as_ref(), |line| writer.line(line))?;
            writer.flush()?;
            store.publish(meta, temp)
        };
        self.run_blocking(work).await?
    }

    /// Reads a received snapshot and stores it as the latest one.
    pub(crate) async fn install(
        self: &Arc<Self>,
        meta: SnapshotMeta,
        file: SnapshotFile,
    ) -> io::Result<(AppliedRequests, SnapshotReader)> {
        let store = self.clone();
        let work = move || {
            let (file_meta, requests) = file.read_header()?;
            if file_meta != meta {
                return Err(damaged(&file.name(), 0, "the snapshot does not match its announced metadata"));
            }
            let file = store.ensure_local(file)?;
            let restored = file.read_state(store.keys.clone())?;
            store.publish(meta, file)?;
            Ok((requests, restored))
        };
        self.run_blocking(work).await?
    }

    /// Returns the snapshot on this member's own disk, and copies it if needed.
    fn ensure_local(&self, file: SnapshotFile) -> io::Result<SnapshotFile> {
        if std::ptr::addr_eq(Arc::as_ptr(&file.0.disk), Arc::as_ptr(&self.disk)) {
            return Ok(file);
        }
        let temp = self.temp_file();
        let mut offset = 0;
        loop {
            let frame = file.frame(offset)?;
            if frame.is_empty() {
                return Ok(temp);
            }
            temp.append(&frame)?;
            offset += frame.len() as u64;
        }
    }

    /// Makes a complete file the latest snapshot unless there is a newer one, and returns the
    /// latest. Calls run one at a time, without blocking readers of the latest snapshot.
    fn publish(&self, meta: SnapshotMeta, file: SnapshotFile) -> io::Result<(SnapshotMeta, SnapshotFile)> {
        if let Some(current) = self.current().filter(|(current, _)| current.last_log_id >= meta.last_log_id) {
            return Ok(current);
        }
        let (index, term) = meta.last_log_id.map_or((0, 0), |last| (last.index, last.leader_id.term));
        let from = file.name();
        let to = format!("{SNAPSHOT_PREFIX}{index:016x}-{term:016x}");
        self.disk.sync(&from)?;
        self.disk.rename(&from, &to)?;
        self.disk.sync_dir()?;
        *file.0.name.lock() = to;
        file.set_superseded(false);
        let before = self.current.lock().replace((meta.clone(), file.clone()));
        if let Some((_, before)) = before {
            before.set_superseded(true);
        }
        Ok((meta, file))
    }
}
