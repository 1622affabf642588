//! Volume binding: selects a volume for a claim, or determines how to provision one. Pure
//! functions, shared by the volume controller (binding mode `Immediate`) and the scheduler
//! (`WaitForFirstConsumer`). Source of the rules: Kubernetes
//! `pkg/controller/volume/persistentvolume/{index,pv_controller}.go`.

mod bind;
mod choice;
mod topology;

pub use bind::{ProvisioningMethod, bound, is_possible, is_settled, release_volume, taken};
pub(crate) use bind::{SELECTED_NODE, cloned_volume, relocated};
pub use choice::MatchingVolumes;
pub use topology::VolumeTopology;

#[cfg(test)]
mod tests;
