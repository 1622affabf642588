//! The functions of a host program by name. A registry is a value, so two clusters in one process
//! can have different functions.

use super::context::Context;
use super::message::short_type_name;
use super::outcome::Outcome;
use super::run::{RunResult, StartAsync, StartBlocking};
use super::typed::{Failure, JobContext, JobType, WorkerType, run_job};
use parking_lot::RwLock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use steersman_domain::Str;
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
    /// A job or worker with a type definition. It is async too.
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
    /// The names of the job types and worker types.
    typed: watch::Sender<BTreeSet<Str>>,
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
                let parameters: P = parameters(document)?;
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
                let parameters: P = parameters(document)?;
                let function = Arc::clone(&function);
                Ok(Prepared::Blocking(Box::new(move |context| RunResult::of(function(context, parameters).outcome()))))
            }),
        )
    }

    /// Registers the function that runs the jobs of one type. Queued jobs wait until some host has registered it.
    ///
    /// The function is cloned for each run, so it can capture shared state such as a database pool. It runs on the host
    /// program's executor and must not block.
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
        self.insert_typed(job_type.name(), move |context, parameters| run_job(context, |job| function(job, parameters)))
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
        let run =
            move |context, parameters| async move { RunResult::of(function(context, parameters).await.outcome()) };
        self.insert_typed(worker_type.name(), run)
    }

    fn insert_typed<P, F, Fut>(&self, name: &str, run: F) -> Result<(), RegisterError>
    where
        P: DeserializeOwned + Send + 'static,
        F: FnOnce(Context, P) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = RunResult> + Send + 'static,
    {
        let prepare = move |document: Option<&str>| {
            let parameters: P = parameters(document)?;
            let run = run.clone();
            Ok(Prepared::Typed(Box::new(move |context| Box::pin(run(context, parameters)))))
        };
        self.insert(name, Arc::new(prepare))?;
        self.0.typed.send_modify(|names| _ = names.insert(name.into()));
        Ok(())
    }

    /// Returns the names of the job types and worker types, now and after each registration.
    #[doc(hidden)]
    pub fn typed_names(&self) -> watch::Receiver<BTreeSet<Str>> {
        self.0.typed.subscribe()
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
        if functions.contains_key(name) {
            return Err(RegisterError::AlreadyRegistered(name.to_owned()));
        }
        functions.insert(name.to_owned(), prepare);
        Ok(())
    }

    /// Returns the names of all functions, in order.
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

/// Parses parameters. The error names the field.
fn parameters<P: DeserializeOwned>(document: Option<&str>) -> Result<P, String> {
    let read = |text: &str| {
        let mut json = serde_json::Deserializer::from_str(text);
        let value = serde_path_to_error::deserialize(&mut json).map_err(|error| {
            let path = error.path().to_string();
            let field = if path == "." { String::new() } else { format!("field {path:?}: ") };
            format!("{field}{}", error.into_inner())
        })?;
        json.end().map_err(|error| error.to_string())?;
        Ok(value)
    };
    match document {
        Some(text) => read(text),
        None => read("{}").or_else(|error: String| {
            read("null")
                .map_err(|_| format!("{} requires parameters, but none were given: {error}", short_type_name::<P>()))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Echo {
        prefix: String,
        #[serde(default)]
        times: Vec<u32>,
    }

    #[test]
    fn parameters_that_do_not_parse_name_the_field() {
        let good: Echo = parameters(Some(r#"{"prefix":"a","times":[1]}"#)).expect("good");
        assert_eq!(good, Echo { prefix: "a".into(), times: vec![1] });
        for (document, expected) in [
            (None, "missing field `prefix`"),
            (Some("{}"), "missing field `prefix`"),
            (Some(r#"{"prefix":"a","times":[1,-1]}"#), "field \"times[1]\""),
            (Some(r#"{"prefix":"a","colour":1}"#), "unknown field `colour`"),
            (Some(r#"{"prefix":"a"} x"#), "trailing"),
            (Some("{"), "EOF"),
        ] {
            let error = parameters::<Echo>(document).expect_err(expected);
            assert!(error.contains(expected), "{document:?}: {error}");
        }
        parameters::<()>(None).expect("none are needed");
        assert_eq!(parameters::<Option<Echo>>(None), Ok(None));
    }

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
