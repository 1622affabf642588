//! Kubernetes' protocols for port-forward. Each connection to a port has one stream or channel for
//! its data, and one for an error.

use super::channels::{CLOSE, Channels};
use super::command::alongside;
use super::dialer::{Dialer, send_input};
use super::socket::Messages;
use super::spdy::{self, Event, Headers};
use bytes::Bytes;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use steersman_domain::ports::{PodStream, StreamInput, StreamOutput, StreamTarget};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

/// The protocol inside SPDY.
pub(crate) const PORT_FORWARD: &str = "portforward.k8s.io";
/// The WebSocket protocol whose messages carry a SPDY session.
pub(crate) const TUNNELED_SPDY: &str = "SPDY/3.1+portforward.k8s.io";
/// Maximum ports of a WebSocket with channels. In base64, their numbers must stay ASCII characters.
pub(crate) const MAX_PORTS: usize = 32;
/// Maximum concurrent connections of a SPDY session.
const MAX_CONNECTIONS: usize = 256;
/// Maximum queued input of a connection. Beyond it, the input of all connections of the session
/// waits, since clients have no flow control.
const MAX_QUEUED: usize = 8;
/// Maximum length of the ID that pairs the streams of a connection. kubectl sends a number.
const MAX_REQUEST_ID_BYTES: usize = 64;

/// Relays one connection until the pod closes it or the client leaves. Returns an error only if
/// there was no connection: kubectl ends its whole session after any error.
async fn forward(
    dialer: &Dialer,
    port: u16,
    mut messages: mpsc::Receiver<StreamInput>,
    outgoing: &mpsc::Sender<Bytes>,
    encode: impl Fn(&[u8]) -> Bytes,
) -> Result<(), String> {
    let failed = |error| format!("error forwarding port {port} to pod {}: {error}", dialer.pod_name());
    let PodStream { mut input, mut output } = dialer.open(StreamTarget::Port(port)).await.map_err(failed)?;
    let from_pod = async {
        while let Ok(StreamOutput::Data(data)) = output.next().await {
            let _gone = outgoing.send(encode(&data)).await;
        }
    };
    tokio::select! {
        () = send_input(&mut messages, &mut *input) => {}
        () = from_pod => {}
    }
    Ok(())
}

/// Serves a WebSocket with one connection to each port.
pub(crate) async fn over_channels(dialer: Dialer, ports: Vec<u16>, protocol: &str, messages: Messages) {
    let Messages { mut incoming, outgoing } = messages;
    let channels = Channels::of(protocol);
    let dialer = &dialer;
    let outgoing = &outgoing;
    let mut inputs = Vec::new();
    let mut connections = Vec::new();
    for (channel, port) in (0..=u8::MAX).step_by(2).zip(ports) {
        // Each channel starts with its port.
        for channel in [channel, channel + 1] {
            let _gone = outgoing.send(channels.encode(channel, &port.to_le_bytes())).await;
        }
        let (sender, receiver) = mpsc::channel(MAX_QUEUED);
        inputs.push(sender);
        connections.push(async move {
            let encode = |data: &[u8]| channels.encode(channel, data);
            if let Err(error) = forward(dialer, port, receiver, outgoing, encode).await {
                let _gone = outgoing.send(channels.encode(channel + 1, error.as_bytes())).await;
            }
        });
    }
    let read = async move {
        while let Some(message) = incoming.recv().await {
            let (channel, message) = match channels.decode(&message) {
                // Kubernetes has no half close here. Clients that do not know it never send it.
                Some((CLOSE, data)) if data.len() == 1 => (data[0], StreamInput::End),
                Some((channel, data)) => (channel, StreamInput::Data(data)),
                None => continue,
            };
            if let Some(input) = inputs.get(usize::from(channel / 2)).filter(|_| channel.is_multiple_of(2)) {
                let _closed = input.send(message).await;
            }
        }
    };
    alongside(join_all(connections), read).await;
}

/// The two streams of a connection, as far as the client has opened them.
#[derive(Default)]
struct Pair {
    error: Option<u32>,
    /// The data stream, with its port and its input.
    data: Option<(u32, u16, mpsc::Receiver<StreamInput>)>,
}

/// The client's end of a data stream.
struct Connection {
    input: mpsc::Sender<StreamInput>,
    /// Ends the connection when it is dropped.
    reset: Option<oneshot::Sender<()>>,
}

