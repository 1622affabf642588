//! State shared by clients and failures: the running servers and how to call them.

use crate::machines::Machines;
use crate::oracle::Oracle;
use crate::plan::Bug;
use crate::revisions;
use crate::trace::Trace;
use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;
use steersman_domain::ports::{Clock as _, Spawner as _};
use steersman_driver::api::Api;
use steersman_driver::virtual_time::{SeededRng, VirtualClock};
use steersman_raft::testing::TaskGroup;
use steersman_raft::{Member, MemberId};
use tokio::sync::oneshot;

/// Client timeout, above that of members, so that later responses are impossible.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// A running server.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) id: MemberId,
    pub(crate) member: Member,
    pub(crate) tasks: TaskGroup,
    pub(crate) api: Arc<Api>,
}

/// Shared state of a simulation.
pub(crate) struct Sim {
    pub(crate) clock: VirtualClock,
    pub(crate) trace: Trace,
    pub(crate) bug: Option<Bug>,
    oracle: Mutex<Oracle>,
    servers: Mutex<BTreeMap<MemberId, Server>>,
    machines: Mutex<Option<Arc<Machines>>>,
    over: Mutex<bool>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Sim {
    pub(crate) fn new(clock: VirtualClock, trace: Trace, bug: Option<Bug>) -> Arc<Self> {
        let oracle = Mutex::default();
        let servers = Mutex::default();
        let machines = Mutex::default();
        Arc::new(Sim { clock, trace, bug, oracle, servers, machines, over: Mutex::default() })
    }

    /// Sets the machines that the oracle checks; `None` checks none.
    pub(crate) fn observe(&self, machines: Option<Arc<Machines>>) {
        *lock(&self.machines) = machines;
    }

    pub(crate) fn oracle(&self) -> MutexGuard<'_, Oracle> {
        lock(&self.oracle)
    }

    /// Reports a violation.
    pub(crate) fn violation(&self, message: String) {
        self.trace.record(format_args!("VIOLATION: {message}"));
        self.oracle().violations.push(message);
    }

    pub(crate) fn servers(&self) -> MutexGuard<'_, BTreeMap<MemberId, Server>> {
        lock(&self.servers)
    }

    /// Returns the running servers.
    pub(crate) fn running(&self) -> Vec<Server> {
        self.servers().values().cloned().collect()
    }

    /// Returns a random running server.
    pub(crate) fn random_server(&self, rng: &SeededRng) -> Option<Server> {
        let servers = self.servers();
        let at = rng.below(servers.len());
        servers.values().nth(at).cloned()
    }

    /// Lets the oracle check all running servers and all new revisions.
    pub(crate) async fn check(&self) {
        let running = self.running();
        self.oracle().check_members(&running);
        revisions::catch_up(self, &running).await;
        let machines = lock(&self.machines).clone();
        if let Some(machines) = machines {
            for pod in machines.duplicate_pods().await {
                self.violation(format!("{pod} is unique, and runs on several nodes"));
            }
        }
    }

    /// Calls a server in its own task, so that a crash cancels the call. `None` means that the
    /// server crashed or timed out.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        tasks: &TaskGroup,
        request: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = oneshot::channel();
        // The receiver may be gone.
        tasks.spawn("question", Box::pin(async move { drop(sender.send(request.await)) })).detach();
        timeout(&self.clock, REQUEST_TIMEOUT, receiver).await?.ok()
    }

    /// Ends all clients.
    pub(crate) fn end(&self) {
        *lock(&self.over) = true;
    }

    pub(crate) fn is_over(&self) -> bool {
        *lock(&self.over)
    }
}

/// The result of another task.
pub(crate) struct ResultSlot<T>(Mutex<(Option<T>, Option<Waker>)>);

impl<T> ResultSlot<T> {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(ResultSlot(Mutex::new((None, None))))
    }

    pub(crate) fn set(&self, value: T) {
        let waker = {
            let mut state = lock(&self.0);
            state.0 = Some(value);
            state.1.take()
        };
        waker.into_iter().for_each(Waker::wake);
    }

    pub(crate) async fn take(&self) -> T {
        poll_fn(|context| {
            let mut state = lock(&self.0);
            match state.0.take() {
                Some(value) => Poll::Ready(value),
                None => {
                    state.1 = Some(context.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }
}

/// Returns the output of a future, or `None` after a timeout.
pub(crate) async fn timeout<T>(clock: &VirtualClock, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    let mut end = clock.sleep(limit);
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(value) => Poll::Ready(Some(value)),
        Poll::Pending => end.as_mut().poll(context).map(|()| None),
    })
    .await
}
