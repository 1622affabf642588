//! The body of a response. It is streamed, and its end returns the connection to its pool.

use crate::failure::{Failure, with_cause};
use crate::pool::PooledBody;
use crate::record::Record;
use crate::streams::set_waiting;
use crate::upload::{Polled, Stall};
use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderValue, Response, StatusCode};
use hyper::body::{Body, Frame, SizeHint};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Instant;

/// A text of the gateway, or the body of a pod. The large parts are boxed, since the body moves through many futures.
#[derive(Default)]
pub(crate) struct ResponseBody {
    pub(crate) text: Option<Bytes>,
    pub(crate) pooled: Option<Box<PooledBody>>,
    silence: Option<Duration>,
    deadline: Option<Instant>,
    stall: Stall,
    /// True once the end of the body or its trailers were read.
    has_ended: bool,
    pub(crate) record: Option<Box<Record>>,
    /// The reason for the access log.
    pub(crate) failure: Option<String>,
    /// True if the client may pause for any time.
    pub(crate) may_stall: bool,
}

impl ResponseBody {
    /// Returns a response of the gateway itself.
    pub(crate) fn text(status: StatusCode, text: String) -> Response<Self> {
        let mut response = Response::new(ResponseBody::default());
        *response.status_mut() = status;
        if !text.is_empty() {
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
            response.body_mut().text = Some(text.into());
        }
        response
    }

    /// Returns the response for a route in maintenance mode. Caches must not keep it once the site is back.
    pub(crate) fn maintenance(page: &str) -> Response<Self> {
        let mut response = Self::text(StatusCode::SERVICE_UNAVAILABLE, page.to_owned());
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        headers.insert(RETRY_AFTER, HeaderValue::from_static("60"));
        response
    }

    pub(crate) fn of_backend(pooled: Box<PooledBody>, silence: Option<Duration>, deadline: Option<Instant>) -> Self {
        let mut body = ResponseBody::default();
        body.pooled = Some(pooled);
        body.silence = silence;
        body.deadline = deadline;
        body
    }
}

/// Returns the time at which a wait for a pod ends: after its `silence` from `since` on, or at the deadline.
pub(crate) fn end_of_wait(since: Instant, silence: Option<Duration>, deadline: Option<Instant>) -> Option<Instant> {
    let Some(silence) = silence else { return deadline };
    let end = since + silence;
    Some(deadline.map_or(end, |deadline| deadline.min(end)))
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let this = self.get_mut();
        set_waiting(false);
        let polled = match &mut this.pooled {
            None => Poll::Ready(this.text.take().map(|text| Ok(Frame::data(text)))),
            Some(_) if this.deadline.is_some_and(|end| end <= Instant::now()) => {
                Poll::Ready(Some(Err(io::ErrorKind::TimedOut.into())))
            }
            Some(pooled) => Pin::new(&mut pooled.body).poll_frame(cx).map_err(with_cause),
        };
        let frame = ready!(this.stall.limit(polled, cx, || end_of_wait(Instant::now(), this.silence, this.deadline)));
        this.has_ended |= matches!(&frame, Some(Ok(last)) if last.is_trailers()) || frame.is_none();
        match (&frame, &mut this.record) {
            (Some(Ok(frame)), Some(record)) => record.bytes += frame.data_ref().map_or(0, Bytes::len) as u64,
            (Some(Err(error)), Some(record)) => record.failure = Some(format!("the response is incomplete: {error}")),
            _ => {}
        }
        set_waiting(!this.may_stall);
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        match &self.pooled {
            None => self.text.is_none(),
            Some(pooled) => pooled.body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.pooled {
            None => SizeHint::with_exact(self.text.as_ref().map_or(0, Bytes::len) as u64),
            Some(pooled) => pooled.body.size_hint(),
        }
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        if let Some(pooled) = self.pooled.take() {
            pooled.release(self.has_ended);
        }
    }
}

impl Failure {
    pub(crate) fn into_response(self) -> Response<ResponseBody> {
        let mut response = ResponseBody::text(self.status, format!("{}\n", self.reason));
        response.body_mut().failure = Some(self.detail.unwrap_or_else(|| self.reason.into_owned()));
        response
    }
}
