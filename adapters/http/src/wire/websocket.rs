//! WebSockets: watches and logs for clients that send `Upgrade: websocket`, such as browsers and
//! Java's fabric8. The content is the same as over plain HTTP, with different framing. Clients send
//! only pings and the close frame.

use crate::permits::Permit;
use crate::wire::body::Body;
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use std::time::Duration;
use steersman_apiserver::address::Address;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message, Utf8Bytes};

/// GUID that is hashed with the client's key (RFC 6455, section 1.3).
const GUID: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// Prefix of the subprotocol that carries a bearer token. Browsers cannot set headers on
/// WebSockets.
const BEARER: &str = "base64url.bearer.authorization.k8s.io.";
/// Subprotocol for bytes encoded as text.
const BASE64: &str = "base64.binary.k8s.io";
/// Maximum message size from a client. The content is ignored.
const MAX_MESSAGE_BYTES: usize = 64 * 1024;
/// Timeout for the client to confirm the close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Framing of a response as messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Framing {
    /// One text message per line: the events of a watch.
    Lines,
    /// One binary message per chunk.
    Binary,
    /// One base64 text message per chunk.
    Base64,
}

impl Framing {
    /// Returns the framing for an address, or `None` if it is not served over WebSockets.
    pub(crate) fn of(address: &Address, watch: bool) -> Option<Self> {
        match address.subresource.as_str() {
            "log" => Some(Framing::Binary),
            _ => watch.then_some(Framing::Lines),
        }
    }

    /// Each chunk of a watch consists of whole lines.
    fn split(self, chunk: &Bytes) -> Result<Vec<Message>, Error> {
        let text = |bytes: Bytes| Utf8Bytes::try_from(bytes).map(Message::Text).map_err(|e| Error::Utf8(e.to_string()));
        match self {
            Framing::Lines => chunk.split_inclusive(|b| *b == b'\n').map(|l| text(chunk.slice_ref(l))).collect(),
            Framing::Binary => Ok(vec![Message::Binary(chunk.clone())]),
            Framing::Base64 => Ok(vec![Message::text(BASE64_STANDARD.encode(chunk))]),
        }
    }
}

/// Returns the elements of a comma-separated header.
pub(crate) fn header_tokens(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    headers.get_all(name).iter().filter_map(|v| v.to_str().ok()).flat_map(|v| v.split(',')).map(str::trim)
}

/// Returns the subprotocols that a client offers, without its bearer token.
pub(crate) fn protocols(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    header_tokens(headers, header::SEC_WEBSOCKET_PROTOCOL).filter(|p| !p.is_empty() && !p.starts_with(BEARER))
}

/// Returns the response to the client's key, if it has sent one.
pub(crate) fn accept_key(headers: &HeaderMap) -> Option<HeaderValue> {
    let key = headers.get(header::SEC_WEBSOCKET_KEY)?.to_str().ok()?;
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, format!("{key}{GUID}").as_bytes());
    HeaderValue::from_str(&BASE64_STANDARD.encode(hash)).ok()
}

/// Returns the bearer token that a browser sends as a subprotocol.
pub(crate) fn bearer_token(headers: &HeaderMap) -> Option<String> {
    let encoded =
        header_tokens(headers, header::SEC_WEBSOCKET_PROTOCOL).find_map(|token| token.strip_prefix(BEARER))?;
    String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(encoded).ok()?).ok()
}

/// WebSocket handshake that is not completed yet.
#[derive(Debug)]
pub(crate) struct Handshake {
    connection: OnUpgrade,
    permit: Option<Permit>,
    accept: HeaderValue,
    /// Subprotocol that the client prefers, if any.
    protocol: Option<HeaderValue>,
}

impl Handshake {
    /// Returns the WebSocket handshake of a request, or `None` if it has none or its connection
    /// cannot be upgraded.
    pub(crate) fn of(parts: &Parts) -> Option<Self> {
        let has =
            |name, wanted: &str| header_tokens(&parts.headers, name).any(|token| token.eq_ignore_ascii_case(wanted));
        if !has(header::UPGRADE, "websocket") || !has(header::CONNECTION, "upgrade") {
            return None;
        }
        Some(Handshake {
            accept: accept_key(&parts.headers)?,
            protocol: protocols(&parts.headers).next().and_then(|protocol| HeaderValue::from_str(protocol).ok()),
            permit: parts.extensions.get::<Permit>().cloned(),
            connection: parts.extensions.get::<OnUpgrade>().cloned()?,
        })
    }

    /// Switches protocols and sends a body as messages.
    pub(crate) fn accept(self, framing: Framing, body: Body) -> Response<Body> {
        let Handshake { connection, permit, accept, protocol } = self;
        let framing = match &protocol {
            Some(protocol) if framing == Framing::Binary && protocol == BASE64 => Framing::Base64,
            _ => framing,
        };
        tokio::spawn(async move {
            let _permit = permit;
            let sent = async {
                let connection = TokioIo::new(connection.await.map_err(std::io::Error::other)?);
                let config = WebSocketConfig::default().max_message_size(Some(MAX_MESSAGE_BYTES));
                send(WebSocketStream::from_raw_socket(connection, Role::Server, Some(config)).await, framing, body)
                    .await
            };
            if let Err(error) = sent.await {
                tracing::debug!(%error, "WebSocket closed with an error");
            }
        });
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        let headers = response.headers_mut();
        headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::SEC_WEBSOCKET_ACCEPT, accept);
        if let Some(protocol) = protocol {
            headers.insert(header::SEC_WEBSOCKET_PROTOCOL, protocol);
        }
        response
    }
}

/// Sends a body until it ends or the client closes the connection.
async fn send<S>(mut socket: WebSocketStream<S>, framing: Framing, mut body: Body) -> Result<(), Error>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    loop {
        let chunk = tokio::select! {
            chunk = body.frame() => chunk,
            // Reading also answers pings.
            received = socket.next() => match received {
                Some(Ok(_)) => continue,
                Some(Err(error)) => return Err(error),
                None => return Ok(()),
            },
        };
        let Some(chunk) = chunk else { break };
        let chunk = chunk.map_err(|error| Error::Io(std::io::Error::other(error)))?;
        if let Ok(bytes) = chunk.into_data() {
            for message in framing.split(&bytes)? {
                socket.feed(message).await?;
            }
            socket.flush().await?;
        }
    }
    let closed = async {
        socket.close(None).await?;
        while socket.next().await.transpose()?.is_some() {}
        Ok(())
    };
    tokio::time::timeout(CLOSE_TIMEOUT, closed).await.unwrap_or(Ok(()))
}
