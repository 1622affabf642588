//! The body of a response. It is streamed, and its end returns the connection to its pool.

use crate::failure::Failure;
use crate::pool::{Lent, Source};
use crate::record::Record;
use crate::streams::set_waiting;
use crate::upload::{Polled, Stall};
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use hyper::body::{Body, Frame, SizeHint};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Instant;

/// Its large parts are boxed, since it moves through many futures.
#[derive(Default)]
pub(crate) struct ResponseBody {
    pub(crate) text: Option<Bytes>,
    pub(crate) lent: Option<Box<Lent>>,
    silence: Option<Duration>,
    deadline: Option<Instant>,
    stall: Stall,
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

    pub(crate) fn of_backend(lent: Box<Lent>, silence: Option<Duration>, deadline: Option<Instant>) -> Self {
        let mut body = ResponseBody::default();
        (body.lent, body.silence, body.deadline) = (Some(lent), silence, deadline);
        body
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let this = self.get_mut();
        set_waiting(false);
        let polled = match this.lent.as_mut().map(|lent| &mut lent.source) {
            None => Poll::Ready(this.text.take().map(|text| Ok(Frame::data(text)))),
            Some(_) if this.deadline.is_some_and(|end| end <= Instant::now()) => {
                Poll::Ready(Some(Err(io::ErrorKind::TimedOut.into())))
            }
            Some(Source::Http1(connection)) => connection.poll_frame(cx),
            Some(Source::Http2 { body, .. }) => Pin::new(body).poll_frame(cx).map_err(io::Error::other),
        };
        let end = || this.silence.map(|silence| Instant::now() + silence).into_iter().chain(this.deadline).min();
        let frame = ready!(this.stall.limit(polled, cx, end));
        match (&frame, &mut this.record) {
            (Some(Ok(frame)), Some(record)) => record.bytes += frame.data_ref().map_or(0, Bytes::len) as u64,
            (Some(Err(error)), Some(record)) => record.failure = Some(format!("the response is incomplete: {error}")),
            _ => {}
        }
        set_waiting(!this.may_stall);
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        match self.lent.as_ref().map(|lent| &lent.source) {
            None => self.text.is_none(),
            Some(Source::Http1(connection)) => connection.left() == Some(0),
            Some(Source::Http2 { body, .. }) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self.lent.as_ref().map(|lent| &lent.source) {
            None => SizeHint::with_exact(self.text.as_ref().map_or(0, Bytes::len) as u64),
            Some(Source::Http1(connection)) => connection.left().map(SizeHint::with_exact).unwrap_or_default(),
            Some(Source::Http2 { body, .. }) => body.size_hint(),
        }
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        self.lent.take().into_iter().for_each(|lent| lent.release());
    }
}

impl Failure {
    pub(crate) fn into_response(self) -> Response<ResponseBody> {
        let mut response = ResponseBody::text(self.status, format!("{}\n", self.reason));
        response.body_mut().failure = Some(self.detail.unwrap_or_else(|| self.reason.into_owned()));
        response
    }
}
