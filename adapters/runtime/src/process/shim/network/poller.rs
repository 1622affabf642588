//! Waits for the descriptors of a pod's network. A pod may have thousands of connections, which the
//! shim's `poll` would visit for every event.

use rustix::event::Timespec;
use rustix::event::epoll::{self, EventData, EventFlags};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// Events per turn.
const MAX_EVENTS: usize = 64;

/// A source of events. Closing its descriptor removes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Device,
    Listener,
    SocketClient(u32),
    Peer(Ipv4Addr),
    /// Reports changes of both directions, unlike the others, which report that they are readable.
    Tcp(u32),
    Udp(u32),
    Inbox,
}

impl Source {
    fn encode(self) -> u64 {
        let (kind, id) = match self {
            Source::Device => (0_u64, 0),
            Source::Listener => (1, 0),
            Source::SocketClient(id) => (2, id),
            Source::Peer(ip) => (3, ip.to_bits()),
            Source::Tcp(id) => (4, id),
            Source::Udp(id) => (5, id),
            Source::Inbox => (6, 0),
        };
        kind << 32 | u64::from(id)
    }

    fn decode(data: u64) -> Self {
        match (data >> 32, data as u32) {
            (0, _) => Source::Device,
            (1, _) => Source::Listener,
            (2, id) => Source::SocketClient(id),
            (3, ip) => Source::Peer(ip.into()),
            (4, id) => Source::Tcp(id),
            (5, id) => Source::Udp(id),
            _ => Source::Inbox,
        }
    }
}

#[derive(Debug)]
pub(super) struct Poller(OwnedFd);

impl Poller {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Poller(epoll::create(epoll::CreateFlags::CLOEXEC)?))
    }

    pub(super) fn add(&self, descriptor: impl AsFd, source: Source) -> io::Result<()> {
        let flags = match source {
            Source::Tcp(_) => EventFlags::IN | EventFlags::OUT | EventFlags::ET,
            _ => EventFlags::IN,
        };
        Ok(epoll::add(&self.0, descriptor, EventData::new_u64(source.encode()), flags)?)
    }

    /// Returns the pending events without waiting.
    pub(super) fn ready(&self) -> Vec<(Source, EventFlags)> {
        let mut events = Vec::with_capacity(MAX_EVENTS);
        let _interrupted =
            epoll::wait(&self.0, rustix::buffer::spare_capacity(&mut events), Some(&Timespec::default()));
        events.into_iter().map(|event| (Source::decode({ event.data }.u64()), event.flags)).collect()
    }
}

impl AsFd for Poller {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
