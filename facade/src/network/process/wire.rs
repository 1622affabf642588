//! Messages as lines of JSON on a Unix socket. Each call has its own connection, and closing that cancels it.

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
        // Tokio would wait for a poll of its sockets first, which a busy runtime delays by milliseconds.
        let stream = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        stream.set_nonblocking(true)?;
        stream.connect(&SockAddr::unix(socket)?)?;
        let sent = (&stream).write(&request)?;
        let mut wire = Wire::new(UnixStream::from_std(stream.into())?);
        wire.stream.write_all(&request[sent..]).await.map(|()| wire)
    }

    pub(super) async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.stream.write_all(&line(message)?).await
    }

    /// Returns the next message. Cancel safe.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        self.stream.read_until(b'\n', &mut self.partial).await?;
        if self.partial.is_empty() {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the other process has ended"));
        }
        Ok(serde_json::from_slice(&std::mem::take(&mut self.partial))?)
    }

    /// Sends the result of some work, unless the caller stops waiting for it.
    pub(super) async fn respond<T: Serialize>(&mut self, work: impl Future<Output = T>) -> io::Result<()> {
        let response = tokio::select! {
            biased;
            response = work => response,
            _ = self.stream.fill_buf() => return Err(io::ErrorKind::BrokenPipe.into()),
        };
        self.send(&response).await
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
