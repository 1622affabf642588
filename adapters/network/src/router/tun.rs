//! A tun device of the router.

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

    /// Returns the next packet that the router has sent to the device. Cancel safe.
    pub(crate) async fn receive<'a>(&self, buffer: &'a mut [u8]) -> io::Result<&'a [u8]> {
        let length = self.0.async_io(Interest::READABLE, || Ok(rustix::io::read(&self.0, &mut *buffer)?)).await?;
        Ok(&buffer[..length])
    }

    /// Gives the router a packet. Like any network, it may lose it.
    pub(crate) fn send(&self, packet: &[u8]) {
        let _lost = rustix::io::write(&self.0, packet);
    }
}
