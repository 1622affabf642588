//! The file of a new snapshot.

use super::error::BackupRepositoryError;
use super::process::Process;
use super::restic::{LockWait, OWN_TAG, STALL_LIMIT, Session};
use serde::Deserialize;
use std::io::Write as _;
use std::os::fd::OwnedFd;
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;

/// restic reads nothing before it has its lock. So once it has taken more than any socket holds, it has one.
const MAX_UNREAD_BYTES: usize = 4 << 20;

/// The last line of `restic backup`.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Summary {
    /// The ID of the snapshot. Version 0.14 prints only its beginning.
    pub(super) snapshot_id: String,
    /// The size of the file.
    pub(super) total_bytes_processed: u64,
    /// The bytes that the repository did not have yet, before compression.
    pub(super) data_added: u64,
}

/// A snapshot of one file. Only [`Upload::finish`] creates it.
pub(super) struct Upload {
    session: Session,
    arguments: Vec<String>,
    process: Process,
    input: UnixStream,
    /// All that was written, for as long as restic may yet fail for want of a lock.
    unread: Option<Vec<u8>>,
    lock_wait: LockWait,
}

fn start(session: &Session, arguments: &[String]) -> Result<(Process, UnixStream), BackupRepositoryError> {
    // restic takes the end of its input for the end of the file, so after a crash of this process a pipe would leave a
    // snapshot of half an archive. On Linux, a socket that is closed with unread data gives its peer an error instead.
    let (ours, mut theirs) = std::os::unix::net::UnixStream::pair()?;
    theirs.write_all(b"unread")?;
    ours.set_nonblocking(true)?;
    let input = UnixStream::from_std(ours)?;
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let child = session.restic.spawn("backup", &arguments, OwnedFd::from(theirs).into())?;
    Ok((session.watch("backup", child), input))
}

impl Upload {
    pub(super) fn begin(session: &Session, file: &str, tags: Vec<String>) -> Result<Self, BackupRepositoryError> {
        let fixed = ["--json", "--force", "--stdin", "--stdin-filename", file, "--tag", OWN_TAG];
        let mut arguments = fixed.map(str::to_owned).to_vec();
        arguments.extend(tags.into_iter().map(|tag| format!("--tag={tag}")));
        let (process, input) = start(session, &arguments)?;
        let lock_wait = LockWait::new();
        Ok(Upload { session: session.clone(), arguments, process, input, unread: Some(Vec::new()), lock_wait })
    }

    /// Appends to the file.
    pub(super) async fn write(&mut self, data: &[u8]) -> Result<(), BackupRepositoryError> {
        if let Some(unread) = &mut self.unread {
            unread.extend_from_slice(data);
        }
        if let Err(error) = self.send(data).await {
            self.start_again(error).await?;
        }
        self.unread.take_if(|unread| unread.len() > MAX_UNREAD_BYTES);
        Ok(())
    }

    /// Ends the file, and returns the result once the repository has the snapshot.
    pub(super) async fn finish(mut self) -> Result<Summary, BackupRepositoryError> {
        loop {
            let ended = self.input.shutdown().await;
            match self.process.wait(STALL_LIMIT).await {
                Err(error) => self.start_again(error).await?,
                Ok(output) => {
                    ended?;
                    let output = String::from_utf8_lossy(&output);
                    let last = output.lines().next_back().unwrap_or_default();
                    return serde_json::from_str(last).map_err(BackupRepositoryError::Output);
                }
            }
        }
    }

    async fn send(&mut self, data: &[u8]) -> Result<(), BackupRepositoryError> {
        match tokio::time::timeout(STALL_LIMIT, self.input.write_all(data)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => {
                // The process knows why it no longer reads.
                self.process.wait(STALL_LIMIT).await?;
                Err(error.into())
            }
            Err(_) => Err(self.process.too_slow(STALL_LIMIT)),
        }
    }

    /// Waits for the lock that has made restic fail, and gives a new process all of the file so far.
    async fn start_again(&mut self, mut error: BackupRepositoryError) -> Result<(), BackupRepositoryError> {
        let Some(unread) = self.unread.clone() else { return Err(error) };
        loop {
            self.lock_wait.after(error, &self.session).await?;
            (self.process, self.input) = start(&self.session, &self.arguments)?;
            match self.send(&unread).await {
                Ok(()) => return Ok(()),
                Err(next) => error = next,
            }
        }
    }
}
