//! The connection to the process that holds the router's namespace. Without root, no other process
//! can enter it, so the holder creates all sockets there.

use crate::descriptors;
use parking_lot::Mutex;
use std::fs::File;
use std::io;
use std::net::Shutdown;
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

/// Name of the holder's socket in its directory.
pub const SOCKET: &str = "router.sock";
/// A response takes microseconds. This only ends the wait for a holder that was suspended.
const TIMEOUT: Duration = Duration::from_secs(10);
const END_CHECKS: u32 = 100;
const END_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// A request to the holder, as one byte. The response is that byte with a descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Held {
    /// The network namespace.
    Namespace = b'N',
    /// The tun device for packets that need a socket of the host.
    Out = b'O',
    /// The tun device for packets to other hosts. They have an offload header.
    Mesh = b'M',
    /// A netlink socket for routes.
    Routing = b'R',
    /// A netlink socket for nftables and connection tracking.
    Filter = b'F',
    /// A TCP socket that may use any address.
    Tcp = b'T',
    /// A UDP socket that may use any address.
    Udp = b'U',
}

impl Held {
    /// Returns the request that a byte stands for.
    pub fn from_byte(byte: u8) -> Option<Self> {
        use Held::{Filter, Mesh, Namespace, Out, Routing, Tcp, Udp};
        [Namespace, Out, Mesh, Routing, Filter, Tcp, Udp].into_iter().find(|held| *held as u8 == byte)
    }
}

/// A connection to the holder, which ends once it has neither that nor pods.
#[derive(Debug)]
pub struct Holder(Mutex<UnixStream>);

fn connect(directory: &Path) -> io::Result<UnixStream> {
    // The address of a socket has room for a short path only.
    let directory = File::open(directory)?;
    let stream = UnixStream::connect(format!("/proc/self/fd/{}/{SOCKET}", directory.as_raw_fd()))?;
    stream.set_read_timeout(Some(TIMEOUT)).map(|()| stream)
}

impl Holder {
    /// Connects to the holder that runs in a directory.
    pub fn connect(directory: &Path) -> io::Result<Self> {
        let stream = connect(directory)?;
        let holder = Holder(Mutex::new(stream));
        // It may be about to end.
        holder.get(Held::Namespace).map(|_| holder)
    }

    /// Opens a further connection to the holder of a directory. The holder responds to any byte, and does not end while
    /// the connection is open.
    pub fn dial(directory: &Path) -> io::Result<UnixStream> {
        connect(directory)
    }

    /// Returns once the holder of a directory has ended, or after about a second if it is still needed.
    pub fn wait_for_end(directory: &Path) {
        // A process that has just stopped keeps its connection until the kernel has closed all its files.
        for _ in 0..END_CHECKS {
            let Ok(mut stream) = connect(directory) else { return };
            if stream.shutdown(Shutdown::Write).and_then(|()| io::copy(&mut stream, &mut io::sink())).is_err() {
                return;
            }
            std::thread::sleep(END_CHECK_INTERVAL);
        }
    }

    pub(super) fn get(&self, held: Held) -> io::Result<OwnedFd> {
        let stream = self.0.lock();
        descriptors::send(stream.as_fd(), &[held as u8], None)?;
        loop {
            let mut response = [0];
            match descriptors::receive(stream.as_fd(), &mut response)? {
                (1, Some(descriptor)) if response == [held as u8] => return Ok(descriptor),
                // The response to a request that has timed out.
                (1, _) if response != [held as u8] => {}
                _ => return Err(io::Error::other(format!("the router did not send a file descriptor for {held:?}"))),
            }
        }
    }
}
