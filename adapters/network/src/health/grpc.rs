//! A client for `grpc.health.v1.Health/Check`. The two messages have one field each, so they are
//! encoded by hand. Source: the gRPC Health Checking Protocol.

use crate::grpc::{GrpcError, call};
use tokio::net::TcpStream;

/// The gRPC status of a server without the service.
const UNIMPLEMENTED: usize = 12;
/// The status SERVING.
const SERVING: u8 = 1;
const STATES: [&str; 4] = ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"];

/// A failed check.
#[derive(Debug, thiserror::Error)]
pub(super) enum CheckError {
    #[error(transparent)]
    Disconnected(std::io::Error),
    #[error("this server does not implement the grpc health protocol (grpc.health.v1.Health)")]
    Unimplemented,
    #[error(transparent)]
    Call(GrpcError),
    #[error("the response is not a grpc.health.v1.HealthCheckResponse")]
    InvalidResponse,
    #[error("service unhealthy (responded with {0:?})")]
    NotServing(&'static str),
}

pub(super) async fn check(stream: TcpStream, service: &str) -> Result<(), CheckError> {
    let authority = stream.peer_addr().map_err(CheckError::Disconnected)?;
    let uri = format!("http://{authority}/grpc.health.v1.Health/Check");
    match call(stream, &uri, &encode_request(service)).await {
        Ok(response) => decode_response(&response),
        Err(GrpcError::Status { code: UNIMPLEMENTED, .. }) => Err(CheckError::Unimplemented),
        Err(error) => Err(CheckError::Call(error)),
    }
}

/// Encodes `HealthCheckRequest {string service = 1}`.
fn encode_request(service: &str) -> Vec<u8> {
    let mut message = Vec::new();
    if !service.is_empty() {
        message.push(0x0a);
        let mut length = service.len();
        while length >= 0x80 {
            message.push(u8::try_from(length & 0x7f).unwrap_or(0) | 0x80);
            length >>= 7;
        }
        message.push(u8::try_from(length).unwrap_or(0));
        message.extend_from_slice(service.as_bytes());
    }
    message
}

/// Decodes `HealthCheckResponse {ServingStatus status = 1}`.
fn decode_response(message: &[u8]) -> Result<(), CheckError> {
    let state = match message {
        [] => 0,
        [0x08, state] => *state,
        _ => return Err(CheckError::InvalidResponse),
    };
    if state == SERVING {
        return Ok(());
    }
    let name = STATES.get(usize::from(state)).copied().unwrap_or("unknown");
    Err(CheckError::NotServing(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::{HeaderMap, HeaderValue, Request, Response};
    use http_body_util::{BodyExt, Full};
    use hyper::body::Incoming;
    use hyper::service::service_fn;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use tokio::net::TcpListener;

    type Answer = Response<http_body_util::combinators::BoxBody<bytes::Bytes, std::convert::Infallible>>;

    fn response(frame: &'static [u8], status: &'static str) -> Answer {
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from_static(status));
        let body = Full::new(bytes::Bytes::from_static(frame)).with_trailers(async move { Some(Ok(trailers)) });
        Response::builder().header("content-type", "application/grpc").body(body.boxed()).unwrap()
    }

    /// Runs a server with one healthy service and one unhealthy one.
    async fn probe(service: &str) -> Result<(), String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            let serve = service_fn(async |request: Request<Incoming>| {
                assert_eq!(request.uri().path(), "/grpc.health.v1.Health/Check");
                let payload = request.into_body().collect().await.unwrap().to_bytes();
                Ok::<_, std::convert::Infallible>(match &payload[5..] {
                    [] => response(&[0, 0, 0, 0, 2, 8, 1], "0"),
                    [0x0a, 3, b's', b'i', b'c'] => response(&[0, 0, 0, 0, 2, 8, 2], "0"),
                    [0x0a, 3, b'o', b'l', b'd'] => response(&[], "12"),
                    _ => response(&[], "5"),
                })
            });
            let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            let _closed = server.serve_connection(TokioIo::new(stream), serve).await;
        });
        check(TcpStream::connect(address).await.unwrap(), service).await.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn serving_status_decides_the_result() {
        assert_eq!(probe("").await, Ok(()));
        assert_eq!(probe("sic").await, Err("service unhealthy (responded with \"NOT_SERVING\")".into()));
        assert_eq!(probe("none").await, Err("gRPC status 5: no message".into()));
        assert!(probe("old").await.unwrap_err().contains("does not implement the grpc health protocol"));
    }

    #[test]
    fn long_service_names_are_encoded() {
        let frame = crate::grpc::framed(&encode_request(&"x".repeat(300)));
        assert_eq!((&frame[..8], frame.len()), (&[0, 0, 0, 1, 47, 0x0a, 0xac, 2][..], 308));
    }
}
