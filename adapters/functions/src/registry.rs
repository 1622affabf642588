//! The functions of a host program by name. A registry is a value, so two clusters in one process
//! can have different functions.

use super::context::Context;
use super::outcome::Outcome;
use super::parameters;
use super::run::{RunResult, StartAsync, StartBlocking, is_mock_failure};
use super::typed::{Failure, JobContext, JobFunction, JobType, WorkerType};
use parking_lot::{Mutex, RwLock};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use steersman_domain::Str;
use steersman_domain::jobs::JobOptions;
use tokio::sync::watch;

/// The reason why a function was not registered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegisterError {
    /// The name is already registered.
    #[error("a function {0:?} is already registered: choose another name")]
    AlreadyRegistered(String),
    /// The name is invalid.
    #[error(
        "invalid function name {0:?}: use letters, digits, '-', '_' and '.', in parts separated by '/', as in \
            \"workers/echo_worker\""
    )]
    InvalidName(String),
}

/// A function with parsed parameters, ready to start.
pub(crate) enum Prepared {
    Async(StartAsync),
    /// A worker with a type definition. It is async too.
    Typed(StartAsync),
    Blocking(StartBlocking),
}

impl fmt::Debug for Prepared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Prepared::Async(_) => "Async",
            Prepared::Typed(_) => "Typed",
            Prepared::Blocking(_) => "Blocking",
        })
    }
}

type Prepare = dyn Fn(Option<&str>) -> Result<Prepared, String> + Send + Sync;

/// A registry of functions by name. Clones share the same registry.
#[derive(Clone, Default)]
pub struct Registry(Arc<Entries>);

#[derive(Default)]
struct Entries {
    functions: RwLock<BTreeMap<String, Arc<Prepare>>>,
    /// The names of the worker types.
    workers: watch::Sender<BTreeSet<Str>>,
    jobs: RwLock<BTreeMap<Str, Arc<JobFunction>>>,
    job_types: watch::Sender<BTreeMap<Str, JobOptions>>,
    /// The message of the first mock that a function called against its expectations.
    mock_failure: Mutex<Option<String>>,
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Registry").field(&self.names()).finish()
    }
}

impl Registry {
    /// Creates an empty registry.
    pub fn new() -> Self {
        Self::default()
    }

    /// Registers an async function as `module/function`. It runs on the host program's executor and
    /// must not block; see [`Registry::register_blocking`]. Pods that wait for the function find it
    /// at their next start.
    ///
    /// The parameters `P` are parsed from the JSON document in the container's arguments. Without
    /// one, `{}` and then `null` are tried. So `()`, `Option`, and types whose fields all have
    /// defaults need no document. As in Kubernetes, `$$` and `$(NAME)` in the arguments are expanded first.
    ///
    /// An `async move` closure that captures state does not implement `Fn`. Use [`Registry::register_job`] or
    /// [`Registry::register_worker`] for those, or clone the state inside a plain closure.
    ///
    /// # Errors
    /// When the name is invalid or already registered.
    pub fn register<P, F, Fut>(&self, name: &str, function: F) -> Result<(), RegisterError>
    where
        P: DeserializeOwned + Send + 'static,
        F: Fn(Context, P) -> Fut + Send + Sync + 'static,
        Fut: Future + Send + 'static,
        Fut::Output: Outcome,
    {
        let function = Arc::new(function);
        self.insert(
            name,
            Arc::new(move |document| {
                let parameters: P = parameters::parse(document)?;
                let function = Arc::clone(&function);
                // Called within the future, so that a panic of the closure itself is caught, too.
                Ok(Prepared::Async(Box::new(move |context| {
                    Box::pin(async move { RunResult::of(function(context, parameters).await.outcome()) })
                })))
            }),
        )
    }

