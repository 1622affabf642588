//! Request and response bodies: empty, bytes, the concatenated bytes of stored objects, a stream,
//! or a body received over a connection.

use bytes::{Bytes, BytesMut};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::{Stream, StreamExt as _, stream};
use http_body_util::BodyExt as _;
use hyper::body::{Frame, Incoming, SizeHint};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use steersman_apiserver::versions::wire_json;
use steersman_domain::Stored;

/// Error while a body is read.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Error of a request body.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BodyError {
    #[error("Request entity too large: limit is {0}")]
    TooLarge(usize),
    #[error("the request body did not arrive within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("failed to read the request body: {0}")]
    Interrupted(BoxError),
}

/// Maximum request body, as in Kubernetes' API server.
const MAX_BYTES: usize = 3 * 1024 * 1024;

/// Bytes of a larger body that are read and discarded before the request is rejected.
const MAX_DISCARDED_BYTES: usize = 64 * 1024 * 1024;

/// Timeout for receiving a request body, so that slow senders do not accumulate.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Approximate chunk size of lists: large enough to be cheap, small enough that a long list is
/// never in memory twice.
const CHUNK_BYTES: usize = 64 * 1024;

/// Minimum size for compression, as in Kubernetes. Smaller responses are sent faster uncompressed.
const MIN_GZIP_BYTES: usize = 128 * 1024;
/// Gzip compression level, from 1 to 9. Kubernetes uses the same.
const GZIP_LEVEL: u32 = 4;

/// Body of a request or response.
#[derive(Default)]
pub struct Body(Inner);

/// Body after an attempt to compress it.
pub(crate) enum Compressed {
    Yes(Body),
    No(Body),
}

#[derive(Default)]
enum Inner {
    #[default]
    Empty,
    Whole(Bytes),
    Objects(Box<Objects>),
    Stream(Pin<Box<dyn Stream<Item = Result<Bytes, BoxError>> + Send>>),
    Incoming(Incoming),
}

/// Removes `apiVersion` and `kind` from the JSON of an object.
fn without_type(json: &[u8]) -> Option<Vec<u8>> {
    let mut fields: BTreeMap<String, &RawValue> = serde_json::from_slice(json).ok()?;
    fields.retain(|name, _| name != "apiVersion" && name != "kind");
    serde_json::to_vec(&fields).ok()
}

/// Items of a list, with the JSON text before and after them.
struct Objects {
    head: Option<Bytes>,
    items: std::vec::IntoIter<Arc<Stored>>,
    bare: bool,
    first: bool,
    ended: bool,
}

impl std::fmt::Debug for Body {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self.0 {
            Inner::Empty => "Body::Empty",
            Inner::Whole(_) => "Body::Whole",
            Inner::Objects(_) => "Body::Objects",
            Inner::Stream(_) => "Body::Stream",
            Inner::Incoming(_) => "Body::Incoming",
        })
    }
}

impl Body {
    /// Returns an empty body.
    pub fn empty() -> Self {
        Body::default()
    }

    /// Returns a body of these bytes.
    pub fn whole(bytes: impl Into<Bytes>) -> Self {
        Body(Inner::Whole(bytes.into()))
    }

    /// Returns a body that sends the chunks of a stream.
    pub fn stream(stream: impl Stream<Item = Result<Bytes, BoxError>> + Send + 'static) -> Self {
        Body(Inner::Stream(Box::pin(stream)))
    }

    /// Returns a body of `head`, the stored bytes of the objects joined by commas, and `]}`. With
    /// `bare`, the objects have no `apiVersion` and `kind`.
    pub(crate) fn objects(head: String, items: Vec<Arc<Stored>>, bare: bool) -> Self {
        let objects = Objects { head: Some(head.into()), items: items.into_iter(), bare, first: true, ended: false };
        Body(Inner::Objects(Box::new(objects)))
    }

    /// Ends a stream with an error once `reason` resolves. Other bodies end by themselves.
    pub(crate) fn abort_on(self, reason: impl Future<Output = String> + Send + Unpin + 'static) -> Self {
        let Inner::Stream(chunks) = self.0 else { return self };
        let mut chunks = chunks.take_until(reason);
        Body::stream(stream::poll_fn(move |cx| {
            chunks.poll_next_unpin(cx).map(|chunk| chunk.or_else(|| Some(Err(chunks.take_result()?.into()))))
        }))
    }

    /// Keeps a value until a stream is dropped.
    pub(crate) fn holding(self, value: impl Send + 'static) -> Self {
        let Inner::Stream(chunks) = self.0 else { return self };
        Body::stream(chunks.inspect(move |_| _ = &value))
    }

