//! Records the history of workload metrics, and saves it to a file on this server (ADR 0066).
//!
//! Every server records the whole cluster independently. Nothing is written to the store, and a new leader already has
//! the history. A server owns a [`Recorder`] and runs [`record`] as a background task. The history's data structure
//! and queries are in `steersman_application::trends`.

#![warn(missing_docs)]

mod recorder;
mod sampling;

pub use recorder::Recorder;
pub use sampling::{Gateways, namespaces, record};
