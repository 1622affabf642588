//! The API of a cluster on another machine, with the credentials of a kubeconfig.

use crate::rejection::Rejection;
use crate::restrictions;
use bytes::{Bytes, BytesMut};
use futures_util::stream::StreamExt as _;
use http::header::{self, HeaderName};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyDataStream, BodyExt as _, Limited};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use std::sync::Arc;
use steersman_http::{Body, BoxError, Transport};

/// Maximum size of a request in bytes. The API takes no more.
const MAX_REQUEST_BYTES: usize = 3 << 20;
/// Maximum length of a line of a watch in bytes: several times the largest object.
const MAX_LINE_BYTES: usize = 16 << 20;
/// Response headers that reach the browser.
const RESPONSE_HEADERS: [HeaderName; 2] = [header::CONTENT_TYPE, header::WARNING];

/// The way to the API of another machine. Clones are cheap.
#[derive(Clone)]
pub struct Remote {
    transport: Arc<dyn Transport>,
    /// The namespace of the kubeconfig. Its user may be unable to list the others.
    pub(crate) namespace: Arc<str>,
    pub(crate) is_read_only: bool,
}

impl std::fmt::Debug for Remote {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Remote").field("namespace", &self.namespace).finish_non_exhaustive()
    }
}

impl Remote {
    /// Returns the API behind a transport, which adds the credentials. The pages show `namespace`, unless the user may
    /// list the pods of all.
    pub fn new(transport: Arc<dyn Transport>, namespace: &str, is_read_only: bool) -> Self {
        Remote { transport, namespace: namespace.into(), is_read_only }
    }

    /// Passes a request on. A request with the extension [`OnUpgrade`] is the handshake of a shell.
    pub(crate) async fn call<B>(&self, request: Request<B>) -> Result<Response<Body>, Rejection>
    where
        B: hyper::body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let (mut parts, body) = request.into_parts();
        let shell = parts.extensions.remove::<OnUpgrade>();
        restrictions::check(&parts.method, parts.uri.path(), shell.is_some(), self.is_read_only)?;
        let body = Limited::new(body, MAX_REQUEST_BYTES).collect().await;
        let body = body.map_err(|error| Rejection::new(StatusCode::BAD_REQUEST, error.to_string()))?.to_bytes();
        let is_watch = parts.uri.query().is_some_and(|query| query.split('&').any(|pair| pair == "watch=true"));
        let sent = self.transport.send(Request::from_parts(parts, body)).await;
        let mut response = sent.map_err(|reason| Rejection::new(StatusCode::BAD_GATEWAY, reason))?;
        if let Some(browser) = shell
            && response.status() == StatusCode::SWITCHING_PROTOCOLS
        {
            tokio::spawn(connect(browser, hyper::upgrade::on(&mut response)));
            return Ok(response);
        }
        let (mut parts, body) = response.into_parts();
        let kept = parts.headers.iter().filter(|(name, _)| RESPONSE_HEADERS.contains(name));
        parts.headers = kept.map(|(name, value)| (name.clone(), value.clone())).collect();
        let body = if is_watch && parts.status.is_success() { whole_lines(body) } else { body };
        Ok(Response::from_parts(parts, body))
    }
}

/// Carries a shell between the browser and the server, until one of them closes it.
async fn connect(browser: OnUpgrade, server: OnUpgrade) {
    if let Ok((browser, server)) = tokio::try_join!(browser, server) {
        let _closed = tokio::io::copy_bidirectional(&mut TokioIo::new(browser), &mut TokioIo::new(server)).await;
    }
}

/// Returns a body whose chunks end with a line. The site merges the chunks of several watches, and a network splits them
/// anywhere.
fn whole_lines(body: Body) -> Body {
    let mut pending = BytesMut::new();
    let chunks = BodyDataStream::new(body).map(move |chunk| -> Result<Bytes, BoxError> {
        let chunk = chunk?;
        let end = chunk.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| pending.len() + at + 1);
        pending.extend_from_slice(&chunk);
        let lines = pending.split_to(end).freeze();
        if pending.len() > MAX_LINE_BYTES {
            return Err(format!("a line in the watch stream is longer than {MAX_LINE_BYTES} bytes").into());
        }
        Ok(lines)
    });
    Body::stream(chunks.filter(|chunk| std::future::ready(!chunk.as_ref().is_ok_and(Bytes::is_empty))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_chunks_of_a_watch_end_with_a_line() {
        let chunks = ["a", "b\nc", "\nd\n", "e"].map(|chunk| Ok(Bytes::from(chunk)));
        let body = whole_lines(Body::stream(futures_util::stream::iter(chunks)));
        let chunks: Vec<Bytes> = BodyDataStream::new(body).map(|chunk| chunk.expect("no error")).collect().await;
        assert_eq!(chunks, ["ab\n", "c\nd\n"]);
    }
}
