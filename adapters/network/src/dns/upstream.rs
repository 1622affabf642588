//! Queries to other resolvers, which may fail, be slow or be gone.
//!
//! They are asked in their order, since the first may know names that later ones deny. The next one is asked when one
//! has failed or is slow. A slow one can still be the first to respond.

use super::response::{Transport, fit_into_datagram};
use dns_wire::base::Message;
use dns_wire::base::iana::Rcode;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// Time for the response of one resolver, as in the C library.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Time after which the next resolver is asked too. The third one so responds before a client's five seconds end.
const NEXT_AFTER: Duration = Duration::from_secs(2);
/// Time for which a slow resolver moves to the end of the list after a later one has answered first. Otherwise, every
/// query would wait [`NEXT_AFTER`] for a resolver that is down.
const OVERTAKEN_PERIOD: Duration = Duration::from_secs(10);
/// Maximum size of a response in a datagram.
const MAX_RESPONSE_SIZE: usize = 4096;

/// The resolvers for a query.
#[derive(Debug)]
pub(super) struct Resolvers {
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) timeout: Duration,
    /// True if they are asked by TCP, whatever the client has used.
    pub(super) needs_stream: bool,
}

impl Resolvers {
    pub(super) fn new(addresses: Vec<SocketAddr>) -> Self {
        Resolvers { addresses, timeout: QUERY_TIMEOUT, needs_stream: false }
    }
}

/// The memory of slow resolvers, so that one which is gone does not delay every query.
#[derive(Debug, Default)]
pub(super) struct Upstream {
    overtaken_until: Mutex<BTreeMap<SocketAddr, Instant>>,
}

impl Upstream {
    /// Returns the first response that is no failure, else the last failure. `None` if no resolver responded.
    pub(super) async fn forward(&self, resolvers: &Resolvers, query: &[u8], client: Transport) -> Option<Vec<u8>> {
        let transport = if resolvers.needs_stream { Transport::Stream } else { client };
        let ask = |resolver| {
            let query = query.to_vec();
            async move {
                match transport {
                    Transport::Datagram => query_udp(resolver, &query).await,
                    Transport::Stream => query_tcp(resolver, &query).await,
                }
            }
        };
        let response = self.race(resolvers, ask).await?;
        if transport == client { Some(response) } else { fit_into_datagram(response, query) }
    }

    async fn race<F>(&self, resolvers: &Resolvers, ask: impl Fn(SocketAddr) -> F) -> Option<Vec<u8>>
    where
        F: Future<Output = io::Result<Vec<u8>>> + Send + 'static,
    {
        let mut unasked = self.ordered(&resolvers.addresses).into_iter();
        let mut silent = Vec::new();
        let mut queries = JoinSet::new();
        let mut failure = None;
        loop {
            if let Some(resolver) = unasked.next() {
                let asking = timeout(resolvers.timeout, ask(resolver));
                queries.spawn(async move { (resolver, asking.await.map_err(io::Error::from).flatten()) });
                silent.push(resolver);
            }
            let Ok(ended) = timeout(NEXT_AFTER, queries.join_next()).await else { continue };
            let Some(Ok((resolver, outcome))) = ended else { return failure };
            match outcome {
                Ok(response) if !is_failure(&response) => {
                    let until = Instant::now() + OVERTAKEN_PERIOD;
                    let earlier = silent.into_iter().take_while(|other| *other != resolver);
                    self.overtaken_until.lock().extend(earlier.map(|other| (other, until)));
                    return Some(response);
                }
                // It has failed for this name, and may know the next one.
                Ok(response) => {
                    silent.retain(|other| *other != resolver);
                    failure = Some(response);
                }
                Err(error) => tracing::debug!(%resolver, %error, "a query to an upstream DNS resolver failed"),
            }
        }
    }

    fn ordered(&self, addresses: &[SocketAddr]) -> Vec<SocketAddr> {
        let now = Instant::now();
        let mut overtaken = self.overtaken_until.lock();
        overtaken.retain(|_, until| now < *until);
        let mut ordered = addresses.to_vec();
        ordered.sort_by_key(|address| overtaken.contains_key(address));
        ordered
    }
}

