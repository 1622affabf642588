//! HTTP/1.1 where that of hyper costs too much CPU (ADR 0041): the [`Connection`] to a pod, which runs in the task of
//! its request, and the server for plain requests.

mod receive;
mod send;
mod serve;
#[cfg(test)]
mod tests;

use crate::upload::{Polled, RequestBody};
use http::{Method, Request, Response};
use receive::Receiver;
use send::Sender;
pub(crate) use serve::serve;
use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, Waker};
use steersman_network::proxy::PodStream;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::sync::OwnedSemaphorePermit;

/// A connection, which is also the body of its current response.
pub(crate) struct Connection {
    stream: Box<dyn PodStream>,
    sender: Sender<RequestBody>,
    receiver: Receiver,
    _descriptors: [OwnedSemaphorePermit; 2],
}

impl Connection {
    pub(crate) fn new(stream: Box<dyn PodStream>, descriptors: [OwnedSemaphorePermit; 2]) -> Self {
        Connection { stream, sender: Sender::default(), receiver: Receiver::default(), _descriptors: descriptors }
    }

    /// Takes the body of a request, and returns the head of its response. The rest of that body is sent while the
    /// response is read. After a failure, the request still has its headers.
    pub(crate) async fn send(&mut self, request: &mut Request<RequestBody>) -> io::Result<Response<()>> {
        self.sender.begin_request(request);
        let is_head = request.method() == Method::HEAD;
        let head = poll_fn(|cx| {
            let _may_go_on = self.sender.poll(&mut self.stream, cx)?;
            self.receiver.poll_head(&mut self.stream, cx, is_head)
        });
        head.await.inspect(|_| self.receiver.recycle(std::mem::take(request.headers_mut())))
    }

    pub(crate) fn poll_frame(&mut self, cx: &mut Context<'_>) -> Polled {
        let _may_go_on = self.sender.poll(&mut self.stream, cx)?;
        self.receiver.poll_frame(&mut self.stream, cx)
    }

    /// Returns the bytes of the response that are still to come, if that is known.
    pub(crate) fn left(&self) -> Option<u64> {
        self.receiver.left()
    }

    /// Returns whether a part of the request is unsent.
    pub(crate) fn is_sending(&self) -> bool {
        self.sender.is_busy()
    }

    /// Sends the rest of a request whose response has ended, unless the pod closes first.
    pub(crate) async fn finish(&mut self) {
        poll_fn(|cx| match self.sender.poll(&mut self.stream, cx) {
            Poll::Pending => self.receiver.poll_more(&mut self.stream, cx).map(drop),
            Poll::Ready(_) => Poll::Ready(()),
        })
        .await;
    }

    /// Returns whether both messages are complete, and another request may follow.
    pub(crate) fn is_complete(&self) -> bool {
        self.sender.is_complete() && self.receiver.is_complete()
    }

    /// Returns whether it is complete, and the pod has neither closed nor sent more.
    pub(crate) fn is_idle(&mut self) -> bool {
        let mut cx = Context::from_waker(Waker::noop());
        self.is_complete() && self.receiver.poll_more(&mut self.stream, &mut cx).is_pending()
    }

    /// Relays between the pod and a client that have switched protocols.
    pub(crate) async fn relay(&mut self, mut client: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
        let first = self.receiver.take_unread();
        let (reader, writer) = tokio::io::split(&mut self.stream);
        let mut pod = tokio::io::join((&first[..]).chain(reader), writer);
        tokio::io::copy_bidirectional(&mut client, &mut pod).await.map(drop)
    }
}
