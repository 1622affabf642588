//! A client for unary and server-streaming gRPC calls, each on a connection of its own. Source: gRPC over HTTP/2.

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, Request, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};

/// Length of the prefix of a message: a flag for compression, and its length.
const PREFIX_BYTES: usize = 5;
/// Maximum size of a response, in bytes. Those of probes and of CSI drivers are far smaller.
const MAX_RESPONSE_BYTES: usize = 64 << 10;
/// Maximum size of one message in a stream. This is gRPC's default.
const MAX_STREAMED_BYTES: usize = 4 << 20;

/// A failed call.
#[derive(Debug, thiserror::Error)]
pub enum GrpcError {
    /// The server has answered with a status other than OK.
    #[error("gRPC status {code}: {message}")]
    Status {
        /// The number of the status.
        code: usize,
        /// The message of the server, in percent-encoding.
        message: String,
    },
    /// The server does not speak HTTP/2.
    #[error("HTTP/2 handshake failed: {0}")]
    Handshake(hyper::Error),
    /// There is no response, or it is not one of gRPC.
    #[error("gRPC request failed: {0}")]
    Failed(String),
    /// The server has closed the connection.
    #[error("the connection closed before a gRPC response arrived")]
    Closed,
}

fn failed(error: impl std::fmt::Display) -> GrpcError {
    GrpcError::Failed(error.to_string())
}

/// Sends an encoded message to `http://AUTHORITY/SERVICE/METHOD`, and returns the encoded response.
///
/// # Errors
/// See [`GrpcError`].
pub async fn call<S>(stream: S, uri: &str, message: &[u8]) -> Result<Bytes, GrpcError>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let read = |body| async {
        let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await.map_err(failed)?;
        if let Some(trailers) = body.trailers() {
            check_status(trailers)?;
        }
        unframed(&body.to_bytes())
    };
    exchange(stream, uri, message, read).await
}

/// Like [`call`], but passes each message of the response to `receive`, until the server ends the stream.
///
/// # Errors
/// See [`GrpcError`].
pub async fn call_streaming<S>(
    stream: S,
    uri: &str,
    message: &[u8],
    mut receive: impl FnMut(Bytes) -> Result<(), GrpcError>,
) -> Result<(), GrpcError>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let read = |mut body: Incoming| async move {
        let mut buffer = BytesMut::new();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(failed)?;
            if let Some(trailers) = frame.trailers_ref() {
                check_status(trailers)?;
            }
            buffer.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
            while let Some(message) = take_message(&mut buffer)? {
                receive(message)?;
            }
        }
        Ok(())
    };
    exchange(stream, uri, message, read).await
}

/// Removes the first message from a buffer, once it is complete.
///
/// # Errors
/// When the message is compressed or too large.
pub fn take_message(buffer: &mut BytesMut) -> Result<Option<Bytes>, GrpcError> {
    let Some([_, length @ ..]) = buffer.first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
    let length = u32::from_be_bytes(*length) as usize;
    if length > MAX_STREAMED_BYTES {
        return Err(failed("a message in the response exceeds 4 MiB"));
    }
    if buffer.len() < PREFIX_BYTES + length {
        return Ok(None);
    }
    unframed(&buffer.split_to(PREFIX_BYTES + length).freeze()).map(Some)
}

/// Sends a request, and passes the body of a successful response to `read`.
async fn exchange<S, T, F>(
    stream: S,
    uri: &str,
    message: &[u8],
    read: impl FnOnce(Incoming) -> F,
) -> Result<T, GrpcError>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    F: Future<Output = Result<T, GrpcError>>,
{
    let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(GrpcError::Handshake)?;
    let request = Request::post(uri)
        .header(header::CONTENT_TYPE, "application/grpc")
        .header(header::TE, "trailers")
        .header(header::USER_AGENT, concat!("grpc-steersman/", env!("CARGO_PKG_VERSION")))
        .body(Full::new(framed(message)))
        .map_err(failed)?;
    let exchange = async {
        let response = sender.send_request(request).await.map_err(failed)?;
        let (head, body) = response.into_parts();
        if head.status != http::StatusCode::OK {
            return Err(failed(format!("HTTP status {}", head.status.as_u16())));
        }
        check_status(&head.headers)?;
        read(body).await
    };
    tokio::select! {
        biased;
        outcome = exchange => outcome,
        _ = connection => Err(GrpcError::Closed),
    }
}

/// Returns a message with its prefix.
pub fn framed(message: &[u8]) -> Bytes {
    let mut frame = vec![0];
    frame.extend_from_slice(&u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes());
    frame.extend_from_slice(message);
    frame.into()
}

fn unframed(frame: &Bytes) -> Result<Bytes, GrpcError> {
    if let Some(([0, length @ ..], message)) = frame.split_first_chunk::<PREFIX_BYTES>()
        && u32::try_from(message.len()) == Ok(u32::from_be_bytes(*length))
    {
        return Ok(frame.slice(PREFIX_BYTES..));
    }
    Err(failed("the response is not a single uncompressed message"))
}

/// Checks the status in the headers or trailers of a response.
///
/// # Errors
/// When there is a status other than OK.
pub fn check_status(headers: &HeaderMap) -> Result<(), GrpcError> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    match text("grpc-status") {
        None | Some("0") => Ok(()),
        Some(code) => Err(GrpcError::Status {
            code: code.parse().map_err(|_| failed(format!("the gRPC status {code:?} is not a number")))?,
            message: text("grpc-message").unwrap_or("no message").to_owned(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_split_into_messages_wherever_its_chunks_end() {
        let mut buffer = BytesMut::new();
        let mut messages = Vec::new();
        for byte in [framed(b"ab"), framed(b""), framed(b"c")].concat() {
            buffer.extend([byte]);
            messages.extend(take_message(&mut buffer).unwrap());
        }
        assert_eq!(messages, ["ab", "", "c"]);
        assert!(take_message(&mut BytesMut::from(&[0, 1, 0, 0, 0][..])).is_err());
    }

    #[test]
    fn a_response_is_exactly_one_uncompressed_message() {
        assert_eq!(unframed(&framed(b"ab")).unwrap(), &b"ab"[..]);
        for frame in [&[][..], &[1, 0, 0, 0, 0][..], &[0, 0, 0, 0, 2, 7][..], &[0, 0, 0, 0, 0, 7][..]] {
            assert!(unframed(&Bytes::copy_from_slice(frame)).is_err(), "{frame:?}");
        }
    }
}
