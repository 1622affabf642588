//! One stream to a node on the two bodies of an HTTP/2 request: between a server and an agent, or
//! between two servers. Each frame has a type byte, a four-byte length and a payload.
//!
//! | Direction | Frames |
//! |---|---|
//! | to the pod | `OPEN`, then `DATA`, `RESIZE` and `END` |
//! | from the pod | `OPENED`, then `DATA` and `STDERR`, then `END`; or `FAILED` at any time |
//! | both | `CREDIT` |
//!
//! HTTP/2 has one window for a whole connection, which an agent also uses for its heartbeats. So
//! each side always reads its body, and the link has its own flow control: a sender may be one
//! window ahead of the credit that the receiver has returned.

use super::request_codec::Open;
use crate::wire::body::Body;
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures_util::stream;
use http_body_util::BodyExt as _;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::ports::{
    PodStream, RuntimeError, StreamInput, StreamOutput, StreamReceiver, StreamSender, TerminalSize,
};
use steersman_driver::api::node_request::{UNKNOWN_REQUEST, unknown_request};
use tokio::sync::{Semaphore, mpsc, watch};

const OPEN: u8 = 1;
const OPENED: u8 = 2;
const FAILED: u8 = 3;
const DATA: u8 = 4;
const STDERR: u8 = 5;
const RESIZE: u8 = 6;
const END: u8 = 7;
const CREDIT: u8 = 8;

const HEADER_BYTES: usize = 5;
/// Maximum bytes that a receiver buffers for one stream.
const WINDOW_BYTES: usize = 1 << 20;
/// Maximum payload of a frame. It fits into the window beside credit that is not returned yet.
const MAX_PAYLOAD_BYTES: usize = WINDOW_BYTES / 2;
/// Cost of a frame in addition to its payload, which limits the number of tiny frames.
const FRAME_COST: usize = 128;
/// Timeout for the first frame: more than a runtime may take to start a program.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// What a 0.1.5 node answers to any unknown request, because it tries to parse each one as connection tests last.
const UNKNOWN_TO_0_1_5: &str = "the node does not support these connection tests: update steer on that node";

#[derive(Serialize, Deserialize)]
struct Failed {
    /// True if another server may succeed.
    unavailable: bool,
    message: String,
}

impl From<Failed> for ApiError {
    fn from(Failed { unavailable, message }: Failed) -> Self {
        if unavailable {
            ApiError::Unavailable(message)
        } else if message.ends_with(UNKNOWN_REQUEST) || message == UNKNOWN_TO_0_1_5 {
            unknown_request()
        } else {
            ApiError::BadRequest(message)
        }
    }
}

struct Frame {
    kind: u8,
    payload: Bytes,
}

fn encode(kind: u8, payload: &[u8]) -> Bytes {
    let mut frame = BytesMut::with_capacity(HEADER_BYTES + payload.len());
    frame.put_u8(kind);
    frame.put_u32(u32::try_from(payload.len()).unwrap_or(u32::MAX));
    frame.put_slice(payload);
    frame.freeze()
}

/// One side of a link, before it has the body of the other side.
pub(crate) struct LinkBuilder(mpsc::UnboundedSender<Bytes>);

/// One side of a link. Its body ends when both halves are dropped.
pub(crate) struct StreamLink {
    writer: Writer,
    reader: Reader,
    /// Closes when the body of the other side has ended.
    is_open: watch::Receiver<()>,
}

struct Writer {
    /// Bounded by the credit.
    frames: mpsc::UnboundedSender<Bytes>,
    credit: Arc<Semaphore>,
}

struct Reader {
    /// Bounded by `space`.
    frames: mpsc::UnboundedReceiver<Frame>,
    space: Arc<Semaphore>,
    replies: mpsc::UnboundedSender<Bytes>,
    unreturned: usize,
}

impl LinkBuilder {
    /// Returns a builder, and the body to send.
    pub(crate) fn new() -> (Self, Body) {
        let (frames, mut unsent) = mpsc::unbounded_channel();
        (LinkBuilder(frames), Body::stream(stream::poll_fn(move |cx| unsent.poll_recv(cx).map(|f| f.map(Ok)))))
    }

