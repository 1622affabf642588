//! Archives and rounds of volumes as streams. A thread does the work at the other end of a socket. Without
//! root it leaves that to a helper process, which has the users of containers.

use super::pack::{BUFFER_BYTES, pack};
use super::rounds::Task;
use super::unpack::unpack;
use crate::process::helper::{Helper, HelperError, HelperTask};
use crate::tree_removal::remove_tree;
use async_trait::async_trait;
use bytes::BytesMut;
use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use steersman_domain::ports::{PodStream, RuntimeError, StreamOutput, StreamReceiver};
use steersman_network::port_stream::Input;
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::net::unix::OwnedReadHalf;
use tokio::task::JoinHandle;

/// The directory in which a volume is unpacked. No volume can have this name.
const STAGING: &str = ".restoring";

/// Runs `work` on a thread, and returns the stream to its socket. Its result is the exit code.
pub(super) fn open(
    path: PathBuf,
    work: impl FnOnce(&Path, File) -> Result<i32, HelperError> + Send + 'static,
) -> Result<PodStream, RuntimeError> {
    let sockets = std::os::unix::net::UnixStream::pair().and_then(|(ours, theirs)| {
        ours.set_nonblocking(true)?;
        Ok((UnixStream::from_std(ours)?, File::from(OwnedFd::from(theirs))))
    });
    let (ours, theirs) = sockets.map_err(|error| RuntimeError::Unavailable(error.to_string()))?;
    let task = tokio::task::spawn_blocking(move || {
        work(&path, theirs).map_err(|error| RuntimeError::Refused(format!("{}: {error}", path.display())))
    });
    let (socket, input) = ours.into_split();
    Ok(PodStream { input: Box::new(Input(input)), output: Box::new(Output { socket, task }) })
}

/// Writes the archive of a volume. Returns 1 if files have changed meanwhile, as `tar` does.
pub(super) fn save(helper: Option<&Helper>, volume: &Path, socket: File) -> Result<i32, HelperError> {
    match helper.filter(|helper| helper.enters_namespace()) {
        None => Ok((!pack(volume, socket)?).into()),
        Some(helper) => match helper.run(&HelperTask::PackVolume(volume.to_owned()), Some(socket)) {
            Err(HelperError::Invalid(_)) => Ok(1),
            result => result.map(|()| 0),
        },
    }
}

/// Performs a task of rounds.
pub(super) fn perform(helper: Option<&Helper>, task: Task, socket: Option<File>) -> Result<(), HelperError> {
    match helper.filter(|helper| helper.enters_namespace()) {
        None => Ok(task.perform(socket)?),
        Some(helper) => helper.run(&HelperTask::Round(task), socket),
    }
}

/// Replaces a volume once its whole archive is unpacked, and keeps the former one beside it. One call
/// at a time may run on a node.
pub(super) fn restore(helper: Option<&Helper>, volume: &Path, socket: File) -> Result<i32, HelperError> {
    let staging = volume.with_file_name(STAGING);
    let clear = || helper.map_or_else(|| remove_tree(&staging), |helper| helper.remove_tree(&staging));
    clear()?;
    let unpacked = match helper.filter(|helper| helper.enters_namespace()) {
        None => unpack(socket, &staging).map_err(HelperError::from),
        Some(helper) => helper.run(&HelperTask::UnpackVolume(staging.clone()), Some(socket)),
    };
    let replaced = unpacked.and_then(|()| Ok(replace(volume, &staging)?));
    if replaced.is_err() {
        // The disk may be full.
        let _removed_by_the_next_attempt = clear();
    }
    replaced.map(|()| 0)
}

/// Puts a directory in the place of a volume, whose former directory stays under another name.
pub(super) fn replace(volume: &Path, new: &Path) -> io::Result<()> {
    let exists = |path: &Path| path.symlink_metadata().is_ok();
    let mut names = (1..u32::MAX).map(|number| volume.with_added_extension(format!("before-restore-{number}")));
    if let Some(aside) = names.find(|path| !exists(path)).filter(|_| exists(volume)) {
        fs::rename(volume, aside)?;
    }
    fs::rename(new, volume)?;
    volume.parent().map_or(Ok(()), |root| File::open(root)?.sync_all())
}

struct Output {
    socket: OwnedReadHalf,
    task: JoinHandle<Result<i32, RuntimeError>>,
}

#[async_trait]
impl StreamReceiver for Output {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        let mut chunk = BytesMut::with_capacity(BUFFER_BYTES);
        match self.socket.read_buf(&mut chunk).await {
            Ok(1..) => Ok(StreamOutput::Data(chunk.freeze())),
            // The task knows why its socket is closed.
            Ok(0) | Err(_) => {
                let ended = (&mut self.task).await.map_err(|error| RuntimeError::Unavailable(error.to_string()))?;
                ended.map(StreamOutput::End)
            }
        }
    }
}
