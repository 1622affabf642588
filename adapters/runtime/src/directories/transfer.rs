//! Tasks on volumes as streams. A thread does the work at the other end of a socket. Without root it leaves that to a
//! helper process, which has the users of containers.

use super::budget::MemoryPool;
use super::pack::BUFFER_BYTES;
use crate::helper::{Helper, HelperError, HelperTask};
use crate::volume_task::Task;
use async_trait::async_trait;
use bytes::BytesMut;
use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use steersman_domain::ports::{PodStream, RuntimeError, StreamOutput, StreamReceiver};
use steersman_network::port_stream::Input;
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::net::unix::OwnedReadHalf;
use tokio::task::JoinHandle;

/// Performs tasks.
#[derive(Clone, Debug)]
pub(super) struct Worker {
    pub(super) helper: Option<Helper>,
    pub(super) memory: Arc<MemoryPool>,
}

impl Worker {
    /// Blocks until a task is done, and returns its exit code.
    pub(super) fn perform(&self, task: Task, socket: Option<File>) -> Result<i32, HelperError> {
        match self.helper.as_ref().filter(|helper| helper.enters_namespace()) {
            None => Ok(task.perform(socket, &self.memory.budget())?),
            Some(helper) => match helper.run(&HelperTask::Round(task), socket) {
                Err(HelperError::Invalid(_)) => Ok(1),
                result => result.map(|()| 0),
            },
        }
    }
}

/// Runs `work` on a thread, and returns the stream to its socket. Its result is the exit code, and its errors name `path`.
pub(super) fn open(
    path: PathBuf,
    work: impl FnOnce(File) -> Result<i32, HelperError> + Send + 'static,
) -> Result<PodStream, RuntimeError> {
    let sockets = std::os::unix::net::UnixStream::pair().and_then(|(ours, theirs)| {
        ours.set_nonblocking(true)?;
        Ok((UnixStream::from_std(ours)?, File::from(OwnedFd::from(theirs))))
    });
    let (ours, theirs) = sockets.map_err(|error| RuntimeError::Unavailable(error.to_string()))?;
    let task = tokio::task::spawn_blocking(move || {
        work(theirs).map_err(|error| RuntimeError::Refused(format!("{}: {error}", path.display())))
    });
    let (socket, input) = ours.into_split();
    Ok(PodStream { input: Box::new(Input(input)), output: Box::new(Output { socket, task }) })
}

/// Returns all output of a stream.
pub(super) async fn read_to_end(mut stream: PodStream) -> Result<Vec<u8>, RuntimeError> {
    let mut output = Vec::new();
    while let StreamOutput::Data(data) = stream.output.next().await? {
        output.extend_from_slice(&data);
    }
    Ok(output)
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
