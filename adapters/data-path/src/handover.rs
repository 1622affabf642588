//! The network processes of a data directory, as a later start of `steer` finds them.
//!
//! Each has a socket `network/ID.sock`, with two requests for its successors. They are lines:
//!
//! | Request | Effect | Response |
//! |---|---|---|
//! | `"Retire"` | it takes no more connections, and ends with its last one | for each listening socket a byte with its descriptor |
//! | `"Stop"` | it ends at once | none |

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;
use steersman_network::descriptors;
use steersman_network::router::Holder;

pub(crate) const DIR: &str = "network";
/// The extension of the socket of a network process.
const PROCESS: &str = "sock";
/// The byte of the proxy's lock, and that of a Service port.
const LOCK: u8 = b'L';
const PORT: u8 = b'P';
/// A response takes a millisecond. This only ends the wait for a process that was suspended.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The sockets of `steer` and its network processes.
#[derive(Debug)]
pub(crate) struct Sockets {
    dir: File,
}

/// The listening sockets of a proxy.
#[derive(Debug, Default)]
pub(crate) struct Listeners {
    pub(crate) lock: Option<OwnedFd>,
    pub(crate) ports: Vec<OwnedFd>,
}

impl Listeners {
    /// Responds to `"Retire"`. Blocks.
    pub(crate) fn send(&self, successor: &UnixStream) -> io::Result<()> {
        successor.set_nonblocking(false)?;
        let mut all = self.lock.iter().map(|lock| (LOCK, lock)).chain(self.ports.iter().map(|port| (PORT, port)));
        all.try_for_each(|(kind, socket)| descriptors::send(successor.as_fd(), &[kind], Some(socket.as_fd())))
    }
}

impl Sockets {
    /// Opens their directory, which only this user may enter.
    pub(crate) fn open(data_dir: &Path) -> io::Result<Self> {
        DirBuilder::new().mode(0o700).recursive(true).create(data_dir.join(DIR))?;
        Ok(Sockets { dir: File::open(data_dir.join(DIR))? })
    }

    /// Returns a short path, for which the address of a socket has room.
    fn path(&self, name: &str) -> PathBuf {
        format!("/proc/self/fd/{}/{name}", self.dir.as_raw_fd()).into()
    }

    /// Returns the socket of a network process.
    pub(crate) fn process(&self, id: &str) -> PathBuf {
        self.path(&format!("{id}.{PROCESS}"))
    }

    /// Returns the sockets of all network processes.
    pub(crate) fn processes(&self) -> Vec<PathBuf> {
        processes(&self.dir)
    }

    /// Returns the socket of the `steer` that runs now.
    pub(crate) fn api(&self) -> PathBuf {
        self.path("api")
    }
}

fn processes(dir: &File) -> Vec<PathBuf> {
    let entries = fs::read_dir(format!("/proc/self/fd/{}", dir.as_raw_fd())).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|it| it == PROCESS)).collect()
}

/// Connects to all network processes but that of `id`, and removes the sockets of those that have ended.
pub(crate) fn others(data_dir: &Path, id: &str) -> Vec<UnixStream> {
    let Ok(dir) = File::open(data_dir.join(DIR)) else { return Vec::new() };
    let connect = |path: PathBuf| match UnixStream::connect(&path) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => fs::remove_file(&path).ok().and(None),
        connected => connected.ok(),
    };
    let paths = processes(&dir).into_iter();
    paths.filter(|path| path.file_stem().is_some_and(|stem| stem != id)).filter_map(connect).collect()
}

async fn ask_others(data_dir: &Path, id: &str, request: &'static str) -> Listeners {
    let processes = others(data_dir, id);
    if processes.is_empty() {
        return Listeners::default();
    }
    let asking = tokio::task::spawn_blocking(move || {
        let mut listeners = Listeners::default();
        for mut process in processes {
            let _ended = process.set_read_timeout(Some(TIMEOUT)).and_then(|()| writeln!(process, "{request:?}"));
            let mut kind = [0];
            while let Ok((1, socket)) = descriptors::receive(process.as_fd(), &mut kind) {
                match kind {
                    [LOCK] => listeners.lock = socket,
                    _ => listeners.ports.extend(socket),
                }
            }
        }
        listeners
    });
    asking.await.unwrap_or_default()
}

/// Retires all network processes but that of `id`, and returns their listeners.
pub(crate) async fn retire_others(data_dir: &Path, id: &str) -> Listeners {
    ask_others(data_dir, id, "Retire").await
}

/// Ends all network processes of a data directory, without waiting for the router.
pub(crate) async fn stop_others(data_dir: &Path) {
    ask_others(data_dir, "", "Stop").await;
}

/// Ends all network processes of a data directory, and with them the router if it has no pods.
pub async fn stop_processes(data_dir: &Path) {
    stop_others(data_dir).await;
    let data_dir = data_dir.to_owned();
    let _cancelled = tokio::task::spawn_blocking(move || Holder::wait_for_end(&data_dir)).await;
}
