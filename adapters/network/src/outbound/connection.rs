//! An open connection, as hyper-util's client takes it.

use hyper_util::client::legacy::connect::{self, Connected};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// TCP, a tunnel, or TLS over one of them.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(super) struct Connection {
    stream: Box<dyn Stream>,
    /// True if the other end is a proxy that forwards each request, and therefore needs its whole URL.
    is_forwarded: bool,
    /// False while reads wait for the first write.
    may_read: bool,
    waiting_reader: Option<Waker>,
}

impl Connection {
    /// Wraps a stream. Unless it `is_pooled`, nothing is read from it before the request is written.
    ///
    /// A script with `nc` that serves a probe responds as soon as it has accepted the connection, and hyper rejects a
    /// response that precedes its request. A connection in the pool must be read all the time, so that its end is noticed.
    pub(super) fn new(stream: Box<dyn Stream>, is_forwarded: bool, is_pooled: bool) -> Self {
        Connection { stream, is_forwarded, may_read: is_pooled, waiting_reader: None }
    }

    fn allow_reads(&mut self) {
        self.may_read = true;
        if let Some(reader) = self.waiting_reader.take() {
            reader.wake();
        }
    }
}

impl connect::Connection for Connection {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_forwarded)
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.may_read {
            self.waiting_reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.allow_reads();
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.allow_reads();
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
