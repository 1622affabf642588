//! The limits, namespaces and sysctls of a whole pod, which its containers share.

mod budget;
mod devices;
mod limits;
mod mounts;
mod namespaces;
mod sysctls;

pub use budget::{Budget, TooLarge};
pub use devices::claims_devices;
pub use limits::pod_limits;
pub(crate) use limits::{declared_limit, memory_volume_size, within_pod};
pub use mounts::{needed_volumes, used_volumes};
pub use namespaces::namespaces;
pub use sysctls::{AllowedSysctl, ForbiddenSysctl, InvalidSysctl};
