//! The sockets of a pod, from the tables in `/proc/PID/net`.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, BufRead as _, Read as _};
use std::net::{IpAddr, SocketAddr};
use steersman_domain::Protocol;
use steersman_domain::compose::DOCKER_RESOLVER;
use steersman_domain::inspection::{Listener, Sockets};

/// The part of a table that is read: about 25,000 sockets. The kernel lists those that listen first.
const MAX_TABLE_BYTES: u64 = 4 << 20;
/// With more listeners there is no answer, since a part of them would make an open port look closed.
const MAX_LISTENERS: usize = 1024;
/// The unanswered addresses that are reported. A program calls a few servers.
const MAX_UNANSWERED: usize = 16;
/// The threads and descriptors that are visited for a pod in the network of the host. With more there is no answer.
const MAX_VISITS: usize = 20_000;
/// The repetitions of its first packet after which a connection counts as unanswered. They take two or three seconds.
const MIN_RETRANSMISSIONS: u32 = 2;

/// The states of a socket. One for UDP without a peer is closed.
const SYN_SENT: u8 = 2;
const CLOSED: u8 = 7;
const LISTEN: u8 = 10;

const TABLES: [(&str, Protocol); 4] =
    [("tcp", Protocol::Tcp), ("tcp6", Protocol::Tcp), ("udp", Protocol::Udp), ("udp6", Protocol::Udp)];

/// A line of a table.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) local: SocketAddr,
    pub(super) remote: SocketAddr,
    pub(super) state: u8,
    pub(super) retransmissions: u32,
    pub(super) inode: u64,
}

impl Row {
    pub(super) fn parse(line: &str) -> Option<Self> {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let [_, local, remote, state, _, _, retransmissions, _, _, inode, ..] = fields[..] else { return None };
        Some(Row {
            local: address(local)?,
            remote: address(remote)?,
            state: u8::from_str_radix(state, 16).ok()?,
            retransmissions: u32::from_str_radix(retransmissions, 16).ok()?,
            inode: inode.parse().ok()?,
        })
    }
}

/// Parses `ADDRESS:PORT` in hexadecimal. The address consists of words in the byte order of the machine.
fn address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for start in (0..words.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(words.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(bytes) => IpAddr::from(bytes),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

/// Returns all sockets in the network of a process.
pub(super) fn of_network(pid: u32) -> Option<Sockets> {
    // The node itself serves Docker's resolver in the pod.
    let mut sockets = read_tables(pid, |row| row.local != SocketAddr::V4(DOCKER_RESOLVER))?;
    let counters = fs::read_to_string(format!("/proc/{pid}/net/snmp")).unwrap_or_default();
    sockets.attempts = tcp_counter(&counters, "ActiveOpens").unwrap_or(0);
    sockets.failed_attempts = tcp_counter(&counters, "AttemptFails").unwrap_or(0);
    Some(sockets)
}

/// Returns the sockets that the descendants of a process hold. The others in its network are not the pod's to see.
pub(super) fn of_descendants(pid: u32) -> Option<Sockets> {
    let inodes = sockets_below(pid).ok()?;
    read_tables(pid, |row| inodes.contains(&row.inode))
}

fn read_tables(pid: u32, is_own: impl Fn(&Row) -> bool) -> Option<Sockets> {
    let mut listeners = BTreeSet::new();
    let mut unanswered = BTreeSet::new();
    for (name, protocol) in TABLES {
        let table = match fs::File::open(format!("/proc/{pid}/net/{name}")) {
            // The kernel may lack IPv6.
            Err(error) if error.kind() == io::ErrorKind::NotFound && name.ends_with('6') => continue,
            opened => opened.ok()?,
        };
        for line in io::BufReader::new(table.take(MAX_TABLE_BYTES)).lines() {
            let Some(row) = Row::parse(&line.ok()?).filter(&is_own) else { continue };
            match (protocol, row.state) {
                (Protocol::Tcp, LISTEN) | (Protocol::Udp, CLOSED) => {
                    listeners.insert(Listener { protocol, address: row.local });
                }
                (Protocol::Tcp, SYN_SENT) if row.retransmissions >= MIN_RETRANSMISSIONS => {
                    // Probes and proxies connect to the pod's own address from inside its network.
                    unanswered.extend((row.remote.ip() != row.local.ip()).then_some(row.remote));
                }
                _ => {}
            }
        }
    }
    (listeners.len() <= MAX_LISTENERS).then(|| Sockets {
        listeners: listeners.into_iter().collect(),
        unanswered: unanswered.into_iter().take(MAX_UNANSWERED).collect(),
        ..Sockets::default()
    })
}

/// Returns a counter of `net/snmp`, which has a line of names and a line of values for each protocol.
fn tcp_counter(counters: &str, wanted: &str) -> Option<u64> {
    let mut lines = counters.lines().filter(|line| line.starts_with("Tcp:")).map(str::split_ascii_whitespace);
    let names = lines.next()?;
    names.zip(lines.next()?).find(|(name, _)| *name == wanted)?.1.parse().ok()
}

/// Returns the inodes of the sockets of all descendants of a process. The shim adopts the orphans of its pod.
fn sockets_below(shim: u32) -> io::Result<BTreeSet<u64>> {
    let mut inodes = BTreeSet::new();
    let mut visits = 0;
    // A kernel without these files would make the pod look empty.
    fs::metadata(format!("/proc/{shim}/task/{shim}/children"))?;
    let mut pending = vec![shim];
    while let Some(pid) = pending.pop() {
        for thread in process_entries(pid, "task", &mut visits)? {
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            pending.extend(children.split_ascii_whitespace().filter_map(|child| child.parse::<u32>().ok()));
        }
        if pid == shim {
            continue;
        }
        for descriptor in process_entries(pid, "fd", &mut visits)? {
            let target = match fs::read_link(descriptor.path()) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                read => read?,
            };
            let inode = target.to_str().and_then(|target| target.strip_prefix("socket:[")?.strip_suffix(']'));
            inodes.extend(inode.and_then(|inode| inode.parse::<u64>().ok()));
        }
    }
    Ok(inodes)
}

/// Lists a process's directory in `/proc` and adds its entries to `visits`. Fails beyond [`MAX_VISITS`].
fn process_entries(pid: u32, name: &str, visits: &mut usize) -> io::Result<Vec<fs::DirEntry>> {
    let entries: Vec<_> = match fs::read_dir(format!("/proc/{pid}/{name}")) {
        // The process has ended meanwhile.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        opened => opened?.flatten().take(MAX_VISITS).collect(),
    };
    *visits += entries.len() + 1;
    if *visits > MAX_VISITS { Err(io::ErrorKind::Unsupported.into()) } else { Ok(entries) }
}
