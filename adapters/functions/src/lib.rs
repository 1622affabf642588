//! Functions as pods. A host program registers async or blocking functions by name, and pods of the
//! runtime `task` run them, each with a mailbox. A pod's `image` is the name of the function. Its
//! single optional argument is a JSON document with the parameters.
//!
//! For a pod with the image `workers/echo`, the [`TaskRuntime`] finds that name in the [`Registry`] and
//! spawns the function with a [`Context`]. A message to its Service goes from an [`Address`] through
//! the [`Switchboard`], which picks a ready pod, into that pod's mailbox. The function's result or
//! panic becomes the exit code, so restarts and probes work as for any container.
//!
//! Time and tasks come from the ports `Clock` and `Spawner`, so that all of it also runs in virtual
//! time. A new ability of functions is a method of [`Context`].

#![warn(missing_docs)]

mod activity;
mod address;
mod by_name;
mod context;
mod deadlines;
mod exchange;
mod failures;
mod job_runtime;
mod log;
pub mod mailbox;
mod message;
mod outcome;
mod parameters;
mod registry;
mod routes;
mod run;
mod runtime;
mod settings;
mod slot;
mod state;
mod switchboard;
#[cfg(test)]
mod tests;
mod typed;
mod volumes;

pub use address::{Address, DEFAULT_TIMEOUT};
pub use context::{Context, PodIdentity, Worker, block_on};
pub use job_runtime::JobRuntime;
pub use message::{Message, Reply};
pub use outcome::{BoxError, Outcome};
pub use registry::{RegisterError, Registry};
pub use routes::Balance;
pub use runtime::{MAILBOX_PROBE, TaskConfig, TaskRuntime};
pub use settings::{HANG_AFTER, MAILBOX};
pub use switchboard::Switchboard;
pub use typed::{Failure, JobContext, JobType, WorkerType};
