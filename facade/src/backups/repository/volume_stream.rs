//! Converts between the archives of nodes and the snapshots of volumes.
//!
//! Nodes send and take tar with gzip. A snapshot has the plain tar, since in a compressed file one changed byte changes all
//! that follows, and restic would store it again.

use super::error::BackupRepositoryError;
use super::restic::{Download, Restic, Upload};
use flate2::Compression;
use flate2::write::{GzDecoder, GzEncoder};
use serde::{Deserialize, Serialize};
use std::io::{self, Write as _};
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::ports::{PodStream, RuntimeError, StreamOutput};
use steersman_driver::api::saves::{SaveNote, SaveVolumes};

/// The name of the archive in the snapshot of a volume.
pub(super) const FILE: &str = "volume.tar";

/// The reason why a volume has no new snapshot.
#[derive(Debug, thiserror::Error)]
pub(super) enum CopyError {
    /// Unlike the other errors, this one concerns all volumes.
    #[error(transparent)]
    Repository(#[from] BackupRepositoryError),
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error(transparent)]
    Node(#[from] RuntimeError),
    #[error("the archive from its node is damaged: {0}")]
    Damaged(#[from] io::Error),
    #[error("its copy shows no single moment: {reason}")]
    NoMoment { reason: String, is_worth_repeating: bool },
}

/// The archives that a node sends for [`SaveVolumes`], or the one archive of a node of an earlier release.
pub(super) struct NodeArchives {
    stream: PodStream,
    /// The time for which the pods were paused.
    pub(super) pause: Duration,
    /// The node's reason why the archives show no single moment.
    reason: Option<String>,
    exit_code: Option<i32>,
}

impl NodeArchives {
    pub(super) fn new(stream: PodStream) -> Self {
        NodeArchives { stream, pause: Duration::ZERO, reason: None, exit_code: None }
    }

    /// Writes the next archive, and checks that it is whole.
    pub(super) async fn receive(&mut self, to: &mut Upload) -> Result<(), CopyError> {
        let mut decoder = GzDecoder::new(Vec::new());
        while let Some(data) = self.next().await? {
            // Each call decodes a limited amount, so that a run of zeros does not fill the memory.
            let mut rest = &data[..];
            while !rest.is_empty() {
                match decoder.write(rest)? {
                    0 => return Err(io::Error::other("data follows its end").into()),
                    length => rest = &rest[length..],
                }
                to.write(decoder.get_ref()).await?;
                decoder.get_mut().clear();
            }
        }
        let last = decoder.finish()?;
        Ok(to.write(&last).await?)
    }

    /// Waits for the end of the stream. Succeeds if all archives show one moment.
    pub(super) async fn check_moment(&mut self) -> Result<(), CopyError> {
        if self.next().await?.is_some() {
            return Err(io::Error::other("data follows the last archive").into());
        }
        if self.exit_code == Some(0) {
            return Ok(());
        }
        let reason = self.reason.take().unwrap_or_else(|| "update steer on its node, which cannot pause pods".into());
        Err(CopyError::NoMoment { reason, is_worth_repeating: self.exit_code == Some(SaveVolumes::CHANGED) })
    }

    /// Returns the next part of the current archive, or `None` at its end.
    async fn next(&mut self) -> Result<Option<Vec<u8>>, RuntimeError> {
        while self.exit_code.is_none() {
            match self.stream.output.next().await? {
                StreamOutput::Data(data) => return Ok(Some(data.into())),
                StreamOutput::End(code) => self.exit_code = Some(code),
                StreamOutput::Stderr(note) => match serde_json::from_slice::<SaveNote>(&note) {
                    Ok(SaveNote::EndOfArchive) => break,
                    Ok(SaveNote::Paused(pause)) => self.pause = pause,
                    Ok(SaveNote::NoMoment(reason)) => self.reason = Some(reason),
                    // A node of a later release may say more.
                    Ok(_) | Err(_) => {}
                },
            }
        }
        Ok(None)
    }
}

/// The snapshot of a volume that waits for its restore. It is stored in the data directory, with the means to open the
/// repository, so that the restore does not depend on the settings of the next start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::backups) struct SnapshotSource {
    repository: Restic,
    snapshot: String,
}

impl SnapshotSource {
    pub(super) fn new(repository: &Restic, snapshot: &str) -> Self {
        SnapshotSource { repository: repository.clone(), snapshot: snapshot.to_owned() }
    }

    pub(in crate::backups) fn open(&self) -> Result<SnapshotReader, BackupRepositoryError> {
        let download = self.repository.download(&self.snapshot, FILE)?;
        Ok(SnapshotReader { download, encoder: Some(GzEncoder::new(Vec::new(), Compression::fast())) })
    }
}

/// Reads the snapshot of a volume as the archive that a node takes.
pub(in crate::backups) struct SnapshotReader {
    download: Download,
    /// `None` after the end.
    encoder: Option<GzEncoder<Vec<u8>>>,
}

impl SnapshotReader {
    /// Returns the next part, which is empty at the end. The checksum of gzip comes only after restic has succeeded, and a
    /// node takes no archive without it.
    pub(in crate::backups) async fn next(&mut self) -> Result<Vec<u8>, BackupRepositoryError> {
        while let Some(mut encoder) = self.encoder.take() {
            let Some(chunk) = self.download.next().await? else { return Ok(encoder.finish()?) };
            encoder.write_all(&chunk)?;
            let part = std::mem::take(encoder.get_mut());
            self.encoder = Some(encoder);
            if !part.is_empty() {
                return Ok(part);
            }
        }
        Ok(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::ports::{StreamInput, StreamReceiver, StreamSender};

    struct Script(std::vec::IntoIter<StreamOutput>);

    #[async_trait::async_trait]
    impl StreamReceiver for Script {
        async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
            self.0.next().ok_or_else(|| RuntimeError::Unavailable("the link is lost".into()))
        }
    }

    #[async_trait::async_trait]
    impl StreamSender for Script {
        async fn send(&mut self, _: StreamInput) {}
    }

    fn note(note: &SaveNote) -> StreamOutput {
        StreamOutput::Stderr(serde_json::to_vec(note).expect("JSON").into())
    }

    /// Returns the verdict on one archive, after which the node sends these messages.
    async fn verdict(end: Vec<StreamOutput>) -> Result<(), CopyError> {
        let mut messages = vec![StreamOutput::Data("archive".into())];
        messages.extend(end);
        let input = Box::new(Script(Vec::new().into_iter()));
        let mut archives = NodeArchives::new(PodStream { input, output: Box::new(Script(messages.into_iter())) });
        while archives.next().await?.is_some() {}
        archives.check_moment().await
    }

    #[tokio::test]
    async fn only_the_exit_code_0_vouches_for_a_moment() {
        let end = note(&SaveNote::EndOfArchive);
        verdict(vec![end.clone(), StreamOutput::End(0)]).await.expect("one moment");
        verdict(vec![StreamOutput::End(0)]).await.expect("one moment, from an earlier release");
        let changed = verdict(vec![StreamOutput::End(1)]).await;
        assert!(matches!(changed, Err(CopyError::NoMoment { is_worth_repeating: true, .. })), "{changed:?}");
        let busy = verdict(vec![end.clone(), note(&SaveNote::NoMoment("busy".into())), StreamOutput::End(2)]).await;
        assert_eq!(busy.expect_err("no moment").to_string(), "its copy shows no single moment: busy");
        assert!(matches!(verdict(vec![end]).await, Err(CopyError::Node(_))));
    }
}
