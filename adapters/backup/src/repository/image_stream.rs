//! Writes and reads the snapshots of container images, byte for byte.

use super::restic::Download;
use super::upload::Upload;
use async_trait::async_trait;
use steersman_domain::backups::{ArchiveReader, ArchiveWriter, StoreFailure, Written};

/// The name of the file in the snapshot of an image.
pub(super) const FILE: &str = "image";

#[async_trait]
impl ArchiveWriter for Upload {
    async fn write(&mut self, data: &[u8]) -> Result<(), StoreFailure> {
        Ok(Upload::write(self, data).await?)
    }

    async fn finish(self: Box<Self>) -> Result<Written, StoreFailure> {
        let summary = Upload::finish(*self).await?;
        let new_bytes = Some(summary.data_added);
        Ok(Written { snapshot: summary.snapshot_id, bytes: summary.total_bytes_processed, new_bytes })
    }

    /// Leaves no snapshot.
    async fn finish_torn(self: Box<Self>) -> Option<String> {
        None
    }
}

#[async_trait]
impl ArchiveReader for Download {
    async fn next(&mut self) -> Result<Option<Vec<u8>>, StoreFailure> {
        Ok(Download::next(self).await?)
    }
}
