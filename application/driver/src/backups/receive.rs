//! Receives the archives of one group of volumes from their node, and writes them to a store.

use super::nodes::Source;
use crate::api::saves::{EXIT_CHANGED, FilesCommand, SaveNote};
use std::hash::{DefaultHasher, Hasher as _};
use std::time::Duration;
use steersman_application::backups::contents::Item;
use steersman_application::client::ApiError;
use steersman_domain::backups::{
    ArchiveWriter, BackupStore, Report, RepositoryBackup, StoreFailure, VolumeCopy, Written,
};
use steersman_domain::ports::{Clock, PodStream, RuntimeError, StreamOutput};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The reason why a group has no new copies.
#[derive(Debug, thiserror::Error)]
pub(super) enum CopyError {
    #[error(transparent)]
    Store(#[from] StoreFailure),
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error(transparent)]
    Node(#[from] RuntimeError),
    #[error("only a running node can send it: start the cluster")]
    Stopped,
    #[error("its node sent {0}")]
    Unexpected(&'static str),
    #[error("its copy is not a consistent snapshot{}: {reason}", kept.as_ref().map(|at| format!(", and is kept as {at}")).unwrap_or_default())]
    NoMoment { reason: String, is_worth_repeating: bool, kept: Option<String> },
    #[error("its copy took more than {} minutes, which is far too long for its size", .0.as_secs() / 60)]
    TooSlow(Duration),
}

/// A node's output for [`FilesCommand::Save`], or a single archive from a stopped cluster.
struct NodeArchives {
    stream: PodStream,
    /// The time for which the pods were paused.
    pause: Duration,
    /// The node's reason why the archives show no single moment.
    reason: Option<String>,
    exit_code: Option<i32>,
}

impl NodeArchives {
    fn new(stream: PodStream) -> Self {
        NodeArchives { stream, pause: Duration::ZERO, reason: None, exit_code: None }
    }

    /// Returns the next part of the current archive, or `None` at its end.
    async fn next(&mut self) -> Result<Option<bytes::Bytes>, RuntimeError> {
        while self.exit_code.is_none() {
            match self.stream.output.next().await? {
                StreamOutput::Data(data) => return Ok(Some(data)),
                StreamOutput::End(code) => self.exit_code = Some(code),
                StreamOutput::Stderr(note) => match serde_json::from_slice::<SaveNote>(&note) {
                    Ok(SaveNote::EndOfArchive) => break,
                    Ok(SaveNote::Paused(pause)) => self.pause = pause,
                    Ok(SaveNote::NoMoment(reason)) => self.reason = Some(reason),
                    // A node of a later release may say more.
                    Err(_) => {}
                },
            }
        }
        Ok(None)
    }

    /// Waits for the end of the stream. Succeeds if all archives show one moment.
    async fn check_moment(&mut self) -> Result<(), CopyError> {
        if self.next().await?.is_some() {
            return Err(CopyError::Unexpected("too many archives"));
        }
        match self.exit_code {
            Some(0) => Ok(()),
            code => Err(no_moment(self.reason.take(), code == Some(EXIT_CHANGED))),
        }
    }
}

fn no_moment(reason: Option<String>, is_worth_repeating: bool) -> CopyError {
    let reason = reason.unwrap_or_else(|| "files changed during the copy: stop its pods, then save again".into());
    CopyError::NoMoment { reason, is_worth_repeating, kept: None }
}

/// Ends the last archive of a group with the verdict on all of them.
async fn finish(writer: Box<dyn ArchiveWriter>, verdict: Result<(), CopyError>) -> Result<Written, CopyError> {
    match verdict {
        Ok(()) => Ok(writer.finish().await?),
        Err(CopyError::NoMoment { reason, is_worth_repeating, .. }) => {
            Err(CopyError::NoMoment { reason, is_worth_repeating, kept: writer.finish_torn().await })
        }
        Err(error) => Err(error),
    }
}

/// The archives of a group that a store has taken.
pub(super) struct Received {
    /// In the order of the items.
    pub(super) archives: Vec<Written>,
    pub(super) pause: Duration,
}

/// One attempt at the archives of a group.
pub(super) struct Receiver<'a> {
    pub(super) source: &'a dyn Source,
    pub(super) store: &'a dyn BackupStore,
    pub(super) clock: &'a dyn Clock,
    pub(super) report: &'a dyn Report,
    pub(super) backup: &'a RepositoryBackup,
    /// Each item with the description of its copy.
    pub(super) items: &'a [(&'a Item, VolumeCopy)],
}

