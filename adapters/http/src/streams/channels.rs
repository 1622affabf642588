//! Kubernetes' channels in a WebSocket: the first byte of each message is the number of its channel.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;

/// Like version 4, and a message on [`CLOSE`] ends the client's half of a channel.
pub(crate) const V5: &str = "v5.channel.k8s.io";
/// The result of a command is a `Status` object instead of text.
pub(crate) const V4: &str = "v4.channel.k8s.io";
pub(crate) const V4_BASE64: &str = "v4.base64.channel.k8s.io";
pub(crate) const V1: &str = "channel.k8s.io";
pub(crate) const V1_BASE64: &str = "base64.channel.k8s.io";

/// Channel whose messages name a channel that has ended.
pub(super) const CLOSE: u8 = 255;

/// The encoding of messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Channels {
    /// If true, channels count from the character `0`, and the data is in base64.
    is_base64: bool,
}

impl Channels {
    pub(super) fn of(protocol: &str) -> Self {
        Channels { is_base64: matches!(protocol, V4_BASE64 | V1_BASE64) }
    }

    pub(super) fn encode(self, channel: u8, data: &[u8]) -> Bytes {
        match self.is_base64 {
            true => [&[b'0' + channel], BASE64_STANDARD.encode(data).as_bytes()].concat().into(),
            false => [&[channel], data].concat().into(),
        }
    }

    /// Returns the channel and the data of a message, or `None` if it is malformed.
    pub(super) fn decode(self, message: &Bytes) -> Option<(u8, Bytes)> {
        let channel = *message.first()?;
        let data = message.slice(1..);
        match self.is_base64 {
            true => Some((channel.checked_sub(b'0')?, BASE64_STANDARD.decode(data).ok()?.into())),
            false => Some((channel, data)),
        }
    }
}
