//! Typed jobs and workers: their definitions, and the runtime that runs the functions of jobs.

mod context;
mod failure;
mod function;
mod job_type;
mod worker_type;

pub use context::JobContext;
pub(crate) use context::JobRun;
pub use failure::Failure;
pub(crate) use function::{JobFunction, Returned, message_of};
pub use job_type::JobType;
use steersman_domain::jobs::{MAX_NAME_LENGTH, is_type_name};
pub use worker_type::WorkerType;

/// Checks the name of a job type or worker type. It becomes part of object names and labels, so the rules are stricter than
/// for other functions.
///
/// # Panics
/// Panics if the name is invalid. In a `const`, that is a compile error.
const fn check_name(name: &str) {
    const _: () = assert!(MAX_NAME_LENGTH == 32, "the message below states the limit");
    assert!(
        is_type_name(name),
        "the name of a job type or worker type must be 1 to 32 lowercase letters, digits or '-', and must start and end \
            with a letter or digit"
    );
}
