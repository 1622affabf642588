//! The body of a request. It is streamed, within limits of size and time.

use crate::failure::Failure;
use crate::forwarding::is_forwarding;
use crate::linger::ClientBody;
use bytes::Bytes;
use http::{HeaderMap, Request, StatusCode};
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep};

/// The parts of a body that wait for a mirror. One that falls further behind loses its request.
const MAX_COPIED_PARTS: usize = 64;

pub(crate) type Polled = Poll<Option<io::Result<Frame<Bytes>>>>;

/// A timer that runs while a body waits.
#[derive(Default)]
pub(crate) struct Stall(Option<Pin<Box<Sleep>>>);

impl Stall {
    /// Returns what a body has returned, or an error once it has waited until `end`.
    pub(crate) fn limit(
        &mut self,
        polled: Polled,
        cx: &mut Context<'_>,
        end: impl FnOnce() -> Option<Instant>,
    ) -> Polled {
        if polled.is_ready() {
            self.0 = None;
            return polled;
        }
        self.0 = self.0.take().or_else(|| end().map(|end| Box::pin(tokio::time::sleep_until(end))));
        ready!(self.0.as_mut().map_or(Poll::Pending, |timer| timer.as_mut().poll(cx)));
        Poll::Ready(Some(Err(io::ErrorKind::TimedOut.into())))
    }
}

/// The state of a client's body.
#[derive(Clone)]
pub(crate) struct Progress {
    /// The time of its last part.
    pub(crate) last: Instant,
    /// True while the client owes the next part.
    pub(crate) is_stalled: bool,
    pub(crate) failure: Option<Failure>,
}

/// The body of a client.
pub(crate) struct Upload {
    body: ClientBody,
    /// The bytes that may still follow.
    left: u64,
    silence: Option<Duration>,
    stall: Stall,
    progress: Arc<Mutex<Progress>>,
    /// The mirrors. `None` marks the end.
    copies: Vec<mpsc::Sender<Option<Bytes>>>,
}

impl Upload {
    fn poll(&mut self, cx: &mut Context<'_>) -> Polled {
        let polled = Pin::new(&mut *self.body).poll_frame(cx).map_err(io::Error::other);
        let polled = self.stall.limit(polled, cx, || self.silence.map(|silence| Instant::now() + silence));
        self.progress.lock().is_stalled = polled.is_pending() && self.silence.is_some();
        let mut frame = ready!(polled);
        if let Some(Ok(frame)) = &mut frame
            && let Some(trailers) = frame.trailers_mut()
        {
            remove_forwarding(trailers);
        }
        let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
        let left = self.left.checked_sub(data.map_or(0, Bytes::len) as u64);
        let failure = match &frame {
            Some(Err(error)) if error.kind() == io::ErrorKind::TimedOut => Some(Failure::stalled()),
            Some(Err(_)) => Some(Failure::new(StatusCode::BAD_REQUEST, "the request body is malformed")),
            _ => left.is_none().then(Failure::too_large),
        };
        let has_failed = failure.is_some();
        *self.progress.lock() = Progress { last: Instant::now(), is_stalled: false, failure };
        if has_failed {
            return Poll::Ready(Some(Err(io::ErrorKind::InvalidData.into())));
        }
        self.left = left.unwrap_or(0);
        let end = (data.is_none() || self.body.is_end_stream()).then_some(None);
        for part in data.cloned().map(Some).into_iter().chain(end) {
            self.copies.retain(|copy| copy.try_send(part.clone()).is_ok());
        }
        Poll::Ready(frame)
    }
}

/// Removes the trailers by which a client could forge its address. Some servers merge trailers into the headers.
fn remove_forwarding(trailers: &mut HeaderMap) {
    let forged: Vec<_> = trailers.keys().filter(|name| is_forwarding(name)).cloned().collect();
    for name in forged {
        trailers.remove(name);
    }
}

#[derive(Default)]
pub(crate) enum RequestBody {
    #[default]
    Empty,
    Client(Box<Upload>),
    /// With its whole size.
    Copy(mpsc::Receiver<Option<Bytes>>, Option<u64>),
}

impl RequestBody {
    pub(crate) fn of_client(body: ClientBody, silence: Option<Duration>) -> Self {
        if body.is_end_stream() {
            return RequestBody::Empty;
        }
        let progress = Arc::new(Mutex::new(Progress { last: Instant::now(), is_stalled: false, failure: None }));
        RequestBody::Client(Box::new(Upload {
            body,
            left: u64::MAX,
            silence,
            stall: Stall(None),
            progress,
            copies: Vec::new(),
        }))
    }

    pub(crate) fn progress(&self) -> Option<Arc<Mutex<Progress>>> {
        if let RequestBody::Client(upload) = self { Some(upload.progress.clone()) } else { None }
    }

    /// Limits the size. Fails at once if the client has announced more.
    pub(crate) fn limit(&mut self, bytes: u64) -> Result<(), Failure> {
        if let RequestBody::Client(upload) = self {
            upload.left = bytes;
        }
        if self.size_hint().lower() > bytes { Err(Failure::too_large()) } else { Ok(()) }
    }

    /// Returns a body that gets the same data.
    pub(crate) fn copy(&mut self) -> Self {
        let RequestBody::Client(upload) = self else { return RequestBody::Empty };
        let (sender, parts) = mpsc::channel(MAX_COPIED_PARTS);
        upload.copies.push(sender);
        RequestBody::Copy(parts, upload.body.size_hint().exact())
    }
}

/// Returns a request with the same head.
pub(crate) fn copy_of(request: &Request<RequestBody>, body: RequestBody) -> Request<RequestBody> {
    let mut copy = Request::new(body);
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.version_mut() = request.version();
    *copy.headers_mut() = request.headers().clone();
    copy
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        match self.get_mut() {
            RequestBody::Empty => Poll::Ready(None),
            RequestBody::Client(upload) => upload.poll(cx),
            RequestBody::Copy(parts, _) => parts.poll_recv(cx).map(|part| match part {
                Some(data) => data.map(|data| Ok(Frame::data(data))),
                None => Some(Err(io::ErrorKind::UnexpectedEof.into())),
            }),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, RequestBody::Empty) || matches!(self, RequestBody::Client(upload) if upload.body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            RequestBody::Empty => SizeHint::with_exact(0),
            RequestBody::Client(upload) => upload.body.size_hint(),
            RequestBody::Copy(_, size) => size.map(SizeHint::with_exact).unwrap_or_default(),
        }
    }
}
