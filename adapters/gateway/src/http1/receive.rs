//! Reads responses, with the framing of RFC 9112, 6.3. An ambiguous one is an error. The server for plain
//! requests uses the same buffer.

use crate::upload::Polled;
use bytes::{Buf as _, Bytes, BytesMut};
use http::header::{CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use httparse::Status::{Complete, Partial};
use hyper::body::Frame;
use hyper::ext::ReasonPhrase;
use std::io;
use std::mem::MaybeUninit;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The size of a head, of the line before a chunk, and of the trailers.
const MAX_HEAD_BYTES: usize = 64 * 1024;
pub(super) const MAX_HEADERS: usize = 100;

/// The part of a response that comes next.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Next {
    #[default]
    Head,
    Bytes(u64),
    UntilClose,
    ChunkSize,
    /// The rest of a chunk, and then its line end.
    Chunk(u64),
    Trailers,
}

#[derive(Default)]
pub(super) struct Receiver {
    next: Next,
    is_persistent: bool,
    pub(super) unread: Bytes,
    buffer: BytesMut,
    /// The emptied map of the last message that was sent, for the next one that arrives.
    pub(super) spare: HeaderMap,
}

fn invalid(part: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the response is malformed: {part}"))
}

/// Adds the headers that were parsed from `bytes` to a map.
pub(super) fn collect(mut headers: HeaderMap, bytes: &Bytes, parsed: &[httparse::Header<'_>]) -> io::Result<HeaderMap> {
    // Many messages have it, and the gateway would remove it.
    let is_default = |it: &&httparse::Header<'_>| {
        it.value.eq_ignore_ascii_case(b"keep-alive") && it.name.eq_ignore_ascii_case("connection")
    };
    for header in parsed.iter().filter(|header| !is_default(header)) {
        let value = HeaderValue::from_maybe_shared(bytes.slice_ref(header.value)).map_err(invalid)?;
        headers.append(HeaderName::from_bytes(header.name.as_bytes()).map_err(invalid)?, value);
    }
    Ok(headers)
}

impl Receiver {
    pub(super) fn left(&self) -> Option<u64> {
        if let Next::Bytes(left) = self.next { Some(left) } else { None }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_persistent && self.next == Next::Bytes(0) && self.unread.is_empty()
    }

    pub(super) fn take_unread(&mut self) -> Bytes {
        std::mem::take(&mut self.unread)
    }

    /// Returns whether the unread bytes are too many for a head.
    pub(super) fn is_full(&self) -> bool {
        self.unread.len() + self.buffer.len() >= MAX_HEAD_BYTES
    }

    /// Adds to the unread bytes. It fails at the end of the connection.
    pub(super) fn poll_more(
        &mut self,
        from: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_full() {
            return Poll::Ready(Err(invalid(format_args!("its headers have more than {MAX_HEAD_BYTES} bytes"))));
        }
        self.buffer.extend_from_slice(&std::mem::take(&mut self.unread));
        self.buffer.reserve(match self.next {
            Next::Bytes(left) | Next::Chunk(left) => left.clamp(4096, 64 * 1024) as usize,
            Next::UntilClose => 32 * 1024,
            Next::Head | Next::ChunkSize | Next::Trailers => 4096,
        });
        if ready!(pin!(from.read_buf(&mut self.buffer)).poll(cx))? == 0 {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the connection has closed")));
        }
        self.unread = self.buffer.split().freeze();
        Poll::Ready(Ok(()))
    }

    /// Keeps the memory of headers that are no longer needed.
    pub(super) fn recycle(&mut self, mut headers: HeaderMap) {
        headers.clear();
        self.spare = headers;
    }

    /// Returns the head of the final response. `is_head` says that the request had the method HEAD.
    pub(super) fn poll_head(
        &mut self,
        from: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
        is_head: bool,
    ) -> Poll<io::Result<Response<()>>> {
        self.next = Next::Head;
        loop {
            if self.unread.is_empty() {
                ready!(self.poll_more(from, cx))?;
            }
            let mut room = [MaybeUninit::uninit(); MAX_HEADERS];
            let mut head = httparse::Response::new(&mut []);
            let parsed = httparse::ParserConfig::default().parse_response_with_uninit_headers(
                &mut head,
                &self.unread,
                &mut room,
            );
            let Complete(length) = parsed.map_err(invalid)? else {
                ready!(self.poll_more(from, cx))?;
                continue;
            };
            let status = StatusCode::from_u16(head.code.unwrap_or(0)).map_err(invalid)?;
            let mut response = Response::new(());
            *response.status_mut() = status;
            *response.headers_mut() = collect(std::mem::take(&mut self.spare), &self.unread, head.headers)?;
            let reason = head.reason.filter(|reason| Some(*reason) != status.canonical_reason());
            if let Some(reason) = reason.and_then(|reason| ReasonPhrase::try_from(reason.as_bytes()).ok()) {
                response.extensions_mut().insert(reason);
            }
            self.is_persistent = head.version == Some(1);
            self.unread.advance(length);
            if !status.is_informational() || status == StatusCode::SWITCHING_PROTOCOLS {
                self.next = self.framing(&response, is_head)?;
                return Poll::Ready(Ok(response));
            }
        }
    }

