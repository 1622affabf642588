//! The data directory: private to its owner, and locked by one process. It also records which block
//! of the host's loopback addresses the cluster uses.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::net::Ipv4Addr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use steersman_data_path::host_socket;
use steersman_domain::AddressRange;
use steersman_domain::container_network::process_subnet;
use steersman_store::Reserve;

/// Number of clusters per host: the number of address blocks.
const MAX_CLUSTERS: u16 = 64;
/// Number of nodes with processes per cluster on one host.
pub(crate) const MAX_LOCAL_NODES: u16 = 32;

/// Time to wait for the lock of a process that is exiting.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time to wait for the lock of a process that seems alive: a kill may take a moment to show.
const LOCK_TIMEOUT: Duration = Duration::from_millis(50);
/// Interval between attempts to take the lock.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// An error returned when a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// The directory cannot be read or written.
    #[error("data directory {path}: {source}; choose another with --data-dir")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying OS error.
        source: io::Error,
    },
    /// Another process is using the directory.
    #[error("data directory {path} is in use by another process{}: stop it, or set another directory with --data-dir", holder(.pid))]
    InUse {
        /// The directory.
        path: PathBuf,
        /// ID of that process, if known.
        pid: Option<u32>,
    },
    /// All of this host's address blocks are in use by other clusters.
    #[error(
        "all {MAX_CLUSTERS} blocks of loopback addresses are in use by other clusters on this host: stop one of them"
    )]
    NoAddresses,
}

fn holder(pid: &Option<u32>) -> String {
    pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default()
}

/// Returns the ID of the process that holds a lock, as written in the lock file.
fn holder_of(lock: &mut File) -> Option<u32> {
    let mut text = String::new();
    lock.rewind().and_then(|()| lock.read_to_string(&mut text)).ok()?;
    text.trim().parse().ok()
}

/// Returns whether a process has exited or is exiting, while the kernel still frees its resources.
fn is_exiting(pid: u32) -> bool {
    /// `PF_EXITING` in the flags of `/proc/PID/stat`.
    const PF_EXITING: u32 = 0x4;
    /// Bit of SIGKILL in a signal mask.
    const SIGKILL_BIT: u64 = 1 << 8;
    let read = |file: &str| fs::read_to_string(format!("/proc/{pid}/{file}"));
    let (Ok(stat), Ok(status)) = (read("stat"), read("status")) else { return true };
    // The fields before are skipped: the process name may contain any characters.
    let flags = stat.rsplit(") ").next().and_then(|rest| rest.split(' ').nth(6)?.parse::<u32>().ok());
    let pending = status.lines().filter_map(|line| {
        let set = line.strip_prefix("SigPnd:").or_else(|| line.strip_prefix("ShdPnd:"))?;
        u64::from_str_radix(set.trim(), 16).ok()
    });
    flags.is_none_or(|flags| flags & PF_EXITING != 0) || pending.into_iter().any(|set| set & SIGKILL_BIT != 0)
}

/// A locked data directory. Dropping it releases the lock.
#[derive(Debug)]
pub(crate) struct DataDir {
    path: PathBuf,
    _lock: File,
}

