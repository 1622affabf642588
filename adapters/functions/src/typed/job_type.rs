//! The definition of a job type.

use super::check_name;
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;
use steersman_domain::jobs::JobOptions;

/// A kind of background job: its name, its types and how it is run.
///
/// `P` is the type of the parameters, `R` of the result, and `E` of a [permanent error](crate::Failure::permanent). Define it
/// as a constant, and use the same constant to register the function and to submit jobs.
///
/// The options belong to the queue. When a host registers the type with different options, they apply immediately, even to
/// jobs that are already queued.
///
/// ```
/// # use steersman_functions::JobType;
/// use std::time::Duration;
///
/// const THUMBNAIL: JobType<String, Vec<u8>> =
///     JobType::new("thumbnail").retries(5).timeout(Duration::from_secs(30)).concurrency(4);
/// assert_eq!(THUMBNAIL.name(), "thumbnail");
/// ```
pub struct JobType<P, R = (), E = String> {
    name: &'static str,
    options: JobOptions,
    types: PhantomData<fn(P) -> Result<R, E>>,
}

impl<P, R, E> Clone for JobType<P, R, E> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<P, R, E> Copy for JobType<P, R, E> {}

impl<P, R, E> fmt::Debug for JobType<P, R, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobType").field("name", &self.name).field("options", &self.options).finish()
    }
}

impl<P, R, E> JobType<P, R, E> {
    /// Defines a job type with the default options.
    ///
    /// # Panics
    /// Panics unless the name is 1 to 32 lowercase letters, digits or `-`, with no `-` at either end. In a `const`, an
    /// invalid name is a compile error.
    pub const fn new(name: &'static str) -> Self {
        check_name(name);
        JobType { name, options: JobOptions::DEFAULT, types: PhantomData }
    }

    /// Sets how many times a failed job is retried. Defaults to 10, which with the default backoff spans about 20
    /// minutes.
    #[must_use]
    pub const fn retries(mut self, retries: u32) -> Self {
        self.options.retries = retries;
        self
    }

    /// Sets the delay before the first retry, and the longest delay. The delay doubles after each failure, and up to a
    /// quarter is added at random. Defaults to one second and ten minutes.
    #[must_use]
    pub const fn backoff(mut self, first: Duration, max: Duration) -> Self {
        self.options.retry_delay = first;
        self.options.max_retry_delay = max;
        self
    }

    /// Limits how long one attempt may run. When the time is up, the function's future is dropped and the attempt counts as
    /// failed. A blocking function gets the stop signal instead, and the attempt fails once it has returned. By default there
    /// is no limit.
    #[must_use]
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.options.timeout = Some(timeout);
        self
    }

    /// Limits how many of these jobs run at the same time, across all hosts that share the cluster. Each namespace has its
    /// own limit. Defaults to 16.
    ///
    /// # Panics
    /// Panics if the limit is zero.
    #[must_use]
    pub const fn concurrency(mut self, limit: u32) -> Self {
        assert!(limit > 0, "the concurrency limit of a job type must be at least 1");
        self.options.concurrency = limit;
        self
    }

    /// Sets how long a finished job is kept. This is also how long its idempotency key prevents duplicates.
    /// Defaults to one hour.
    #[must_use]
    pub const fn keep_for(mut self, duration: Duration) -> Self {
        self.options.keep_for = duration;
        self
    }

    /// Sets how many succeeded jobs are kept, and how many cancelled ones. Older jobs are deleted before
    /// [`keep_for`](Self::keep_for) is up, unless they have an idempotency key. Defaults to 1,000.
    ///
    /// # Panics
    /// Panics if the count is zero. To delete jobs as soon as they finish, set `keep_for` to zero instead.
    #[must_use]
    pub const fn keep_last(mut self, count: u32) -> Self {
        assert!(count > 0, "keep_last must be at least 1: to keep no finished jobs, set keep_for to zero");
        self.options.keep_last = count;
        self
    }

    /// Sets how long a failed job is kept, so that you can inspect and retry it. It is never deleted before
    /// [`keep_for`](Self::keep_for) is up either. Defaults to seven days.
    #[must_use]
    pub const fn keep_failed_for(mut self, duration: Duration) -> Self {
        self.options.keep_failed_for = duration;
        self
    }

    /// Returns the name.
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the options.
    #[doc(hidden)]
    pub const fn options(&self) -> &JobOptions {
        &self.options
    }
}
