//! Kubernetes' protocol for exec and attach: standard input, output and error, the result, and the
//! size of the terminal each have a channel of a WebSocket or a stream of SPDY.

use super::channels::{CLOSE, Channels, V4, V4_BASE64, V5};
use super::dialer::{Dialer, send_input};
use super::socket::Messages;
use super::spdy::{self, Event};
use crate::service::ApiService;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::ports::{PodStream, StdioOptions, StreamInput, StreamOutput, StreamTarget, TerminalSize};
use steersman_driver::api::node_request::NodeRequest;
use tokio::sync::mpsc;

const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const RESULT: u8 = 3;
const RESIZE: u8 = 4;
/// Values of the SPDY header `streamtype`, by channel.
const STREAM_TYPES: [&str; 5] = ["stdin", "stdout", "stderr", "error", "resize"];

/// Timeout for a SPDY client to open its streams, as in Kubernetes.
const STREAM_CREATION_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum wait for the first size of a terminal. Programs that start without one draw badly.
const FIRST_SIZE_TIMEOUT: Duration = Duration::from_millis(200);
/// Maximum length of a terminal's size as JSON.
const MAX_SIZE_BYTES: usize = 256;
/// Maximum input that a SPDY client may send before it has opened all streams.
const MAX_EARLY_MESSAGES: usize = 16;

/// A validated request to a node, whose stream is relayed to the client in the protocol of exec and attach.
#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) service: ApiService,
    pub(crate) node: Str,
    pub(crate) request: NodeRequest,
    /// The client's standard streams. The terminal's size arrives later.
    pub(crate) stdio: StdioOptions,
}

/// The exit code of a command, or the reason why it has none.
type Outcome = Result<i32, String>;

impl Command {
    /// Creates a command that connects a client's standard streams to a target in a pod.
    pub(crate) fn in_pod(dialer: Dialer, target: StreamTarget, stdio: StdioOptions) -> Self {
        Command { request: dialer.request(target), service: dialer.service, node: dialer.node, stdio }
    }

    /// Serves a WebSocket with one of the protocols in [`channels`](super::channels).
    pub(crate) async fn over_websocket(self, protocol: &str, messages: Messages) {
        let Messages { mut incoming, outgoing } = messages;
        let channels = Channels::of(protocol);
        // Clients wait for an empty message on the first channel that they read.
        let first = [(self.stdio.stdout, STDOUT), (self.stdio.stderr, STDERR)].into_iter().find(|(used, _)| *used);
        let _gone = outgoing.send(channels.encode(first.map_or(RESULT, |(_, channel)| channel), &[])).await;
        let (sender, receiver) = mpsc::channel(1);
        let mut input = InputDecoder { sender, size: Vec::new() };
        let read = async move {
            while let Some(message) = incoming.recv().await {
                match channels.decode(&message) {
                    Some((CLOSE, data)) if protocol == V5 && data[..] == [STDIN] => input.end().await,
                    Some((channel, data)) => input.data(channel, data).await,
                    None => {}
                }
            }
        };
        let encode = |channel, data: &[u8]| channels.encode(channel, data);
        let Some(outcome) = alongside(Box::pin(self.run(receiver, &outgoing, encode)), read).await else { return };
        let result = match (&outcome, status(&outcome)) {
            (_, status) if matches!(protocol, V5 | V4 | V4_BASE64) => status.to_string(),
            (Ok(0), _) => return,
            (_, status) => status["message"].as_str().unwrap_or_default().to_owned(),
        };
        let _gone = outgoing.send(channels.encode(RESULT, result.as_bytes())).await;
    }

    /// Serves a SPDY session with version 4 of the protocol.
    pub(crate) async fn over_spdy(self, messages: Messages) {
        let mut session = spdy::Session::new(messages);
        let outgoing = session.sender();
        let opened = tokio::time::timeout(STREAM_CREATION_TIMEOUT, accept_streams(&mut session, self.stdio)).await;
        let Ok(Some((streams, early))) = opened else { return };
        let (sender, receiver) = mpsc::channel(1);
        let mut input = InputDecoder { sender, size: Vec::new() };
        let channel_of = move |id| (0..).zip(streams).find(|(_, stream)| *stream == Some(id)).map(|(at, _)| at);
        let read = async move {
            let mut early = early.into_iter();
            while let Some(event) = match early.next() {
                None => session.next().await,
                early => early,
            } {
                match event {
                    Event::Open(id, _) => session.refuse(id).await,
                    Event::Data(id, data) => input.data(channel_of(id).unwrap_or(CLOSE), data).await,
                    Event::End(id) | Event::Reset(id) if channel_of(id) == Some(STDIN) => input.end().await,
                    Event::End(_) | Event::Reset(_) => {}
                }
            }
        };
        let encode = |channel: u8, data: &[u8]| spdy::data(streams[usize::from(channel)].unwrap_or_default(), data);
        let Some(outcome) = alongside(Box::pin(self.run(receiver, &outgoing, encode)), read).await else { return };
        let result = encode(RESULT, status(&outcome).to_string().as_bytes());
        for frame in [result].into_iter().chain(streams.into_iter().flatten().map(spdy::end)) {
            let _gone = outgoing.send(frame).await;
        }
    }

