//! Converts between the archives of nodes and the snapshots of volumes.
//!
//! Nodes send and take tar with gzip. A snapshot has the plain tar, since in a compressed file one changed byte changes all
//! that follows, and restic would store it again.

use super::BackupRepository;
use super::restic::{Download, Restic, Session};
use super::upload::Upload;
use crate::reserve::SpaceGuard;
use async_trait::async_trait;
use flate2::Compression;
use flate2::write::{GzDecoder, GzEncoder};
use serde::{Deserialize, Serialize};
use std::io::{self, Write as _};
use steersman_domain::backups::{ArchiveReader, ArchiveWriter, StoreFailure, Written};

/// The name of the archive in the snapshot of a volume.
pub(super) const FILE: &str = "volume.tar";

fn damaged(error: &io::Error) -> StoreFailure {
    StoreFailure::Archive(format!("the archive received from the node is damaged: {error}"))
}

/// Writes the archive of a node as a snapshot, and checks that it is whole.
pub(super) struct SnapshotWriter {
    upload: Upload,
    decoder: GzDecoder<Vec<u8>>,
    /// `None` unless the repository is a directory.
    space: Option<SpaceGuard>,
}

impl SnapshotWriter {
    pub(super) fn new(upload: Upload, space: Option<SpaceGuard>) -> Self {
        SnapshotWriter { upload, decoder: GzDecoder::new(Vec::new()), space }
    }
}

#[async_trait]
impl ArchiveWriter for SnapshotWriter {
    async fn write(&mut self, mut data: &[u8]) -> Result<(), StoreFailure> {
        // Each call decodes a limited amount, so that a run of zeros does not fill the memory.
        while !data.is_empty() {
            match self.decoder.write(data).map_err(|error| damaged(&error))? {
                0 => return Err(damaged(&io::Error::other("unexpected data after the end of the archive"))),
                length => data = &data[length..],
            }
            if let Some(space) = &mut self.space {
                space.take(self.decoder.get_ref().len()).map_err(archive_failure)?;
            }
            self.upload.write(self.decoder.get_ref()).await?;
            self.decoder.get_mut().clear();
        }
        Ok(())
    }

    async fn finish(self: Box<Self>) -> Result<Written, StoreFailure> {
        let SnapshotWriter { mut upload, decoder, .. } = *self;
        upload.write(&decoder.finish().map_err(|error| damaged(&error))?).await?;
        ArchiveWriter::finish(Box::new(upload)).await
    }

    /// Leaves no snapshot, since `restic dump latest` would take it.
    async fn finish_torn(self: Box<Self>) -> Option<String> {
        None
    }
}

/// The snapshot of a volume that waits for its restore, with the means to open its repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotSource {
    repository: Restic,
    snapshot: String,
}

impl SnapshotSource {
    pub(crate) fn new(repository: &BackupRepository, snapshot: &str) -> Self {
        SnapshotSource { repository: repository.restic.clone(), snapshot: snapshot.to_owned() }
    }

    pub(crate) fn open(&self) -> Result<SnapshotReader, StoreFailure> {
        SnapshotReader::open(&Session::logging(&self.repository), &self.snapshot)
    }
}

/// Reads the snapshot of a volume as the archive that a node takes.
pub(crate) struct SnapshotReader {
    download: Download,
    /// `None` after the end.
    encoder: Option<GzEncoder<Vec<u8>>>,
}

impl SnapshotReader {
    pub(super) fn open(session: &Session, snapshot: &str) -> Result<Self, StoreFailure> {
        let download = session.download(snapshot, FILE)?;
        Ok(SnapshotReader { download, encoder: Some(GzEncoder::new(Vec::new(), Compression::fast())) })
    }
}

#[async_trait]
impl ArchiveReader for SnapshotReader {
    /// The checksum of gzip comes only after restic has succeeded, and a node takes no archive without it.
    async fn next(&mut self) -> Result<Option<Vec<u8>>, StoreFailure> {
        while let Some(mut encoder) = self.encoder.take() {
            let Some(chunk) = self.download.next().await? else {
                return encoder.finish().map(Some).map_err(archive_failure);
            };
            encoder.write_all(&chunk).map_err(archive_failure)?;
            let part = std::mem::take(encoder.get_mut());
            self.encoder = Some(encoder);
            if !part.is_empty() {
                return Ok(Some(part));
            }
        }
        Ok(None)
    }
}

fn archive_failure(error: io::Error) -> StoreFailure {
    StoreFailure::Archive(error.to_string())
}
