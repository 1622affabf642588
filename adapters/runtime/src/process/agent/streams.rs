//! Exec and attach: reads and writes the descriptors that the shim passes. Each stream has its own
//! connection to the shim, which ends the command when that connection closes.

use super::connection::connect_socket;
use super::pod::{Pod, unexpected};
use crate::process::shim_version::Feature;
use crate::process::wire::{self, Reply, Request, StreamEnds};
use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags};
use rustix::termios::Winsize;
use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{
    PodStream, RuntimeError, StdioOptions, StreamInput, StreamOutput, StreamReceiver, StreamSender, StreamTarget,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::UnixStream;
use tokio::net::unix::pipe;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Maximum bytes of one read: the capacity of a pipe.
const CHUNK_BYTES: usize = 64 * 1024;
/// Time after the exit of a command in which processes that it left behind may still write.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

fn lost(error: impl std::fmt::Display) -> RuntimeError {
    RuntimeError::Unavailable(format!("lost the connection to the pod's shim: {error}"))
}

/// Opens an exec, attach or action stream.
pub(super) async fn open(pod: &Pod, target: &StreamTarget, stdio: StdioOptions) -> Result<PodStream, RuntimeError> {
    let name = target.container().cloned().unwrap_or_default();
    if pod.container(&name).is_none_or(|container| container.exit.is_some()) {
        return Err(RuntimeError::NotFound(format!("running container {name}")));
    }
    let request = match target {
        StreamTarget::Action { request, .. } => {
            pod.require(Feature::Actions)?;
            Request::Act(request.clone(), stdio)
        }
        _ => Request::OpenStream(target.clone()),
    };
    let mut socket = connect_socket(&pod.dir).await.map_err(lost)?;
    socket.write_all(&wire::encode(1, request).map_err(lost)?).await.map_err(lost)?;
    let mut buffer = Vec::new();
    let mut descriptors = Vec::new();
    let ends = loop {
        match wire::decode::<Reply>(&mut buffer).map_err(lost)?.map(|frame| frame.body) {
            Some(Reply::StreamOpened(ends)) => break ends,
            Some(Reply::Executed { exit_code, output }) => {
                let output = Finished { output: Some(output.into()), exit_code };
                return Ok(PodStream { input: Box::new(NoInput), output: Box::new(output) });
            }
            Some(Reply::Failed(failure)) => return Err(failure.into()),
            Some(other) => return Err(unexpected(&other)),
            None => {}
        }
        // A shim closes the connection after a request that it does not know.
        if receive(&socket, &mut buffer, &mut descriptors).await.map_err(lost)? == 0 {
            return Err(Feature::Streams.refusal(&pod.sandbox.spec.name));
        }
    };
    // The constructors only skip the check that a descriptor is a pipe. It may be a terminal.
    let mut descriptors = descriptors.into_iter();
    let mut receiver = || descriptors.next().map(pipe::Receiver::from_owned_fd_unchecked).transpose().map_err(lost);
    let stdout = receiver()?;
    let stderr = if ends.has_stderr { receiver()? } else { None };
    let pipe = descriptors.next().map(pipe::Sender::from_owned_fd_unchecked).transpose().map_err(lost)?;
    let detached = Arc::new(Notify::new());
    let mut input = Input { pipe, ends, detached: detached.clone() };
    if let Some(size) = stdio.terminal.filter(|size| size.width > 0) {
        input.send(StreamInput::Resize(size)).await;
    }
    let output = Output { socket, buffer, stdout, stderr, stdio, detached, exit: None };
    Ok(PodStream { input: Box::new(input), output: Box::new(output) })
}

/// The result of an action that has already finished.
struct Finished {
    output: Option<Bytes>,
    exit_code: i32,
}

#[async_trait]
impl StreamReceiver for Finished {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        let output = self.output.take().filter(|output| !output.is_empty());
        Ok(output.map_or(StreamOutput::End(self.exit_code), StreamOutput::Data))
    }
}

struct NoInput;

#[async_trait]
impl StreamSender for NoInput {
    async fn send(&mut self, _: StreamInput) {}
}

/// Appends the available bytes and descriptors. Returns the number of bytes, 0 at the end.
async fn receive(socket: &UnixStream, buffer: &mut Vec<u8>, descriptors: &mut Vec<OwnedFd>) -> io::Result<usize> {
    let read = || {
        let mut bytes = [0; 4096];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let flags = RecvFlags::CMSG_CLOEXEC;
        let received = rustix::net::recvmsg(socket, &mut [IoSliceMut::new(&mut bytes)], &mut control, flags)?;
        for message in control.drain() {
            if let RecvAncillaryMessage::ScmRights(passed) = message {
                descriptors.extend(passed);
            }
        }
        buffer.extend_from_slice(&bytes[..received.bytes]);
        Ok(received.bytes)
    };
    socket.async_io(Interest::READABLE, read).await
}

