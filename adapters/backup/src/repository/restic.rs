//! Runs the program `restic`, with only the commands and flags that its version 0.14 has.

use super::error::BackupRepositoryError;
use super::process::{Process, damage, is_locked};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use steersman_domain::backups::{DataPart, Report};
use steersman_domain::{Backoff, Time};
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::Instant;

/// The tag of all snapshots that Steersman writes. Others in the same repository are never read or removed.
pub(super) const OWN_TAG: &str = "steersman";
/// Variables that would select another repository or key than the settings do.
const OVERRIDDEN: [&str; 3] = ["RESTIC_REPOSITORY_FILE", "RESTIC_PASSWORD", "RESTIC_PASSWORD_COMMAND"];
/// The time without a renewal after which restic takes any lock for stale.
const LOCK_LIFETIME: Duration = Duration::from_secs(30 * 60);
/// Maximum wait for the lock of another process, such as a check, or the removal of another cluster's backups.
const MAX_LOCK_WAIT: Duration = Duration::from_secs(10 * 60);
const LOCK_RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// The deadline of a command that reads or writes little. By itself, restic retries for a quarter of an hour.
const CONTACT_LIMIT: Duration = Duration::from_secs(5 * 60);
/// The same if restic has reported a retry.
const FAILING_CONTACT_LIMIT: Duration = Duration::from_secs(60);
/// Maximum time in which restic neither takes nor gives any data of a snapshot.
pub(super) const STALL_LIMIT: Duration = Duration::from_secs(30 * 60);
/// The deadline of a command that may read the whole repository.
const MAINTENANCE_LIMIT: Duration = Duration::from_secs(48 * 3600);

/// A repository, and the means to open it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Restic {
    pub(super) address: String,
    pub(super) key_file: PathBuf,
    pub(super) env_file: Option<PathBuf>,
    /// Directory for restic's copies of the index and the trees, which are encrypted there too.
    pub(super) cache: Option<PathBuf>,
}

/// A snapshot, as `restic snapshots` lists it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Snapshot {
    pub(super) id: String,
    #[serde(default)]
    pub(super) tags: Vec<String>,
}

/// A lock, as `restic cat` prints it.
#[derive(Deserialize)]
struct Lock {
    /// The time of its last renewal.
    time: Time,
    pid: u32,
}

impl Restic {
    pub(super) fn spawn(
        &self,
        command: &str,
        arguments: &[&str],
        input: Stdio,
    ) -> Result<Child, BackupRepositoryError> {
        File::open(&self.key_file).map_err(|error| BackupRepositoryError::file(&self.key_file, error))?;
        let mut restic = Command::new("restic");
        restic.arg(command).arg("--quiet");
        match &self.cache {
            Some(directory) => restic.arg("--cache-dir").arg(directory),
            None => restic.arg("--no-cache"),
        };
        if let Some(path) = &self.env_file {
            let text = fs::read_to_string(path).map_err(|error| BackupRepositoryError::file(path, error))?;
            restic.envs(variables(&text, path)?);
        }
        for name in OVERRIDDEN {
            restic.env_remove(name);
        }
        restic.env("RESTIC_REPOSITORY", &self.address).env("RESTIC_PASSWORD_FILE", &self.key_file);
        restic.args(arguments).stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let child = restic.spawn().map_err(BackupRepositoryError::NoProgram)?;
        // The child has inherited the server's protection from the OOM killer, which would then choose a pod.
        if let Some(pid) = child.id() {
            let _only_on_linux = fs::write(format!("/proc/{pid}/oom_score_adj"), "1000");
        }
        Ok(child)
    }
}

/// Reports to the log of the process.
struct Log;

impl Report for Log {
    fn note(&self, text: String) {
        tracing::info!("{text}");
    }

    fn warn(&self, text: String) {
        tracing::warn!("{text}");
    }
}

/// A repository, with the receiver of restic's messages.
#[derive(Clone)]
pub(super) struct Session {
    pub(super) restic: Restic,
    pub(super) report: Arc<dyn Report>,
}

impl Session {
    pub(super) fn logging(restic: &Restic) -> Self {
        Session { restic: restic.clone(), report: Arc::new(Log) }
    }

    /// Creates the repository, and its bucket if that is missing.
    pub(super) async fn init(&self) -> Result<(), BackupRepositoryError> {
        self.ask("init", &[]).await.map(drop)
    }

