//! Messages to the kernel over netlink. It handles a request while it is sent, so nothing here waits.

use std::fmt::Display;
use std::io;
use std::os::fd::OwnedFd;

/// Flag of a request that creates its object if it is missing.
pub(crate) const CREATE: u16 = 0x400;
/// Flag of a request that replaces an existing object.
pub(crate) const REPLACE: u16 = 0x100;
/// Flag of a request that puts its object after those with the same key.
pub(crate) const APPEND: u16 = 0x800;
/// Flag of a request that lists all objects.
pub(crate) const DUMP: u16 = 0x300;

const HEADER_BYTES: usize = 16;
const ERROR: u16 = 2;
const DONE: u16 = 3;
const NESTED: u16 = 0x8000;
/// The largest part of a list that the kernel sends at once.
const MAX_RESPONSE_BYTES: usize = 32 * 1024;

/// The body of a message or of an attribute: a fixed structure, then attributes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Body(pub(crate) Vec<u8>);

impl Body {
    pub(crate) fn bytes(mut self, kind: u16, value: &[u8]) -> Self {
        self.0.extend((4 + value.len() as u16).to_ne_bytes().into_iter().chain(kind.to_ne_bytes()));
        self.0.extend(value);
        self.0.resize(self.0.len().next_multiple_of(4), 0);
        self
    }

    pub(crate) fn text(self, kind: u16, value: &str) -> Self {
        self.bytes(kind, &[value.as_bytes(), &[0]].concat())
    }

    /// Adds a number in the byte order of this machine, as routing has them.
    pub(crate) fn native(self, kind: u16, value: u32) -> Self {
        self.bytes(kind, &value.to_ne_bytes())
    }

    /// Adds a number in network byte order, as netfilter has them.
    pub(crate) fn big(self, kind: u16, value: u32) -> Self {
        self.bytes(kind, &value.to_be_bytes())
    }

    pub(crate) fn nested(self, kind: u16, inner: &Body) -> Self {
        self.bytes(kind | NESTED, &inner.0)
    }

    /// Returns the request with this body.
    pub(crate) fn request(&self, kind: u16, flags: u16) -> Vec<u8> {
        self.numbered_request(kind, flags, 0)
    }

    /// Returns the request with a sequence number, which the kernel repeats in a [`Failure`].
    pub(crate) fn numbered_request(&self, kind: u16, flags: u16, sequence: u32) -> Vec<u8> {
        let length = ((HEADER_BYTES + self.0.len()) as u32).to_ne_bytes();
        let flags = (flags | 1).to_ne_bytes();
        [&length[..], &kind.to_ne_bytes(), &flags, &sequence.to_ne_bytes(), &[0; 4], &self.0].concat()
    }
}

/// The first error of a call.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) error: io::Error,
    /// The sequence number of the refused request, or 0.
    pub(crate) sequence: u32,
}

/// Returns an error of the same kind that says what the kernel has refused to do. `modules` are those whose
/// absence would cause this very error.
pub(crate) fn refused(action: impl Display, error: io::Error, modules: &[&str]) -> io::Error {
    let mut message = format!("the kernel refused to {action}: {error}");
    if !modules.is_empty() {
        message.push_str(&format!(
            "; a kernel module may be missing: as root, try `modprobe --all {}`",
            modules.join(" ")
        ));
    }
    io::Error::new(error.kind(), message)
}

/// Returns the types and values of a list of attributes.
pub(crate) fn attributes(mut list: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let [a, b, c, d] = *list.first_chunk()?;
        let length = usize::from(u16::from_ne_bytes([a, b]));
        let value = list.get(4..length)?;
        list = list.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some((u16::from_ne_bytes([c, d]) & !NESTED, value))
    })
}

/// Returns the value at a path of nested attributes.
pub(crate) fn attribute<'a>(list: &'a [u8], path: &[u16]) -> Option<&'a [u8]> {
    let Some((wanted, below)) = path.split_first() else { return Some(list) };
    let (_, value) = attributes(list).find(|(kind, _)| kind == wanted)?;
    attribute(value, below)
}

