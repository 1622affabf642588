//! Runs the program `restic`, with only the commands and flags that its version 0.14 has.

use super::error::BackupRepositoryError;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;
use steersman_domain::Time;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::process::{Child, ChildStdout, Command};
use tokio::task::JoinSet;

/// The tag of all snapshots that Steersman writes. Others in the same repository are never read or removed.
const OWN_TAG: &str = "steersman";
/// Variables that would select another repository or key than the settings do.
const OVERRIDDEN: [&str; 3] = ["RESTIC_REPOSITORY_FILE", "RESTIC_PASSWORD", "RESTIC_PASSWORD_COMMAND"];
/// The time without a renewal after which restic takes any lock for stale.
const LOCK_LIFETIME: Duration = Duration::from_secs(30 * 60);
/// Lines at the end of the error output that a message quotes. The earlier ones are about retries.
const QUOTED_LINES: usize = 3;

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
    /// Creates the repository, and its bucket if that is missing.
    pub(super) async fn init(&self) -> Result<(), BackupRepositoryError> {
        self.run("init", &[]).await.map(drop)
    }

    /// Returns the snapshots that Steersman has written.
    ///
    /// Reading takes no lock, so that it works with read-only credentials, and after the loss of a machine that held one.
    pub(super) async fn snapshots(&self) -> Result<Vec<Snapshot>, BackupRepositoryError> {
        let output = self.run("snapshots", &["--no-lock", "--json", "--tag", OWN_TAG]).await?;
        let listed: Option<Vec<Snapshot>> = serde_json::from_slice(&output).map_err(BackupRepositoryError::Output)?;
        Ok(listed.unwrap_or_default())
    }

    /// Removes the locks of processes that have ended.
    ///
    /// restic tests the process of a recent lock by sending SIGHUP. After a crash of the host, a pod or this server may
    /// have that PID, so then the locks stay until they have expired.
    pub(super) async fn unlock(&self, now: Time) -> Result<(), BackupRepositoryError> {
        let listed = self.run("list", &["--no-lock", "locks"]).await?;
        let listed = String::from_utf8_lossy(&listed).into_owned();
        if listed.trim().is_empty() {
            return Ok(());
        }
        for id in listed.lines() {
            // Its process may have removed it meanwhile.
            let Ok(json) = self.run("cat", &["--no-lock", "lock", id]).await else { continue };
            let lock: Lock = serde_json::from_slice(&json).map_err(BackupRepositoryError::Output)?;
            let program = fs::read_to_string(format!("/proc/{}/comm", lock.pid));
            if now <= lock.time.after(LOCK_LIFETIME) && program.is_ok_and(|name| name.trim_end() != "restic") {
                return Ok(());
            }
        }
        self.run("unlock", &[]).await.map(drop)
    }

    /// Removes snapshots, and then the data that no snapshot needs.
    pub(super) async fn remove(&self, snapshots: &[&str]) -> Result<(), BackupRepositoryError> {
        if snapshots.is_empty() {
            return self.run("prune", &[]).await.map(drop);
        }
        let mut arguments = vec!["--prune"];
        arguments.extend(snapshots);
        self.run("forget", &arguments).await.map(drop)
    }

    /// Begins a snapshot of one file.
    pub(super) fn upload(&self, file: &str, tags: &[String]) -> Result<Upload, BackupRepositoryError> {
        // restic takes the end of its input for the end of the file, so after a crash of this process a pipe would leave a
        // snapshot of half an archive. On Linux, a socket that is closed with unread data gives its peer an error instead.
        let (ours, mut theirs) = std::os::unix::net::UnixStream::pair()?;
        theirs.write_all(b"unread")?;
        ours.set_nonblocking(true)?;
        let input = UnixStream::from_std(ours)?;
        let mut arguments = vec!["--json", "--force", "--stdin", "--stdin-filename", file, "--tag", OWN_TAG];
        for tag in tags {
            arguments.extend(["--tag", tag.as_str()]);
        }
        let child = self.spawn("backup", &arguments, OwnedFd::from(theirs).into())?;
        Ok(Upload { process: self.watch("backup", child), input })
    }

    /// Begins to read the file of a snapshot.
    pub(super) fn download(&self, snapshot: &str, file: &str) -> Result<Download, BackupRepositoryError> {
        let mut child = self.spawn("dump", &["--no-lock", snapshot, &format!("/{file}")], Stdio::null())?;
        let output = child.stdout.take().expect("the output is a pipe");
        Ok(Download { process: self.watch("dump", child), output })
    }

    async fn run(&self, command: &'static str, arguments: &[&str]) -> Result<Vec<u8>, BackupRepositoryError> {
        let child = self.spawn(command, arguments, Stdio::null())?;
        self.watch(command, child).wait().await
    }

    fn spawn(&self, command: &str, arguments: &[&str], input: Stdio) -> Result<Child, BackupRepositoryError> {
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

    fn watch(&self, command: &'static str, child: Child) -> Process {
        let mut task = JoinSet::new();
        task.spawn(child.wait_with_output());
        Process { command, repository: self.address.clone(), task }
    }
}

