//! Port for the CSI drivers of a node.

use super::messages::{Driver, DriverError, MountRequest, Publication, RegistrationSocket};
use crate::ports::VolumeUsage;
use std::path::{Path, PathBuf};

/// One node's CSI drivers, and the records of the volumes that they provide on that node.
///
/// All calls are idempotent and have no timeout. If you drop a future, its outcome is unknown. The caller makes one
/// call at a time per volume. No call ever removes a file inside a volume.
#[async_trait::async_trait]
pub trait VolumeDrivers: Send + Sync {
    /// Translates a path that drivers see to the path on the host.
    fn on_host(&self, path: &Path) -> PathBuf;

    /// Returns the sockets through which drivers request registration, in order.
    async fn sockets(&self) -> Result<Vec<RegistrationSocket>, DriverError>;

    /// Asks the plugin behind a socket which driver it registers, then asks that driver for its node ID, limits and
    /// capabilities.
    async fn describe(&self, socket: &RegistrationSocket) -> Result<Driver, DriverError>;

    /// Tells the plugin behind a socket that its driver is registered or, with `refusal`, why it was rejected.
    async fn answer(&self, socket: &RegistrationSocket, refusal: Option<&str>) -> Result<(), DriverError>;

    /// Creates the staging directory, and asks the driver to stage the volume there.
    async fn stage(&self, driver: &Driver, volume: &Publication, request: &MountRequest) -> Result<(), DriverError>;

    /// Asks the driver to unstage the volume. A volume that the driver does not know counts as unstaged.
    async fn unstage(&self, driver: &Driver, volume: &Publication) -> Result<(), DriverError>;

    /// Creates the target's parent directory, and asks the driver to publish the volume at the target.
    async fn publish(&self, driver: &Driver, volume: &Publication, request: &MountRequest) -> Result<(), DriverError>;

    /// Asks the driver to unpublish the volume. Fails if the target is still a mount point afterwards.
    async fn unpublish(&self, driver: &Driver, volume: &Publication) -> Result<(), DriverError>;

    /// Asks the driver to expand a published volume to `size` bytes.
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

    /// Saves a record so that it survives a power cut, replacing any record with the same target.
    async fn save(&self, record: &Publication) -> Result<(), DriverError>;

    /// Removes a record, along with any empty directories that only its pod used. This works even if the disk is full.
    async fn forget(&self, record: &Publication) -> Result<(), DriverError>;
}
