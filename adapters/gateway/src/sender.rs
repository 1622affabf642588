//! A connection to a pod. hyper speaks the protocol, in a task that ends when the connection closes.

use crate::failure::with_cause;
use crate::upload::{RequestBody, copy_of};
use http::header::{CONTENT_LENGTH, Entry, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderValue, Request, Response};
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::{http1, http2};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use steersman_network::proxy::PodStream;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::AbortHandle;

/// The size of a head, and of each buffer of a connection with HTTP/1. A request with a larger head gets the status
/// 431, and a response with a larger head becomes a 502.
pub(crate) const MAX_HEAD_BYTES: usize = 64 * 1024;
/// The interval of pings, which find the connections of HTTP/2 whose pods have vanished.
const PING_INTERVAL: Duration = Duration::from_secs(300);
/// The streams of one connection. Servers admit at least this many (RFC 9113, 6.5.2).
const MAX_STREAMS: u32 = 100;
/// The bytes that wait for a slow client. The connection has room for those of all streams, so none blocks another.
const STREAM_WINDOW: u32 = 512 * 1024;

/// The places of a connection's descriptor in the budgets of the gateway and of the proxy.
pub(crate) type Permits = [OwnedSemaphorePermit; 2];

/// The handle by which requests are sent on a connection.
pub(crate) enum Sender {
    /// The second field ends the task of the connection.
    Http1(http1::SendRequest<RequestBody>, AbortHandle),
    /// The pool and each stream hold one reference, so the references count the streams.
    Http2(Arc<http2::SendRequest<RequestBody>>),
}

/// The failure of a request.
pub(crate) struct SendFailure {
    pub(crate) error: io::Error,
    /// True if no pod has seen the request, which then still has its body.
    pub(crate) is_unsent: bool,
}

/// Closes a connection with HTTP/1 when it is dropped. hyper would first write the rest of its buffer. If the pod does
/// not read, that keeps the connection open without a limit, and with it the upload and the connection of the client.
pub(crate) struct CloseOnDrop(Option<AbortHandle>);

impl CloseOnDrop {
    /// Leaves the connection open.
    fn cancel(mut self) {
        self.0.take();
    }
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

impl Sender {
    /// Begins to speak HTTP/1.1 on a new connection.
    pub(crate) async fn http1(stream: Box<dyn PodStream>, permits: Permits) -> io::Result<Self> {
        let mut builder = http1::Builder::new();
        builder.max_header_size(MAX_HEAD_BYTES).max_buf_size(MAX_HEAD_BYTES);
        // Copying a small message costs less than a vectored write.
        builder.writev(false);
        let stream = TokioIo::new(Http1Stream { stream, _permits: permits });
        let (sender, connection) = builder.handshake(stream).await.map_err(with_cause)?;
        // An error of the connection also reaches the request that it concerns.
        let task = tokio::spawn(connection.with_upgrades());
        Ok(Sender::Http1(sender, task.abort_handle()))
    }

    /// Begins to speak HTTP/2 on a new connection.
    pub(crate) async fn http2(stream: Box<dyn PodStream>, permits: Permits) -> io::Result<Self> {
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder.timer(TokioTimer::new()).keep_alive_interval(PING_INTERVAL);
        builder.initial_stream_window_size(STREAM_WINDOW).initial_connection_window_size(STREAM_WINDOW * MAX_STREAMS);
        let (sender, connection) = builder.handshake(TokioIo::new(stream)).await.map_err(with_cause)?;
        tokio::spawn(async move {
            let _permits = permits;
            connection.await
        });
        Ok(Sender::Http2(Arc::new(sender)))
    }

    /// Returns another handle of the same connection, if the connection can carry several requests at once.
    pub(crate) fn share(&self) -> Option<Self> {
        match self {
            Sender::Http1(..) => None,
            Sender::Http2(shared) => Some(Sender::Http2(shared.clone())),
        }
    }

