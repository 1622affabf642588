//! The error that a job's function returns.

use crate::outcome::BoxError;
use std::time::Duration;

/// Why an attempt failed. `?` converts any error into a failure that is retried.
///
/// Use [`Failure::permanent`] if a retry cannot help. The caller then receives the value of type `E`.
#[derive(Debug)]
pub struct Failure<E = String>(pub(super) Cause<E>);

#[derive(Debug)]
pub(super) enum Cause<E> {
    Retryable { error: BoxError, retry_after: Option<Duration> },
    Permanent(E),
}

impl<E> Failure<E> {
    /// Fails the job immediately, without any retries.
    pub fn permanent(error: impl Into<E>) -> Self {
        Failure(Cause::Permanent(error.into()))
    }

    /// Fails this attempt, and runs the next one after `delay` instead of the usual backoff, for example to honour a
    /// `Retry-After` header. The job holds no place while it waits.
    pub fn retry_after(delay: Duration, error: impl Into<BoxError>) -> Self {
        Failure(Cause::Retryable { error: error.into(), retry_after: Some(delay) })
    }
}

impl<E, T: Into<BoxError>> From<T> for Failure<E> {
    fn from(error: T) -> Self {
        Failure(Cause::Retryable { error: error.into(), retry_after: None })
    }
}