impl DataDir {
    /// Creates the directory (mode 0700) if it is missing, and locks it for this process.
    ///
    /// # Errors
    /// When it cannot be created or written, or another process holds the lock.
    pub(crate) fn open(path: &Path) -> Result<Self, DataDirError> {
        let io_error = |source| DataDirError::Io { path: path.to_owned(), source };
        DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(io_error)?;
        let path = path.canonicalize().map_err(io_error)?;
        let io_error = |source| DataDirError::Io { path: path.clone(), source };
        fs::set_permissions(&path, fs::Permissions::from_mode(0o700)).map_err(io_error)?;
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let mut lock = options.open(path.join("lock")).map_err(io_error)?;
        let started = Instant::now();
        while let Err(error) = lock.try_lock() {
            let pid = match error {
                TryLockError::WouldBlock => holder_of(&mut lock),
                TryLockError::Error(source) => return Err(io_error(source)),
            };
            // A killed process releases the lock only after the kernel has freed all of its memory.
            let timeout = if pid.is_none_or(is_exiting) { EXIT_TIMEOUT } else { LOCK_TIMEOUT };
            if started.elapsed() > timeout {
                return Err(DataDirError::InUse { path, pid });
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
        Reserve::new(path.join(Reserve::FILE)).prepare_start();
        let write = |lock: &mut File| {
            lock.set_len(0)?;
            lock.rewind()?;
            writeln!(lock, "{}", std::process::id())
        };
        write(&mut lock).map_err(io_error)?;
        Ok(DataDir { path, _lock: lock })
    }

    /// Returns the path of the directory.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Selects the address block of `service` if the cluster has none yet, so that restored
    /// Services keep their addresses.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub(crate) fn prefer_block_of(&self, service: Ipv4Addr) -> Result<(), DataDirError> {
        let file = self.path.join("addresses");
        let [net, second, third, _] = service.octets();
        let block = (u16::from(second.saturating_sub(64)) << 8 | u16::from(third)) / 16;
        if net != 127 || !(64..72).contains(&second) || block >= MAX_CLUSTERS || file.exists() {
            return Ok(());
        }
        fs::write(&file, format!("{block}\n")).map_err(|source| DataDirError::Io { path: self.path.clone(), source })
    }

    /// Reserves an address block for the cluster: the previous one if it is free.
    ///
    /// # Errors
    /// When the directory cannot be written, or the host has no free block.
    pub(crate) fn addresses(&self) -> Result<Addresses, DataDirError> {
        if !cfg!(target_os = "linux") {
            let message = "a cluster with a data directory needs Linux: on this system, use `steer test-cluster`";
            return Err(DataDirError::Io { path: self.path.clone(), source: io::Error::other(message) });
        }
        let file = self.path.join("addresses");
        let before = stored_block(&self.path);
        let first = before.unwrap_or(0);
        // Pods outlive a crash of their cluster, and keep its block reserved until it is back.
        let pods = steersman_runtime::claimed_addresses()
            .map_err(|source| DataDirError::Io { path: PathBuf::from("/proc/net/unix"), source })?;
        let is_taken = |block: u16| before != Some(block) && pods.iter().any(|ip| block_of(*ip) == Some(block));
        let (block, reservation) = (0..MAX_CLUSTERS)
            .map(|n| (first + n) % MAX_CLUSTERS)
            .filter(|block| !is_taken(*block))
            .find_map(|block| Some((block, reserve(block)?)))
            .ok_or(DataDirError::NoAddresses)?;
        if before != Some(block) {
            fs::write(&file, format!("{block}\n"))
                .map_err(|source| DataDirError::Io { path: self.path.clone(), source })?;
        }
        Ok(Addresses { block, _reservation: reservation })
    }
}

/// Returns the address block that a data directory had last.
pub(crate) fn stored_block(data_dir: &Path) -> Option<u16> {
    let block = fs::read_to_string(data_dir.join("addresses")).ok()?.trim().parse().ok()?;
    (block < MAX_CLUSTERS).then_some(block)
}

/// Reserves a block.
fn reserve(block: u16) -> Option<UnixListener> {
    let name = host_socket(&format!("steersman-addresses-{block}")).ok()?;
    UnixListener::bind_addr(&name).ok()
}

/// Returns the block of a pod address.
fn block_of(pod: Ipv4Addr) -> Option<u16> {
    let [net, second, third, _] = process_subnet(pod).unwrap_or(pod).octets();
    let node = u16::from_be_bytes([second.checked_sub(72)?, third]);
    (net == 127 && second < 80).then_some(node / MAX_LOCAL_NODES)
}

/// A block of loopback addresses on this host, reserved until it is dropped: a /20 for Services
/// within 127.64.0.0/13, and 32 ranges of /24 for the pods of its nodes within 127.72.0.0/13.
#[derive(Debug)]
pub(crate) struct Addresses {
    block: u16,
    _reservation: UnixListener,
}

impl Addresses {
    /// Returns the index of the block on this host.
    pub(crate) fn block(&self) -> u16 {
        self.block
    }

    /// Returns the first address of the /20 for Services.
    pub(crate) fn services(&self) -> Ipv4Addr {
        let [high, low] = (self.block * 16).to_be_bytes();
        Ipv4Addr::new(127, 64 + high, low, 0)
    }

    /// Returns the range for functions on the node with this index: a /23 of 127.80.0.0/12.
    pub(crate) fn functions(&self, node: u16) -> AddressRange {
        const SIZE: u32 = 512;
        let index = u32::from(self.block) * u32::from(MAX_LOCAL_NODES) + u32::from(node.min(MAX_LOCAL_NODES - 1));
        let first = u32::from(Ipv4Addr::new(127, 80, 0, 0)) + index * SIZE;
        AddressRange { first: Ipv4Addr::from(first + 1), count: SIZE - 2 }
    }

