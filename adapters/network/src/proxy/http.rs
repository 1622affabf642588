//! Tracks the framing of HTTP/1.x messages (RFC 9112) in transit. It determines whether a request
//! is pending, and where a response head is, so that `Connection: close` can be added. Bodies are
//! counted, not stored.
//!
//! Anything that the parser does not understand makes the exchange *opaque*: all further bytes pass
//! unchanged and untracked, which is always safe.

mod body;
pub(super) mod observer;
pub(super) mod relay;

use body::Body;
use std::collections::VecDeque;

/// Maximum size of a tracked head. Servers commonly reject far smaller ones.
pub(super) const MAX_HEAD_BYTES: usize = 16 * 1024;
/// More header lines than this make the exchange opaque.
const MAX_HEADERS: usize = 128;
/// More pending pipelined requests than this make the exchange opaque.
const MAX_PIPELINED: usize = 64;

/// The state of a client's connection to one endpoint.
#[derive(Debug, Default)]
pub(super) struct Exchange {
    /// Pending requests, oldest first.
    pending: VecDeque<PendingRequest>,
    request: Option<Body>,
    response: Option<Body>,
    opaque: bool,
    closing: bool,
    /// Client or endpoint announced that the connection closes after the response.
    last: bool,
}

/// A pending request.
#[derive(Debug, Clone, Copy)]
struct PendingRequest {
    /// A HEAD request, whose response has no body.
    head_only: bool,
    /// The client closes the connection after this response.
    last: bool,
}

/// The result for bytes from the endpoint.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Scan {
    /// Number of parsed bytes. The rest is an incomplete head.
    pub(super) consumed: usize,
    /// Send this instead of the parsed bytes.
    pub(super) edited: Option<Vec<u8>>,
}

/// The exchange is no longer tracked.
struct Opaque;

impl Exchange {
    /// Returns whether no request is pending and all responses are complete.
    pub(super) fn is_idle(&self) -> bool {
        !self.opaque && self.pending.is_empty() && self.request.is_none() && self.response.is_none()
    }

    /// Returns whether the exchange is no longer tracked.
    pub(super) fn is_opaque(&self) -> bool {
        self.opaque
    }

    /// Returns whether the client was sent `Connection: close`. No further request is
    /// accepted from it.
    pub(super) fn is_closing(&self) -> bool {
        self.closing && self.request.is_none()
    }

    /// Returns whether the client expects to reuse the connection: all responses are complete, and
    /// neither side announced the end.
    pub(super) fn is_reusable(&self) -> bool {
        self.is_idle() && !self.closing && !self.last
    }

    /// Parses bytes from the client. Returns how many to forward; the rest is an incomplete head.
    pub(super) fn on_request(&mut self, data: &[u8]) -> usize {
        let mut at = 0;
        while at < data.len() && !self.opaque {
            let step = match self.request.take() {
                Some(body) => self.request_body(body, &data[at..]),
                None => self.request_head(&data[at..]),
            };
            match step {
                Ok(0) => return at,
                Ok(consumed) => at += consumed,
                Err(Opaque) => self.opaque = true,
            }
        }
        data.len()
    }

    /// Parses bytes from the endpoint. With `draining`, adds `Connection: close` to the response to
    /// the last pending request.
    pub(super) fn on_response(&mut self, data: &[u8], draining: bool) -> Scan {
        let mut at: usize = 0;
        let mut edited: Option<Vec<u8>> = None;
        while at < data.len() && !self.opaque {
            let rest = &data[at..];
            let step = match self.response.take() {
                Some(body) => self.response_body(body, rest).map(|consumed| (consumed, None)),
                None => self.response_head(rest, draining),
            };
            match step {
                Ok((0, _)) => return Scan { consumed: at, edited },
                Ok((consumed, None)) => {
                    if let Some(out) = &mut edited {
                        out.extend_from_slice(&rest[..consumed]);
                    }
                    at += consumed;
                }
                Ok((consumed, Some(head))) => {
                    edited.get_or_insert_with(|| data[..at].to_vec()).extend_from_slice(&head);
                    at += consumed;
                }
                Err(Opaque) => self.opaque = true,
            }
        }
        if let Some(out) = &mut edited {
            out.extend_from_slice(&data[at..]);
        }
        Scan { consumed: data.len(), edited }
    }

    fn request_body(&mut self, mut body: Body, data: &[u8]) -> Result<usize, Opaque> {
        let consumed = body.advance(data).ok_or(Opaque)?;
        self.request = (!body.is_done()).then_some(body);
        Ok(consumed)
    }

    fn response_body(&mut self, mut body: Body, data: &[u8]) -> Result<usize, Opaque> {
        let consumed = body.advance(data).ok_or(Opaque)?;
        self.response = (!body.is_done()).then_some(body);
        Ok(consumed)
    }

