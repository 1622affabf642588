//! The decisions of a node about the volumes of CSI drivers: their names and paths, the requests for them, their
//! expansion, and the objects that announce the node's drivers. Drivers rely on the kubelet's names, so these are the
//! same. Source of the rules: Kubernetes `pkg/volume/csi`.

pub mod expansion;
pub mod names;
pub mod node;
mod release;
mod sources;
mod volume;

pub use release::is_released;
pub use sources::{check_volume_mode, csi_volume, driver_secrets};
pub use volume::{Bound, CsiVolume};
