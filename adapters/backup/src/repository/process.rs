//! A running `restic`: its messages as they come, its deadline, and the explanation of its failure.

use super::error::BackupRepositoryError;
use serde::Deserialize;
use std::collections::VecDeque;
use std::io;
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use steersman_domain::backups::Report;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::{Child, ChildStderr};
use tokio::task::JoinSet;

/// The time after which a line is shown if restic still runs. The last lines of a failure are in its error instead.
const SHOW_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of lines that are shown, and of those that are kept from each end of the output.
const MAX_LINES: usize = 100;
/// Lines at the end of the error output that a message quotes. The earlier ones are about retries.
const QUOTED_LINES: usize = 3;
const LOCKED: &str = "repository is already locked";
/// The ends of a check that has found damage.
const DAMAGED: [&str; 2] = ["repository contains errors", "LoadIndex returned errors"];

/// The messages of restic 0.14 and later for data that is altered or that the index lacks.
const UNREADABLE: [&str; 5] = [
    "ciphertext verification failed",
    "not found in repository",
    "not found in index",
    "wrong data returned",
    "invalid data returned",
];

/// Returns whether reading a snapshot failed because of its data, rather than the connection or the credentials.
pub(super) fn is_unreadable(error: &BackupRepositoryError) -> bool {
    matches!(error, BackupRepositoryError::Restic { message, .. } if UNREADABLE.iter().any(|text| message.contains(text)))
}

/// Returns whether restic has failed since another process has a lock.
pub(super) fn is_locked(error: &BackupRepositoryError) -> bool {
    matches!(error, BackupRepositoryError::Restic { message, .. } if message.contains(LOCKED))
}

/// Returns what a check has found, if it has failed because of damage.
pub(super) fn damage(error: &BackupRepositoryError) -> Option<&str> {
    let BackupRepositoryError::Restic { message, .. } = error else { return None };
    DAMAGED.iter().any(|end| message.contains(end)).then_some(message)
}

struct Ended {
    status: ExitStatus,
    output: Vec<u8>,
    messages: Vec<String>,
}

/// A running `restic`. A task collects its output, so that it never waits for a full pipe. Dropping this kills it.
pub(super) struct Process {
    command: &'static str,
    repository: String,
    task: JoinSet<io::Result<Ended>>,
    /// True once it has written a message, such as that of a retry.
    has_complained: Arc<AtomicBool>,
}

impl Process {
    pub(super) fn watch(command: &'static str, repository: &str, mut child: Child, report: Arc<dyn Report>) -> Self {
        let has_complained = Arc::<AtomicBool>::default();
        let flag = has_complained.clone();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let stdout = child.stdout.take();
            let read_output = async {
                let mut output = Vec::new();
                if let Some(mut stdout) = stdout {
                    stdout.read_to_end(&mut output).await?;
                }
                Ok(output)
            };
            let (output, messages) = tokio::try_join!(read_output, follow(child.stderr.take(), &*report, &flag))?;
            Ok(Ended { status: child.wait().await?, output, messages })
        });
        Process { command, repository: repository.to_owned(), task, has_complained }
    }

    pub(super) fn has_complained(&self) -> bool {
        self.has_complained.load(Ordering::Relaxed)
    }

    /// Waits for the end of the process, and returns its standard output. Cancel safe.
    pub(super) async fn end(&mut self) -> Result<Vec<u8>, BackupRepositoryError> {
        let Some(ended) = self.task.join_next().await else {
            return Err(self.failure("the process has already exited".into()));
        };
        let Ended { status, output, messages } = ended.map_err(io::Error::from)??;
        if status.success() {
            return Ok(output);
        }
        let message = explanation(&messages);
        Err(self.failure(if message.is_empty() { status.to_string() } else { message }))
    }

    /// Like [`Self::end`], with a deadline.
    pub(super) async fn wait(&mut self, limit: Duration) -> Result<Vec<u8>, BackupRepositoryError> {
        match tokio::time::timeout(limit, self.end()).await {
            Ok(result) => result,
            Err(_) => Err(self.too_slow(limit)),
        }
    }

    /// Returns the error for a deadline that has passed.
    pub(super) fn too_slow(&self, limit: Duration) -> BackupRepositoryError {
        let seconds = limit.as_secs();
        self.failure(format!("no response within {seconds} s: check the address, the credentials and the network"))
    }

    fn failure(&self, message: String) -> BackupRepositoryError {
        BackupRepositoryError::Restic { command: self.command, repository: self.repository.clone(), message }
    }
}