    /// Returns the snapshots that Steersman has written.
    ///
    /// Reading takes no lock, so that it works with read-only credentials, and after the loss of a machine that held one.
    pub(super) async fn snapshots(&self) -> Result<Vec<Snapshot>, BackupRepositoryError> {
        let output = self.ask("snapshots", &["--no-lock", "--json", "--tag", OWN_TAG]).await?;
        let listed: Option<Vec<Snapshot>> = serde_json::from_slice(&output).map_err(BackupRepositoryError::Output)?;
        Ok(listed.unwrap_or_default())
    }

    /// Removes the locks of processes that have ended.
    ///
    /// restic tests the process of a recent lock by sending SIGHUP. After a crash of the host, a pod or this server may
    /// have that PID, so then the locks stay until they have expired.
    async fn unlock(&self) -> Result<(), BackupRepositoryError> {
        let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let now = Time::from_secs(seconds.try_into().unwrap_or_default());
        let listed = self.ask("list", &["--no-lock", "locks"]).await?;
        for id in String::from_utf8_lossy(&listed).lines() {
            // Its process may have removed it meanwhile.
            let Ok(json) = self.ask("cat", &["--no-lock", "lock", id]).await else { continue };
            let lock: Lock = serde_json::from_slice(&json).map_err(BackupRepositoryError::Output)?;
            let program = fs::read_to_string(format!("/proc/{}/comm", lock.pid));
            if now <= lock.time.after(LOCK_LIFETIME) && program.is_ok_and(|name| name.trim_end() != "restic") {
                return Ok(());
            }
        }
        self.ask("unlock", &[]).await.map(drop)
    }

    /// Returns whether another process holds a lock, or a crashed one has left a lock that cannot be removed yet.
    pub(super) async fn has_lock(&self) -> Result<bool, BackupRepositoryError> {
        if !self.lists_lock().await? {
            return Ok(false);
        }
        self.unlock().await?;
        self.lists_lock().await
    }

    /// Returns whether restic lists any lock, including stale ones.
    async fn lists_lock(&self) -> Result<bool, BackupRepositoryError> {
        Ok(!self.ask("list", &["--no-lock", "locks"]).await?.trim_ascii().is_empty())
    }

    /// Removes snapshots, and then the data that no snapshot needs.
    pub(super) async fn remove(&self, snapshots: &[&str]) -> Result<(), BackupRepositoryError> {
        if snapshots.is_empty() {
            return self.maintain("prune", &[]).await;
        }
        self.maintain("forget", &[&["--prune"], snapshots].concat()).await
    }

    /// Rebuilds the index from the pack files that exist.
    pub(super) async fn rebuild_index(&self) -> Result<(), BackupRepositoryError> {
        self.maintain("rebuild-index", &[]).await
    }

    /// Like [`Self::remove`], but rewrites every pack file that has unused data, because the damage may be in that data.
    pub(super) async fn remove_completely(&self, snapshots: &[&str]) -> Result<(), BackupRepositoryError> {
        if !snapshots.is_empty() {
            self.maintain("forget", snapshots).await?;
        }
        self.maintain("prune", &["--max-unused=0"]).await
    }

    /// Checks the repository, and reads a part of its data.
    ///
    /// A lock would keep other clusters from writing. But their work can look like damage, so a check with the lock
    /// confirms what one without it has found.
    pub(super) async fn check(&self, read: Option<DataPart>) -> Result<(), BackupRepositoryError> {
        let subset = read.map(|part| format!("--read-data-subset={}/{}", part.number, part.count));
        let arguments = Vec::from_iter(subset.as_deref());
        match self.maintain("check", &[&["--no-lock"], &arguments[..]].concat()).await {
            Err(error) if damage(&error).is_some() => self.maintain("check", &arguments).await,
            result => result,
        }
    }

    /// Begins to read the file of a snapshot.
    pub(super) fn download(&self, snapshot: &str, file: &str) -> Result<Download, BackupRepositoryError> {
        let mut child = self.restic.spawn("dump", &["--no-lock", snapshot, &format!("/{file}")], Stdio::null())?;
        let output = child.stdout.take().expect("the output is a pipe");
        Ok(Download { process: self.watch("dump", child), output })
    }

