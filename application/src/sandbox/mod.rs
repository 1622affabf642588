//! The limits, namespaces and sysctls of a whole pod, which its containers share.

mod budget;
mod devices;
mod limits;
mod mounts;
mod namespaces;
mod sysctls;

pub use budget::{Budget, TooLarge};
pub use devices::claims_devices;
pub(crate) use limits::memory_volume_size;
pub use limits::pod_limits;
pub use mounts::{needed_volumes, used_volumes};
pub use namespaces::namespaces;
pub use sysctls::{AllowedSysctl, ForbiddenSysctl, InvalidSysctl};
