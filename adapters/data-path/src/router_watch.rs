//! Watches the process `steer-router`. One that hangs is killed, since a new router can only replace one that has ended.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use steersman_driver::supervision::Supervisor;
use steersman_network::router::Holder;
use steersman_runtime::kill_if_hung;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

const NAME: &str = "steer-router";
/// Interval between requests. The end of the process is noticed at once.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// A request for nothing, to which the routers of all releases respond.
const PING: u8 = b'?';
/// The seconds for which a router may sleep before it responds. They are fewer than those of the network process, which
/// sleeps while it waits for its router.
const PATIENCE: u32 = 20;

fn connect(data_dir: &Path) -> io::Result<UnixStream> {
    let stream = Holder::dial(data_dir)?;
    stream.set_nonblocking(true)?;
    UnixStream::from_std(stream)
}

/// Waits for a response. Fails if the router has ended, or was killed because it hangs.
async fn ping(router: &mut UnixStream) -> io::Result<()> {
    let pid = router.peer_cred()?.pid().unwrap_or_default().cast_unsigned();
    router.write_u8(PING).await?;
    kill_if_hung(NAME, pid, PATIENCE, router.read_u8()).await.map(drop)
}

/// Returns once the router that an earlier process has left either responds or has ended.
pub(crate) async fn clear_hang(data_dir: &Path) {
    if let Ok(mut router) = connect(data_dir) {
        let _ended = ping(&mut router).await;
    }
}

/// Watches the router of a data path until the future is dropped. Its end is a problem of the supervisor.
pub(crate) async fn run(data_dir: PathBuf, supervisor: Supervisor) {
    if let Ok(mut router) = connect(&data_dir) {
        while supervisor.watch_call("the process steer-router", ping(&mut router)).await.is_ok() {
            // The router sends nothing unasked, so only its end completes this read.
            if tokio::time::timeout(PING_INTERVAL, router.read_u8()).await.is_ok() {
                break;
            }
        }
    }
    supervisor.give_up("the process steer-router exited").await;
}
