//! Messages as lines of JSON on a Unix socket. Each call has its own connection. The caller cancels a
//! call by closing the connection.

use serde::Serialize;
use serde::de::DeserializeOwned;
use socket2::{Domain, SockAddr, Socket, Type};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;

/// Delay after a failed accept, for descriptors to be freed.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct Wire {
    pub(super) stream: BufReader<UnixStream>,
    /// The part of a message that has arrived.
    partial: Vec<u8>,
}

pub(super) fn line(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    Ok(line)
}

impl Wire {
    pub(super) fn new(stream: UnixStream) -> Self {
        Wire { stream: BufReader::new(stream), partial: Vec::new() }
    }

    /// Connects, and sends a request.
    pub(super) async fn call(socket: &Path, request: &impl Serialize) -> io::Result<Self> {
        let request = line(request)?;
        // The request is written without tokio. Tokio would first wait until it has polled the new socket, and a busy
        // runtime delays that poll by milliseconds.
        let stream = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        stream.set_nonblocking(true)?;
        stream.connect(&SockAddr::unix(socket)?)?;
        let sent = (&stream).write(&request)?;
        let mut wire = Wire::new(UnixStream::from_std(stream.into())?);
        wire.stream.write_all(&request[sent..]).await?;
        Ok(wire)
    }

    pub(super) async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.stream.write_all(&line(message)?).await
    }

    /// Returns the next message. Cancel safe.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        self.stream.read_until(b'\n', &mut self.partial).await?;
        if self.partial.is_empty() {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the other process exited"));
        }
        Ok(serde_json::from_slice(&std::mem::take(&mut self.partial))?)
    }

    /// Sends the result of some work, unless the caller cancels its call first.
    pub(super) async fn respond<T: Serialize>(&mut self, work: impl Future<Output = T>) -> io::Result<()> {
        let response = self.unless_cancelled(work).await?;
        self.send(&response).await
    }

    /// Returns the result of some work. If the caller closes the connection first, the work is dropped.
    pub(super) async fn unless_cancelled<T>(&mut self, work: impl Future<Output = T>) -> io::Result<T> {
        tokio::select! {
            biased;
            result = work => Ok(result),
            _ = self.stream.fill_buf() => Err(io::ErrorKind::BrokenPipe.into()),
        }
    }
}

/// Handles each connection in a task, until its future is dropped.
pub(super) async fn serve<F>(listener: UnixListener, handle: impl Fn(Wire) -> F) -> !
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let mut calls = JoinSet::new();
    loop {
        while calls.try_join_next().is_some() {}
        match listener.accept().await {
            Ok((stream, _)) => drop(calls.spawn(handle(Wire::new(stream)))),
            Err(_) => tokio::time::sleep(ACCEPT_RETRY_INTERVAL).await,
        }
    }
}