    /// Compresses the body with gzip if it is large enough. Endless streams stay uncompressed.
    pub(crate) fn compress(self) -> Compressed {
        let (first, mut rest) = match self.0 {
            Inner::Whole(bytes) => (bytes, None),
            Inner::Objects(mut objects) => {
                let mut first = BytesMut::new();
                while first.len() < MIN_GZIP_BYTES
                    && let Some(chunk) = objects.next_chunk()
                {
                    first.extend_from_slice(&chunk);
                }
                (first.freeze(), Some(objects))
            }
            other => return Compressed::No(Body(other)),
        };
        if first.len() < MIN_GZIP_BYTES {
            return Compressed::No(Body::whole(first));
        }
        let mut encoder = Some(GzEncoder::new(Vec::new(), Compression::new(GZIP_LEVEL)));
        let mut next = Some(first);
        let chunks = std::iter::from_fn(move || {
            let taken = next.take().or_else(|| rest.as_mut().and_then(|objects| objects.next_chunk()));
            Some(match (taken, encoder.as_mut()?) {
                (Some(chunk), writer) => writer.write_all(&chunk).map(|()| std::mem::take(writer.get_mut())),
                (None, _) => encoder.take()?.finish(),
            })
        });
        let chunks = chunks.map(|chunk| chunk.map(Bytes::from).map_err(Into::into));
        Compressed::Yes(Body::stream(stream::iter(chunks)))
    }

    /// Returns the whole body, or an error if it exceeds the limit for requests.
    pub(crate) async fn read(self) -> Result<Bytes, BodyError> {
        if let Inner::Whole(bytes) = &self.0 {
            return if bytes.len() > MAX_BYTES { Err(BodyError::TooLarge(MAX_BYTES)) } else { Ok(bytes.clone()) };
        }
        if let Inner::Empty = &self.0 {
            return Ok(Bytes::new());
        }
        let mut buffer = BytesMut::new();
        let mut length = 0;
        match tokio::time::timeout(BODY_TIMEOUT, self.read_into(&mut buffer, &mut length)).await {
            _ if length > MAX_BYTES => Err(BodyError::TooLarge(MAX_BYTES)),
            Ok(Ok(())) => Ok(buffer.freeze()),
            Ok(Err(error)) => Err(BodyError::Interrupted(error)),
            Err(_) => Err(BodyError::Timeout(BODY_TIMEOUT)),
        }
    }

    /// Reads to the end, and discards the data of a body that is too large. An HTTP/1.1 client
    /// reads no response before it has sent the whole body: closing early would break the
    /// connection.
    async fn read_into(mut self, buffer: &mut BytesMut, length: &mut usize) -> Result<(), BoxError> {
        while let Some(frame) = self.frame().await {
            let Ok(chunk) = frame?.into_data() else { continue };
            *length += chunk.len();
            if *length <= MAX_BYTES {
                buffer.extend_from_slice(&chunk);
            } else if *length <= MAX_DISCARDED_BYTES {
                *buffer = BytesMut::new();
            } else {
                break;
            }
        }
        Ok(())
    }

    /// Returns the whole body regardless of its size. Callers in the same process read responses
    /// with it.
    ///
    /// # Errors
    /// Errors of the underlying stream.
    pub async fn collect_all(self) -> Result<Bytes, BoxError> {
        Ok(self.collect().await?.to_bytes())
    }
}

impl From<Incoming> for Body {
    fn from(incoming: Incoming) -> Self {
        Body(Inner::Incoming(incoming))
    }
}

impl Objects {
    fn next_chunk(&mut self) -> Option<Bytes> {
        if self.ended {
            return None;
        }
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES + 4096);
        if let Some(head) = self.head.take() {
            chunk.extend_from_slice(&head);
        }
        while chunk.len() < CHUNK_BYTES {
            let Some(stored) = self.items.next() else {
                self.ended = true;
                chunk.extend_from_slice(b"]}");
                break;
            };
            if !std::mem::take(&mut self.first) {
                chunk.extend_from_slice(b",");
            }
            let json = wire_json(&stored);
            chunk.extend_from_slice(self.bare.then(|| without_type(&json)).flatten().as_deref().unwrap_or(&json));
        }
        Some(chunk.freeze())
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        match &mut self.0 {
            Inner::Empty => Poll::Ready(None),
            Inner::Whole(bytes) => {
                let bytes = std::mem::take(bytes);
                self.0 = Inner::Empty;
                Poll::Ready((!bytes.is_empty()).then(|| Ok(Frame::data(bytes))))
            }
            Inner::Objects(objects) => Poll::Ready(objects.next_chunk().map(|chunk| Ok(Frame::data(chunk)))),
            Inner::Stream(stream) => stream.as_mut().poll_next(cx).map(|item| item.map(|r| r.map(Frame::data))),
            Inner::Incoming(incoming) => Pin::new(incoming).poll_frame(cx).map_err(Into::into),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            Inner::Empty => true,
            Inner::Whole(bytes) => bytes.is_empty(),
            Inner::Objects(objects) => objects.ended,
            Inner::Stream(_) => false,
            Inner::Incoming(incoming) => incoming.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Inner::Empty => SizeHint::with_exact(0),
            Inner::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Inner::Objects(_) | Inner::Stream(_) => SizeHint::default(),
            Inner::Incoming(incoming) => incoming.size_hint(),
        }
    }
}
