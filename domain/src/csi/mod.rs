//! The Container Storage Interface: the objects that describe drivers and their volumes, and the port through which a
//! node calls its drivers.
//!
//! The terminology comes from the CSI specification and Kubernetes' `storage.k8s.io/v1`.

mod messages;
mod objects;
mod port;

use crate::dynamic::DynamicKind;
use crate::dynamic::builtin::{CSI_DRIVER, CSI_NODE, CSI_STORAGE_CAPACITY};
pub use crate::kinds::csi_source::{CsiSource, SecretReference};
pub use messages::{AccessMode, Capability, Driver, DriverError, MountRequest, Publication, RegistrationSocket};
pub use objects::{
    Attachment, AttachmentError, AttachmentSource, AttachmentSpec, AttachmentStatus, CsiNodeSpec, DriverSpec,
    DriverToken, NodeDriver, StorageCapacity, VolumeDevice, VolumeLimit, field, set_field,
};
pub use port::VolumeDrivers;

/// The kinds that restrict which nodes a pod can run on.
pub static SCHEDULING_KINDS: [&DynamicKind; 3] = [&CSI_DRIVER, &CSI_NODE, &CSI_STORAGE_CAPACITY];
/// The directory in which drivers expect their sockets and volumes.
pub const KUBELET_DIRECTORY: &str = "/var/lib/kubelet";
/// The node status field that lists the attached volumes that the node may have mounted.
pub const VOLUMES_IN_USE: &str = "volumesInUse";
/// The claim status field that says who has to act next in an expansion.
pub const RESIZE_STATUSES: &str = "allocatedResourceStatuses";
