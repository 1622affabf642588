//! Entities and their rules, one file per group of kinds.

mod affinity;
mod autoscaling;
mod batch;
mod config;
pub(crate) mod csi_source;
mod data_source;
mod defaults;
mod dns;
mod event;
mod interactive;
mod isolation;
mod lazy;
mod ledgers;
mod nfs;
mod node;
mod pod;
pub(crate) mod pod_class;
mod pod_status;
mod policy;
mod priority;
mod probe;
mod quota;
mod references;
mod resize;
mod restarts;
mod scheduling;
mod service;
mod sets;
mod storage;
mod volume;
mod workload;

pub use affinity::*;
pub use autoscaling::*;
pub use batch::*;
pub use config::*;
pub use data_source::DataSource;
pub use dns::*;
pub use event::*;
pub use isolation::*;
pub use lazy::LAZY_FIELDS;
pub use ledgers::*;
pub use nfs::*;
pub use node::*;
pub use pod::*;
pub use pod_status::*;
pub use policy::*;
pub use priority::*;
pub use probe::*;
pub use quota::*;
pub use resize::*;
pub use scheduling::*;
pub use service::*;
pub use sets::*;
pub use storage::*;
pub use volume::*;
pub use workload::*;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_GANG_SIZE`")]
pub const LARGEST_GANG: usize = MAX_GANG_SIZE;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_HOST_NAME_BYTES`")]
pub const MOST_HOST_NAME: usize = MAX_HOST_NAME_BYTES;
