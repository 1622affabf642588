//! Port for the disks on which a node keeps its pods and images.

use std::path::Path;

/// A directory that a runtime cannot work without. A node whose disk fails is not ready.
#[async_trait::async_trait]
pub trait DiskCheck: Send + Sync {
    /// Returns the directory, for messages.
    fn directory(&self) -> &Path;

    /// Writes to the directory, and waits until the disk has stored the data. Has no timeout. A disk that is merely
    /// full passes.
    async fn check(&self) -> std::io::Result<()>;
}
