//! The server side of SPDY/3.1, as far as Kubernetes uses it: the client opens all streams, and
//! replies have no headers. Kubernetes' clients ignore flow control, so there is none.

mod decode;
mod dictionary;
#[cfg(test)]
mod tests;

use super::socket::Messages;
use bytes::{BufMut as _, Bytes, BytesMut};
pub(crate) use decode::Headers;
use decode::{CONTROL, Decoder, FIN, Frame, GOAWAY, PING, RST_STREAM, SYN_REPLY};
use tokio::sync::mpsc;

/// A ping by the server, whose IDs are even.
pub(super) const KEEPALIVE: &[u8] = &[0x80, 3, 0, 6, 0, 0, 0, 4, 0, 0, 0, 2];
/// Status of a stream that is reset before any work was done.
const REFUSED_STREAM: u32 = 3;
/// Status of a session that the client's error ends.
const PROTOCOL_ERROR: u32 = 1;
/// Start of a zlib stream with a dictionary, without the dictionary's ID.
const ZLIB_HEADER: [u8; 2] = [0x78, 0xbb];
/// A header block without headers, as a stored deflate block. An empty block follows, without which
/// Go's decompressor waits for more.
const NO_HEADERS: [u8; 14] = [0, 4, 0, 0xfb, 0xff, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff];

fn frame(first: u32, flags: u8, payload: &[&[u8]]) -> Bytes {
    let length: usize = payload.iter().map(|part| part.len()).sum();
    let mut frame = BytesMut::with_capacity(8 + length);
    frame.put_u32(first);
    frame.put_u8(flags);
    frame.put_uint(length as u64, 3);
    payload.iter().for_each(|part| frame.put_slice(part));
    frame.freeze()
}

/// Returns a frame with data of a stream, which must be shorter than 16 MiB.
pub(super) fn data(stream: u32, bytes: &[u8]) -> Bytes {
    frame(stream, 0, &[bytes])
}

/// Returns the frame that ends the server's half of a stream.
pub(super) fn end(stream: u32) -> Bytes {
    frame(stream, FIN, &[])
}

/// An action of the client.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// A new stream, which the caller must accept or refuse.
    Open(u32, Headers),
    Data(u32, Bytes),
    /// The end of the client's half of a stream.
    End(u32),
    /// The end of both halves of a stream.
    Reset(u32),
}

/// A session with a client.
pub(super) struct Session {
    messages: Messages,
    decoder: Decoder,
    has_replied: bool,
    /// Response to a ping that is not sent yet.
    pong: Option<u32>,
}

impl Session {
    pub(super) fn new(messages: Messages) -> Self {
        Session { messages, decoder: Decoder::new(), has_replied: false, pong: None }
    }

    /// Returns the queue for frames to the client.
    pub(super) fn sender(&self) -> mpsc::Sender<Bytes> {
        self.messages.outgoing.clone()
    }

    /// Returns the next event, or `None` if the client has left or violates the protocol. Cancel
    /// safe.
    pub(super) async fn next(&mut self) -> Option<Event> {
        loop {
            match self.decoder.next() {
                Ok(Some(Frame::Open(stream, headers))) => return Some(Event::Open(stream, headers)),
                Ok(Some(Frame::Data(stream, bytes))) => return Some(Event::Data(stream, bytes)),
                Ok(Some(Frame::End(stream))) => return Some(Event::End(stream)),
                Ok(Some(Frame::Reset(stream))) => return Some(Event::Reset(stream)),
                // Even IDs are the responses to the server's pings.
                Ok(Some(Frame::Ping(id))) => self.pong = Some(id).filter(|id| id % 2 == 1).or(self.pong),
                // Input must not wait for a client that does not read its output.
                Ok(None) => tokio::select! {
                    biased;
                    space = self.messages.outgoing.reserve(), if self.pong.is_some() => {
                        if let (Some(id), Ok(space)) = (self.pong.take(), space) {
                            space.send(frame(CONTROL | PING, 0, &[&id.to_be_bytes()]));
                        }
                    }
                    bytes = self.messages.incoming.recv() => self.decoder.push(&bytes?),
                },
                Err(error) => {
                    tracing::debug!(%error, "closing a SPDY connection");
                    let away = frame(CONTROL | GOAWAY, 0, &[&[0; 4], &PROTOCOL_ERROR.to_be_bytes()]);
                    let _full = self.messages.outgoing.try_send(away);
                    return None;
                }
            }
        }
    }

    /// Accepts a new stream.
    pub(super) async fn accept(&mut self, stream: u32) {
        let start = [&ZLIB_HEADER[..], &dictionary::ID.to_be_bytes()].concat();
        let start = if std::mem::replace(&mut self.has_replied, true) { &[][..] } else { &start };
        let reply = frame(CONTROL | SYN_REPLY, 0, &[&stream.to_be_bytes(), start, &NO_HEADERS]);
        let _gone = self.messages.outgoing.send(reply).await;
    }

    /// Refuses a new stream.
    pub(super) async fn refuse(&mut self, stream: u32) {
        let reset = frame(CONTROL | RST_STREAM, 0, &[&stream.to_be_bytes(), &REFUSED_STREAM.to_be_bytes()]);
        let _gone = self.messages.outgoing.send(reset).await;
    }
}