impl Receiver<'_> {
    /// Receives the archives from their node, or reads them one at a time if the cluster is stopped.
    pub(super) async fn receive(&self, node: &str) -> Result<Received, CopyError> {
        let places = self.items.iter().map(|(item, _)| item.place()).collect();
        match self.source.command(node, &FilesCommand::Save(places)).await? {
            Some(stream) => self.together(NodeArchives::new(stream)).await,
            None => self.singly().await,
        }
    }

    async fn together(&self, mut from: NodeArchives) -> Result<Received, CopyError> {
        let mut archives = Vec::new();
        for (item, copy) in self.items {
            let mut writer = self.store.write_archive(self.backup, copy).await?;
            self.pass_on(item, &mut from, &mut *writer, None).await?;
            let is_last = archives.len() + 1 == self.items.len();
            let verdict = if is_last { from.check_moment().await } else { Ok(()) };
            archives.push(finish(writer, verdict).await?);
        }
        Ok(Received { archives, pause: from.pause })
    }

    /// Reads one volume at a time. Each is checked only while it is sent, so several of them show one moment if a second
    /// reading gives the same archives.
    async fn singly(&self) -> Result<Received, CopyError> {
        let mut archives = Vec::new();
        let mut digest = DefaultHasher::new();
        for (item, copy) in self.items {
            let mut from = self.open_single(item).await?;
            let mut writer = self.store.write_archive(self.backup, copy).await?;
            self.pass_on(item, &mut from, &mut *writer, Some(&mut digest)).await?;
            let mut verdict = from.check_moment().await;
            if verdict.is_ok() && !archives.is_empty() && archives.len() + 1 == self.items.len() {
                verdict = self.read_again(digest.finish()).await;
            }
            archives.push(finish(writer, verdict).await?);
        }
        Ok(Received { archives, pause: Duration::ZERO })
    }

    async fn open_single(&self, item: &Item) -> Result<NodeArchives, CopyError> {
        let volume = item.volume().ok_or(CopyError::Stopped)?;
        let stream = self.source.read_archive(volume).await?;
        stream.map(NodeArchives::new).ok_or(CopyError::Stopped)
    }

    async fn read_again(&self, first_digest: u64) -> Result<(), CopyError> {
        let mut digest = DefaultHasher::new();
        for (item, _) in self.items {
            let mut from = self.open_single(item).await?;
            while let Some(data) = from.next().await? {
                digest.write(&data);
            }
            from.check_moment().await?;
        }
        if digest.finish() == first_digest { Ok(()) } else { Err(no_moment(None, true)) }
    }

    /// Writes the next archive of a node.
    async fn pass_on(
        &self,
        item: &Item,
        from: &mut NodeArchives,
        to: &mut dyn ArchiveWriter,
        mut digest: Option<&mut DefaultHasher>,
    ) -> Result<(), CopyError> {
        let mut bytes = 0_u64;
        let mut reported_at = self.clock.monotonic();
        while let Some(data) = from.next().await? {
            to.write(&data).await?;
            if let Some(digest) = &mut digest {
                digest.write(&data);
            }
            bytes += data.len() as u64;
            if self.clock.monotonic() >= reported_at + PROGRESS_INTERVAL {
                reported_at = self.clock.monotonic();
                self.report.note(format!("{}: {} MiB received so far", item.title(), bytes >> 20));
            }
        }
        if bytes == 0 { Err(CopyError::Unexpected("too few archives")) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replies;
    use steersman_domain::ports::StreamReceiver;

    struct Script(std::vec::IntoIter<StreamOutput>);

    #[async_trait::async_trait]
    impl StreamReceiver for Script {
        async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
            self.0.next().ok_or_else(|| RuntimeError::Unavailable("the link is lost".into()))
        }
    }

    fn note(note: &SaveNote) -> StreamOutput {
        StreamOutput::Stderr(serde_json::to_vec(note).expect("JSON").into())
    }

    /// Returns the verdict on one archive, after which the node sends these messages.
    async fn verdict(end: Vec<StreamOutput>) -> Result<(), CopyError> {
        let mut messages = vec![StreamOutput::Data("archive".into())];
        messages.extend(end);
        let mut archives = NodeArchives::new(replies::from_output(Box::new(Script(messages.into_iter()))));
        while archives.next().await?.is_some() {}
        archives.check_moment().await
    }

    #[tokio::test]
    async fn only_the_exit_code_0_vouches_for_a_moment() {
        let end = note(&SaveNote::EndOfArchive);
        verdict(vec![end.clone(), StreamOutput::End(0)]).await.expect("one moment");
        verdict(vec![StreamOutput::End(0)]).await.expect("one moment, from a stopped cluster");
        let changed = verdict(vec![StreamOutput::End(1)]).await;
        assert!(matches!(changed, Err(CopyError::NoMoment { is_worth_repeating: true, .. })), "{changed:?}");
        let busy = verdict(vec![end.clone(), note(&SaveNote::NoMoment("busy".into())), StreamOutput::End(2)]).await;
        assert_eq!(busy.expect_err("no moment").to_string(), "its copy is not a consistent snapshot: busy");
        assert!(matches!(verdict(vec![end]).await, Err(CopyError::Node(_))));
    }
}