    /// Registers a blocking function. Every run has its own thread.
    ///
    /// The function should end soon after [`super::Worker::is_stopping`] returns `true` or
    /// [`Context::next_blocking`] returns `None`. A thread cannot be killed, so one that continues
    /// is abandoned, with a warning in the log.
    ///
    /// # Errors
    /// As [`Registry::register`].
    pub fn register_blocking<P, F, R>(&self, name: &str, function: F) -> Result<(), RegisterError>
    where
        P: DeserializeOwned + Send + 'static,
        F: Fn(Context, P) -> R + Send + Sync + 'static,
        R: Outcome,
    {
        let function = Arc::new(function);
        self.insert(
            name,
            Arc::new(move |document| {
                let parameters: P = parameters::parse(document)?;
                let function = Arc::clone(&function);
                Ok(Prepared::Blocking(Box::new(move |context| RunResult::of(function(context, parameters).outcome()))))
            }),
        )
    }

    /// Registers the function that runs the jobs of one type. Queued jobs wait until some host has registered it.
    ///
    /// The function is cloned for each run, so it can capture shared state such as a database pool. It runs on the host
    /// program's executor and must not block: see [`Registry::register_blocking_job`].
    ///
    /// # Errors
    /// Fails if the name is already registered.
    pub fn register_job<P, R, E, F, Fut>(&self, job_type: JobType<P, R, E>, function: F) -> Result<(), RegisterError>
    where
        P: DeserializeOwned + Send + 'static,
        R: Serialize + DeserializeOwned + Send + 'static,
        E: Serialize + DeserializeOwned + Send + 'static,
        F: FnOnce(JobContext, P) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = Result<R, Failure<E>>> + Send + 'static,
    {
        self.insert_job(job_type.name(), *job_type.options(), JobFunction::of_async(function))
    }

    /// Registers a job function that blocks, for example because it resizes images or calls a synchronous library. Each
    /// run gets its own thread.
    ///
    /// A thread cannot be killed. After a timeout, a cancellation or a shutdown, the job keeps its place in the queue until
    /// the function returns, so check [`is_stopping`](super::Worker::is_stopping) now and then. In virtual time, the
    /// function runs on the simulation's thread and takes no time.
    ///
    /// # Errors
    /// Fails if the name is already registered.
    pub fn register_blocking_job<P, R, E, F>(
        &self,
        job_type: JobType<P, R, E>,
        function: F,
    ) -> Result<(), RegisterError>
    where
        P: DeserializeOwned,
        R: Serialize + DeserializeOwned,
        E: Serialize + DeserializeOwned,
        F: FnOnce(JobContext, P) -> Result<R, Failure<E>> + Clone + Send + Sync + 'static,
    {
        self.insert_job(job_type.name(), *job_type.options(), JobFunction::of_blocking(function))
    }

    fn insert_job(&self, name: &str, options: JobOptions, function: JobFunction) -> Result<(), RegisterError> {
        let functions = self.0.functions.write();
        if functions.contains_key(name) || self.job_function(name).is_some() {
            return Err(RegisterError::AlreadyRegistered(name.to_owned()));
        }
        self.0.jobs.write().insert(name.into(), Arc::new(function));
        self.0.job_types.send_modify(|types| _ = types.insert(name.into(), options));
        Ok(())
    }

    pub(crate) fn job_function(&self, name: &str) -> Option<Arc<JobFunction>> {
        self.0.jobs.read().get(name).cloned()
    }

    /// Returns the job types and their options, now and after each registration.
    #[doc(hidden)]
    pub fn job_types(&self) -> watch::Receiver<BTreeMap<Str, JobOptions>> {
        self.0.job_types.subscribe()
    }

    /// Remembers the error message of a run, if it is the panic of a mock.
    pub(crate) fn note_failure(&self, message: &str) {
        if let Some(panic) = message.strip_prefix("panicked: ").filter(|panic| is_mock_failure(panic)) {
            self.0.mock_failure.lock().get_or_insert_with(|| panic.to_owned());
        }
    }

