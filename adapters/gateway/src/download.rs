//! The body of a response. It is streamed, and its end returns the connection to its pool.

use crate::failure::Failure;
use crate::pool::Lent;
use crate::record::Record;
use crate::streams::set_waiting;
use crate::upload::{Polled, Stall};
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Instant;

/// The body of a backend.
struct Download {
    body: Incoming,
    silence: Option<Duration>,
    deadline: Option<Instant>,
    stall: Stall,
    has_ended: bool,
}

#[derive(Default)]
pub(crate) struct ResponseBody {
    pub(crate) text: Option<Bytes>,
    download: Option<Download>,
    pub(crate) lent: Option<Lent>,
    pub(crate) record: Option<Record>,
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

    pub(crate) fn of_backend(body: Incoming, lent: Lent, silence: Option<Duration>, deadline: Option<Instant>) -> Self {
        let download = Download { body, silence, deadline, stall: Stall::default(), has_ended: false };
        ResponseBody {
            text: None,
            download: Some(download),
            lent: Some(lent),
            record: None,
            failure: None,
            may_stall: false,
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let this = self.get_mut();
        set_waiting(false);
        let frame = match &mut this.download {
            None => this.text.take().map(|text| Ok(Frame::data(text))),
            Some(Download { deadline: Some(end), .. }) if *end <= Instant::now() => {
                Some(Err(io::ErrorKind::TimedOut.into()))
            }
            Some(Download { body, silence, deadline, stall, has_ended }) => {
                let end = || silence.map(|silence| Instant::now() + silence).into_iter().chain(*deadline).min();
                let frame = ready!(stall.poll(body, cx, end));
                *has_ended = frame.as_ref().is_none_or(|frame| frame.as_ref().is_ok_and(Frame::is_trailers));
                frame
            }
        };
        match (&frame, &mut this.record) {
            (Some(Ok(frame)), Some(record)) => record.bytes += frame.data_ref().map_or(0, Bytes::len) as u64,
            (Some(Err(error)), Some(record)) => record.failure = Some(format!("the response is incomplete: {error}")),
            _ => {}
        }
        set_waiting(!this.may_stall);
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.download.as_ref().map_or(self.text.is_none(), |download| download.body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        let own = || SizeHint::with_exact(self.text.as_ref().map_or(0, Bytes::len) as u64);
        self.download.as_ref().map_or_else(own, |download| download.body.size_hint())
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        let is_complete = self.download.as_ref().is_some_and(|it| it.has_ended || it.body.is_end_stream());
        self.lent.take().filter(|_| is_complete).into_iter().for_each(Lent::release);
    }
}

impl Failure {
    pub(crate) fn into_response(self) -> Response<ResponseBody> {
        let mut response = ResponseBody::text(self.status, format!("{}\n", self.reason));
        response.body_mut().failure = Some(self.detail.unwrap_or_else(|| self.reason.into_owned()));
        response
    }
}
