//! An archive in a file, as the folder and the queue have them.

use crate::blocking;
use async_trait::async_trait;
use std::fs::File;
use std::io::Read as _;
use std::sync::Arc;
use steersman_domain::backups::{ArchiveReader, StoreFailure};

const CHUNK_BYTES: u64 = 256 * 1024;

/// Reads the file of an archive.
pub(crate) struct FileReader(Arc<File>);

impl FileReader {
    pub(crate) fn new(file: File) -> Self {
        FileReader(Arc::new(file))
    }
}

#[async_trait]
impl ArchiveReader for FileReader {
    async fn next(&mut self) -> Result<Option<Vec<u8>>, StoreFailure> {
        let mut part = self.0.clone().take(CHUNK_BYTES);
        let mut chunk = Vec::new();
        let chunk = blocking(move || part.read_to_end(&mut chunk).map(|_| chunk)).await;
        let chunk = chunk
            .map_err(|error| StoreFailure::Archive(format!("failed to read the archive on the server: {error}")))?;
        Ok((!chunk.is_empty()).then_some(chunk))
    }
}
