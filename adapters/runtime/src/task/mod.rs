//! Functions as pods. A host program registers async or blocking functions by name, and pods of the
//! runtime `task` run them, each with a mailbox. A pod's `image` is the name of the function. Its
//! single optional argument is a JSON document with the parameters.

mod activity;
mod address;
mod context;
mod deadlines;
mod exchange;
mod failures;
mod log;
pub mod mailbox;
mod message;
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
mod volumes;

pub use address::{Address, DEFAULT_TIMEOUT};
pub use context::{Context, PodIdentity, Worker, block_on};
pub use message::{Message, Reply};
pub use registry::{BoxError, Outcome, RegisterError, Registry};
pub use routes::Balance;
pub use runtime::{MAILBOX_PROBE, TaskConfig, TaskRuntime};
pub use settings::{HANG_AFTER, MAILBOX};
pub use switchboard::Switchboard;
