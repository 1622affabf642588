//! Test utilities: simulated disk, host, network, and inspection of members.

mod bare;
mod disk;
mod host;
mod inspection;
mod local_network;
mod process;

pub use bare::Bare;
pub use disk::{Fault, SimulatedDisk};
pub use host::host;
pub use inspection::{EntryDigest, Inspection};
pub use local_network::LocalNetwork;
pub use process::{TaskGroup, slow_disk};
