//! The arguments of a function: its mailbox and its identity. [`Context`] belongs to the function
//! alone; [`Worker`] can be cloned into spawned tasks.

use super::activity::Activity;
use super::address::Address;
use super::log::Log;
use super::message::Message;
use super::slot::Slot;
use super::switchboard::Switchboard;
use super::volumes::Volumes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::Any;
use std::fmt;
use std::future::Future;
use std::net::Ipv4Addr;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context as TaskContext, Poll, Wake, Waker};
use std::time::Duration;
use steersman_domain::ports::{Clock, Entropy, MessageError, Recipient};
use steersman_domain::{Map, Str, Uid};
use tokio::sync::{mpsc, watch};

/// The identity of a function's pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodIdentity {
    /// UID of the pod.
    pub uid: Uid,
    /// Namespace of the pod.
    pub namespace: Str,
    /// Name of the pod.
    pub name: Str,
    /// Labels of the pod at its start.
    pub labels: Map<Str>,
    /// Name of the container that runs the function.
    pub container: Str,
    /// Number of the container attempt, from 0.
    pub attempt: u32,
    /// An address of this host that no other pod has. Nothing listens there unless the function
    /// does.
    pub ip: Ipv4Addr,
}

/// The environment of a run.
pub(crate) struct Run {
    pub(crate) identity: PodIdentity,
    pub(crate) env: Vec<(String, String)>,
    pub(crate) log: Arc<Log>,
    pub(crate) stop: watch::Sender<bool>,
    pub(crate) activity: Arc<Activity>,
    pub(crate) slot: Arc<Slot>,
    pub(crate) volumes: Volumes,
    pub(crate) switchboard: Switchboard,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) host: Arc<dyn Any + Send + Sync>,
}

/// A handle on the function's own run. Clones are cheap.
#[derive(Clone)]
pub struct Worker(pub(crate) Arc<Run>);

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Worker").field(&self.0.identity).finish()
    }
}

impl Worker {
    /// Returns the identity of the function's pod.
    pub fn pod(&self) -> &PodIdentity {
        &self.0.identity
    }

    /// Returns a variable of the container's environment. The host's environment is not visible.
    pub fn env(&self, name: &str) -> Option<&str> {
        self.0.env.iter().rev().find(|(n, _)| n == name).map(|(_, value)| value.as_str())
    }

    /// Returns the whole environment, in order.
    pub fn environment(&self) -> &[(String, String)] {
        &self.0.env
    }

    /// Returns the directory of a volume of the types claim, hostPath or emptyDir, by its name.
    ///
    /// `None` if the pod has no such volume, or it has a type that [`Worker::file`] reads. A
    /// function can write wherever its host program can, so `readOnly` is not enforced.
    pub fn directory(&self, volume: &str) -> Option<PathBuf> {
        self.0.volumes.directory(volume)
    }

    /// Returns the current content of a file in a ConfigMap or Secret volume, by its key. Call it
    /// again to see changes, which take a moment to arrive.
    pub fn file(&self, volume: &str, path: impl AsRef<Path>) -> Option<Arc<[u8]>> {
        self.0.volumes.file(volume, path.as_ref())
    }

    /// Writes to the container's log, as shown by `kubectl logs`. The line is also sent to `tracing` at the debug level.
    pub fn log(&self, text: impl fmt::Display) {
        let text = text.to_string();
        tracing::debug!("{text}");
        self.0.log.write(self.0.clock.now(), &text);
    }

    /// Reports progress to the watchdog. Taking a message does so, too. It is only needed when work
    /// on one message, or without messages, takes longer than the pod's `steersman.io/hang-after`.
    pub fn progress(&self) {
        self.0.activity.progress();
    }

    /// Returns whether the function should end.
    pub fn is_stopping(&self) -> bool {
        let is_stopping = *self.0.stop.borrow();
        if is_stopping {
            self.notice_stop();
        }
        is_stopping
    }

    fn notice_stop(&self) {
        self.0.activity.noticed_stop.store(true, Ordering::Relaxed);
    }

    /// Waits until the function should end. Cancel safe.
    pub async fn stopping(&self) {
        let mut stop = self.0.stop.subscribe();
        // The sender lives as long as this worker.
        let _closed = stop.wait_for(|stop| *stop).await;
        self.notice_stop();
    }

    /// Waits by the host's clock. Returns `true` after the full duration, and `false` as soon as
    /// the function should end. The watchdog ignores this time.
    pub async fn sleep(&self, duration: Duration) -> bool {
        let _waiting = self.0.activity.wait();
        tokio::select! {
            biased;
            () = self.stopping() => false,
            () = self.0.clock.sleep(duration) => true,
        }
    }

