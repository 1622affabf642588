//! An upgraded connection as two bounded queues of messages, with or without WebSocket framing.

use crate::auth::grant::Grant;
use crate::permits::Permit;
use crate::wire::body::Body;
use crate::wire::websocket::{accept_key, header_tokens};
use bytes::{Bytes, BytesMut};
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt as _, StreamExt as _};
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Response, StatusCode, header};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use std::io;
use std::pin::pin;
use std::time::Duration;
use steersman_apiserver::status::Failure;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::sync::{mpsc, watch};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Message, Utf8Bytes};

/// Header with the protocols that a SPDY client offers, and with the one that the server selects.
const SPDY_PROTOCOL: HeaderName = HeaderName::from_static("x-stream-protocol-version");
/// Maximum size of a WebSocket message. Some clients send a whole file as one.
const MAX_MESSAGE_BYTES: usize = 32 << 20;
/// Maximum queued messages in each direction. One is enough to overlap reading and writing.
const MAX_QUEUED: usize = 2;
const READ_BYTES: usize = 32 * 1024;
/// Interval between messages on a silent connection. They keep it open in proxies, and reveal that
/// a client has left while its input is not read.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Time in which a session may deliver the last input of a client that has left.
const LAST_INPUT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time in which a session may report that the server stops.
const STOP_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// Timeout for a client to read the last output and close. Closing first could discard that output.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);

/// The messages of a connection. Without WebSocket framing, their boundaries have no meaning.
pub(crate) struct Messages {
    /// Ends when the client has left.
    pub(crate) incoming: mpsc::Receiver<Bytes>,
    /// The connection closes when the last clone is dropped.
    pub(crate) outgoing: mpsc::Sender<Bytes>,
}

/// Framing of an upgraded connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    Spdy,
    WebSocket,
}

/// The connection of a request that asks for another protocol.
pub(crate) struct Upgrade<'a> {
    pub(crate) transport: Transport,
    headers: &'a HeaderMap,
    connection: OnUpgrade,
    permit: Option<Permit>,
    grant: Option<&'a Grant>,
}

impl<'a> Upgrade<'a> {
    /// Returns the upgrade of a request.
    ///
    /// # Errors
    /// If it asks for neither WebSocket nor SPDY, or its connection cannot be upgraded.
    pub(crate) fn of(
        headers: &'a HeaderMap,
        extensions: &Extensions,
        grant: Option<&'a Grant>,
    ) -> Result<Self, Failure> {
        let has = |name, wanted: &str| header_tokens(headers, name).any(|token| token.eq_ignore_ascii_case(wanted));
        let transport = match has(header::CONNECTION, "upgrade") {
            true if has(header::UPGRADE, "websocket") => accept_key(headers).map(|_| Transport::WebSocket),
            true if has(header::UPGRADE, "SPDY/3.1") => Some(Transport::Spdy),
            _ => None,
        };
        let (Some(transport), Some(connection)) = (transport, extensions.get::<OnUpgrade>().cloned()) else {
            return Err(Failure::bad_request("Upgrade request required"));
        };
        Ok(Upgrade { transport, headers, connection, permit: extensions.get::<Permit>().cloned(), grant })
    }

