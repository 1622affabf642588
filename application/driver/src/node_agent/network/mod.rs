//! The agent's side of the network: the addresses and links of sandboxes, the drain of pods, and trials of connections.
//! The port [`TrafficDrain`] leads to the data path.

mod drain;
mod pod_range;
mod sandbox;
mod traffic;
pub(crate) mod trials;

pub(crate) use drain::drain;
pub(crate) use sandbox::{RouterLink, check_policies, set_options};
pub use traffic::{NoTraffic, TrafficDrain};
