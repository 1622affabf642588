//! WebSockets with Kubernetes' channels: the first byte of a message is the number of its channel.

use super::retries::AttemptError;
use super::{Api, ApiRequest, StatusError, read_body};
use anyhow::Context as _;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt as _, StreamExt as _};
use hyper::header::{self, HeaderValue};
use hyper::upgrade::Upgraded;
use hyper::{HeaderMap, StatusCode};
use hyper_util::rt::TokioIo;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;

/// Channel whose messages name a channel that has ended.
const CLOSE: u8 = 255;

type Socket = WebSocketStream<TokioIo<Upgraded>>;

/// The sending half of a WebSocket.
pub struct ChannelSender(SplitSink<Socket, Message>);

/// The receiving half of a WebSocket.
pub struct ChannelReceiver(SplitStream<Socket>);

impl Api {
    /// Opens a WebSocket on a connection of its own.
    ///
    /// # Errors
    /// As [`Api::send`].
    pub async fn channels(
        &self,
        call: &ApiRequest,
        protocol: &'static str,
    ) -> anyhow::Result<(ChannelSender, ChannelReceiver)> {
        let mut key = [0; 16];
        getrandom::fill(&mut key).map_err(|error| anyhow::anyhow!("no random numbers: {error}"))?;
        let headers = HeaderMap::from_iter([
            (header::CONNECTION, HeaderValue::from_static("Upgrade")),
            (header::UPGRADE, HeaderValue::from_static("websocket")),
            (header::SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13")),
            (header::SEC_WEBSOCKET_KEY, HeaderValue::try_from(BASE64_STANDARD.encode(key))?),
            (header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(protocol)),
        ]);
        let response = self.send_to_first_reachable(call, &headers).await.map_err(AttemptError::into_error)?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Err(StatusError::parse(response.status(), &read_body(response).await?).into());
        }
        let connection = TokioIo::new(hyper::upgrade::on(response).await?);
        let (sink, stream) = WebSocketStream::from_raw_socket(connection, Role::Client, None).await.split();
        Ok((ChannelSender(sink), ChannelReceiver(stream)))
    }
}

impl ChannelSender {
    /// Sends data. Only the receiving half reports a lost connection.
    pub async fn send(&mut self, channel: u8, data: &[u8]) {
        let _lost = self.0.send(Message::binary([&[channel], data].concat())).await;
    }

    /// Ends the client's half of a channel.
    pub async fn end(&mut self, channel: u8) {
        self.send(CLOSE, &[channel]).await;
    }
}

impl ChannelReceiver {
    /// Returns the next message with its channel, or `None` at the end.
    ///
    /// # Errors
    /// When the connection breaks.
    pub async fn next(&mut self) -> anyhow::Result<Option<(u8, Bytes)>> {
        loop {
            match self.0.next().await.transpose().context("lost the connection to the server")? {
                Some(Message::Binary(bytes)) if !bytes.is_empty() => return Ok(Some((bytes[0], bytes.slice(1..)))),
                Some(Message::Close(_)) | None => return Ok(None),
                Some(_) => {}
            }
        }
    }
}
