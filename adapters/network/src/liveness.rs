//! Tells whether a server outside the cluster still responds.
//!
//! A pod's connection to the outside ends in a relay on its host, which would acknowledge the pod's keep-alive probes
//! for a server that has vanished. So the relay probes the server itself, and ignores the pod's probes while its own get
//! no response. The pod's settings then decide when it gives up, and a pod without any survives a short outage.
//!
//! Bytes that the relay has acknowledged are beyond the pod's timers, so they have a fixed limit here.
//! `TCP_USER_TIMEOUT` cannot set that limit: it also ends the connection to a live server that does not read.

use crate::netlink::{Body, Netlink};
use socket2::{SockRef, TcpKeepalive};
use std::cell::RefCell;
use std::io;
use std::net::SocketAddrV4;
use std::time::{Duration, Instant};

/// The interval at which a relay must call [`ServerWatch::check`].
pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Idle time before the relay probes the server. It is short because the relay keeps answering the pod's keep-alive
/// probes until one of its own goes unanswered, which delays the pod's error.
const PROBE_AFTER: Duration = Duration::from_secs(3);
/// Time between probes that get no response.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The most that Linux allows. An idle connection so ends after four minutes without a response.
const MAX_PROBES: u32 = 127;
/// Silence after which a server with unacknowledged bytes is dead. With the check before and after it, that is 15 s.
const DEAD_AFTER: Duration = Duration::from_secs(13);
/// Retransmissions in a row that tell a dead server from a lossy path, on which every check may see one.
const MIN_RETRANSMISSIONS: u8 = 3;

const SOCK_DIAG_BY_FAMILY: u16 = 20;

thread_local! {
    static DIAGNOSIS: RefCell<Option<Netlink>> = const { RefCell::new(None) };
}

/// The state of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// Nothing speaks against it.
    Responds,
    /// It does not respond, so the pod's probes must get no response either.
    Silent,
    /// The connection must be reset.
    Dead,
}

/// The response that the kernel waits for on a connection.
#[derive(Clone, Copy, Debug, Default)]
struct Outstanding {
    /// Probes or retransmissions since the last response.
    attempts: u8,
    has_bytes: bool,
}

/// The observer of one connection to a server.
#[derive(Debug)]
pub struct ServerWatch {
    local: SocketAddrV4,
    server: SocketAddrV4,
    silent_since: Option<Instant>,
    /// True if the kernel knows nothing about the connection. Without the module `tcp_diag`, each further question
    /// would start `modprobe` and wait for it.
    is_unknown: bool,
}

impl ServerWatch {
    /// Starts the probes on a socket that connects to `server`. Returns `None` for a server on the loopback, which
    /// cannot vanish unnoticed, and if the socket refuses.
    pub fn start(socket: &SockRef<'_>, server: SocketAddrV4) -> Option<Self> {
        if server.ip().is_loopback() {
            return None;
        }
        let probes = TcpKeepalive::new().with_time(PROBE_AFTER).with_interval(PROBE_INTERVAL).with_retries(MAX_PROBES);
        socket.set_tcp_keepalive(&probes).ok()?;
        let local = socket.local_addr().ok()?.as_socket_ipv4()?;
        Some(ServerWatch { local, server, silent_since: None, is_unknown: false })
    }

    /// Asks the kernel about the connection. If the kernel does not say, only its own timeouts end the connection.
    pub fn check(&mut self) -> Liveness {
        if self.is_unknown {
            return Liveness::Responds;
        }
        let outstanding = self.outstanding();
        self.is_unknown = outstanding.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        self.judge(outstanding.unwrap_or_default(), Instant::now())
    }

    fn judge(&mut self, outstanding: Outstanding, now: Instant) -> Liveness {
        if outstanding.attempts == 0 {
            self.silent_since = None;
            return Liveness::Responds;
        }
        // The response to the first attempt may be on its way.
        let Some(since) = self.silent_since else {
            self.silent_since = Some(now);
            return Liveness::Responds;
        };
        if outstanding.has_bytes && outstanding.attempts >= MIN_RETRANSMISSIONS && now - since >= DEAD_AFTER {
            Liveness::Dead
        } else {
            Liveness::Silent
        }
    }

    fn outstanding(&self) -> io::Result<Outstanding> {
        // `struct inet_diag_req_v2` for TCP over IPv4 in any state: ports, addresses, no device and no cookie.
        let mut request = vec![2, 6, 0, 0, 0xff, 0xff, 0xff, 0xff];
        request.extend(self.local.port().to_be_bytes());
        request.extend(self.server.port().to_be_bytes());
        for end in [self.local, self.server] {
            request.extend(end.ip().octets());
            request.extend([0; 12]);
        }
        request.extend([0; 4]);
        request.extend([0xff; 8]);
        let responses = DIAGNOSIS.with_borrow_mut(|kept| {
            let netlink = kept.take().map_or_else(Netlink::diagnosis, Ok)?;
            kept.insert(netlink).call(&Body(request).request(SOCK_DIAG_BY_FAMILY, 0))
        })?;
        // `struct inet_diag_msg`: the attempts of the running timer at 3, and the unacknowledged bytes at 60.
        let socket = responses.first().and_then(|socket| socket.first_chunk::<64>()).ok_or(io::ErrorKind::NotFound)?;
        Ok(Outstanding { attempts: socket[3], has_bytes: socket[60..] != [0; 4] })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Liveness::{Dead, Responds, Silent};

    /// Returns the verdicts for the attempts that checks see, one each second.
    fn verdicts(attempts: impl IntoIterator<Item = u8>, has_bytes: bool) -> Vec<Liveness> {
        let address = "192.0.2.1:80".parse().unwrap();
        let mut watch = ServerWatch { local: address, server: address, silent_since: None, is_unknown: false };
        let start = Instant::now();
        let mut verdicts = Vec::new();
        for (second, attempts) in (0_u32..).zip(attempts) {
            verdicts.push(watch.judge(Outstanding { attempts, has_bytes }, start + CHECK_INTERVAL * second));
        }
        verdicts
    }

    #[test]
    fn only_bytes_that_stay_unacknowledged_end_a_connection() {
        assert_eq!(
            verdicts([0, 1, 0, 1, 1, 2, 0], false),
            [Responds, Responds, Responds, Responds, Silent, Silent, Responds]
        );
        assert!(!verdicts(1..100, false).contains(&Dead), "an idle connection is left to the pod");
        assert!(!verdicts([1, 2].repeat(50), true).contains(&Dead), "a lossy path makes progress");
        assert_eq!(verdicts(1..100, true).iter().position(|verdict| *verdict == Dead), Some(13));
    }
}