    /// Starts to read the body of the other side.
    pub(crate) fn connect(self, body: Body) -> StreamLink {
        let credit = Arc::new(Semaphore::new(WINDOW_BYTES));
        let space = Arc::new(Semaphore::new(WINDOW_BYTES));
        let (received, frames) = mpsc::unbounded_channel();
        let (open, is_open) = watch::channel(());
        let writer = Writer { frames: self.0.clone(), credit: credit.clone() };
        let reader = Reader { frames, space: space.clone(), replies: self.0, unreturned: 0 };
        tokio::spawn(async move {
            if read_frames(body, &received, &credit, &space).await.is_none() {
                tracing::warn!("closing a pod stream: the peer violated the protocol");
            }
            credit.close();
            drop(open);
        });
        StreamLink { writer, reader, is_open }
    }
}

/// Reads a body to its end. Returns `None` after an invalid frame, or one beyond the window.
async fn read_frames(
    mut body: Body,
    received: &mpsc::UnboundedSender<Frame>,
    credit: &Semaphore,
    space: &Semaphore,
) -> Option<()> {
    let mut buffer = BytesMut::new();
    while let Some(Ok(chunk)) = body.frame().await {
        buffer.extend_from_slice(chunk.data_ref().map_or(&[], |data| data));
        while let Some(mut header) = buffer.get(..HEADER_BYTES) {
            let kind = header.get_u8();
            let length = header.get_u32() as usize;
            if length > MAX_PAYLOAD_BYTES {
                return None;
            }
            if buffer.len() < HEADER_BYTES + length {
                break;
            }
            let mut payload = buffer.split_to(HEADER_BYTES + length).freeze().slice(HEADER_BYTES..);
            if kind == CREDIT {
                let returned = payload.try_get_u32().ok()? as usize;
                credit.add_permits(returned.min(WINDOW_BYTES.saturating_sub(credit.available_permits())));
            } else {
                space.try_acquire_many(u32::try_from(length + FRAME_COST).ok()?).ok()?.forget();
                // Reading on lets the other side send the rest of its body, and end it.
                let _unwanted = received.send(Frame { kind, payload });
            }
        }
    }
    Some(())
}

impl Writer {
    /// Sends a frame once there is credit for it. Discards it if the link is closed.
    async fn write(&self, kind: u8, payload: &[u8]) {
        let cost = u32::try_from(payload.len() + FRAME_COST).unwrap_or(u32::MAX);
        if let Ok(credit) = self.credit.acquire_many(cost).await {
            credit.forget();
            let _closed = self.frames.send(encode(kind, payload));
        }
    }

    async fn write_data(&self, kind: u8, bytes: &[u8]) {
        for chunk in bytes.chunks(MAX_PAYLOAD_BYTES) {
            self.write(kind, chunk).await;
        }
    }

    async fn fail(&self, unavailable: bool, message: String) {
        let message = message.chars().take(4096).collect();
        self.write(FAILED, &serde_json::to_vec(&Failed { unavailable, message }).unwrap_or_default()).await;
    }
}

impl Reader {
    /// Returns the next frame, or `None` once the link is closed. Cancel safe.
    async fn read(&mut self) -> Option<Frame> {
        let frame = self.frames.recv().await?;
        self.unreturned += frame.payload.len() + FRAME_COST;
        if self.unreturned >= WINDOW_BYTES / 4 {
            let returned = std::mem::take(&mut self.unreturned);
            self.space.add_permits(returned);
            let _closed = self.replies.send(encode(CREDIT, &u32::try_from(returned).ok()?.to_be_bytes()));
        }
        Some(frame)
    }

    async fn read_first(&mut self) -> Option<Frame> {
        tokio::time::timeout(OPEN_TIMEOUT, self.read()).await.ok()?
    }
}

/// Returns the error in a frame, or that of a lost link.
fn failure(frame: Option<Frame>) -> Failed {
    let reported = frame.filter(|frame| frame.kind == FAILED).and_then(|f| serde_json::from_slice(&f.payload).ok());
    reported.unwrap_or_else(|| Failed { unavailable: true, message: "lost the connection to the pod's node".into() })
}

