//! Adapters that a cluster has borrowed, and their return.

use super::HostAdapters;
use crate::Metrics;
use crate::nodes::adapters::NodeAdapters;
use parking_lot::Mutex;
use std::any::Any;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use steersman_domain::ports::Runtime;

/// The wait for calls that run on other threads. A call that takes longer is none of a mock.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The loans of one cluster. Dropping it ends them, and panics if a mock has failed.
#[derive(Default)]
pub(crate) struct Loans(Arc<Ledger>);

#[derive(Default)]
struct Ledger {
    loans: Mutex<Vec<Weak<dyn Recall>>>,
    /// mockall's first message.
    failure: Mutex<Option<String>>,
    /// Each call has a clone while it keeps a thread busy.
    calls: Arc<()>,
}

/// An adapter that can be taken away from its users.
pub(super) struct Lent<T: ?Sized> {
    adapter: Mutex<Option<Arc<T>>>,
    ledger: Arc<Ledger>,
}

trait Recall: Send + Sync {
    fn recall(&self) -> Box<dyn Any>;
}

impl<T: ?Sized + Send + Sync + 'static> Recall for Lent<T> {
    fn recall(&self) -> Box<dyn Any> {
        Box::new(self.adapter.lock().take())
    }
}

impl<T: ?Sized> Lent<T> {
    /// Returns the adapter. After the end of the loan, it unwinds the task that is still asking.
    pub(super) fn adapter(&self) -> Arc<T> {
        let adapter = self.adapter.lock().clone();
        adapter.unwrap_or_else(|| resume_unwind(Box::new("the cluster has stopped")))
    }

    pub(super) fn call<R>(&self, call: impl FnOnce() -> R) -> R {
        let _running = self.ledger.calls.clone();
        self.ledger.catch(call).unwrap_or_else(|panic| resume_unwind(panic))
    }

    pub(super) async fn call_async<R>(&self, call: impl Future<Output = R>) -> R {
        let mut call = pin!(call);
        poll_fn(|context| self.call(|| call.as_mut().poll(context))).await
    }
}

/// A node drops its runtimes before the cluster has ended.
impl<T: ?Sized> Drop for Lent<T> {
    fn drop(&mut self) {
        let adapter = self.adapter.get_mut().take();
        drop(self.ledger.catch(|| drop(adapter)));
    }
}

impl Ledger {
    fn lend<T: ?Sized + Send + Sync + 'static>(self: &Arc<Self>, adapter: Arc<T>) -> Arc<Lent<T>> {
        let lent = Arc::new(Lent { adapter: Mutex::new(Some(adapter)), ledger: self.clone() });
        let mut loans = self.loans.lock();
        loans.retain(|loan| loan.strong_count() > 0);
        loans.push(Arc::downgrade(&lent) as Weak<dyn Recall>);
        lent
    }

    /// Runs a function, and notes its panic if that is one of mockall. Its messages begin with the mock and its method.
    fn catch<R>(&self, call: impl FnOnce() -> R) -> std::thread::Result<R> {
        catch_unwind(AssertUnwindSafe(call)).inspect_err(|panic| {
            let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
            if let Some(message) = message.filter(|message| message.starts_with("Mock") && message.contains("::")) {
                self.failure.lock().get_or_insert_with(|| message.to_owned());
            }
        })
    }

    /// Takes back all adapters and drops them. Returns the first failure of a mock.
    fn close(&self) -> Option<String> {
        let loans = std::mem::take(&mut *self.loans.lock());
        let adapters: Vec<_> = loans.iter().filter_map(Weak::upgrade).map(|loan| loan.recall()).collect();
        let began = Instant::now();
        while Arc::strong_count(&self.calls) > 1 && began.elapsed() < CALL_TIMEOUT {
            std::thread::sleep(Duration::from_millis(1));
        }
        for adapter in adapters {
            drop(self.catch(|| drop(adapter)));
        }
        self.failure.lock().take()
    }

    /// The steps hold mocks themselves, and make further ones for each node.
    fn lend_node_adapters(self: &Arc<Self>, adapters: &mut NodeAdapters) {
        let steps = self.lend(Arc::new(adapters.clone()));
        if !adapters.runtimes.is_empty() {
            let ledger = self.clone();
            let steps = steps.clone();
            adapters.runtimes = vec![Arc::new(move |node, built_in| {
                let runtimes = steps.adapter().runtimes_of(node, built_in);
                runtimes.into_iter().map(|runtime| ledger.lend(runtime) as Arc<dyn Runtime>).collect()
            })];
        }
        if !adapters.monitors.is_empty() {
            let ledger = self.clone();
            adapters.monitors = vec![Arc::new(move |built_in| ledger.lend(steps.adapter().monitor(built_in)))];
        }
    }
}

impl Loans {
    /// Replaces the adapters of the host program by loans.
    pub(crate) fn of(adapters: HostAdapters<'_>) -> Self {
        let HostAdapters { scheduling, autoscaling, healing, metrics, nodes, repositories, consensus, provisioner } =
            adapters;
        let ledger = Arc::<Ledger>::default();
        if scheduling.is_custom {
            scheduling.scheduler = ledger.lend(scheduling.scheduler.clone());
        }
        if autoscaling.is_custom {
            autoscaling.scaler = ledger.lend(autoscaling.scaler.clone());
        }
        if healing.is_custom {
            healing.healer = ledger.lend(healing.healer.clone());
        }
        if let Metrics::Source(source) = metrics {
            *source = ledger.lend(source.clone());
        }
        if let Some(repositories) = repositories {
            repositories.pods = ledger.lend(repositories.pods.clone());
            repositories.nodes = ledger.lend(repositories.nodes.clone());
        }
        if let Some(consensus) = consensus {
            *consensus = ledger.lend(consensus.clone());
        }
        if let Some(provisioner) = provisioner {
            *provisioner = ledger.lend(provisioner.clone());
        }
        ledger.lend_node_adapters(nodes);
        Loans(ledger)
    }

    /// Ends the loans after a failed start, whose error the caller gets instead.
    pub(crate) fn end_quietly(self) {
        self.0.close();
    }
}

impl std::fmt::Debug for Loans {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Loans").finish_non_exhaustive()
    }
}

impl Drop for Loans {
    fn drop(&mut self) {
        if let Some(failure) = self.0.close()
            && !std::thread::panicking()
        {
            panic!("a mock of the cluster has failed: {failure}");
        }
    }
}