    /// Returns the client's first protocol that is supported. A WebSocket client that offers none
    /// gets the empty one.
    ///
    /// # Errors
    /// If none is supported.
    pub(crate) fn negotiate(&self, supported: &[&'static str]) -> Result<&'static str, Failure> {
        let offered: Vec<&str> = match self.transport {
            Transport::Spdy => header_tokens(self.headers, SPDY_PROTOCOL).collect(),
            Transport::WebSocket => crate::wire::websocket::protocols(self.headers).collect(),
        };
        if offered.is_empty() && self.transport == Transport::WebSocket {
            return Ok("");
        }
        offered.iter().find_map(|name| supported.iter().find(|known| *known == name).copied()).ok_or_else(|| {
            Failure::forbidden(format!(
                "unable to upgrade: unable to negotiate protocol: client supports [{}], server accepts [{}]",
                offered.join(" "),
                supported.join(" ")
            ))
        })
    }

    /// Switches to a protocol, and runs a session until it ends, the grant ends or `stopping` becomes true.
    pub(crate) fn accept<F>(
        self,
        protocol: &'static str,
        mut stopping: watch::Receiver<bool>,
        session: impl FnOnce(Messages) -> F + Send + 'static,
    ) -> Response<Body>
    where
        F: Future<Output = ()> + Send,
    {
        let Upgrade { transport, headers, connection, permit, grant } = self;
        let revoked = Grant::ended(grant);
        tokio::spawn(async move {
            let _permit = permit;
            let Ok(connection) = connection.await else { return };
            let (reader, writer) = split(TokioIo::new(connection), transport, protocol.contains("base64")).await;
            let stopped = async {
                let _stopped = stopping.wait_for(|stop| *stop).await.is_ok();
                tokio::time::sleep(STOP_GRACE_PERIOD).await;
            };
            tokio::select! {
                biased;
                _ = revoked => {}
                () = Box::pin(run(reader, writer, session)) => {}
                () = stopped => {}
            }
        });
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        let (name, protocol_header) = match transport {
            Transport::Spdy => ("SPDY/3.1", SPDY_PROTOCOL),
            Transport::WebSocket => ("websocket", header::SEC_WEBSOCKET_PROTOCOL),
        };
        let reply = response.headers_mut();
        reply.insert(header::UPGRADE, HeaderValue::from_static(name));
        reply.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        reply.extend(accept_key(headers).map(|key| (header::SEC_WEBSOCKET_ACCEPT, key)));
        if !protocol.is_empty() {
            reply.insert(protocol_header, HeaderValue::from_static(protocol));
        }
        response
    }
}

type Connection = TokioIo<Upgraded>;

enum Reader {
    Plain(ReadHalf<Connection>),
    WebSocket(SplitStream<WebSocketStream<Connection>>),
}

enum Writer {
    Plain(WriteHalf<Connection>),
    WebSocket { sink: SplitSink<WebSocketStream<Connection>, Message>, is_text: bool },
}

async fn split(connection: Connection, transport: Transport, is_text: bool) -> (Reader, Writer) {
    if transport == Transport::Spdy {
        let (reader, writer) = tokio::io::split(connection);
        return (Reader::Plain(reader), Writer::Plain(writer));
    }
    let limit = Some(MAX_MESSAGE_BYTES);
    let config = WebSocketConfig::default().read_buffer_size(READ_BYTES).max_message_size(limit).max_frame_size(limit);
    let (sink, stream) = WebSocketStream::from_raw_socket(connection, Role::Server, Some(config)).await.split();
    (Reader::WebSocket(stream), Writer::WebSocket { sink, is_text })
}

impl Reader {
    /// Returns the next message, or `None` when the client has left. Cancel safe.
    async fn next(&mut self) -> Option<Bytes> {
        match self {
            Reader::Plain(reader) => {
                let mut bytes = BytesMut::with_capacity(READ_BYTES);
                (reader.read_buf(&mut bytes).await.ok()? > 0).then(|| bytes.freeze())
            }
            // Reading also responds to pings and to the close frame.
            Reader::WebSocket(stream) => loop {
                if let message @ (Message::Binary(_) | Message::Text(_)) = stream.next().await?.ok()? {
                    return Some(message.into_data());
                }
            },
        }
    }
}

impl Writer {
    /// Sends a message, or a keepalive for `None`.
    async fn send(&mut self, message: Option<Bytes>) -> io::Result<()> {
        match self {
            Writer::Plain(writer) => {
                writer.write_all(message.as_deref().unwrap_or(super::spdy::KEEPALIVE)).await?;
                writer.flush().await
            }
            Writer::WebSocket { sink, is_text } => {
                let message = match message {
                    Some(bytes) if *is_text => Message::Text(Utf8Bytes::try_from(bytes).map_err(io::Error::other)?),
                    Some(bytes) => Message::Binary(bytes),
                    // kubectl gives up without pongs, and its pings may wait behind unread input.
                    None => Message::Pong(Bytes::new()),
                };
                sink.send(message).await.map_err(io::Error::other)
            }
        }
    }

    /// Sends all messages of a queue, then closes the server's half of the connection.
    async fn send_all(&mut self, mut messages: mpsc::Receiver<Bytes>) -> io::Result<()> {
        loop {
            match tokio::time::timeout(KEEPALIVE_INTERVAL, messages.recv()).await {
                Ok(None) => break,
                message => self.send(message.ok().flatten()).await?,
            }
        }
        match self {
            Writer::Plain(writer) => writer.shutdown().await,
            Writer::WebSocket { sink, .. } => {
                // kubectl reports every other code as an error.
                let frame = CloseFrame { code: CloseCode::Normal, reason: Utf8Bytes::default() };
                sink.send(Message::Close(Some(frame))).await.map_err(io::Error::other)
            }
        }
    }
}

/// Moves messages between a connection and a session, until both have ended.
async fn run<F: Future<Output = ()>>(mut reader: Reader, mut writer: Writer, session: impl FnOnce(Messages) -> F) {
    let (received, incoming) = mpsc::channel(MAX_QUEUED);
    let (outgoing, unsent) = mpsc::channel(MAX_QUEUED);
    let read = async move {
        while let Some(message) = reader.next().await {
            let _session_ended = received.send(message).await;
        }
    };
    let write = async move {
        if writer.send_all(unsent).await.is_ok() {
            tokio::time::sleep(CLOSE_TIMEOUT).await;
        }
    };
    let mut read = pin!(read);
    let mut session = pin!(session(Messages { incoming, outgoing }));
    let mut is_reading = true;
    let mut is_running = true;
    let mut write = Box::pin(write);
    while is_reading {
        tokio::select! {
            () = &mut read => is_reading = false,
            () = &mut write => break,
            () = &mut session, if is_running => is_running = false,
        }
    }
    // The client has left, and the session's output is discarded from here on.
    drop(write);
    if is_running {
        let rest = async move {
            if is_reading {
                read.await
            }
        };
        let _unfinished = tokio::time::timeout(LAST_INPUT_TIMEOUT, async { tokio::join!(rest, session) }).await;
    }
}
