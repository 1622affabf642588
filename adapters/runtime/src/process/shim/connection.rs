//! A connection from an agent to the shim's socket.

use crate::process::wire::{self, Frame, Reply, Request};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags};
use std::io::{self, IoSlice, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;

/// Maximum size of the send buffer. An agent that does not read is disconnected beyond it; it can
/// reconnect and get the full state.
const MAX_OUTPUT_BUFFER: usize = 32 * 1024 * 1024;

/// The recipient of a response: a connection and a request number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ResponseTarget {
    pub(super) connection: u64,
    pub(super) request: u64,
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) stream: UnixStream,
    input: Vec<u8>,
    output: Vec<u8>,
    /// The agent has sent `Hello`, and receives events.
    pub(super) subscribed: bool,
}

impl Connection {
    pub(super) fn new(stream: UnixStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        Ok(Connection { stream, input: Vec::new(), output: Vec::new(), subscribed: false })
    }

    /// Reads the available requests. Returns an error if the agent has disconnected or violates the
    /// protocol.
    pub(super) fn receive(&mut self) -> io::Result<Vec<Frame<Request>>> {
        let mut chunk = [0; 16 * 1024];
        loop {
            match self.stream.read(&mut chunk) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(n) => self.input.extend_from_slice(&chunk[..n]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        let mut frames = Vec::new();
        while let Some(frame) = wire::decode(&mut self.input)? {
            frames.push(frame);
        }
        Ok(frames)
    }

    /// Queues a response, and sends as much as the socket accepts.
    pub(super) fn send(&mut self, id: u64, reply: Reply) -> io::Result<()> {
        self.output.extend(wire::encode(id, reply)?);
        self.flush()
    }

    /// Sends the first response of the connection, with up to three descriptors.
    pub(super) fn send_with(&mut self, id: u64, reply: Reply, descriptors: &[OwnedFd]) -> io::Result<()> {
        let frame = wire::encode(id, reply)?;
        let descriptors: Vec<_> = descriptors.iter().map(AsFd::as_fd).collect();
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        let sent = rustix::net::sendmsg(&self.stream, &[IoSlice::new(&frame)], &mut control, SendFlags::NOSIGNAL)?;
        self.output.extend_from_slice(&frame[sent..]);
        Ok(())
    }

    pub(super) fn has_output(&self) -> bool {
        !self.output.is_empty()
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        while !self.output.is_empty() {
            match self.stream.write(&self.output) {
                Ok(n) => drop(self.output.drain(..n)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if self.output.len() > MAX_OUTPUT_BUFFER {
            return Err(io::Error::other("the agent is not reading the shim's responses"));
        }
        Ok(())
    }
}
