//! Runtime environment of a member: clock, spawner and random numbers as ports. Openraft accesses
//! them through functions without arguments. All its futures are therefore polled within the host
//! of their member, which is stored in a thread-local variable. Two members in one thread can have
//! different clocks, and a simulation is a function of its seed.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use steersman_domain::ports::{Clock, Entropy, Spawner};

/// Clock, spawner and random numbers of a member. Clones share them.
#[derive(Clone)]
pub struct Host(Arc<HostInner>);

struct HostInner {
    clock: Arc<dyn Clock>,
    spawner: Arc<dyn Spawner>,
    entropy: Arc<dyn Entropy>,
}

thread_local! {
    /// Host of the future that is being polled.
    static CURRENT: RefCell<Option<Host>> = const { RefCell::new(None) };
}

impl std::fmt::Debug for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Host").finish_non_exhaustive()
    }
}

impl Host {
    /// Creates a host from these ports.
    pub fn new(clock: Arc<dyn Clock>, spawner: Arc<dyn Spawner>, entropy: Arc<dyn Entropy>) -> Self {
        Host(Arc::new(HostInner { clock, spawner, entropy }))
    }

    pub(crate) fn clock(&self) -> &Arc<dyn Clock> {
        &self.0.clock
    }

    pub(crate) fn spawner(&self) -> &Arc<dyn Spawner> {
        &self.0.spawner
    }

    pub(crate) fn entropy(&self) -> &Arc<dyn Entropy> {
        &self.0.entropy
    }

    /// Returns the host of the caller.
    pub(crate) fn current() -> Host {
        let host = CURRENT.with_borrow(Clone::clone);
        host.expect("openraft runs only within a host")
    }

    /// Calls a function within this host.
    pub(crate) fn in_scope<T>(&self, call: impl FnOnce() -> T) -> T {
        let _guard = EnterGuard(CURRENT.replace(Some(self.clone())));
        call()
    }

    /// Polls a future within this host.
    pub(crate) async fn run<F: Future>(&self, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|context| self.in_scope(|| future.as_mut().poll(context))).await
    }
}

/// Guard that restores the previous host, also on panic.
struct EnterGuard(Option<Host>);

impl Drop for EnterGuard {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}
