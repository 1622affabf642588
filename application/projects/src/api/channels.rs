//! WebSockets with Kubernetes' channels: the first byte of a message is the number of its channel.

use super::{ApiClient, ApiRequest};
use crate::errors::Result;
use crate::ports::{ByteSink, ByteStream};
use bytes::Bytes;
use futures_util::{SinkExt as _, TryStreamExt as _};

/// Channel whose messages name a channel that has ended.
const CLOSE: u8 = 255;

/// The sending half of a WebSocket.
pub struct ChannelSender(ByteSink);

/// The receiving half of a WebSocket.
pub struct ChannelReceiver(ByteStream);

impl ApiClient {
    /// Opens a WebSocket on a connection of its own.
    ///
    /// # Errors
    /// As [`ApiClient::lines`].
    pub async fn channels(
        &self,
        call: &ApiRequest,
        protocol: &'static str,
    ) -> Result<(ChannelSender, ChannelReceiver)> {
        let socket = self.transport.upgrade(call, protocol).await?;
        Ok((ChannelSender(socket.outgoing), ChannelReceiver(socket.incoming)))
    }
}

impl ChannelSender {
    /// Sends data. Only the receiving half reports a lost connection.
    pub async fn send(&mut self, channel: u8, data: &[u8]) {
        let _lost = self.0.send(Bytes::from([&[channel], data].concat())).await;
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
    pub async fn next(&mut self) -> Result<Option<(u8, Bytes)>> {
        while let Some(bytes) = self.0.try_next().await? {
            if let Some(channel) = bytes.first() {
                return Ok(Some((*channel, bytes.slice(1..))));
            }
        }
        Ok(None)
    }
}
