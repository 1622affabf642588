//! The relay of HTTP ports. In addition to [`relay`](super::relay), it tracks messages, adds
//! `Connection: close` to responses of a draining endpoint, and leaves that endpoint as soon as no
//! request is pending.

use super::{Exchange, Scan};
use crate::proxy::activity::{Activity, Sender};
use crate::proxy::backend::Lease;
use crate::proxy::metrics::RelayedBytes;
use crate::proxy::relay::{Flow, with_scratch};
use crate::proxy::tunnel::Upstream;
use socket2::SockRef;
use std::future::{Future, poll_fn};
use std::io;
use std::mem::MaybeUninit;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// One direction, and an incomplete head.
#[derive(Debug, Default)]
struct Side {
    flow: Flow,
    partial: Vec<u8>,
}

impl Side {
    fn is_empty(&self) -> bool {
        self.partial.is_empty() && !self.flow.has_unsent()
    }

    /// Reads more bytes after the incomplete head, passes all to `scan`, and sends the result.
    fn poll_step(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut (impl AsyncRead + Unpin),
        to: &mut (impl AsyncWrite + Unpin),
        relayed: impl Fn(usize),
        scan: impl FnOnce(&[u8]) -> Scan,
    ) -> Poll<io::Result<()>> {
        with_scratch(|scratch| {
            let buffered = self.partial.len();
            scratch[..buffered].copy_from_slice(&self.partial);
            let mut buffer = ReadBuf::new(scratch);
            buffer.set_filled(buffered);
            ready!(Pin::new(from).poll_read(cx, &mut buffer))?;
            let data = buffer.filled();
            relayed(data.len() - buffered);
            if data.len() == buffered {
                // At the end of the stream, an incomplete head is forwarded unchanged.
                self.flow.ended = true;
                self.partial = Vec::new();
                return Poll::Ready(self.flow.send(cx, to, data));
            }
            let scan = scan(data);
            if buffered > 0 || scan.consumed < data.len() {
                self.partial = data[scan.consumed..].to_vec();
            }
            Poll::Ready(self.flow.send(cx, to, scan.edited.as_deref().unwrap_or(&data[..scan.consumed])))
        })
    }
}

#[derive(Debug)]
struct Relay<'a> {
    exchange: Exchange,
    up: Side,
    down: Side,
    lease: &'a Lease,
    relayed: &'a RelayedBytes,
}

impl Relay<'_> {
    fn poll_up(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut (impl AsyncRead + Unpin),
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Poll<io::Result<()>> {
        loop {
            ready!(self.up.flow.poll_flush(cx, to))?;
            if self.up.flow.ended {
                return self.up.flow.poll_shutdown(cx, to);
            }
            if self.exchange.is_closing() {
                return Poll::Pending;
            }
            let exchange = &mut self.exchange;
            let relayed = |bytes| self.relayed.add_in(bytes);
            ready!(
                self.up.poll_step(cx, from, to, relayed, |data| Scan {
                    consumed: exchange.on_request(data),
                    edited: None
                })
            )?;
            self.record(Sender::Client);
        }
    }

    fn poll_down(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut (impl AsyncRead + Unpin),
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Poll<io::Result<()>> {
        let backend = &self.lease.backend;
        loop {
            ready!(self.down.flow.poll_flush(cx, to))?;
            if self.down.flow.ended {
                return self.down.flow.poll_shutdown(cx, to);
            }
            let exchange = &mut self.exchange;
            let relayed = |bytes| self.relayed.add_out(bytes);
            ready!(
                self.down.poll_step(cx, from, to, relayed, |data| exchange.on_response(data, backend.is_draining()))
            )?;
            self.record(Sender::Endpoint);
        }
    }

    /// Treats a connection that is no longer HTTP, such as a WebSocket, like any unknown protocol.
    fn record(&self, sender: Sender) {
        if self.exchange.is_opaque() {
            self.lease.guard.set(Activity::after_bytes(sender));
        }
    }

    /// Returns whether no request is pending and all bytes are sent.
    fn is_idle(&self) -> bool {
        self.exchange.is_idle() && self.up.is_empty() && self.down.is_empty()
    }
}

/// The end of an exchange with an endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::proxy) enum End {
    /// The client expects no further response.
    Closed,
    /// The endpoint is draining, and no request is pending. The client does not know. Closing its
    /// connection now could lose a request in flight, so the next request goes to another endpoint.
    BetweenRequests,
}

/// Copies in both directions until the endpoint closes the connection, or is draining without a
/// pending request.
///
/// # Errors
/// The first error of either socket. The connection is unusable then.
pub(in crate::proxy) async fn copy(
    client: &mut TcpStream,
    endpoint: &mut Upstream,
    lease: &Lease,
    relayed: &RelayedBytes,
) -> io::Result<End> {
    let backend = &lease.backend;
    // Between requests, too: this function then leaves a draining endpoint at once.
    lease.guard.set(Activity::Request);
    let mut relay = Relay { exchange: Exchange::default(), up: Side::default(), down: Side::default(), lease, relayed };
    let mut changed = pin!(backend.pod.changed.notified());
    poll_fn(|cx| {
        // Registered before the draining flag is read, so that no change is missed.
        while changed.as_mut().poll(cx).is_ready() {
            changed.set(backend.pod.changed.notified());
        }
        let down = relay.poll_down(cx, endpoint, client)?;
        let up = relay.poll_up(cx, client, endpoint)?;
        let end = match down {
            // An untracked protocol may use half-close. HTTP servers do not.
            Poll::Ready(()) => (up.is_ready() || !relay.exchange.is_opaque()).then_some(End::Closed),
            Poll::Pending if !relay.is_idle() => None,
            Poll::Pending if relay.exchange.is_closing() => Some(End::Closed),
            Poll::Pending if !backend.is_draining() => None,
            Poll::Pending if up.is_pending() && relay.exchange.is_reusable() => Some(End::BetweenRequests),
            Poll::Pending => (!has_bytes(client)).then_some(End::Closed),
        };
        end.map_or(Poll::Pending, |end| Poll::Ready(Ok(end)))
    })
    .await
}

/// Returns whether an unread request has arrived. Asks the socket directly, since the reactor may
/// not know yet.
fn has_bytes(client: &TcpStream) -> bool {
    matches!(SockRef::from(client).peek(&mut [MaybeUninit::uninit()]), Ok(1..))
}