    /// Returns whether the connection can take a request now. With HTTP/1, that is so only after the previous request
    /// and its response are both complete, and nothing else has arrived.
    pub(crate) fn is_ready(&self) -> bool {
        match self {
            Sender::Http1(sender, _) => sender.is_ready(),
            Sender::Http2(shared) => !shared.is_closed() && Arc::strong_count(shared) <= MAX_STREAMS as usize,
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        match self {
            Sender::Http1(sender, _) => sender.is_closed(),
            Sender::Http2(shared) => shared.is_closed(),
        }
    }

    /// Returns the guard for a request that may be given up. With HTTP/2 it does nothing, since hyper resets the stream.
    pub(crate) fn closer(&self) -> CloseOnDrop {
        match self {
            Sender::Http1(_, task) => CloseOnDrop(Some(task.clone())),
            Sender::Http2(_) => CloseOnDrop(None),
        }
    }

    /// Takes the body of a request, and returns the response once its head has arrived. The request keeps its head, so
    /// that it can be repeated.
    pub(crate) async fn send(&mut self, request: &mut Request<RequestBody>) -> Result<Response<Incoming>, SendFailure> {
        let closer = self.closer();
        let result = match self {
            Sender::Http1(sender, _) => {
                set_framing(request);
                sender.try_send_request(take_with_body(request)).await
            }
            Sender::Http2(shared) => http2::SendRequest::clone(shared).try_send_request(take_with_body(request)).await,
        };
        match result {
            Ok(mut response) => {
                if matches!(self, Sender::Http1(..)) {
                    check_framing(response.headers_mut()).map_err(|error| SendFailure { error, is_unsent: false })?;
                }
                closer.cancel();
                Ok(response)
            }
            Err(mut error) => {
                let unsent = error.take_message();
                let is_unsent = unsent.is_some();
                if let Some(unsent) = unsent {
                    *request = unsent;
                }
                Err(SendFailure { error: with_cause(error.into_error()), is_unsent })
            }
        }
    }
}

/// Returns a copy of a request, to which the body has moved.
fn take_with_body(request: &mut Request<RequestBody>) -> Request<RequestBody> {
    let body = std::mem::take(request.body_mut());
    copy_of(request, body)
}

/// Makes the framing of a request follow from its body. hyper would trust a `content-length` that is already there, and
/// would leave out the body of a GET whose length is unknown.
fn set_framing(request: &mut Request<RequestBody>) {
    let length = request.body().size_hint().exact();
    let headers = request.headers_mut();
    match length {
        Some(0) if !headers.contains_key(CONTENT_LENGTH) => {}
        Some(length) => {
            headers.insert(CONTENT_LENGTH, length.into());
        }
        None => {
            headers.remove(CONTENT_LENGTH);
            headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
    }
}

/// Refuses the framings of a response that hyper can read, but that the gateway cannot pass on. A length that is
/// repeated is kept once.
fn check_framing(headers: &mut HeaderMap) -> io::Result<()> {
    let mut codings = headers.get_all(TRANSFER_ENCODING).iter();
    if let Some(first) = codings.next()
        && (!first.as_bytes().eq_ignore_ascii_case(b"chunked") || codings.next().is_some())
    {
        return Err(io::Error::other("the response is malformed: only the chunked transfer encoding is supported"));
    }
    if let Entry::Occupied(mut lengths) = headers.entry(CONTENT_LENGTH) {
        let first = lengths.get();
        let is_number = !first.is_empty() && first.as_bytes().iter().all(u8::is_ascii_digit);
        if !is_number || lengths.iter().any(|other| other != first) {
            return Err(io::Error::other("the response is malformed: content-length must be a single number"));
        }
        if lengths.iter().count() > 1 {
            lengths.insert(first.clone());
        }
    }
    Ok(())
}

/// Relays between a client and a pod that have switched protocols.
pub(crate) async fn relay(client: OnUpgrade, pod: OnUpgrade) -> io::Result<()> {
    let (client, pod) = tokio::try_join!(client, pod).map_err(with_cause)?;
    // The relay uses the bare stream, since it has to end when the pod takes no more bytes.
    let parts = pod.downcast::<TokioIo<Http1Stream>>().expect("only a connection with HTTP/1 is upgraded");
    let mut connection = parts.io.into_inner();
    let (reader, writer) = tokio::io::split(&mut connection.stream);
    let mut pod = tokio::io::join(parts.read_buf.as_ref().chain(reader), writer);
    tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut pod).await?;
    Ok(())
}

/// The stream below a connection with HTTP/1. It discards what is written after the pod has closed the connection.
///
/// A pod may refuse an upload, for example with 413, and close without reading the rest. hyper gives up a connection at
/// the first write that fails, so the client would lose that response. This way hyper reads on, and finds the end of
/// the connection behind the response.
struct Http1Stream {
    stream: Box<dyn PodStream>,
    _permits: Permits,
}

fn has_closed(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset)
}

impl AsyncRead for Http1Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Http1Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match Pin::new(&mut self.stream).poll_write(cx, bytes) {
            Poll::Ready(Err(error)) if has_closed(&error) => Poll::Ready(Ok(bytes.len())),
            other => other,
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.stream).poll_flush(cx) {
            Poll::Ready(Err(error)) if has_closed(&error) => Poll::Ready(Ok(())),
            other => other,
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