impl StreamLink {
    /// Opens a stream through the other side.
    pub(crate) async fn open(mut self, request: Open) -> Result<PodStream, ApiError> {
        let open = serde_json::to_vec(&request).ok().filter(|json| json.len() <= MAX_PAYLOAD_BYTES);
        self.writer.write(OPEN, &open.ok_or_else(|| ApiError::BadRequest("the command is too long".into()))?).await;
        match self.reader.read_first().await {
            Some(Frame { kind: OPENED, .. }) => {
                Ok(PodStream { input: Box::new(self.writer), output: Box::new(self.reader) })
            }
            other => Err(failure(other).into()),
        }
    }

    /// Opens the stream that the other side requests, and relays it until either end closes.
    pub(crate) async fn serve<R, F>(self, decode: fn(Open) -> Option<R>, open: impl FnOnce(R) -> F)
    where
        F: Future<Output = Result<PodStream, ApiError>>,
    {
        let StreamLink { writer, mut reader, mut is_open } = self;
        let first = reader.read_first().await.filter(|frame| frame.kind == OPEN);
        let Some(request) = first.and_then(|frame| decode(serde_json::from_slice(&frame.payload).ok()?)) else {
            return writer.fail(false, UNKNOWN_REQUEST.into()).await;
        };
        let PodStream { mut input, mut output } = match open(request).await {
            Ok(stream) => stream,
            Err(error) => return writer.fail(matches!(error, ApiError::Unavailable(_)), error.to_string()).await,
        };
        writer.write(OPENED, &[]).await;
        let to_pod = async {
            while let Some(frame) = reader.read().await {
                if let Some(message) = decode_input(frame) {
                    input.send(message).await;
                }
            }
        };
        let from_pod = async {
            loop {
                match output.next().await {
                    Ok(StreamOutput::Data(bytes)) => writer.write_data(DATA, &bytes).await,
                    Ok(StreamOutput::Stderr(bytes)) => writer.write_data(STDERR, &bytes).await,
                    Ok(StreamOutput::End(code)) => return writer.write(END, &code.to_be_bytes()).await,
                    Err(error) => return writer.fail(false, error.to_string()).await,
                }
            }
        };
        tokio::select! {
            biased;
            () = to_pod => {}
            () = from_pod => {}
            // Both directions may be blocked.
            _ = is_open.changed() => {}
        }
    }
}

fn decode_input(mut frame: Frame) -> Option<StreamInput> {
    match frame.kind {
        DATA => Some(StreamInput::Data(frame.payload)),
        END => Some(StreamInput::End),
        RESIZE => {
            let width = frame.payload.try_get_u16().ok()?;
            let height = frame.payload.try_get_u16().ok()?;
            Some(StreamInput::Resize(TerminalSize { width, height }))
        }
        _ => None,
    }
}

#[async_trait::async_trait]
impl StreamSender for Writer {
    async fn send(&mut self, input: StreamInput) {
        match input {
            StreamInput::Data(bytes) => self.write_data(DATA, &bytes).await,
            StreamInput::End => self.write(END, &[]).await,
            StreamInput::Resize(size) => {
                self.write(RESIZE, [size.width.to_be_bytes(), size.height.to_be_bytes()].as_flattened()).await;
            }
        }
    }
}

#[async_trait::async_trait]
impl StreamReceiver for Reader {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        match self.read().await {
            Some(Frame { kind: DATA, payload }) => Ok(StreamOutput::Data(payload)),
            Some(Frame { kind: STDERR, payload }) => Ok(StreamOutput::Stderr(payload)),
            Some(Frame { kind: END, mut payload }) => Ok(StreamOutput::End(payload.try_get_i32().unwrap_or(-1))),
            other => Err(RuntimeError::Unavailable(failure(other).message)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_refusal_of_an_unknown_request_becomes_the_typed_error() {
        let error = |unavailable, message: &str| ApiError::from(Failed { unavailable, message: message.into() });
        for message in [
            "this version of steer does not know the requested stream",
            "volume v on node n1: this version of steer does not know the requested stream",
            "the node does not support these connection tests: update steer on that node",
        ] {
            assert_eq!(error(false, message), unknown_request());
        }
        assert_eq!(error(false, "the node has no images"), ApiError::BadRequest("the node has no images".into()));
        assert_eq!(error(true, "not connected"), ApiError::Unavailable("not connected".into()));
    }
}
