//! The server for plain requests: those of HTTP/1.1 without a body, and without options for the connection. So it
//! decides nothing about framing. From the first other request on, valid or not, hyper serves the connection.

use super::receive::{MAX_HEADERS, Receiver, collect};
use super::send::Sender;
use crate::download::ResponseBody;
use crate::upload::RequestBody;
use bytes::{Buf as _, Bytes};
use http::header::{CONNECTION, CONTENT_LENGTH, EXPECT, TE, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderMap, Method, Request, Response, Uri};
use httparse::Status::{self, Complete, Partial};
use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use steersman_network::proxy::PodStream;
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, sleep};

/// Takes a plain request from the unread bytes. It leaves all others there.
fn take_request(unread: &mut Bytes, spare: &mut HeaderMap) -> Option<Status<Request<RequestBody>>> {
    let mut room = [MaybeUninit::uninit(); MAX_HEADERS];
    let mut head = httparse::Request::new(&mut []);
    let Complete(length) = head.parse_with_uninit_headers(unread, &mut room).ok()? else { return Some(Partial) };
    let target = head.path.filter(|target| target.starts_with('/') && head.version == Some(1))?;
    let mut request = Request::new(RequestBody::Empty);
    *request.method_mut() = head.method?.parse().ok()?;
    *request.uri_mut() = Uri::from_maybe_shared(unread.slice_ref(target.as_bytes())).ok()?;
    *request.headers_mut() = collect(std::mem::take(spare), unread, head.headers).ok()?;
    let is_special =
        |name| matches!(name, &CONNECTION | &CONTENT_LENGTH | &EXPECT | &TE | &TRANSFER_ENCODING | &UPGRADE);
    if request.headers().keys().any(is_special) {
        return None;
    }
    unread.advance(length);
    Some(Complete(request))
}

/// Serves a client until it leaves, or sends no whole head within `silence`. Returns the bytes for hyper, if it has to go on.
pub(crate) async fn serve<F: Future<Output = Response<ResponseBody>>>(
    stream: &mut impl PodStream,
    silence: Duration,
    handle: impl Fn(Request<RequestBody>) -> F,
) -> io::Result<Option<Bytes>> {
    let mut receiver = Receiver::default();
    let mut sender = Sender::default();
    let mut timer = pin!(sleep(silence));
    loop {
        let next = poll_fn(|cx| {
            loop {
                if receiver.is_full() {
                    return Poll::Ready(Ok(None));
                }
                if !receiver.unread.is_empty() {
                    match take_request(&mut receiver.unread, &mut receiver.spare) {
                        Some(Complete(request)) => return Poll::Ready(Ok(Some(request))),
                        Some(Partial) => {}
                        None => return Poll::Ready(Ok(None)),
                    }
                }
                if receiver.poll_more(stream, cx)?.is_pending() {
                    return timer.as_mut().poll(cx).map(|()| Err(io::Error::from(io::ErrorKind::TimedOut)));
                }
            }
        });
        let request = match next.await {
            Ok(Some(request)) => request,
            Ok(None) => return Ok(Some(receiver.take_unread())),
            Err(_) => break,
        };
        let is_head = request.method() == Method::HEAD;
        let mut handling = pin!(handle(request));
        let mut response = poll_fn(|cx| watch(handling.as_mut().poll(cx), &mut receiver, stream, cx)).await?;
        let is_last = response.headers().get(CONNECTION).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"close"));
        sender.begin_response(&mut response, is_head);
        receiver.recycle(std::mem::take(response.headers_mut()));
        drop(response);
        poll_fn(|cx| watch(sender.poll(stream, cx), &mut receiver, stream, cx)).await??;
        if is_last || !sender.is_complete() {
            break;
        }
        timer.as_mut().reset(Instant::now() + silence);
    }
    stream.shutdown().await.map(|()| None)
}

/// Returns the result of some work, or an error if the client leaves before it. Its next request waits.
fn watch<T>(
    work: Poll<T>,
    receiver: &mut Receiver,
    stream: &mut impl PodStream,
    cx: &mut Context<'_>,
) -> Poll<io::Result<T>> {
    if work.is_pending() && receiver.unread.is_empty() {
        ready!(receiver.poll_more(stream, cx))?;
    }
    work.map(Ok)
}