    fn request_head(&mut self, data: &[u8]) -> Result<usize, Opaque> {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut request = httparse::Request::new(&mut headers);
        let Some(length) = head_length(request.parse(data), data)? else { return Ok(0) };
        let method = request.method.ok_or(Opaque)?;
        if method == "CONNECT" || self.pending.len() >= MAX_PIPELINED {
            return Err(Opaque);
        }
        self.request = match framing(request.headers)? {
            Framing::None => None,
            Framing::Length(length) => Body::of_length(length),
            Framing::Chunked => Some(Body::chunked()),
            // Such a request has no reliable length (RFC 9112, 6.3).
            Framing::OtherCoding => return Err(Opaque),
        };
        let last = ends_connection(request.version, request.headers);
        self.pending.push_back(PendingRequest { head_only: method == "HEAD", last });
        Ok(length)
    }

    fn response_head(&mut self, data: &[u8], draining: bool) -> Result<(usize, Option<Vec<u8>>), Opaque> {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut response = httparse::Response::new(&mut headers);
        // There is no pending request, so this is not a response but, for example, a greeting or a
        // timeout notice.
        let request = *self.pending.front().ok_or(Opaque)?;
        let Some(length) = head_length(response.parse(data), data)? else { return Ok((0, None)) };
        let status = response.code.ok_or(Opaque)?;
        if status == 101 {
            return Err(Opaque);
        }
        if status < 200 {
            return Ok((length, None));
        }
        let framing = framing(response.headers)?;
        self.pending.pop_front();
        self.last |= request.last || ends_connection(response.version, response.headers);
        self.response = if request.head_only || status == 204 || status == 304 {
            None
        } else {
            match framing {
                Framing::Length(length) => Body::of_length(length),
                Framing::Chunked => Some(Body::chunked()),
                Framing::None | Framing::OtherCoding => Some(Body::until_close()),
            }
        };
        // Pipelined requests still get their responses, so only the last one closes the connection.
        if !draining || !self.pending.is_empty() {
            return Ok((length, None));
        }
        self.closing = true;
        Ok((length, Some(with_connection_close(&data[..length], response.headers))))
    }
}

fn head_length(parsed: httparse::Result<usize>, data: &[u8]) -> Result<Option<usize>, Opaque> {
    match parsed {
        Ok(httparse::Status::Complete(length)) => Ok(Some(length)),
        Ok(httparse::Status::Partial) if data.len() < MAX_HEAD_BYTES => Ok(None),
        Ok(httparse::Status::Partial) | Err(_) => Err(Opaque),
    }
}

/// Returns whether a message is the sender's last on this connection (RFC 9112, 9.3). With HTTP/1.0
/// it is, unless the headers say otherwise.
fn ends_connection(version: Option<u8>, headers: &[httparse::Header<'_>]) -> bool {
    let has_option = |wanted: &[u8]| connection_options(headers).any(|option| option.eq_ignore_ascii_case(wanted));
    has_option(b"close") || (version == Some(0) && !has_option(b"keep-alive"))
}

enum Framing {
    None,
    Length(u64),
    Chunked,
    OtherCoding,
}

/// Returns the length of a message (RFC 9112, 6.3). Contradictory headers make the exchange opaque.
fn framing(headers: &[httparse::Header<'_>]) -> Result<Framing, Opaque> {
    let mut found = Framing::None;
    for header in headers {
        let next = if header.name.eq_ignore_ascii_case("content-length") {
            Framing::Length(decimal(header.value).ok_or(Opaque)?)
        } else if header.name.eq_ignore_ascii_case("transfer-encoding") {
            let chunked = header.value.trim_ascii().eq_ignore_ascii_case(b"chunked");
            if chunked { Framing::Chunked } else { Framing::OtherCoding }
        } else {
            continue;
        };
        if !matches!(found, Framing::None) {
            return Err(Opaque);
        }
        found = next;
    }
    Ok(found)
}

fn decimal(value: &[u8]) -> Option<u64> {
    let digits = value.trim_ascii();
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// Replaces the `Connection` and `Keep-Alive` headers by one `Connection: close`. Other connection
/// options are kept, since they list the hop-by-hop headers.
fn with_connection_close(head: &[u8], headers: &[httparse::Header<'_>]) -> Vec<u8> {
    let mut out = Vec::with_capacity(head.len() + 24);
    let mut lines = head.split_inclusive(|byte| *byte == b'\n').peekable();
    while let Some(line) = lines.next() {
        let name = line.split(|byte| *byte == b':').next().unwrap_or_default();
        let dropped = name.eq_ignore_ascii_case(b"connection") || name.eq_ignore_ascii_case(b"keep-alive");
        if lines.peek().is_none() {
            out.extend_from_slice(b"Connection: close");
            let replaced = |option: &[u8]| {
                option.is_empty() || option.eq_ignore_ascii_case(b"close") || option.eq_ignore_ascii_case(b"keep-alive")
            };
            for option in connection_options(headers).filter(|option| !replaced(option)) {
                out.extend_from_slice(b", ");
                out.extend_from_slice(option);
            }
            out.extend_from_slice(b"\r\n");
        }
        if !dropped {
            out.extend_from_slice(line);
        }
    }
    out
}

fn connection_options<'a>(headers: &'a [httparse::Header<'a>]) -> impl Iterator<Item = &'a [u8]> {
    let lines = headers.iter().filter(|header| header.name.eq_ignore_ascii_case("connection"));
    lines.flat_map(|header| header.value.split(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}

#[cfg(test)]
mod tests;
