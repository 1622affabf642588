//! Streams that have only output: the replies of nodes and servers to a command.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::pin::Pin;
use steersman_application::client::ApiError;
use steersman_domain::ports::{PodStream, RuntimeError, StreamInput, StreamOutput, StreamReceiver, StreamSender};
use tokio::sync::OwnedSemaphorePermit;

/// Returns a stream that discards its input.
pub(crate) fn from_output(output: Box<dyn StreamReceiver>) -> PodStream {
    PodStream { input: Box::new(NoInput), output }
}

/// Returns a stream whose output is a value as JSON.
pub(crate) fn json(value: &impl Serialize) -> PodStream {
    from_output(once(serde_json::json!(value).to_string().into()))
}

/// Returns a stream whose output is the result of some work as JSON. Dropping the stream aborts the work.
pub(crate) fn later<T: Serialize>(work: impl Future<Output = Result<T, RuntimeError>> + Send + 'static) -> PodStream {
    let json = async move { work.await.map(|value| serde_json::json!(value).to_string().into()) };
    from_output(Box::new(Later(Some(Box::pin(json)))))
}

/// Returns a stream that ends with an error.
pub(crate) fn failure(error: RuntimeError) -> PodStream {
    later(async { Err::<(), _>(error) })
}

/// Returns an output with one message.
pub(crate) fn once(bytes: Bytes) -> Box<dyn StreamReceiver> {
    Box::new(Once(Some(bytes)))
}

/// Returns a stream that keeps a permit until its output is dropped.
pub(crate) fn holding(stream: PodStream, permit: OwnedSemaphorePermit) -> PodStream {
    PodStream { input: stream.input, output: Box::new(PermitReceiver { output: stream.output, _permit: permit }) }
}

/// Reverses [`json`] and [`later`].
pub(crate) async fn decode<T: DeserializeOwned>(mut stream: PodStream, max_bytes: usize) -> Result<T, RuntimeError> {
    let mut text = Vec::new();
    while let StreamOutput::Data(bytes) = stream.output.next().await? {
        text.extend_from_slice(&bytes);
        if text.len() > max_bytes {
            return Err(RuntimeError::Refused(format!("the reply has more than {max_bytes} bytes")));
        }
    }
    serde_json::from_slice(&text).map_err(|error| RuntimeError::Refused(format!("the reply is invalid: {error}")))
}

/// Like [`decode`], for a request of the API.
pub(crate) async fn read_json<T: DeserializeOwned>(stream: PodStream, max_bytes: usize) -> Result<T, ApiError> {
    decode(stream, max_bytes).await.map_err(|error| ApiError::Unavailable(format!("cannot read the reply: {error}")))
}

struct NoInput;

#[async_trait::async_trait]
impl StreamSender for NoInput {
    async fn send(&mut self, _: StreamInput) {}
}

struct PermitReceiver {
    output: Box<dyn StreamReceiver>,
    _permit: OwnedSemaphorePermit,
}

#[async_trait::async_trait]
impl StreamReceiver for PermitReceiver {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        self.output.next().await
    }
}

/// The message, until it is read.
struct Once(Option<Bytes>);

#[async_trait::async_trait]
impl StreamReceiver for Once {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        Ok(self.0.take().map_or(StreamOutput::End(0), StreamOutput::Data))
    }
}

type Work = Pin<Box<dyn Future<Output = Result<Bytes, RuntimeError>> + Send>>;

/// The work, until its result is read.
struct Later(Option<Work>);

#[async_trait::async_trait]
impl StreamReceiver for Later {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        let Some(work) = &mut self.0 else { return Ok(StreamOutput::End(0)) };
        let result = work.await;
        self.0 = None;
        result.map(StreamOutput::Data)
    }
}
