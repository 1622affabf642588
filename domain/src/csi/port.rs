//! Port for the CSI drivers of a node.

use super::messages::{Driver, DriverError, MountRequest, Publication, RegistrationSocket};
use crate::ports::VolumeUsage;
use std::path::{Path, PathBuf};

/// The drivers of one node, and the records of the volumes that they provide there.
///
/// All calls are idempotent, and have no time limit. Dropping a future leaves the outcome unknown. The caller makes one
/// call at a time for each volume. No call removes a file that is in a volume.
#[async_trait::async_trait]
pub trait VolumeDrivers: Send + Sync {
    /// Returns the path on the host for a path that drivers see.
    fn on_host(&self, path: &Path) -> PathBuf;

    /// Returns the sockets by which drivers ask to be registered, in order.
    async fn sockets(&self) -> Result<Vec<RegistrationSocket>, DriverError>;

    /// Asks the plugin behind a socket for its driver, and that driver for its view of the node.
    async fn describe(&self, socket: &RegistrationSocket) -> Result<Driver, DriverError>;

    /// Tells the plugin behind a socket that its driver is registered, or the reason why it is not.
    async fn answer(&self, socket: &RegistrationSocket, refusal: Option<&str>) -> Result<(), DriverError>;

    /// Creates the staging directory, and has the volume staged there.
    async fn stage(&self, driver: &Driver, volume: &Publication, request: &MountRequest) -> Result<(), DriverError>;

    /// Has the volume unstaged. A volume that the driver does not know counts as unstaged.
    async fn unstage(&self, driver: &Driver, volume: &Publication) -> Result<(), DriverError>;

    /// Creates the parent of the target, and has the volume published at the target.
    async fn publish(&self, driver: &Driver, volume: &Publication, request: &MountRequest) -> Result<(), DriverError>;

    /// Has the volume unpublished. Fails if the target is still a mount point afterwards.
    async fn unpublish(&self, driver: &Driver, volume: &Publication) -> Result<(), DriverError>;

    /// Has a published volume grown to a size in bytes.
    async fn expand(
        &self,
        driver: &Driver,
        volume: &Publication,
        request: &MountRequest,
        size: i64,
    ) -> Result<(), DriverError>;

    /// Returns the usage of a published volume.
    async fn usage(&self, driver: &Driver, volume: &Publication) -> Result<VolumeUsage, DriverError>;

    /// Returns the stored records.
    async fn records(&self) -> Result<Vec<Publication>, DriverError>;

    /// Stores a record in place of the one with the same target, so that it outlasts a power cut.
    async fn save(&self, record: &Publication) -> Result<(), DriverError>;

    /// Removes a record, and the empty directories that only its pod has used. This needs no free space.
    async fn forget(&self, record: &Publication) -> Result<(), DriverError>;
}