struct Input {
    /// Standard input or the terminal; `None` once it is closed.
    pipe: Option<pipe::Sender>,
    ends: StreamEnds,
    /// Ends the output, if the end of the input detaches the client.
    detached: Arc<Notify>,
}

#[async_trait]
impl StreamSender for Input {
    async fn send(&mut self, input: StreamInput) {
        match (input, &self.pipe) {
            (StreamInput::Data(bytes), Some(pipe)) if self.ends.accepts_data => {
                if write_all(pipe, &bytes).await.is_err() {
                    self.pipe = None;
                }
            }
            (StreamInput::Resize(size), Some(terminal)) if self.ends.is_terminal => {
                let size = Winsize { ws_row: size.height, ws_col: size.width, ws_xpixel: 0, ws_ypixel: 0 };
                let _hung_up = rustix::termios::tcsetwinsize(terminal, size);
            }
            (StreamInput::End, _) => {
                // A terminal cannot be closed in one direction, and is still resized.
                self.pipe.take_if(|_| !self.ends.is_terminal);
                if self.ends.ends_with_input {
                    self.detached.notify_one();
                }
            }
            (StreamInput::Data(_) | StreamInput::Resize(_), _) => {}
        }
    }
}

// Tokio's `read` and `write` take a short transfer as a sign that the descriptor is no longer ready.
// That is wrong for terminals, so these functions wait only after `WouldBlock`.

async fn write_all(pipe: &pipe::Sender, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        let ready = pipe.ready(Interest::WRITABLE).await?;
        match pipe.try_write(bytes) {
            Ok(written) => bytes = &bytes[written..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && !ready.is_write_closed() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Returns the next chunk, or `None` at the end. Never returns without a pipe. Cancel safe.
async fn read(pipe: Option<&pipe::Receiver>) -> Option<Bytes> {
    let Some(pipe) = pipe else { return std::future::pending().await };
    loop {
        let ready = pipe.ready(Interest::READABLE).await.ok()?;
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
        match pipe.try_read_buf(&mut chunk) {
            Ok(1..) => return Some(chunk.freeze()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && !ready.is_read_closed() => {}
            // A terminal reports its end as an error.
            Ok(0) | Err(_) => return None,
        }
    }
}

struct Output {
    socket: UnixStream,
    /// Start of the shim's last response.
    buffer: Vec<u8>,
    stdout: Option<pipe::Receiver>,
    stderr: Option<pipe::Receiver>,
    stdio: StdioOptions,
    detached: Arc<Notify>,
    /// The exit code, and the time until which more output is awaited.
    exit: Option<(i32, Instant)>,
}

/// Waits for the shim's response at the end of a session. Cancel safe.
async fn exit_code(socket: &mut UnixStream, buffer: &mut Vec<u8>) -> Result<i32, RuntimeError> {
    loop {
        match wire::decode::<Reply>(buffer).map_err(lost)?.map(|frame| frame.body) {
            Some(Reply::StreamEnded { exit_code }) => return Ok(exit_code),
            Some(Reply::Failed(failure)) => return Err(failure.into()),
            Some(other) => return Err(unexpected(&other)),
            None if socket.read_buf(buffer).await.map_err(lost)? == 0 => return Err(lost("the pod has terminated")),
            None => {}
        }
    }
}

#[async_trait]
impl StreamReceiver for Output {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        loop {
            let (code, deadline) = self.exit.unwrap_or_else(|| (0, Instant::now()));
            if self.exit.is_some() && self.stdout.is_none() && self.stderr.is_none() {
                return Ok(StreamOutput::End(code));
            }
            tokio::task::coop::consume_budget().await;
            tokio::select! {
                // Output that is ready comes before the end, however slow the client is.
                biased;
                () = self.detached.notified() => return Ok(StreamOutput::End(0)),
                chunk = read(self.stderr.as_ref()) => match chunk {
                    Some(chunk) if self.stdio.stderr => return Ok(StreamOutput::Stderr(chunk)),
                    Some(_) => {}
                    None => self.stderr = None,
                },
                chunk = read(self.stdout.as_ref()) => match chunk {
                    Some(chunk) if self.stdio.stdout => return Ok(StreamOutput::Data(chunk)),
                    Some(_) => {}
                    None => self.stdout = None,
                },
                code = exit_code(&mut self.socket, &mut self.buffer), if self.exit.is_none() => {
                    self.exit = Some((code?, Instant::now() + DRAIN_TIMEOUT));
                }
                () = tokio::time::sleep_until(deadline), if self.exit.is_some() => return Ok(StreamOutput::End(code)),
            }
        }
    }
}
