//! Port for the disks on which a node keeps its pods and images.

use std::path::Path;

/// A health check for a directory that a runtime cannot work without. If the check fails, the node is not ready.
#[async_trait::async_trait]
pub trait DiskCheck: Send + Sync {
    /// Returns the directory, for use in messages.
    fn directory(&self) -> &Path;

    /// Writes to the directory and waits for the data to reach the disk. There is no timeout. A disk that is merely
    /// full passes the check.
    async fn check(&self) -> std::io::Result<()>;
}
