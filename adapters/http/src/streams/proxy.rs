//! Forwards one HTTP request to a port of a pod, without the client's credentials.

use crate::auth::grant::Grant;
use crate::permits::Permit;
use crate::wire::body::{Body, BoxError};
use crate::wire::websocket::{header_tokens, protocols};
use bytes::BytesMut;
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use rustls_pki_types::ServerName;
use std::net::IpAddr;
use std::sync::Arc;
use steersman_domain::ports::{PodStream, StreamInput, StreamOutput};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio::sync::watch;
use tokio_rustls::TlsConnector;

/// Bytes that are buffered in each direction.
const BUFFER_BYTES: usize = 32 * 1024;
/// Headers that describe one connection.
const HOP_BY_HOP: [&str; 9] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
/// Prefixes of request headers that carry credentials or name a user.
const PRIVATE_PREFIXES: [&str; 4] = ["authorization", "impersonate-", "x-remote-", "steersman-"];
/// Prefix of the dashboard's cookies. Browsers send them to all ports of a host.
const DASHBOARD_COOKIE: &str = "steersman-";

fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let named: Vec<String> = header_tokens(headers, header::CONNECTION).map(str::to_ascii_lowercase).collect();
    for name in named.iter().map(String::as_str).chain(HOP_BY_HOP) {
        headers.remove(name);
    }
}

/// Returns the headers of a client that a pod may see.
pub(crate) fn request_headers(client: &HeaderMap) -> HeaderMap {
    let is_private = |name: &HeaderName| PRIVATE_PREFIXES.iter().any(|prefix| name.as_str().starts_with(prefix));
    let mut headers: HeaderMap =
        client.iter().filter(|(name, _)| !is_private(name)).map(|(n, v)| (n.clone(), v.clone())).collect();
    remove_hop_by_hop(&mut headers);
    let cookies = client.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let cookies = cookies.flat_map(|list| list.split(';')).map(str::trim).filter(|c| !c.starts_with(DASHBOARD_COOKIE));
    let cookies = cookies.collect::<Vec<_>>().join("; ");
    // A WebSocket protocol may be a bearer token.
    let protocols = protocols(client).collect::<Vec<_>>().join(", ");
    for (name, value) in [(header::COOKIE, cookies), (header::SEC_WEBSOCKET_PROTOCOL, protocols)] {
        headers.remove(&name);
        headers.extend(HeaderValue::try_from(value).ok().filter(|value| !value.is_empty()).map(|value| (name, value)));
    }
    if let Some(protocol) = client.get(header::UPGRADE) {
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::UPGRADE, protocol.clone());
    }
    headers
}

/// Returns a stream as a socket. The stream ends when the socket is dropped, the grant ends or the server stops.
fn into_socket(stream: PodStream, grant: Option<&Grant>, mut stopping: watch::Receiver<bool>) -> DuplexStream {
    let revoked = Grant::ended(grant);
    let PodStream { mut input, mut output } = stream;
    let (socket, ours) = tokio::io::duplex(BUFFER_BYTES);
    let (mut reader, mut writer) = tokio::io::split(ours);
    tokio::spawn(async move {
        let to_pod = async {
            let mut bytes = BytesMut::with_capacity(BUFFER_BYTES);
            while let Ok(1..) = reader.read_buf(&mut bytes).await {
                input.send(StreamInput::Data(bytes.split().freeze())).await;
                bytes.reserve(BUFFER_BYTES);
            }
        };
        let from_pod = async {
            while let Ok(StreamOutput::Data(bytes)) = output.next().await
                && writer.write_all(&bytes).await.is_ok()
            {}
        };
        tokio::select! {
            _ = revoked => {}
            () = to_pod => {}
            () = from_pod => {}
            _ = stopping.wait_for(|stop| *stop) => {}
        }
    });
    socket
}

/// Sends a request over a stream, with TLS if `tls` has the pod's address. As in Kubernetes, the
/// pod's certificate is not verified. `client` has the extensions of the client's request.
pub(crate) async fn send(
    stream: PodStream,
    tls: Option<IpAddr>,
    request: Request<Body>,
    client: &Extensions,
    grant: Option<&Grant>,
    stopping: watch::Receiver<bool>,
) -> Result<Response<Body>, BoxError> {
    let socket = into_socket(stream, grant, stopping);
    let Some(ip) = tls else { return exchange(socket, request, client).await };
    let connector = TlsConnector::from(Arc::new(crate::webhook::tls::config(None, None)?));
    exchange(Box::pin(connector.connect(ServerName::from(ip), socket)).await?, request, client).await
}

async fn exchange<S>(socket: S, request: Request<Body>, client: &Extensions) -> Result<Response<Body>, BoxError>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(socket)).await?;
    tokio::spawn(connection.with_upgrades());
    let mut response = sender.send_request(request).await?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let theirs = client.get::<OnUpgrade>().cloned().ok_or("the client's connection cannot switch protocols")?;
        let pod = hyper::upgrade::on(&mut response);
        let permit = client.get::<Permit>().cloned();
        tokio::spawn(async move {
            let _permit = permit;
            if let (Ok(client), Ok(pod)) = (theirs.await, pod.await) {
                let _closed = tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(pod)).await;
            }
        });
    } else {
        remove_hop_by_hop(response.headers_mut());
    }
    *response.version_mut() = http::Version::default();
    Ok(response.map(Body::from))
}