    fn framing(&mut self, response: &Response<()>, is_head: bool) -> io::Result<Next> {
        let mut length = None;
        let mut is_chunked = false;
        for (name, value) in response.headers() {
            let value = value.as_bytes();
            if name == CONNECTION {
                let is_close = |option: &[u8]| option.trim_ascii().eq_ignore_ascii_case(b"close");
                self.is_persistent &= !value.split(|byte| *byte == b',').any(is_close);
            } else if name == TRANSFER_ENCODING {
                if std::mem::replace(&mut is_chunked, true) || !value.eq_ignore_ascii_case(b"chunked") {
                    return Err(invalid("the only transfer coding is chunked"));
                }
            } else if name == CONTENT_LENGTH {
                let digits = str::from_utf8(value).ok().filter(|digits| !digits.starts_with('+'));
                let own =
                    digits.and_then(|digits| digits.parse().ok()).filter(|own| length.is_none_or(|it| it == *own));
                length = Some(own.ok_or_else(|| invalid("its content-length"))?);
            }
        }
        let status = response.status().as_u16();
        self.is_persistent &= status != 101 && !(is_chunked && length.is_some());
        Ok(match length {
            _ if is_head || matches!(status, 101 | 204 | 304) => Next::Bytes(0),
            _ if is_chunked => Next::ChunkSize,
            Some(length) => Next::Bytes(length),
            None => Next::UntilClose,
        })
    }

    pub(super) fn poll_frame(&mut self, from: &mut (impl AsyncRead + Unpin), cx: &mut Context<'_>) -> Polled {
        while self.next != Next::Bytes(0) {
            let before = self.next;
            if let Some(frame) = self.decode()? {
                return Poll::Ready(Some(Ok(frame)));
            }
            if self.next == before
                && let Err(error) = ready!(self.poll_more(from, cx))
            {
                let is_end = self.next == Next::UntilClose && error.kind() == io::ErrorKind::UnexpectedEof;
                return Poll::Ready((!is_end).then_some(Err(error)));
            }
        }
        Poll::Ready(None)
    }

    /// Takes the next part of the body from the unread bytes, if it has arrived.
    fn decode(&mut self) -> io::Result<Option<Frame<Bytes>>> {
        match &mut self.next {
            _ if self.unread.is_empty() => {}
            Next::Head => {}
            Next::UntilClose => return Ok(Some(Frame::data(self.take_unread()))),
            Next::Chunk(0) => match self.unread.first_chunk() {
                Some(b"\r\n") => {
                    self.unread.advance(2);
                    self.next = Next::ChunkSize;
                }
                Some(_) => return Err(invalid("the end of a chunk")),
                None => {}
            },
            Next::Bytes(left) | Next::Chunk(left) => {
                let data = self.unread.split_to((*left).min(self.unread.len() as u64) as usize);
                *left -= data.len() as u64;
                return Ok(Some(Frame::data(data)));
            }
            Next::ChunkSize => match httparse::parse_chunk_size(&self.unread) {
                Ok(Complete((length, size))) if self.unread[0].is_ascii_hexdigit() => {
                    self.unread.advance(length);
                    self.next = if size == 0 { Next::Trailers } else { Next::Chunk(size) };
                }
                Ok(Partial) => {}
                Ok(Complete(_)) | Err(_) => return Err(invalid("the size of a chunk")),
            },
            Next::Trailers => {
                let mut room = [httparse::EMPTY_HEADER; MAX_HEADERS];
                if let Complete((length, parsed)) = httparse::parse_headers(&self.unread, &mut room).map_err(invalid)? {
                    let trailers =
                        (!parsed.is_empty()).then(|| collect(HeaderMap::new(), &self.unread, parsed)).transpose()?;
                    self.unread.advance(length);
                    self.next = Next::Bytes(0);
                    return Ok(trailers.map(Frame::trailers));
                }
            }
        }
        Ok(None)
    }
}