/// Returns whether the C library would ask the next resolver after a response.
fn is_failure(response: &[u8]) -> bool {
    let failures = [Rcode::SERVFAIL, Rcode::NOTIMP, Rcode::REFUSED];
    Message::from_octets(response).is_ok_and(|message| failures.contains(&message.header().rcode()))
}

/// Each query has its own socket, so that its port is hard to guess.
async fn query_udp(to: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let any = if to.is_ipv4() { IpAddr::V4(Ipv4Addr::UNSPECIFIED) } else { IpAddr::V6(Ipv6Addr::UNSPECIFIED) };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(to).await?;
    socket.send(query).await?;
    let mut response = vec![0; MAX_RESPONSE_SIZE];
    loop {
        let length = socket.recv(&mut response).await?;
        if is_response(&response[..length], query) {
            response.truncate(length);
            return Ok(response);
        }
    }
}

async fn query_tcp(to: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(to).await?;
    write_framed(&mut stream, query).await?;
    let response = read_framed(&mut stream).await?;
    if is_response(&response, query) { Ok(response) } else { Err(io::ErrorKind::InvalidData.into()) }
}

fn is_response(response: &[u8], query: &[u8]) -> bool {
    match (Message::from_octets(response), Message::from_octets(query)) {
        (Ok(response), Ok(query)) => response.is_answer(&query),
        _ => false,
    }
}

/// Reads a message with a length prefix (RFC 1035, 4.2.2).
pub(super) async fn read_framed(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let length = stream.read_u16().await?;
    let mut message = vec![0; usize::from(length)];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

/// Writes a message with a length prefix (RFC 1035, 4.2.2).
pub(super) async fn write_framed(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(|_| io::Error::from(io::ErrorKind::InvalidData))?;
    let mut framed = Vec::with_capacity(message.len() + 2);
    framed.extend(length.to_be_bytes());
    framed.extend(message);
    stream.write_all(&framed).await
}

#[cfg(test)]
mod tests {
    use super::*;

    const GONE: u64 = 1_000_000;

    /// Asks resolvers that respond with a code after some milliseconds. Returns the position of the one whose response
    /// is taken, and the milliseconds until then.
    async fn race(upstream: &Upstream, behaviours: &[(Rcode, u64)]) -> (Option<u8>, u128) {
        let addresses = (0..).take(behaviours.len()).map(|port| SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port));
        let ask = |resolver: SocketAddr| {
            let (code, delay) = behaviours[usize::from(resolver.port())];
            async move {
                tokio::time::sleep(Duration::from_millis(delay)).await;
                Ok(vec![resolver.port() as u8, 0, 0x80, code.to_int(), 0, 0, 0, 0, 0, 0, 0, 0])
            }
        };
        let start = Instant::now();
        let response = upstream.race(&Resolvers::new(addresses.collect()), ask).await;
        (response.map(|response| response[0]), start.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn failing_and_slow_resolvers_give_way_to_the_next() {
        let works = |delay| (Rcode::NOERROR, delay);
        for (behaviours, expected) in [
            (vec![(Rcode::NXDOMAIN, 10), works(0)], (Some(0), 10)),
            (vec![(Rcode::SERVFAIL, 10), (Rcode::REFUSED, 10), works(10)], (Some(2), 30)),
            (vec![(Rcode::REFUSED, 10)], (Some(0), 10)),
            (vec![works(4500)], (Some(0), 4500)),
            (vec![works(3000), works(GONE)], (Some(0), 3000)),
            (vec![works(GONE), works(GONE), works(10)], (Some(2), 4010)),
            (vec![works(GONE)], (None, 5000)),
            (vec![], (None, 0)),
        ] {
            assert_eq!(race(&Upstream::default(), &behaviours).await, expected, "{behaviours:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_resolver_that_is_gone_delays_one_query_and_is_tried_again_later() {
        let upstream = Upstream::default();
        let first_is_gone = [(Rcode::NOERROR, GONE), (Rcode::NOERROR, 10)];
        assert_eq!(race(&upstream, &first_is_gone).await, (Some(1), 2010));
        assert_eq!(race(&upstream, &first_is_gone).await, (Some(1), 10));
        tokio::time::sleep(OVERTAKEN_PERIOD).await;
        assert_eq!(race(&upstream, &[(Rcode::NOERROR, 10); 2]).await, (Some(0), 10));
    }
}