/// Parses the `NAME=VALUE` lines of a file that systemd or a shell could read as well.
fn variables<'a>(text: &'a str, path: &Path) -> Result<Vec<(&'a str, &'a str)>, BackupRepositoryError> {
    let mut variables = Vec::new();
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

/// A running `restic`. A task collects its output, so that it never waits for a full pipe. Dropping this kills it.
struct Process {
    command: &'static str,
    repository: String,
    task: JoinSet<io::Result<Output>>,
}

impl Process {
    /// Waits for the end of the process, and returns its standard output.
    async fn wait(&mut self) -> Result<Vec<u8>, BackupRepositoryError> {
        let Some(ended) = self.task.join_next().await else { return Err(self.failure("it has ended already".into())) };
        let output = ended.map_err(io::Error::from)??;
        if output.status.success() {
            return Ok(output.stdout);
        }
        let message = explanation(&String::from_utf8_lossy(&output.stderr));
        Err(self.failure(if message.is_empty() { output.status.to_string() } else { message }))
    }

    fn failure(&self, message: String) -> BackupRepositoryError {
        BackupRepositoryError::Restic { command: self.command, repository: self.repository.clone(), message }
    }
}

/// Returns the end of restic's error output as one line.
fn explanation(output: &str) -> String {
    /// An error as later versions print it with `--json`.
    #[derive(Deserialize)]
    struct ExitError {
        message: String,
    }
    let mut lines = Vec::new();
    for line in output.lines() {
        let text = serde_json::from_str::<ExitError>(line).map_or_else(|_| line.to_owned(), |error| error.message);
        // Version 0.14 ends some errors with a stack trace, in which each function is followed by an indented path.
        if text.starts_with('\t') {
            lines.pop();
        } else {
            lines.extend(text.lines().filter(|line| !line.is_empty()).map(str::to_owned));
        }
    }
    let message = lines[lines.len().saturating_sub(QUOTED_LINES)..].join(" ");
    if message.contains("Is there a repository at") {
        return format!("{message} (`steer backup repository init` creates one)");
    }
    message
}

/// The file of a new snapshot. Only [`Upload::finish`] creates the snapshot.
pub(super) struct Upload {
    process: Process,
    input: UnixStream,
}

impl Upload {
    /// Appends to the file.
    pub(super) async fn write(&mut self, data: &[u8]) -> Result<(), BackupRepositoryError> {
        let Err(error) = self.input.write_all(data).await else { return Ok(()) };
        // The process knows why it no longer reads.
        self.process.wait().await?;
        Err(error.into())
    }

    /// Ends the file, and returns the result once the repository has the snapshot.
    pub(super) async fn finish(mut self) -> Result<Summary, BackupRepositoryError> {
        let ended = self.input.shutdown().await;
        let output = self.process.wait().await?;
        ended?;
        let output = String::from_utf8_lossy(&output);
        serde_json::from_str(output.lines().next_back().unwrap_or_default()).map_err(BackupRepositoryError::Output)
    }
}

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
        if self.output.read_buf(&mut chunk).await? > 0 {
            return Ok(Some(chunk));
        }
        self.process.wait().await.map(|_| None)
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
        for bad in ["A=1\nsecret", "A=1\n=secret", "A=1\naws_secret_access_key = secret"] {
            assert_eq!(variables(bad, path).expect_err(bad).to_string(), "s3.env, line 2: write NAME=VALUE");
        }
    }

    #[test]
    fn errors_of_old_and_new_versions_become_one_line() {
        let old = "retry 1\nretry 2\n\nretry 3\nretry 4\nno space left\nmain.run\n\t/src/main.go:1\nmain.main\n\t/src/main.go:2\n";
        assert_eq!(explanation(old), "retry 3 retry 4 no space left");
        let new = r#"{"code":10,"message":"Fatal: no config\nIs there a repository at the following location?\n/r"}"#;
        let message = explanation(new);
        assert!(message.starts_with("Fatal: no config Is") && message.contains("repository init"), "{message}");
    }
}