    /// Returns the message of the first mock that a function called against its expectations, and forgets it.
    #[doc(hidden)]
    pub fn take_mock_failure(&self) -> Option<String> {
        self.0.mock_failure.lock().take()
    }

    /// Registers the function of a long-lived worker. It should return soon after
    /// [`Worker::stopping`](super::Worker::stopping) completes. If it returns or panics earlier, it is restarted.
    ///
    /// The function is cloned for each run, as in [`Registry::register_job`].
    ///
    /// # Errors
    /// Fails if the name is already registered.
    pub fn register_worker<P, F, Fut>(&self, worker_type: WorkerType<P>, function: F) -> Result<(), RegisterError>
    where
        P: DeserializeOwned + Send + 'static,
        F: FnOnce(Context, P) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future + Send + 'static,
        Fut::Output: Outcome,
    {
        let prepare = move |document: Option<&str>| {
            let parameters: P = parameters::parse(document)?;
            let function = function.clone();
            Ok(Prepared::Typed(Box::new(move |context| {
                Box::pin(async move { RunResult::of(function(context, parameters).await.outcome()) })
            })))
        };
        self.insert(worker_type.name(), Arc::new(prepare))?;
        self.0.workers.send_modify(|names| _ = names.insert(worker_type.name().into()));
        Ok(())
    }

    /// Returns the names of the worker types, now and after each registration.
    #[doc(hidden)]
    pub fn worker_types(&self) -> watch::Receiver<BTreeSet<Str>> {
        self.0.workers.subscribe()
    }

    /// Returns whether a function is registered.
    pub fn contains(&self, name: &str) -> bool {
        self.0.functions.read().contains_key(name)
    }

    fn insert(&self, name: &str, prepare: Arc<Prepare>) -> Result<(), RegisterError> {
        if !is_name(name) {
            return Err(RegisterError::InvalidName(name.to_owned()));
        }
        let mut functions = self.0.functions.write();
        if functions.contains_key(name) || self.job_function(name).is_some() {
            return Err(RegisterError::AlreadyRegistered(name.to_owned()));
        }
        functions.insert(name.to_owned(), prepare);
        Ok(())
    }

    /// Returns the names of the functions that pods can run, in order. Job types are not among them.
    pub fn names(&self) -> Vec<String> {
        self.0.functions.read().keys().cloned().collect()
    }

    /// Parses the parameters of a function. Returns `None` if there is no such function.
    pub(crate) fn prepare(&self, name: &str, document: Option<&str>) -> Option<Result<Prepared, String>> {
        let prepare = self.0.functions.read().get(name).cloned()?;
        Some(prepare(document).map_err(|error| format!("invalid parameters for {name}: {error}")))
    }
}

fn is_name(name: &str) -> bool {
    let part = |part: &str| {
        !part.is_empty() && part.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'))
    };
    name.len() <= 253 && name.split('/').all(part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_must_be_unique_and_valid() {
        let registry = Registry::new();
        registry.register("workers/a", |_, (): ()| async {}).expect("free");
        let again = registry.register_blocking("workers/a", |_, (): ()| {});
        assert_eq!(again, Err(RegisterError::AlreadyRegistered("workers/a".into())));
        for bad in ["", "/a", "a/", "a b", "{}", "ä"] {
            assert!(registry.register(bad, |_, (): ()| async {}).is_err(), "{bad:?}");
        }
        assert_eq!(registry.names(), ["workers/a"]);
        assert!(registry.prepare("workers/b", None).is_none());
    }

    #[test]
    fn errors_include_their_causes() {
        let cause = std::io::Error::other("the disk is full");
        let error = std::io::Error::other(format!("cannot write: {cause}"));
        assert_eq!(Err::<(), _>(error).outcome(), Err("cannot write: the disk is full".to_owned()));
        assert_eq!(Err::<(), _>("plain").outcome(), Err("plain".to_owned()));
    }
}
