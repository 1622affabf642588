//! The server side of the one gRPC call on `kubelet.sock`.
//!
//! Most plugins send the socket's path as `:authority`, which the `h2` crate rejects as malformed. The service has a
//! single method, so this server does not decode headers at all, and only needs HTTP/2's framing (RFC 9113).

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::io;
use steersman_network::grpc::framed;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// HTTP/2's default frame size. A registration has about a hundred bytes.
const MAX_BYTES: usize = 16_384;
/// The compression flag and the length that precede a gRPC message.
const MESSAGE_PREFIX_BYTES: usize = 5;

/// Frame types.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
/// Frame flags.
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;

/// The gRPC status `INVALID_ARGUMENT`.
const REFUSED: &str = "3";

struct Frame {
    kind: u8,
    flags: u8,
    stream: u32,
    payload: Vec<u8>,
}

/// Answers the calls on a connection until the client closes it. `register` gets each request message.
pub(super) async fn serve(
    mut connection: impl AsyncRead + AsyncWrite + Unpin,
    register: impl Fn(&[u8]) -> Result<(), String>,
) -> io::Result<()> {
    let mut preface = [0; PREFACE.len()];
    connection.read_exact(&mut preface).await?;
    if preface != *PREFACE {
        return Err(io::Error::other("the client does not speak HTTP/2"));
    }
    connection.write_all(&encode(SETTINGS, 0, 0, &[])).await?;
    let mut body = Vec::new();
    loop {
        let frame = read_frame(&mut connection).await?;
        let reply = match frame.kind {
            SETTINGS if frame.flags & ACK == 0 => encode(SETTINGS, ACK, 0, &[]),
            PING if frame.flags & ACK == 0 => encode(PING, ACK, 0, &frame.payload),
            DATA if frame.flags & PADDED != 0 || body.len() > MAX_BYTES => {
                return Err(io::Error::other("the request is padded or too large"));
            }
            DATA => {
                body.extend(frame.payload);
                if frame.flags & END_STREAM == 0 {
                    continue;
                }
                let request = std::mem::take(&mut body);
                response(frame.stream, register(request.get(MESSAGE_PREFIX_BYTES..).unwrap_or_default()))
            }
            _ => continue,
        };
        connection.write_all(&reply).await?;
    }
}

async fn read_frame(connection: &mut (impl AsyncRead + Unpin)) -> io::Result<Frame> {
    let [high, middle, low, kind] = connection.read_u32().await?.to_be_bytes();
    let length = u32::from_be_bytes([0, high, middle, low]) as usize;
    if length > MAX_BYTES {
        return Err(io::Error::other("a frame is too large"));
    }
    let flags = connection.read_u8().await?;
    let stream = connection.read_u32().await?;
    let mut payload = vec![0; length];
    connection.read_exact(&mut payload).await?;
    Ok(Frame { kind, flags, stream, payload })
}

fn encode(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn response(stream: u32, result: Result<(), String>) -> Vec<u8> {
    let head = [header(":status", "200"), header("content-type", "application/grpc")].concat();
    let mut frames = encode(HEADERS, END_HEADERS, stream, &head);
    let trailers = match result {
        Ok(()) => {
            frames.extend(encode(DATA, 0, stream, &framed(&[])));
            header("grpc-status", "0")
        }
        Err(reason) => {
            let message = utf8_percent_encode(&reason, NON_ALPHANUMERIC).to_string();
            [header("grpc-status", REFUSED), header("grpc-message", &message)].concat()
        }
    };
    frames.extend(encode(HEADERS, END_HEADERS | END_STREAM, stream, &trailers));
    frames
}

/// Encodes a literal header without indexing (RFC 7541, section 6.2.2).
fn header(name: &str, value: &str) -> Vec<u8> {
    let mut encoded = vec![0];
    for text in [name, value] {
        encoded.push(text.len().min(127) as u8);
        // Longer lengths continue in groups of seven bits.
        let mut rest = text.len().checked_sub(127);
        while let Some(length) = rest {
            rest = if length < 128 { None } else { Some(length / 128) };
            encoded.push((length % 128) as u8 | if rest.is_some() { 128 } else { 0 });
        }
        encoded.extend(text.as_bytes());
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_network::grpc::{GrpcError, call};

    #[tokio::test]
    async fn an_http2_client_gets_the_result_of_its_call() {
        for length in [0, 1, 126, 127, 128, 255, 400] {
            let (client, server) = tokio::io::duplex(4096);
            let refuse = |request: &[u8]| if request.is_empty() { Ok(()) } else { Err("x".repeat(request.len())) };
            tokio::spawn(serve(server, refuse));
            match call(client, "http://localhost/v1beta1.Registration/Register", &vec![1; length]).await {
                Ok(response) => assert!(response.is_empty() && length == 0),
                Err(GrpcError::Status { code: 3, message }) => assert_eq!(message, "x".repeat(length)),
                Err(error) => panic!("{length}: {error}"),
            }
        }
    }

    #[tokio::test]
    async fn a_socket_path_is_accepted_as_the_authority() {
        let (mut client, server) = tokio::io::duplex(4096);
        let head = header(":authority", "/var/lib/kubelet/device-plugins/kubelet.sock");
        let frames = [encode(HEADERS, END_HEADERS, 1, &head), encode(DATA, END_STREAM, 1, &framed(b"plugin"))];
        client.write_all(&[&PREFACE[..], &frames.concat()].concat()).await.unwrap();
        client.shutdown().await.unwrap();
        let accept = |request: &[u8]| if request == b"plugin" { Ok(()) } else { Err(String::new()) };
        serve(server, accept).await.unwrap_err();
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        assert!(received.ends_with(&response(1, Ok(()))));
    }
}
