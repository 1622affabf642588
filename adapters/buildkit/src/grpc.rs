//! The two directions of a streaming gRPC call. They work the same for a client and for a server.

use crate::error::BuildError;
use bytes::{Bytes, BytesMut};
use h2::{RecvStream, SendStream};
use http::HeaderMap;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use prost::Message;
use std::future::poll_fn;
use steersman_network::grpc::{check_status, framed, take_message};

/// The size of a message with file content.
pub(crate) const CHUNK_BYTES: usize = 32 << 10;
/// The HTTP/2 window of a stream. The default of 64 KiB would make a layer's speed depend on the round-trip time.
pub(crate) const WINDOW_BYTES: u32 = 4 << 20;

const OK: u16 = 0;
const UNKNOWN: u16 = 2;
const NOT_FOUND: u16 = 5;
pub(crate) const UNIMPLEMENTED: u16 = 12;

pub(crate) struct Sender(pub(crate) SendStream<Bytes>);

impl Sender {
    /// Sends a message. It waits while the other side is not reading.
    pub(crate) async fn send(&mut self, message: &impl Message) -> Result<(), BuildError> {
        let mut rest = framed(&message.encode_to_vec());
        while !rest.is_empty() {
            self.0.reserve_capacity(rest.len());
            while self.0.capacity() == 0 {
                let granted = poll_fn(|cx| self.0.poll_capacity(cx)).await;
                granted.ok_or_else(|| BuildError::Connection("the stream was closed".into()))??;
            }
            self.0.send_data(rest.split_to(self.0.capacity().min(rest.len())), false)?;
        }
        Ok(())
    }

    /// Ends a request.
    pub(crate) fn close(&mut self) -> Result<(), BuildError> {
        Ok(self.0.send_data(Bytes::new(), true)?)
    }

    /// Ends a response with the handler's result.
    pub(crate) fn finish(self, result: Result<(), BuildError>) {
        match result {
            Ok(()) => self.finish_with(OK, ""),
            Err(BuildError::NotFound(message)) => self.finish_with(NOT_FOUND, &message),
            Err(error) => self.finish_with(UNKNOWN, &error.to_string()),
        }
    }

    pub(crate) fn finish_with(mut self, code: u16, message: &str) {
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", code.into());
        let encoded = utf8_percent_encode(message, NON_ALPHANUMERIC).to_string();
        trailers.insert("grpc-message", encoded.parse().expect("percent-encoded text is a valid header"));
        let _cancelled = self.0.send_trailers(trailers);
    }
}

pub(crate) struct Receiver {
    stream: RecvStream,
    buffer: BytesMut,
}

impl Receiver {
    pub(crate) fn new(stream: RecvStream) -> Self {
        Receiver { stream, buffer: BytesMut::new() }
    }

    /// Returns the next message, or `None` if the stream has ended successfully.
    pub(crate) async fn next<T: Message + Default>(&mut self) -> Result<Option<T>, BuildError> {
        loop {
            if let Some(message) = take_message(&mut self.buffer)? {
                return T::decode(message).map(Some).map_err(BuildError::protocol);
            }
            let Some(data) = self.stream.data().await.transpose()? else {
                self.stream.trailers().await?.as_ref().map(check_status).transpose()?;
                return Ok(None);
            };
            self.stream.flow_control().release_capacity(data.len())?;
            self.buffer.extend_from_slice(&data);
        }
    }

    /// Returns the only message of a request or response.
    pub(crate) async fn one<T: Message + Default>(&mut self) -> Result<T, BuildError> {
        self.next().await?.ok_or_else(|| BuildError::protocol("a call ended without a message"))
    }
}
