//! Writes messages. Their framing follows from the body alone, so that no header can hide a second one.

use crate::download::ResponseBody;
use crate::upload::RequestBody;
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, DATE, TRANSFER_ENCODING};
use http::{HeaderMap, Request, Response};
use hyper::body::Body;
use hyper::ext::ReasonPhrase;
use std::io::{self, Write as _};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::SystemTime;
use tokio::io::AsyncWrite;

#[derive(Default)]
enum State<B> {
    /// The rest of the message is in the buffer.
    Buffered,
    /// With the bytes that are left, unless it is sent in chunks.
    Body(B, Option<u64>),
    #[default]
    Complete,
    Failed,
}

#[derive(Default)]
pub(super) struct Sender<B> {
    state: State<B>,
    buffer: Vec<u8>,
    written: usize,
}

impl Sender<RequestBody> {
    pub(super) fn begin_request(&mut self, request: &mut Request<RequestBody>) {
        let body = std::mem::take(request.body_mut());
        let target = request.uri().path_and_query().map_or("/", |target| target.as_str());
        self.put([request.method().as_str().as_bytes(), b" ", target.as_bytes(), b" HTTP/1.1\r\n"]);
        self.put_framed(request.headers(), body, request.headers().contains_key(CONTENT_LENGTH));
    }
}

impl Sender<ResponseBody> {
    /// `is_head` says that the request had the method HEAD.
    pub(super) fn begin_response(&mut self, response: &mut Response<ResponseBody>, is_head: bool) {
        let body = std::mem::take(response.body_mut());
        let status = response.status();
        let usual = status.canonical_reason().unwrap_or_default().as_bytes();
        let reason = response.extensions().get().map_or(usual, ReasonPhrase::as_bytes);
        self.put([b"HTTP/1.1 ", status.as_str().as_bytes(), b" ", reason, b"\r\n"]);
        if !response.headers().contains_key(DATE) {
            self.put([b"date: ", httpdate::fmt_http_date(SystemTime::now()).as_bytes(), b"\r\n"]);
        }
        let has_no_content = matches!(status.as_u16(), ..200 | 204 | 304);
        if !is_head && !has_no_content {
            return self.put_framed(response.headers(), body, true);
        }
        // The length is that of the body which a GET would get.
        let own = body.size_hint().exact().filter(|length| *length > 0).map(Into::into);
        if let Some(length) = own.as_ref().or(response.headers().get(CONTENT_LENGTH)).filter(|_| is_head) {
            self.put([b"content-length: ", length.as_bytes(), b"\r\n"]);
        }
        self.put_framed(response.headers(), ResponseBody::default(), false);
    }
}

impl<B: Body<Data = Bytes, Error = io::Error> + Unpin> Sender<B> {
    fn put<const N: usize>(&mut self, parts: [&[u8]; N]) {
        parts.into_iter().for_each(|part| self.buffer.extend_from_slice(part));
    }

    fn put_headers(&mut self, headers: &HeaderMap) {
        for (name, value) in headers.iter().filter(|(name, _)| *name != CONTENT_LENGTH && *name != TRANSFER_ENCODING) {
            self.put([name.as_ref(), b": ", value.as_bytes(), b"\r\n"]);
        }
        self.put([b"\r\n"]);
    }

    /// Ends a head. Without `says_zero`, an empty one is not announced.
    fn put_framed(&mut self, headers: &HeaderMap, body: B, says_zero: bool) {
        let length = body.size_hint().exact();
        match length {
            Some(0) if !says_zero => {}
            Some(length) => self.put([b"content-length: ", itoa::Buffer::new().format(length).as_bytes(), b"\r\n"]),
            None => self.put([b"transfer-encoding: chunked\r\n"]),
        }
        self.put_headers(headers);
        self.state = if length == Some(0) { State::Buffered } else { State::Body(body, length) };
    }

    pub(super) fn is_busy(&self) -> bool {
        matches!(self.state, State::Buffered | State::Body(..))
    }

    pub(super) fn is_complete(&self) -> bool {
        matches!(self.state, State::Complete)
    }

    /// Sends the message. It fails only if the body does: a pod that stops reading may still have responded.
    pub(super) fn poll(&mut self, to: &mut (impl AsyncWrite + Unpin), cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.is_busy() {
            // A small body shares a packet with its head.
            let has_grown = self.buffer.len() < 4096 && self.poll_body(cx)?.is_ready();
            match ready!(self.poll_flush(Pin::new(to), cx)) {
                Err(_) => self.state = State::Failed,
                Ok(_) if matches!(self.state, State::Buffered) => self.state = State::Complete,
                Ok(0) if !has_grown => return Poll::Pending,
                Ok(_) => {}
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Moves the next part of the body to the buffer.
    fn poll_body(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let State::Body(body, _) = &mut self.state else { return Poll::Ready(Ok(())) };
        let frame = ready!(Pin::new(body).poll_frame(cx));
        let State::Body(body, left) = std::mem::replace(&mut self.state, State::Failed) else {
            return Poll::Ready(Ok(()));
        };
        let mismatch = || io::Error::other("the body has not the length that it announced");
        self.state = match (frame.transpose()?.map(|frame| frame.into_data()), left) {
            (Some(Ok(data)), _) if data.is_empty() => State::Body(body, left),
            (Some(Ok(data)), Some(left)) => {
                let left = left.checked_sub(data.len() as u64).ok_or_else(mismatch)?;
                self.put([&data]);
                if left == 0 { State::Buffered } else { State::Body(body, Some(left)) }
            }
            (Some(Ok(data)), None) => {
                write!(self.buffer, "{:X}\r\n", data.len())?;
                self.put([&data, b"\r\n"]);
                State::Body(body, None)
            }
            (_, Some(_)) => return Poll::Ready(Err(mismatch())),
            (last, None) => {
                self.put([b"0\r\n"]);
                self.put_headers(&last.and_then(|last| last.err()?.into_trailers().ok()).unwrap_or_default());
                State::Buffered
            }
        };
        Poll::Ready(Ok(()))
    }

    /// Empties the buffer, and returns how much it had.
    fn poll_flush(&mut self, mut to: Pin<&mut impl AsyncWrite>, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        while self.written < self.buffer.len() {
            match ready!(to.as_mut().poll_write(cx, &self.buffer[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.written += written,
            }
        }
        ready!(to.poll_flush(cx))?;
        self.buffer.clear();
        Poll::Ready(Ok(std::mem::take(&mut self.written)))
    }
}