/// A non-blocking netlink socket. It acts on the network namespace in which it was created.
#[derive(Debug)]
pub struct Netlink(OwnedFd);

impl From<OwnedFd> for Netlink {
    fn from(socket: OwnedFd) -> Self {
        Netlink(socket)
    }
}

impl Netlink {
    /// Opens a socket for devices and routes in the namespace of this thread.
    pub fn routing() -> io::Result<Self> {
        Self::open(None)
    }

    /// Opens a socket for the state of connections in the namespace of this thread.
    pub(crate) fn diagnosis() -> io::Result<Self> {
        Self::open(Some(4.into()))
    }

    fn open(protocol: Option<socket2::Protocol>) -> io::Result<Self> {
        let socket = socket2::Socket::new(16.into(), socket2::Type::RAW, protocol)?;
        socket.set_nonblocking(true).map(|()| Netlink(socket.into()))
    }

    /// Sends requests. Returns the bodies of the responses, or the first error.
    pub(crate) fn call(&self, requests: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        self.call_numbered(requests).map_err(|failure| failure.error)
    }

    /// Like [`call`](Self::call), but also says which request has failed.
    pub(crate) fn call_numbered(&self, requests: &[u8]) -> Result<Vec<Vec<u8>>, Failure> {
        let of_socket = |error| Failure { error, sequence: 0 };
        self.send(requests).map_err(of_socket)?;
        let mut responses = Ok(Vec::new());
        let mut has_overflowed = false;
        let mut buffer = Vec::with_capacity(MAX_RESPONSE_BYTES);
        // Reads to the end, so that nothing is left for the next call.
        loop {
            buffer.clear();
            match rustix::io::read(&self.0, rustix::buffer::spare_capacity(&mut buffer)) {
                Err(rustix::io::Errno::AGAIN) => break,
                Err(rustix::io::Errno::NOBUFS) => has_overflowed = true,
                Err(error) => return Err(of_socket(error.into())),
                Ok(_) => responses = responses.and_then(|all| parse(&buffer, all)),
            }
        }
        // One refused request can cause an error for each later one. The first says more than their overflow.
        let responses = responses?;
        if has_overflowed { Err(of_socket(rustix::io::Errno::NOBUFS.into())) } else { Ok(responses) }
    }

    /// With an explicit recipient, the kernel checks the rights of this process and not those of the
    /// socket's creator. Without root, only the former cover the namespaces of both router and pods.
    #[cfg(target_os = "linux")]
    fn send(&self, requests: &[u8]) -> io::Result<usize> {
        let kernel = rustix::net::netlink::SocketAddrNetlink::new(0, 0);
        Ok(rustix::net::sendto(&self.0, requests, rustix::net::SendFlags::empty(), &kernel)?)
    }

    #[cfg(not(target_os = "linux"))]
    fn send(&self, _: &[u8]) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

fn parse(mut messages: &[u8], mut bodies: Vec<Vec<u8>>) -> Result<Vec<Vec<u8>>, Failure> {
    while let Some(&[a, b, c, d, e, f, _, _, i, j, k, l, ..]) = messages.first_chunk::<HEADER_BYTES>() {
        let length = (u32::from_ne_bytes([a, b, c, d]) as usize).clamp(HEADER_BYTES, messages.len());
        let body = &messages[HEADER_BYTES..length];
        match (u16::from_ne_bytes([e, f]), body.first_chunk().map_or(0, |code| i32::from_ne_bytes(*code))) {
            (ERROR | DONE, 0) => {}
            (ERROR | DONE, code) => {
                let sequence = u32::from_ne_bytes([i, j, k, l]);
                return Err(Failure { error: io::Error::from_raw_os_error(-code), sequence });
            }
            _ => bodies.push(body.to_vec()),
        }
        messages = messages.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    Ok(bodies)
}
