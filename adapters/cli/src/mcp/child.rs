//! Runs `steer` for a call, within limits of time, size and number.

use super::arguments::Invocation;
use anyhow::{Context as _, bail, ensure};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{ChildStdin, Command};
use tokio::sync::Semaphore;

/// The time for a call, with the wait for its turn. The protocol's TypeScript client gives up after a minute.
const TIMEOUT: Duration = Duration::from_secs(50);
/// The most that is read of a stream. Secrets can only be hidden in complete JSON, so this exceeds an answer by far.
const MAX_OUTPUT_BYTES: u64 = 16 * 1024 * 1024;
/// The commands that run at once. Each may list a whole cluster, or keep a core busy.
const MAX_RUNNING: usize = 4;
/// The calls that run or wait. A model makes a few in one turn.
const MAX_CALLS: usize = 64;

/// The result of a command.
pub(super) struct Printed {
    pub(super) is_success: bool,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

/// Runs commands on one context.
pub(super) struct Runner {
    program: PathBuf,
    kubeconfig: Option<PathBuf>,
    /// The context at the start. `kubectl config use-context` does not move an agent to another cluster.
    context: String,
    calls: Semaphore,
    running: Semaphore,
}

impl Runner {
    pub(super) fn new(kubeconfig: Option<PathBuf>, context: String) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("cannot find the path of this program")?;
        let calls = Semaphore::new(MAX_CALLS);
        let running = Semaphore::new(MAX_RUNNING);
        Ok(Runner { program, kubeconfig, context, calls, running })
    }

    /// Does the work of a call when its turn has come, and within its time.
    pub(super) async fn in_turn<T>(&self, work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
        let Ok(_call) = self.calls.try_acquire() else {
            bail!("{MAX_CALLS} calls are already in progress: wait for them to finish")
        };
        let turn = async {
            let _turn = self.running.acquire().await?;
            work.await
        };
        match tokio::time::timeout(TIMEOUT, turn).await {
            Ok(result) => result,
            Err(_) => {
                bail!("timed out after {} s: the cluster is slow, or the request is too large", TIMEOUT.as_secs())
            }
        }
    }

    /// Runs a command to its end. Dropping the future kills the process.
    pub(super) async fn run(&self, invocation: &Invocation) -> anyhow::Result<Printed> {
        let mut command = Command::new(&self.program);
        command.args(&invocation.words).arg(format!("--context={}", self.context));
        if let Some(kubeconfig) = &self.kubeconfig {
            command.arg("--kubeconfig").arg(kubeconfig);
        }
        command.arg("--").args(&invocation.subject);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().with_context(|| format!("cannot start {}", self.program.display()))?;
        let ((), stdout, stderr) = tokio::try_join!(
            write(child.stdin.take().expect("stdin is piped"), &invocation.input),
            read(child.stdout.take().expect("stdout is piped")),
            read(child.stderr.take().expect("stderr is piped")),
        )?;
        let status = child.wait().await?;
        ensure!(status.code().is_some(), "the command was terminated by {status}");
        Ok(Printed { is_success: status.success(), stdout, stderr })
    }
}

async fn write(mut stdin: ChildStdin, input: &str) -> anyhow::Result<()> {
    match stdin.write_all(input.as_bytes()).await {
        // The command has ended early, and its own error tells why.
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}

async fn read(stream: impl AsyncRead + Unpin) -> anyhow::Result<String> {
    let mut bytes = Vec::new();
    stream.take(MAX_OUTPUT_BYTES + 1).read_to_end(&mut bytes).await?;
    ensure!(bytes.len() as u64 <= MAX_OUTPUT_BYTES, "the output exceeds {MAX_OUTPUT_BYTES} bytes: narrow the request");
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
