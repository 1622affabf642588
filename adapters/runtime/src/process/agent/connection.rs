//! A connection to a shim, with concurrent requests and events.

use crate::layout;
use crate::process::wire::{self, Reply, Request};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use steersman_domain::ports::RuntimeError;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// Requests in flight. `None` once the shim has closed the connection.
type Pending = Arc<Mutex<Option<BTreeMap<u64, oneshot::Sender<Reply>>>>>;

pub(super) struct ShimConnection {
    writer: tokio::sync::Mutex<OwnedWriteHalf>,
    pending: Pending,
    last_id: AtomicU64,
    reader: JoinHandle<()>,
}

/// Connects to the socket in the directory of a pod.
pub(super) async fn connect_socket(dir: &Path) -> io::Result<UnixStream> {
    // The address of a Unix socket is limited to 108 bytes, which the path of a pod may exceed. This
    // path is short.
    let directory = File::open(dir)?;
    UnixStream::connect(format!("/proc/self/fd/{}/{}", directory.as_raw_fd(), layout::SOCKET)).await
}

impl ShimConnection {
    /// Connects to the shim of a pod. `on_event` is called for each event in order, and `on_close`
    /// once when the shim closes the connection.
    pub(super) async fn connect(
        dir: &Path,
        on_event: impl Fn(Reply) + Send + 'static,
        on_close: impl FnOnce() + Send + 'static,
    ) -> io::Result<Arc<Self>> {
        let (read, write) = connect_socket(dir).await?.into_split();
        let pending: Pending = Arc::new(Mutex::new(Some(BTreeMap::new())));
        let in_flight = pending.clone();
        let reader = tokio::spawn(async move {
            if let Err(error) = read_all(read, &in_flight, on_event).await {
                tracing::debug!(%error, "connection to a shim closed");
            }
            in_flight.lock().take();
            on_close();
        });
        let writer = tokio::sync::Mutex::new(write);
        Ok(Arc::new(ShimConnection { writer, pending, last_id: AtomicU64::new(0), reader }))
    }

    pub(super) fn is_open(&self) -> bool {
        self.pending.lock().is_some()
    }

    /// Sends a request and waits for its response. If the future is dropped, the outcome is
    /// unknown.
    pub(super) async fn request(&self, request: Request) -> Result<Reply, RuntimeError> {
        let lost = || RuntimeError::Unavailable("lost the connection to the pod's shim: retry".to_owned());
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let frame = wire::encode(id, request).map_err(|e| RuntimeError::Refused(e.to_string()))?;
        let (sender, receiver) = oneshot::channel();
        self.pending.lock().as_mut().ok_or_else(lost)?.insert(id, sender);
        self.send(frame).await.map_err(|_| lost())?;
        receiver.await.map_err(|_| lost())
    }

    /// Sends a whole frame, even if the caller is dropped halfway: a partial frame would corrupt
    /// the connection.
    async fn send(&self, frame: Vec<u8>) -> io::Result<()> {
        let mut writer = self.writer.lock().await;
        let mut sent = 0;
        // One frame nearly always fits into the socket's buffer. If a write is partial and this
        // future is dropped, the guard closes the connection.
        let mut guard = PartialFrameGuard { connection: self, armed: false };
        while sent < frame.len() {
            sent += writer.write(&frame[sent..]).await?;
            guard.armed = sent < frame.len();
        }
        Ok(())
    }
}

/// Closes a connection after a partial frame.
struct PartialFrameGuard<'a> {
    connection: &'a ShimConnection,
    armed: bool,
}

impl Drop for PartialFrameGuard<'_> {
    fn drop(&mut self) {
        if self.armed {
            self.connection.pending.lock().take();
            self.connection.reader.abort();
        }
    }
}

impl Drop for ShimConnection {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

async fn read_all(mut stream: OwnedReadHalf, pending: &Pending, on_event: impl Fn(Reply)) -> io::Result<()> {
    let mut buffer = Vec::new();
    while stream.read_buf(&mut buffer).await? > 0 {
        while let Some(frame) = wire::decode::<Reply>(&mut buffer)? {
            if frame.id == 0 {
                on_event(frame.body);
            } else if let Some(sender) = pending.lock().as_mut().and_then(|p| p.remove(&frame.id)) {
                // The caller may have been dropped.
                let _dropped = sender.send(frame.body);
            }
        }
    }
    Ok(())
}
