//! Decides when a node is short of memory, disk space or process IDs, and which pod it ends to
//! recover. The rules are those of the kubelet's hard eviction. The node agent measures, and
//! carries out the result without a server.
//!
//! # Example
//!
//! A host has 60 MiB of memory left. Its pods `db` (requests 512Mi, uses 400) and `batch` (no
//! request, uses 300) run.
//!
//! 1. [`PressureMonitor::observe`] compares the measurement with [`EvictionSettings`], and returns a
//!    [`Shortage`] of memory, since the threshold is 100 MiB.
//! 2. [`PressureMonitor::pressure`] now has `MemoryPressure`. It becomes a condition of the node, and
//!    then a taint.
//! 3. [`choose_victim`] returns `batch`: it is the only pod above its request.
//! 4. Once `batch` has ended, the agent measures again.
//!
//! [`exceeded_limit`] decides about the storage limits of a single pod.
//!
//! # Add a signal
//!
//! Add a variant to [`Signal`] and a field to `Headroom`. The compiler names the other places.

mod limits;
mod pressure;
mod settings;
#[cfg(test)]
mod tests;
mod victims;

pub use limits::{exceeded_limit, has_storage_limit, volume_message};
pub use pressure::{Pressure, PressureMonitor, Shortage};
pub use settings::{EvictionSettings, EvictionThreshold, InvalidThreshold, Signal};
pub use victims::choose_victim;
pub(crate) use victims::is_pressure_message;