    /// Returns the host's clock.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.0.clock
    }

    /// Returns 64 random bits. In a simulation they are determined by the seed.
    pub fn random(&self) -> u64 {
        self.0.entropy.random()
    }

    /// Returns the runtime's connection to its cluster, if it is a `T`. To give a function your own state, capture it in the
    /// closure that you pass to [`Registry::register_job`](crate::Registry::register_job) or
    /// [`Registry::register_worker`](crate::Registry::register_worker).
    #[doc(hidden)]
    pub fn host<T: Any>(&self) -> Option<&T> {
        self.0.host.downcast_ref()
    }

    /// Returns the address of a pod (`NAME` or `pod/NAME`) or Service (`service/NAME`) in the
    /// function's own namespace. Keep the address and reuse it.
    ///
    /// # Errors
    /// [`MessageError::Form`] if `to` is not a valid name.
    pub fn address(&self, to: &str) -> Result<Address, MessageError> {
        self.address_in(&self.0.identity.namespace, to)
    }

    /// Returns an address in another namespace, as [`Worker::address`] does.
    ///
    /// # Errors
    /// As [`Worker::address`].
    pub fn address_in(&self, namespace: &str, to: &str) -> Result<Address, MessageError> {
        let recipient = Recipient::parse(to, namespace).map_err(MessageError::Form)?;
        Ok(self.0.switchboard.address_from(&recipient, Some(Arc::clone(&self.0.slot))))
    }

    /// Sends a message to a pod or Service in the function's own namespace; see [`Address::send`].
    ///
    /// # Errors
    /// See [`MessageError`].
    pub async fn send(&self, to: &str, value: impl Serialize + Any + Send) -> Result<(), MessageError> {
        self.address(to)?.send(value).await
    }

    /// Sends a request to a pod or Service in the function's own namespace, and returns the
    /// response; see [`Address::ask`].
    ///
    /// # Errors
    /// See [`MessageError`].
    pub async fn ask<R: DeserializeOwned + Any + Send>(
        &self,
        to: &str,
        value: impl Serialize + Any + Send,
    ) -> Result<R, MessageError> {
        self.address(to)?.ask(value).await
    }
}

/// The argument of a function: its mailbox, and a [`Worker`], to which it dereferences.
#[derive(Debug)]
pub struct Context {
    worker: Worker,
    mailbox: mpsc::Receiver<Message>,
}

impl Context {
    pub(crate) fn new(worker: Worker, mailbox: mpsc::Receiver<Message>) -> Self {
        Context { worker, mailbox }
    }

    /// Returns the part that can be cloned into spawned tasks.
    pub fn worker(&self) -> &Worker {
        &self.worker
    }

    /// Returns the next message. Returns `None` once the function should end and its mailbox is
    /// empty. Cancel safe.
    pub async fn next(&mut self) -> Option<Message> {
        let _waiting = self.worker.0.activity.receive();
        while let Some(message) = self.mailbox.recv().await {
            if let Some(message) = message.unless_ping() {
                self.worker.0.activity.record_message();
                return Some(message.mark_taken());
            }
        }
        self.worker.notice_stop();
        None
    }

    /// Returns the next message as [`Context::next`] does, for blocking functions.
    ///
    /// # Panics
    /// Within async code.
    pub fn next_blocking(&mut self) -> Option<Message> {
        let _waiting = self.worker.0.activity.receive();
        while let Some(message) = self.mailbox.blocking_recv() {
            if let Some(message) = message.unless_ping() {
                self.worker.0.activity.record_message();
                return Some(message.mark_taken());
            }
        }
        self.worker.notice_stop();
        None
    }

    /// Responds to each message with the result of a handler, in sequence, until the function
    /// should end.
    ///
    /// If a message is not a `T` or the handler fails, the response is the error, which is also
    /// logged.
    ///
    /// ```
    /// # let registry = steersman_functions::Registry::new();
    /// registry.register("workers/double", async |mut ctx: steersman_functions::Context, (): ()| {
    ///     ctx.answer_each(|value: i64| async move { value.checked_mul(2).ok_or("too large") }).await
    /// })?;
    /// # Ok::<(), steersman_functions::RegisterError>(())
    /// ```
    pub async fn answer_each<T, R, E, F, Fut>(&mut self, mut handle: F)
    where
        T: DeserializeOwned + Any,
        R: Serialize + Any + Send,
        E: fmt::Display,
        F: FnMut(T) -> Fut,
        Fut: Future<Output = Result<R, E>>,
    {
        while let Some(message) = self.next().await {
            let (value, reply) = match message.open() {
                Ok(opened) => opened,
                Err(error) => {
                    self.log(error);
                    continue;
                }
            };
            match handle(value).await {
                Ok(response) => reply.answer(response),
                Err(error) => {
                    self.log(&error);
                    reply.refuse(error);
                }
            }
        }
    }
}

impl Drop for Context {
    /// When a function ends or panics, its remaining messages go to the other endpoints of the
    /// Service.
    fn drop(&mut self) {
        self.mailbox.close();
        while let Ok(message) = self.mailbox.try_recv() {
            self.worker.0.switchboard.forward_to_service(message);
        }
    }
}

impl Deref for Context {
    type Target = Worker;

    fn deref(&self) -> &Worker {
        &self.worker
    }
}

struct Unpark(std::thread::Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Blocks this thread until the future completes. Blocking functions use it to send messages and
/// requests.
pub fn block_on<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut context = TaskContext::from_waker(&waker);
    loop {
        match future.as_mut().poll(&mut context) {
            Poll::Ready(output) => return output,
            Poll::Pending => std::thread::park(),
        }
    }
}
