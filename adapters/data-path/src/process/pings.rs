//! Kills the network processes of a data directory that hang. Those of earlier starts count too: they hold the proxy's lock
//! until they retire, and every drain of a pod waits for them.

use super::protocol::Call;
use super::wire::Wire;
use crate::handover::Sockets;
use std::io;
use std::path::Path;
use std::time::Duration;
use steersman_driver::supervision::Supervisor;

/// Interval between pings.
const INTERVAL: Duration = Duration::from_secs(2);
/// The seconds for which a process may sleep or compute before it responds. It may be waiting for a slow router.
const PATIENCE: u32 = 60;

/// Waits for a response of a network process, and kills the process if it hangs.
pub(super) async fn kill_if_hung<T>(pid: u32, response: impl Future<Output = T>) -> T {
    steersman_runtime::kill_if_hung("steer-network", pid, PATIENCE, response).await
}

/// Pings all processes until the future is dropped. One that is too slow to respond is a problem of the supervisor.
pub(super) async fn run(sockets: &Sockets, supervisor: &Supervisor) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        for socket in sockets.processes() {
            let _ended = supervisor.watch_call("the process steer-network", ping(&socket)).await;
        }
    }
}

async fn ping(socket: &Path) -> io::Result<()> {
    let mut wire = Wire::call(socket, &Call::Ping).await?;
    let pid = wire.stream.get_ref().peer_cred()?.pid().unwrap_or_default().cast_unsigned();
    kill_if_hung(pid, wire.receive()).await
}