/// Reads the error output to its end, and reports it while restic goes on. Returns its first and its last lines.
async fn follow(
    stderr: Option<ChildStderr>,
    report: &dyn Report,
    has_complained: &AtomicBool,
) -> io::Result<Vec<String>> {
    let Some(stderr) = stderr else { return Ok(Vec::new()) };
    let mut lines = BufReader::new(stderr).split(b'\n');
    let mut first = Vec::<String>::new();
    let mut last = VecDeque::new();
    let mut shown = 0;
    let mut show_at = tokio::time::Instant::now();
    loop {
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(show_at), if shown < first.len() => {
                first[shown..].iter().for_each(|line| report.warn(format!("restic: {line}")));
                shown = first.len();
            }
            line = lines.next_segment() => {
                let Some(line) = line? else { return Ok(first.into_iter().chain(last).collect()) };
                has_complained.store(true, Ordering::Relaxed);
                if shown == first.len() {
                    show_at = tokio::time::Instant::now() + SHOW_DELAY;
                }
                for text in texts(&String::from_utf8_lossy(&line)) {
                    if first.len() < MAX_LINES { first.push(text) } else { last.push_back(text) }
                }
                last.drain(..last.len().saturating_sub(MAX_LINES));
            }
        }
    }
}

/// Returns the lines of text in a line of output. Later versions print an error as JSON.
fn texts(line: &str) -> Vec<String> {
    #[derive(Deserialize)]
    struct ExitError {
        message: String,
    }
    let text = serde_json::from_str::<ExitError>(line).map_or_else(|_| line.to_owned(), |error| error.message);
    text.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

/// Returns the cause of a failure as one line.
fn explanation(messages: &[String]) -> String {
    let mut lines = Vec::new();
    for line in messages {
        // Version 0.14 ends some errors with a stack trace, in which each function is followed by an indented path.
        if line.starts_with('\t') {
            lines.pop();
        } else {
            lines.push(line.as_str());
        }
    }
    if let Some(locked) = lines.iter().find(|line| line.contains(LOCKED)) {
        return (*locked).to_owned();
    }
    if let Some(end) = lines.iter().position(|line| DAMAGED.iter().any(|end| line.contains(end))) {
        return [&lines[..end.min(QUOTED_LINES - 1)], &lines[end..=end]].concat().join("; ");
    }
    let message = lines[lines.len().saturating_sub(QUOTED_LINES)..].join(" ");
    if message.contains("Is there a repository at") {
        return format!("{message} (`steer backup repository init` creates the repository)");
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explained(output: &str) -> String {
        explanation(&output.lines().flat_map(texts).collect::<Vec<_>>())
    }

    #[test]
    fn errors_of_old_and_new_versions_become_one_line() {
        let old = "retry 1\nretry 2\n\nretry 3\nretry 4\nno space left\nmain.run\n\t/src/main.go:1\nmain.main\n\t/src/main.go:2\n";
        assert_eq!(explained(old), "retry 3 retry 4 no space left");
        let new = r#"{"code":10,"message":"Fatal: no config\nIs there a repository at the following location?\n/r"}"#;
        let message = explained(new);
        assert!(message.starts_with("Fatal: no config Is") && message.contains("repository init"), "{message}");
    }

    #[test]
    fn a_lock_and_damage_are_named_by_their_first_lines() {
        let locked =
            "unable to create lock: repository is already locked exclusively by PID 7\nlock was created\nID\nunlock";
        assert_eq!(explained(locked), "unable to create lock: repository is already locked exclusively by PID 7");
        let damaged =
            "pack 1: does not exist\npack 2: does not exist\npack 3\nadvice\nFatal: repository contains errors";
        assert_eq!(
            explained(damaged),
            "pack 1: does not exist; pack 2: does not exist; Fatal: repository contains errors"
        );
    }
}