/// The connections of a SPDY session.
struct Forwarder {
    dialer: Dialer,
    session: spdy::Session,
    /// Pairs with one stream, by request ID.
    incomplete: BTreeMap<String, Pair>,
    /// By data stream.
    connections: BTreeMap<u32, Connection>,
    /// Each task returns the ID of its data stream.
    tasks: JoinSet<u32>,
}

/// Serves a SPDY session, in which the client opens connections at any time.
pub(crate) async fn over_spdy(dialer: Dialer, messages: Messages) {
    let incomplete = BTreeMap::new();
    let connections = BTreeMap::new();
    let mut this =
        Forwarder { dialer, session: spdy::Session::new(messages), incomplete, connections, tasks: JoinSet::new() };
    loop {
        tokio::select! {
            biased;
            Some(Ok(stream)) = this.tasks.join_next() => drop(this.connections.remove(&stream)),
            event = this.session.next() => match event {
                Some(event) => this.handle(event).await,
                None => break,
            },
        }
    }
    // The connections deliver their last input.
    let resets: Vec<_> = this.connections.into_values().map(|connection| connection.reset).collect();
    this.tasks.join_all().await;
    drop(resets);
}

impl Forwarder {
    async fn handle(&mut self, event: Event) {
        match event {
            Event::Open(stream, headers) => self.open(stream, &headers).await,
            Event::Data(stream, data) => self.send(stream, StreamInput::Data(data)).await,
            Event::End(stream) => self.send(stream, StreamInput::End).await,
            Event::Reset(stream) => {
                self.connections.remove(&stream);
                let has_stream = |pair: &Pair| pair.error.or(pair.data.as_ref().map(|data| data.0)) == Some(stream);
                self.incomplete.retain(|_, pair| !has_stream(pair));
            }
        }
    }

    async fn send(&mut self, stream: u32, message: StreamInput) {
        match self.connections.get(&stream) {
            Some(Connection { input, reset: Some(_) }) => drop(input.send(message).await),
            // Nothing reads the input before the pair is complete, so waiting would never end.
            Some(Connection { input, reset: None }) if input.try_send(message).is_err() => {
                self.incomplete.retain(|_, pair| pair.data.as_ref().is_none_or(|data| data.0 != stream));
                self.connections.remove(&stream);
                self.session.refuse(stream).await;
            }
            Some(_) | None => {}
        }
    }

    async fn open(&mut self, stream: u32, headers: &Headers) {
        let port = headers.get("port").parse::<u16>().ok().filter(|port| *port > 0);
        let id = headers.get("requestid");
        let has_room = self.incomplete.len() + self.tasks.len() < MAX_CONNECTIONS && id.len() <= MAX_REQUEST_ID_BYTES;
        let Some(port) = port.filter(|_| has_room || self.incomplete.contains_key(id)) else {
            return self.session.refuse(stream).await;
        };
        let mut pair = self.incomplete.remove(id).unwrap_or_default();
        match headers.get("streamtype") {
            "error" if pair.error.is_none() => {
                pair.error = Some(stream);
                self.session.accept(stream).await;
            }
            "data" if pair.data.is_none() => {
                let (input, receiver) = mpsc::channel(MAX_QUEUED);
                pair.data = Some((stream, port, receiver));
                self.connections.insert(stream, Connection { input, reset: None });
                self.session.accept(stream).await;
            }
            _ => self.session.refuse(stream).await,
        }
        match pair {
            Pair { error: Some(error), data: Some((data, port, input)) } => self.connect(data, error, port, input),
            Pair { error: None, data: None } => {}
            half => drop(self.incomplete.insert(id.to_owned(), half)),
        }
    }

    fn connect(&mut self, data: u32, error: u32, port: u16, input: mpsc::Receiver<StreamInput>) {
        let (reset, was_reset) = oneshot::channel();
        if let Some(connection) = self.connections.get_mut(&data) {
            connection.reset = Some(reset);
        }
        let dialer = self.dialer.clone();
        let outgoing = self.session.sender();
        self.tasks.spawn(async move {
            let result = tokio::select! {
                biased;
                result = forward(&dialer, port, input, &outgoing, |bytes| spdy::data(data, bytes)) => result,
                _ = was_reset => Ok(()),
            };
            let message = result.err().map(|message| spdy::data(error, message.as_bytes()));
            for frame in message.into_iter().chain([spdy::end(data), spdy::end(error)]) {
                let _gone = outgoing.send(frame).await;
            }
            data
        });
    }
}
