//! A minimal relay as the baseline of the proxy: one thread, one epoll, no choice of endpoints, no
//! metrics, no limits. It shows the least that any relay between two sockets costs on this machine.

use rustix::event::epoll;
use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddrV4, TcpListener, TcpStream};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

/// Maximum number of events per poll.
const EVENTS: usize = 64;

/// Relays every connection of `listener` to `to` until the process ends.
pub(crate) fn relay(listener: &TcpListener, to: SocketAddrV4) -> io::Result<()> {
    let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    let listening = number(listener);
    watch(&epoll, listener)?;
    // Each socket by its descriptor, with the descriptor of its peer.
    let mut sockets: HashMap<u64, (TcpStream, u64)> = HashMap::new();
    let mut events = Vec::with_capacity(EVENTS);
    let mut scratch = vec![0; 64 * 1024];
    loop {
        epoll::wait(&epoll, rustix::buffer::spare_capacity(&mut events), None)?;
        for event in events.drain(..) {
            let from = event.data.u64();
            if from == listening {
                let client = listener.accept()?.0;
                let server = TcpStream::connect(to)?;
                for socket in [&client, &server] {
                    socket.set_nodelay(true)?;
                    watch(&epoll, socket)?;
                }
                let here = number(&client);
                let there = number(&server);
                sockets.insert(here, (client, there));
                sockets.insert(there, (server, here));
                continue;
            }
            let Some((socket, other)) = sockets.get(&from) else { continue };
            let read = (&*socket).read(&mut scratch).unwrap_or(0);
            let sent = sockets.get(other).is_some_and(|(other, _)| (&*other).write_all(&scratch[..read]).is_ok());
            if (read == 0 || !sent)
                && let Some((_, other)) = sockets.remove(&from)
            {
                sockets.remove(&other);
            }
        }
    }
}

/// Registers a socket for readable events, under its descriptor.
fn watch<T: AsRawFd + AsFd>(epoll: &OwnedFd, socket: &T) -> io::Result<()> {
    let data = epoll::EventData::new_u64(number(socket));
    Ok(epoll::add(epoll, socket, data, epoll::EventFlags::IN)?)
}

fn number(socket: &impl AsRawFd) -> u64 {
    u64::try_from(socket.as_raw_fd()).expect("open descriptors are not negative")
}
