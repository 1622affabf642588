//! A job's function without its types: JSON goes in, and a [`RunOutcome`] comes out.

use super::context::JobContext;
use super::failure::{Cause, Failure};
use crate::outcome::{BoxError, describe};
use crate::run::shortened;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::pin::Pin;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::jobs::{MAX_PAYLOAD_BYTES, RunOutcome};

/// A function's return value. An error is classified later, because that depends on the state of the run.
pub(crate) enum Returned {
    Outcome(RunOutcome),
    Error { error: BoxError, retry_after: Option<Duration> },
}

pub(crate) type AsyncJob = dyn Fn(JobContext, Str) -> Pin<Box<dyn Future<Output = Returned> + Send>> + Send + Sync;
pub(crate) type BlockingJob = dyn Fn(JobContext, Str) -> Returned + Send + Sync;

/// The function of a job type.
pub(crate) enum JobFunction {
    Async(Box<AsyncJob>),
    Blocking(Box<BlockingJob>),
}

impl JobFunction {
    pub(crate) fn of_async<P, R, E, F, Fut>(function: F) -> Self
    where
        P: DeserializeOwned + Send + 'static,
        R: Serialize + DeserializeOwned + 'static,
        E: Serialize + DeserializeOwned + 'static,
        F: FnOnce(JobContext, P) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = Result<R, Failure<E>>> + Send + 'static,
    {
        JobFunction::Async(Box::new(move |job, json| {
            let function = function.clone();
            Box::pin(async move {
                match crate::parameters::parse(Some(&json)) {
                    Ok(parameters) => returned(function(job, parameters).await),
                    Err(error) => unreadable(error),
                }
            })
        }))
    }

    pub(crate) fn of_blocking<P, R, E, F>(function: F) -> Self
    where
        P: DeserializeOwned,
        R: Serialize + DeserializeOwned,
        E: Serialize + DeserializeOwned,
        F: FnOnce(JobContext, P) -> Result<R, Failure<E>> + Clone + Send + Sync + 'static,
    {
        JobFunction::Blocking(Box::new(move |job, json| match crate::parameters::parse(Some(&json)) {
            Ok(parameters) => returned(function.clone()(job, parameters)),
            Err(error) => unreadable(error),
        }))
    }
}

fn unreadable(error: String) -> Returned {
    Returned::Outcome(RunOutcome::Unreadable(shortened(error).into()))
}

fn returned<R, E>(result: Result<R, Failure<E>>) -> Returned
where
    R: Serialize + DeserializeOwned,
    E: Serialize + DeserializeOwned,
{
    let (description, outcome) = match result {
        Ok(result) => ("result", to_json(&result).map(RunOutcome::Succeeded)),
        Err(Failure(Cause::Permanent(error))) => ("permanent error", to_json(&error).map(RunOutcome::Rejected)),
        Err(Failure(Cause::Retryable { error, retry_after })) => return Returned::Error { error, retry_after },
    };
    let invalid = |problem| RunOutcome::InvalidResult(shortened(format!("the job's {description} {problem}")).into());
    Returned::Outcome(outcome.unwrap_or_else(invalid))
}

/// The reason that a job's result or permanent error cannot be stored.
#[derive(Debug, thiserror::Error)]
enum InvalidOutput {
    #[error("cannot be converted to JSON: {0}")]
    Unserializable(serde_json::Error),
    #[error(
        "is {0} bytes of JSON, but the limit is {MAX_PAYLOAD_BYTES}: store it elsewhere, and return a reference to it"
    )]
    TooLarge(usize),
    #[error("cannot be read back from JSON: {0}")]
    Unreadable(serde_json::Error),
}

/// Converts a value to JSON. The JSON is parsed again, because some values, such as NaN, serialize to something that the
/// caller could not read.
fn to_json<T: Serialize + DeserializeOwned>(value: &T) -> Result<Str, InvalidOutput> {
    let json = serde_json::to_string(value).map_err(InvalidOutput::Unserializable)?;
    if json.len() > MAX_PAYLOAD_BYTES {
        return Err(InvalidOutput::TooLarge(json.len()));
    }
    serde_json::from_str::<T>(&json).map_err(InvalidOutput::Unreadable)?;
    Ok(json.into())
}

/// Returns the message of a job's error.
pub(crate) fn message_of(error: BoxError) -> Str {
    shortened(describe(error)).into()
}