    /// Returns the range of local stand-in addresses for pods on other hosts: a /17 of
    /// 127.96.0.0/11. DNS names of those pods resolve to them.
    pub(crate) fn remote_range(&self) -> AddressRange {
        const SIZE: u32 = 1 << 15;
        let first = u32::from(Ipv4Addr::new(127, 96, 0, 0)) + u32::from(self.block) * SIZE;
        AddressRange { first: Ipv4Addr::from(first + 1), count: SIZE - 2 }
    }

    /// Returns the first address of the /24 for the pods of the node with this index, or `None`
    /// past the last node.
    pub(crate) fn pods(&self, node: u16) -> Option<Ipv4Addr> {
        let [high, low] = (self.block * MAX_LOCAL_NODES + node).to_be_bytes();
        (node < MAX_LOCAL_NODES).then(|| Ipv4Addr::new(127, 72 + high, low, 0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_locked_exclusively() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("data");
        let reservation = DataDir::open(&path).expect("free");
        assert_eq!(fs::metadata(&path).expect("made").permissions().mode() & 0o777, 0o700);
        let error = DataDir::open(&path).expect_err("in use").to_string();
        assert!(error.contains(&format!("in use by another process (pid {})", std::process::id())), "{error}");
        drop(reservation);
        DataDir::open(&path).expect("free again");
    }

    #[test]
    fn a_killed_process_counts_as_exiting() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().expect("it starts");
        assert!(!is_exiting(std::process::id()) && !is_exiting(child.id()));
        child.kill().expect("it runs");
        assert!(is_exiting(child.id()), "it is not reaped yet");
        child.wait().expect("it was killed");
        assert!(is_exiting(child.id()), "there is none of this number");
    }

    #[test]
    fn clusters_do_not_share_addresses_and_keep_theirs() {
        let kept = || {
            let dir = tempfile::tempdir().expect("a directory");
            let a = DataDir::open(&dir.path().join("a"));
            let b = DataDir::open(&dir.path().join("b"));
            let a = a.expect("free");
            let b = b.expect("free");
            let first = a.addresses().expect("free");
            let second = b.addresses().expect("free");
            assert_ne!(first.services(), second.services());
            assert_ne!(first.pods(0), second.pods(0));
            assert_eq!(first.pods(MAX_LOCAL_NODES), None);
            let before = second.services();
            drop((first, second));
            b.addresses().expect("free").services() == before
        };
        // Another cluster on this host may reserve blocks in between.
        assert!((0..10).any(|_| kept()));
    }

    #[test]
    fn restored_services_keep_their_addresses() {
        let moved = || {
            let dir = tempfile::tempdir().expect("a directory");
            let first = DataDir::open(&dir.path().join("a")).expect("free").addresses().expect("free");
            let before = first.services();
            let service = Ipv4Addr::from(u32::from(first.services()) + 700);
            drop(first);
            let second = DataDir::open(&dir.path().join("b")).expect("free");
            second.prefer_block_of(Ipv4Addr::new(10, 96, 0, 1)).expect("it says nothing");
            second.prefer_block_of(service).expect("writable");
            second.addresses().expect("free").services() == before
        };
        // Another cluster on this host may reserve blocks in between.
        assert!((0..10).any(|_| moved()));
    }

    #[test]
    fn blocks_stay_within_their_ranges() {
        for block in [0, MAX_CLUSTERS - 1] {
            let reservation = UnixListener::bind_addr(
                &host_socket(&format!("steersman-test-{}-{block}", std::process::id())).expect("a name"),
            )
            .expect("free");
            let addresses = Addresses { block, _reservation: reservation };
            assert!((64..72).contains(&addresses.services().octets()[1]));
            let last = addresses.pods(MAX_LOCAL_NODES - 1).expect("within");
            assert!((72..80).contains(&last.octets()[1]), "{last}");
            assert_eq!(block_of(last), Some(block));
            let AddressRange { first: far, count } = addresses.remote_range();
            let last = Ipv4Addr::from(u32::from(far) + count - 1);
            assert!(far.octets()[1] >= 96 && last.octets()[1] <= 127 && last.is_loopback(), "{far} {last}");
            assert_eq!(block_of(addresses.services()), None);
        }
    }
}
