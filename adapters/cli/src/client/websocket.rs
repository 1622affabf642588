//! Opens the WebSockets for exec, attach and port forwarding.

use super::retries::AttemptError;
use super::{ApiRequest, HttpTransport, StatusError, read_body};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _, TryStreamExt as _};
use hyper::header::{self, HeaderValue};
use hyper::{HeaderMap, StatusCode};
use hyper_util::rt::TokioIo;
use std::future::ready;
use steersman_projects::Error;
use steersman_projects::ports::WebSocket;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;

impl HttpTransport {
    /// Opens a WebSocket on a connection of its own.
    pub(super) async fn open_websocket(&self, call: &ApiRequest, protocol: &'static str) -> anyhow::Result<WebSocket> {
        let mut key = [0; 16];
        getrandom::fill(&mut key).map_err(|error| anyhow::anyhow!("failed to generate random bytes: {error}"))?;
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
        let sink = sink.sink_map_err(connection_lost).with(|data: Bytes| ready(Ok(Message::Binary(data))));
        let open = stream.map_err(connection_lost).try_take_while(|message| ready(Ok(!message.is_close())));
        let messages = open.try_filter_map(|message| ready(Ok(message.is_binary().then(|| message.into_data()))));
        Ok(WebSocket { outgoing: Box::pin(sink), incoming: messages.boxed() })
    }
}

fn connection_lost(error: tokio_tungstenite::tungstenite::Error) -> Error {
    Error::connection(anyhow::Error::new(error).context("lost the connection to the server"))
}
