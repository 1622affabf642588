//! One attempt of a job.

use super::context::JobContext;
use super::failure::{Cause, Failure};
use crate::context::Context;
use crate::outcome::describe;
use crate::run::RunResult;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::future::pending;
use std::time::Duration;
use steersman_domain::jobs::{MAX_PAYLOAD_BYTES, TIMEOUT, exit};

/// Runs a job's function until it returns or exceeds its timeout.
pub(crate) async fn run_job<R, E, Fut>(context: Context, function: impl FnOnce(JobContext) -> Fut) -> RunResult
where
    R: Serialize + DeserializeOwned,
    E: Serialize + DeserializeOwned,
    Fut: Future<Output = Result<R, Failure<E>>>,
{
    let worker = context.worker().clone();
    let timeout = worker.0.annotations.get(TIMEOUT).and_then(|millis| millis.parse().ok()).map(Duration::from_millis);
    let timed_out = async {
        let Some(timeout) = timeout else { return pending().await };
        worker.clock().sleep(timeout).await;
        timeout
    };
    let returned = tokio::select! {
        biased;
        returned = function(JobContext(worker.clone())) => returned,
        timeout = timed_out => return RunResult::error(exit::TIMED_OUT, format!("timed out after {timeout:?}")),
    };
    match returned {
        Ok(result) => stored(0, "result", &result),
        Err(Failure(Cause::Permanent(error))) => stored(exit::REJECTED, "permanent error", &error),
        Err(Failure(Cause::Retryable(error))) if worker.is_stopping() => {
            RunResult::error(exit::INTERRUPTED, describe(error))
        }
        Err(Failure(Cause::Retryable(error))) => RunResult::failed(describe(error)),
    }
}

/// Stores a value as the termination message. The value is parsed again, because some values, such as NaN, serialize to JSON
/// that the caller could not read.
fn stored<T: Serialize + DeserializeOwned>(code: i32, description: &str, value: &T) -> RunResult {
    match serde_json::to_string(value) {
        Ok(json) if json.len() > MAX_PAYLOAD_BYTES => invalid_result(
            description,
            &format!(
                "is {} bytes of JSON, but the limit is {MAX_PAYLOAD_BYTES}: store it elsewhere, and return a reference to it",
                json.len()
            ),
        ),
        Ok(json) => match serde_json::from_str::<T>(&json) {
            Ok(_) => RunResult::output(code, json),
            Err(error) => invalid_result(description, &format!("cannot be read back from JSON: {error}")),
        },
        Err(error) => invalid_result(description, &format!("cannot be converted to JSON: {error}")),
    }
}

/// Returns the result of a job whose output or error cannot be stored.
fn invalid_result(description: &str, problem: &str) -> RunResult {
    RunResult::error(exit::INVALID_RESULT, format!("the job's {description} {problem}"))
}