    /// Opens the stream and relays it. Returns `None` if the client leaves first.
    async fn run(
        self,
        mut messages: mpsc::Receiver<StreamInput>,
        outgoing: &mpsc::Sender<Bytes>,
        encode: impl Fn(u8, &[u8]) -> Bytes,
    ) -> Option<Outcome> {
        let Command { service, node, mut request, mut stdio } = self;
        let mut first = None;
        if let Some(terminal) = &mut stdio.terminal {
            match tokio::time::timeout(FIRST_SIZE_TIMEOUT, messages.recv()).await {
                Ok(Some(StreamInput::Resize(size))) => *terminal = size,
                other => first = other.ok().flatten(),
            }
        }
        if let NodeRequest::Pod { stream, .. } = &mut request
            && let Some(sent) = stream.target.stdio_mut()
        {
            *sent = stdio;
        }
        let PodStream { mut input, mut output } = match service.api().dial(&node, &request).await {
            Ok(stream) => stream,
            Err(error) => return Some(Err(error.to_string())),
        };
        let to_pod = async {
            if let Some(first) = first {
                input.send(first).await;
            }
            send_input(&mut messages, &mut *input).await;
        };
        let from_pod = async {
            loop {
                let message = match output.next().await {
                    Ok(StreamOutput::Data(data)) if stdio.stdout => encode(STDOUT, &data),
                    Ok(StreamOutput::Stderr(data)) if stdio.stderr => encode(STDERR, &data),
                    Ok(StreamOutput::Data(_) | StreamOutput::Stderr(_)) => continue,
                    Ok(StreamOutput::End(code)) => return Ok(code),
                    Err(error) => return Err(error.to_string()),
                };
                let _gone = outgoing.send(message).await;
            }
        };
        let server_stops = async {
            let _stopped = service.stopping().wait_for(|stop| *stop).await.is_ok();
        };
        tokio::select! {
            () = to_pod => None,
            outcome = from_pod => Some(outcome),
            // Without a result, a SPDY client would report success.
            () = server_stops => Some(Err("the server is stopping".to_owned())),
        }
    }
}

/// Returns the result of `main`. `other` runs until then at most.
pub(super) async fn alongside<T>(main: impl Future<Output = T>, other: impl Future<Output = ()>) -> T {
    let other = async {
        other.await;
        std::future::pending().await
    };
    tokio::select! {
        result = main => result,
        never = other => never,
    }
}

/// Accepts the streams that the options announce. Returns their IDs by channel, and the events that
/// came in between.
async fn accept_streams(session: &mut spdy::Session, stdio: StdioOptions) -> Option<([Option<u32>; 5], Vec<Event>)> {
    let expected = [stdio.stdin, stdio.stdout, stdio.stderr, true, stdio.terminal.is_some()];
    let mut streams = [None; 5];
    let mut early = Vec::new();
    while streams.map(|stream| stream.is_some()) != expected {
        match session.next().await? {
            Event::Open(id, headers) => match STREAM_TYPES.iter().position(|name| *name == headers.get("streamtype")) {
                Some(channel) if expected[channel] && streams[channel].is_none() => {
                    streams[channel] = Some(id);
                    session.accept(id).await;
                }
                Some(_) | None => session.refuse(id).await,
            },
            event if early.len() < MAX_EARLY_MESSAGES => early.push(event),
            _ => return None,
        }
    }
    Some((streams, early))
}

/// Turns the data of a client's channels into messages for the pod.
struct InputDecoder {
    sender: mpsc::Sender<StreamInput>,
    /// Start of the next size of the terminal.
    size: Vec<u8>,
}

#[derive(Deserialize)]
struct Size {
    #[serde(default, alias = "Width")]
    width: u16,
    #[serde(default, alias = "Height")]
    height: u16,
}

impl InputDecoder {
    async fn data(&mut self, channel: u8, data: Bytes) {
        let message = match channel {
            STDIN => Some(StreamInput::Data(data)),
            RESIZE => self.last_size(&data).map(StreamInput::Resize),
            _ => None,
        };
        if let Some(message) = message {
            let _ended = self.sender.send(message).await;
        }
    }

    async fn end(&mut self) {
        let _ended = self.sender.send(StreamInput::End).await;
    }

    /// Returns the last complete size in a sequence of flat JSON objects.
    fn last_size(&mut self, data: &[u8]) -> Option<TerminalSize> {
        let mut last = None;
        for byte in data {
            if self.size.len() < MAX_SIZE_BYTES {
                self.size.push(*byte);
            }
            if *byte == b'}' {
                last = serde_json::from_slice::<Size>(&std::mem::take(&mut self.size)).ok().or(last);
            }
        }
        last.map(|Size { width, height }| TerminalSize { width, height })
    }
}

/// Returns the result of a command as Kubernetes reports it.
fn status(outcome: &Outcome) -> Value {
    match outcome {
        Ok(0) => json!({"metadata": {}, "status": "Success"}),
        Ok(code) => json!({"metadata": {}, "status": "Failure", "reason": "NonZeroExitCode",
            "message": format!("command terminated with non-zero exit code: exit status {code}"),
            "details": {"causes": [{"reason": "ExitCode", "message": code.to_string()}]}}),
        Err(error) => json!({"metadata": {}, "status": "Failure", "reason": "InternalError", "code": 500,
            "message": format!("Internal error occurred: {error}"), "details": {"causes": [{"message": error}]}}),
    }
}
