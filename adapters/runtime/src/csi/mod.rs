//! The CSI drivers of a node, which it reaches through the sockets in its [`KubeletDirectory`]. The records of their
//! volumes are in `NODE/csi`, where no pod sees them.

mod calls;
mod files;
#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
mod wire;

use crate::kubelet_directory::KubeletDirectory;
use std::io;
use std::path::{Path, PathBuf};
use steersman_domain::csi::{Driver, DriverError, MountRequest, Publication, RegistrationSocket, VolumeDrivers};
use steersman_domain::ports::VolumeUsage;

/// The drivers of one node.
#[derive(Debug)]
pub struct CsiDrivers {
    kubelet: KubeletDirectory,
    records: PathBuf,
}

/// Runs a function of `files` on a thread that may block.
async fn at<T: Send + 'static>(
    path: PathBuf,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, DriverError> {
    let task = tokio::task::spawn_blocking(move || {
        work(&path).map_err(|error| DriverError::Unavailable(format!("{}: {error}", path.display())))
    });
    task.await.unwrap_or_else(|error| Err(DriverError::Unavailable(error.to_string())))
}

impl CsiDrivers {
    /// Opens the drivers of the node with this data directory.
    ///
    /// # Errors
    /// When its kubelet's directory cannot be created.
    pub fn open(data_dir: &Path) -> io::Result<Self> {
        Ok(CsiDrivers { kubelet: KubeletDirectory::open(data_dir)?, records: data_dir.join("csi") })
    }

    fn registry(&self) -> PathBuf {
        self.kubelet.root().join(KubeletDirectory::REGISTRY)
    }

    async fn prune(&self, path: &Path) -> Result<(), DriverError> {
        let root = self.kubelet.root().to_owned();
        at(self.on_host(path), move |path| {
            files::prune(&root, path);
            Ok(())
        })
        .await
    }
}

#[async_trait::async_trait]
impl VolumeDrivers for CsiDrivers {
    fn on_host(&self, path: &Path) -> PathBuf {
        self.kubelet.on_host(path).unwrap_or_else(|| path.to_owned())
    }

    async fn sockets(&self) -> Result<Vec<RegistrationSocket>, DriverError> {
        at(self.registry(), files::sockets).await
    }

    async fn describe(&self, socket: &RegistrationSocket) -> Result<Driver, DriverError> {
        let socket = self.registry().join(socket.name.as_str());
        let plugin = calls::plugin_info(&socket).await?;
        let endpoint = plugin.endpoint.trim_start_matches("unix://");
        let endpoint = if endpoint.is_empty() { socket } else { self.on_host(Path::new(endpoint)) };
        calls::describe(&plugin.name, &endpoint).await
    }

    async fn answer(&self, socket: &RegistrationSocket, refusal: Option<&str>) -> Result<(), DriverError> {
        calls::answer(&self.registry().join(socket.name.as_str()), refusal).await
    }

    async fn stage(&self, driver: &Driver, volume: &Publication, request: &MountRequest) -> Result<(), DriverError> {
        let Some(staging) = &volume.staging else { return Ok(()) };
        at(self.on_host(staging), files::make_directory).await?;
        let result = calls::stage(driver, volume, request).await;
        if result.as_ref().is_err_and(DriverError::is_final) {
            self.prune(staging).await?;
        }
        result
    }

    async fn unstage(&self, driver: &Driver, volume: &Publication) -> Result<(), DriverError> {
        let Some(staging) = &volume.staging else { return Ok(()) };
        calls::undo(driver, "NodeUnstageVolume", volume, staging).await?;
        at(self.on_host(staging), files::remove_mount_point).await?;
        self.prune(staging).await
    }

    async fn publish(&self, driver: &Driver, volume: &Publication, request: &MountRequest) -> Result<(), DriverError> {
        if let Some(parent) = volume.target.parent() {
            at(self.on_host(parent), files::make_directory).await?;
        }
        calls::publish(driver, volume, request).await
    }

    async fn unpublish(&self, driver: &Driver, volume: &Publication) -> Result<(), DriverError> {
        calls::undo(driver, "NodeUnpublishVolume", volume, &volume.target).await?;
        at(self.on_host(&volume.target), files::remove_mount_point).await?;
        self.prune(&volume.target).await
    }

    async fn expand(
        &self,
        driver: &Driver,
        volume: &Publication,
        request: &MountRequest,
        size: i64,
    ) -> Result<(), DriverError> {
        calls::expand(driver, volume, request, size).await
    }

    async fn usage(&self, driver: &Driver, volume: &Publication) -> Result<VolumeUsage, DriverError> {
        calls::usage(driver, volume).await
    }

    async fn records(&self) -> Result<Vec<Publication>, DriverError> {
        at(self.records.clone(), files::records).await
    }

    async fn save(&self, record: &Publication) -> Result<(), DriverError> {
        let record = record.clone();
        at(self.records.clone(), move |records| files::save(records, &record)).await
    }

    async fn forget(&self, record: &Publication) -> Result<(), DriverError> {
        // A failed publication has left the parent of its target.
        self.prune(&record.target).await?;
        let record = record.clone();
        at(self.records.clone(), move |records| files::forget(records, &record)).await
    }
}
