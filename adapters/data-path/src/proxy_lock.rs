//! The lock on the virtual addresses. One process per host and cluster serves them; the next one
//! takes over when that process ends for any reason.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::time::Duration;
use steersman_domain::ports::Clock;
use tokio::io::AsyncReadExt as _;

/// Delay before another attempt when neither the lock nor its holder is available, for example for
/// lack of file descriptors.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The lock of a cluster's proxy on this host: an abstract socket name, which the kernel frees when
/// the process ends.
#[derive(Debug)]
pub(crate) struct ProxyLock(pub(crate) OwnedFd);

fn name(fingerprint: &str) -> io::Result<SocketAddr> {
    host_socket(&format!("steersman-proxy-{fingerprint}"))
}

impl ProxyLock {
    /// Takes the lock for the cluster with this CA. Returns `None` if another process on this host
    /// holds it.
    pub(crate) fn try_acquire(fingerprint: &str) -> Option<Self> {
        UnixListener::bind_addr(&name(fingerprint).ok()?).ok().map(|socket| ProxyLock(socket.into()))
    }

    /// Waits until the lock is free and takes it. Cancel safe.
    pub(crate) async fn acquire(fingerprint: &str, clock: &dyn Clock) -> Self {
        loop {
            if let Some(lock) = Self::try_acquire(fingerprint) {
                return lock;
            }
            match connect_to_holder(fingerprint) {
                // The holder never writes. The read ends when the holder's process does.
                Ok(mut holder) => drop(holder.read(&mut [0]).await),
                Err(_) => clock.sleep(RETRY_INTERVAL).await,
            }
        }
    }
}

/// Connects to the holder of the lock.
fn connect_to_holder(fingerprint: &str) -> io::Result<tokio::net::UnixStream> {
    let stream = UnixStream::connect_addr(&name(fingerprint)?)?;
    stream.set_nonblocking(true)?;
    tokio::net::UnixStream::from_std(stream)
}

/// Returns an abstract socket name, which the kernel frees whenever the process ends.
pub fn host_socket(name: &str) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    return <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name);
    #[cfg(not(target_os = "linux"))]
    Err(io::Error::new(io::ErrorKind::Unsupported, format!("the socket {name} requires Linux")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_system::SystemClock;

    #[tokio::test]
    async fn the_lock_is_exclusive_and_passes_to_a_waiter() {
        let name = format!("test-{}", std::process::id());
        let socket = ProxyLock::try_acquire(&name).expect("free");
        assert!(ProxyLock::try_acquire(&name).is_none());
        let clock = SystemClock::new();
        let mut next = std::pin::pin!(ProxyLock::acquire(&name, &clock));
        tokio::select! {
            biased;
            _seat = &mut next => panic!("two sit"),
            () = tokio::task::yield_now() => {}
        }
        drop(socket);
        let lock = tokio::time::timeout(Duration::from_secs(10), next).await.expect("the seat is free");
        assert!(ProxyLock::try_acquire(&name).is_none());
        drop(lock);
    }
}
