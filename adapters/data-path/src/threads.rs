//! Separate threads for the Service proxy. On shared threads, a proxied request waits behind writes
//! and watches and moves between threads: together that cost a third of the throughput.

use std::io;
use std::time::Duration;
use steersman_driver::supervision::Supervisor;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Cores per proxy thread; there is at least one thread. One thread can relay about as much as a
/// client and a server on two other cores exchange.
const CORES_PER_THREAD: usize = 4;

/// Interval between checks that the threads take work.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A tokio runtime for the proxy. Dropping it ends its threads in the background, so it may be
/// dropped anywhere.
#[derive(Debug)]
pub(crate) struct ProxyThreads {
    handle: Handle,
    _stop: oneshot::Sender<()>,
}

impl ProxyThreads {
    /// Starts the threads.
    ///
    /// # Errors
    /// When the operating system refuses a thread or a file descriptor.
    pub(crate) fn start() -> io::Result<Self> {
        const NAME: &str = "service-proxy";
        let threads = std::thread::available_parallelism().map_or(1, usize::from) / CORES_PER_THREAD;
        // A single thread needs no work stealing, which costs the gateway a fifth more CPU per request.
        let mut builder = if threads > 1 { Builder::new_multi_thread() } else { Builder::new_current_thread() };
        let runtime =
            builder.worker_threads(threads.max(1)).max_blocking_threads(1).thread_name(NAME).enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        // If the thread cannot start, the runtime is dropped here, where that must not block.
        let (give, take) = std::sync::mpsc::channel::<tokio::runtime::Runtime>();
        let started = std::thread::Builder::new().name(NAME.into()).spawn(move || {
            if let Ok(runtime) = take.recv() {
                let _dropped = runtime.block_on(stopped);
                runtime.shutdown_background();
            }
        });
        give.send(runtime).unwrap_or_else(|unsent| unsent.0.shutdown_background());
        started.map(|_| ProxyThreads { handle, _stop: stop })
    }

    /// Returns the handle to spawn tasks on.
    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Returns once one of the threads has run a task.
    pub(crate) async fn respond(&self) {
        let _stopped = self.handle.spawn(async {}).await;
    }

    /// Returns a loop that reports while all of the threads are blocked. It must run on another thread.
    pub(crate) fn watch(&self, supervisor: Supervisor) -> impl Future<Output = ()> + use<> {
        let handle = self.handle.clone();
        async move {
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                let _stopped = supervisor.watch_call("the service proxy", handle.spawn(async {})).await;
            }
        }
    }
}