    /// Runs a command that reads or writes little, and returns its output.
    async fn ask(&self, command: &'static str, arguments: &[&str]) -> Result<Vec<u8>, BackupRepositoryError> {
        let mut process = self.watch(command, self.restic.spawn(command, arguments, Stdio::null())?);
        let mut waited = Duration::ZERO;
        loop {
            if let Ok(result) = tokio::time::timeout(FAILING_CONTACT_LIMIT, process.end()).await {
                return result;
            }
            waited += FAILING_CONTACT_LIMIT;
            if process.has_complained() || waited >= CONTACT_LIMIT {
                return Err(process.too_slow(waited));
            }
            self.report.warn(format!("waiting for a response from {}", self.restic.address));
        }
    }

    /// Runs a command that may take long, and may need a lock.
    async fn maintain(&self, command: &'static str, arguments: &[&str]) -> Result<(), BackupRepositoryError> {
        let mut lock_wait = LockWait::new();
        loop {
            let child = self.restic.spawn(command, arguments, Stdio::null())?;
            match self.watch(command, child).wait(MAINTENANCE_LIMIT).await {
                Ok(_) => return Ok(()),
                Err(error) => lock_wait.after(error, self).await?,
            }
        }
    }

    pub(super) fn watch(&self, command: &'static str, child: Child) -> Process {
        Process::watch(command, &self.restic.address, child, self.report.clone())
    }
}

/// The attempts of one command to get its lock. Version 0.14 cannot wait by itself.
pub(super) struct LockWait {
    began: Instant,
    attempts: u32,
}

impl LockWait {
    pub(super) fn new() -> Self {
        LockWait { began: Instant::now(), attempts: 0 }
    }

    /// Waits for the next attempt after a failure, or returns that failure.
    pub(super) async fn after(
        &mut self,
        error: BackupRepositoryError,
        session: &Session,
    ) -> Result<(), BackupRepositoryError> {
        if !is_locked(&error) || self.began.elapsed() > MAX_LOCK_WAIT {
            return Err(error);
        }
        // The first lock is most often that of a process which has crashed.
        if self.attempts == 1 {
            session.report.note(format!("waiting for up to {} minutes: {error}", MAX_LOCK_WAIT.as_secs() / 60));
        }
        if self.attempts > 0 {
            tokio::time::sleep(LOCK_RETRY.delay(self.attempts - 1)).await;
        }
        self.attempts += 1;
        session.unlock().await
    }
}

/// Parses the `NAME=VALUE` lines of a file that systemd or a shell could read as well.
fn variables<'a>(text: &'a str, path: &Path) -> Result<Vec<(&'a str, &'a str)>, BackupRepositoryError> {
    let mut variables = Vec::new();
    // Editors on Windows begin a file with a byte order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        match line.strip_prefix("export ").unwrap_or(line).split_once('=') {
            Some((name, value)) if !name.is_empty() && !name.contains(char::is_whitespace) => {
                variables.push((name, without_quotes(value)));
            }
            // The line itself may be a secret.
            _ => return Err(BackupRepositoryError::Variable { path: path.to_owned(), line: number }),
        }
    }
    Ok(variables)
}

fn without_quotes(value: &str) -> &str {
    ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote)).unwrap_or(value)
}

/// The file of a snapshot, while it is read.
pub(super) struct Download {
    process: Process,
    output: ChildStdout,
}

impl Download {
    /// Returns the next part of the file, or `None` once all of it has been read and verified.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<u8>>, BackupRepositoryError> {
        // The capacity of a pipe.
        let mut chunk = Vec::with_capacity(64 * 1024);
        let read = tokio::time::timeout(STALL_LIMIT, self.output.read_buf(&mut chunk)).await;
        if read.map_err(|_| self.process.too_slow(STALL_LIMIT))?? > 0 {
            return Ok(Some(chunk));
        }
        self.process.wait(STALL_LIMIT).await.map(|_| None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_read_as_a_shell_writes_them_and_errors_show_no_secret() {
        let path = Path::new("s3.env");
        let text = "# the bucket\n\nA=1\nexport B='x y'\n  C=\"a=b\"\nD=\n";
        assert_eq!(variables(text, path).expect("valid"), [("A", "1"), ("B", "x y"), ("C", "a=b"), ("D", "")]);
        assert_eq!(variables("\u{feff}A=1\r\nB=2\r\n", path).expect("valid"), [("A", "1"), ("B", "2")]);
        for bad in ["A=1\nsecret", "A=1\n=secret", "A=1\naws_secret_access_key = secret"] {
            assert_eq!(variables(bad, path).expect_err(bad).to_string(), "s3.env, line 2: expected NAME=VALUE");
        }
    }
}
