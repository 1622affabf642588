//! The error that a job's function returns.

use crate::outcome::BoxError;

/// Why an attempt failed. `?` converts any error into a failure that is retried.
///
/// Use [`Failure::permanent`] if a retry cannot help. The caller then receives the value of type `E`.
#[derive(Debug)]
pub struct Failure<E = String>(pub(super) Cause<E>);

#[derive(Debug)]
pub(super) enum Cause<E> {
    Retryable(BoxError),
    Permanent(E),
}

impl<E> Failure<E> {
    /// Fails the job immediately, without any retries.
    pub fn permanent(error: impl Into<E>) -> Self {
        Failure(Cause::Permanent(error.into()))
    }
}

impl<E, T: Into<BoxError>> From<T> for Failure<E> {
    fn from(error: T) -> Self {
        Failure(Cause::Retryable(error.into()))
    }
}
