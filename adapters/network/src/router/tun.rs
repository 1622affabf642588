//! A tun device of the router.

use rustix::buffer::spare_capacity;
use std::io;
use std::os::fd::OwnedFd;
use tokio::io::Interest;
use tokio::net::UnixStream;

/// Tokio has no type for devices. Only the readiness of this one is used.
#[derive(Debug)]
pub(crate) struct Tun(UnixStream);

impl Tun {
    pub(super) fn new(device: OwnedFd) -> io::Result<Self> {
        UnixStream::from_std(device.into()).map(Tun)
    }

    /// Reads the next packet that the router has sent to the device into the spare capacity of a buffer. Cancel safe.
    pub(crate) async fn receive(&self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        self.0.async_io(Interest::READABLE, || Ok(rustix::io::read(&self.0, spare_capacity(buffer))?)).await
    }

    /// Gives the router a packet. Like any network, it may lose it.
    pub(crate) fn send(&self, packet: &[u8]) {
        let _lost = rustix::io::write(&self.0, packet);
    }
}
