//! `--detach`: starts a cluster or an agent in the background, and `steer down` finds it there.

use super::UpOptions;
use anyhow::{Context as _, anyhow, bail};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{ErrorKind, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use steersman::{DataDirError, Leftovers, LeftoversError, StartError};
use steersman_cli::local;
use steersman_cli::out;
use steersman_serving::BACKGROUND_ENV;
use steersman_serving::{log_file, stop};
use tokio::net::UnixDatagram;
use tokio::process::{Child, Command};

/// The log in the data directory, and its content before the last start or rotation.
const LOG_FILES: [&str; 2] = ["steer.log", "steer.log.1"];
/// PID file of the process that `steer down` may stop, in the data directory.
const PID_FILE: &str = "steer.pid";
/// Interval at which the log and the process are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for a cluster to stop after its pods were killed.
const KILL_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns whether this is the process in the background. It leaves the terminal then, and rotates its log.
pub(crate) fn detach_if_background() -> bool {
    let Some(log) = std::env::var_os(BACKGROUND_ENV) else { return false };
    // It fails only where this process leads a session already, which is as good.
    let _session = rustix::process::setsid();
    if let Err(error) = log_file::keep_rotating(log.into()) {
        out::eprintln(format!("this log will not be rotated: {error}"));
    }
    true
}

/// Starts a cluster in the background.
///
/// # Errors
/// As [`detach`].
pub(super) fn start(options: UpOptions) -> anyhow::Result<()> {
    let has_input = options.files.iter().any(|file| file == Path::new("-"));
    let input = if has_input { Stdio::inherit() } else { Stdio::null() };
    detach("cluster", &options.serve.data_dir, input).map_err(|error| suggest_apply(error, &options))
}

/// Tells a user whose cluster already runs how to apply the manifests to it.
pub(super) fn suggest_apply(error: anyhow::Error, options: &UpOptions) -> anyhow::Error {
    let is_in_use = matches!(error.downcast_ref(), Some(LeftoversError::DataDir(DataDirError::InUse { .. })))
        || matches!(error.downcast_ref(), Some(StartError::DataDir(DataDirError::InUse { .. })));
    if !is_in_use || options.files.is_empty() {
        return error;
    }
    let mut command = "steer apply".to_owned();
    for file in &options.files {
        command += &format!(" -f {}", local::shell_quote(&file.display().to_string()));
    }
    for profile in &options.compose.profiles {
        command += &format!(" --profile {}", local::shell_quote(profile));
    }
    for file in &options.compose.env_files {
        command += &format!(" --env-file {}", local::shell_quote(&file.display().to_string()));
    }
    if options.watch {
        command += " --watch";
    }
    let command = local::on_cluster(&options.serve.data_dir.join("kubeconfig"), &command);
    anyhow!("{error}. To apply the manifests to the cluster running there: {command}")
}

/// Lets `steer down` stop this process, which has locked the directory. A service is left to its
/// manager, which would start it again.
pub(crate) fn allow_stop(dir: &Path) {
    if std::env::var_os("NOTIFY_SOCKET").is_none()
        && let Err(error) = fs::write(dir.join(PID_FILE), format!("{}\n", std::process::id()))
    {
        tracing::warn!(%error, "cannot write the PID file: `steer down` will not stop this process");
    }
}

/// Starts this command line again in the background, shows its log until it is ready, and returns.
/// `subject` names what it runs.
///
/// # Errors
/// When another process uses the data directory, or the new one ends before it is ready. Also when the new process keeps
/// running, but could not apply its manifests.
pub(crate) fn detach(subject: &str, dir: &Path, input: Stdio) -> anyhow::Result<()> {
    let readiness = launch(subject, dir, input, out::print_escaped)?;
    out::println(format!("log: {}", dir.join(LOG_FILES[0]).display()))?;
    out::println(format!("stop it with: steer down{}", data_dir_flag(dir)))?;
    match readiness {
        Readiness::Complete => Ok(()),
        Readiness::Incomplete => bail!(
            "the {subject} is running, but not everything was applied: fix the errors above, then run `steer apply -f FILE`"
        ),
    }
}

/// What a process in the background reported when it became ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Readiness {
    Complete,
    /// It runs without some of its manifests.
    Incomplete,
}

/// Does the work of [`detach`], and gives the log to `show` instead of printing anything on standard output.
pub(crate) fn launch(
    subject: &str,
    dir: &Path,
    input: Stdio,
    show: fn(&str) -> anyhow::Result<()>,
) -> anyhow::Result<Readiness> {
    stop::block_on(async move |mut stop| {
        match Leftovers::find(dir, None).await {
            Ok(_) | Err(LeftoversError::Absent { .. }) => {}
            // Before the log of the cluster that runs is touched.
            Err(error) => return Err(error.into()),
        }
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(dir)
            .with_context(|| format!("cannot create {}", dir.display()))?;
        let (log, path) = new_log(dir)?;
        let sockets = tempfile::tempdir().context("cannot create a temporary directory")?;
        let socket = sockets.path().join("notify");
        let notified = UnixDatagram::bind(&socket).with_context(|| format!("cannot create {}", socket.display()))?;
        let mut child = spawn(input, &log, &path, &socket).with_context(|| format!("cannot start the {subject}"))?;
        let pid = child.id().context("the new process has no ID")?;
        fs::write(dir.join(PID_FILE), format!("{pid}\n")).context("cannot write the PID file")?;
        let mut log_reader = File::open(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let mut message = [0; 4096];
        let mut readiness = Readiness::Complete;
        loop {
            tokio::select! {
                biased;
                () = stop.signalled() => {
                    send_sigterm(pid)?;
                    child.wait().await?;
                    bail!("interrupted: the {subject} has stopped");
                }
                length = notified.recv(&mut message) => {
                    let text = String::from_utf8_lossy(&message[..length?]);
                    if text.lines().any(|line| line.starts_with("ERRNO=")) {
                        readiness = Readiness::Incomplete;
                    }
                    if text.lines().any(|line| line == "READY=1") {
                        break;
                    }
                }
                ended = child.wait() => {
                    out::eprintln(read_new_output(&mut log_reader)?.trim_end());
                    bail!("the {subject} exited before it was ready ({}); its log is {}", ended?, path.display());
                }
                () = tokio::time::sleep(POLL_INTERVAL) => show(&read_new_output(&mut log_reader)?)?,
            }
        }
        show(&read_new_output(&mut log_reader)?).map(|()| readiness)
    })
}

/// Returns the flag with which `steer down` finds this directory, if it needs one.
fn data_dir_flag(dir: &Path) -> String {
    match local::node_dir(None) {
        Ok(found) if found == dir => String::new(),
        _ => format!(" --data-dir {}", local::shell_quote(&dir.display().to_string())),
    }
}

/// Creates the log, and keeps the one before.
fn new_log(dir: &Path) -> anyhow::Result<(File, PathBuf)> {
    let [path, old] = LOG_FILES.map(|name| dir.join(name));
    match fs::rename(&path, &old) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(error).with_context(|| format!("cannot rename {}", path.display()));
        }
        _ => {}
    }
    let log = OpenOptions::new().append(true).create_new(true).mode(0o600).open(&path);
    Ok((log.with_context(|| format!("cannot create {}", path.display()))?, path))
}

fn spawn(input: Stdio, log: &File, log_path: &Path, socket: &Path) -> anyhow::Result<Child> {
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    let mut command = Command::new(program);
    command
        .args(std::env::args_os().skip(1))
        .env(BACKGROUND_ENV, log_path)
        .env("NOTIFY_SOCKET", socket)
        .env_remove("WATCHDOG_USEC")
        .stdin(input)
        .stdout(log.try_clone()?)
        .stderr(log.try_clone()?);
    Ok(command.spawn()?)
}

/// Returns what was added to the log since the last call.
fn read_new_output(log: &mut File) -> anyhow::Result<String> {
    let mut bytes = Vec::new();
    log.read_to_end(&mut bytes).context("cannot read the log")?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn send_sigterm(pid: u32) -> anyhow::Result<()> {
    let pid = rustix::process::Pid::from_raw(pid.cast_signed()).context("invalid PID 0")?;
    match rustix::process::kill_process(pid, rustix::process::Signal::TERM) {
        Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
        Err(error) => Err(error).with_context(|| format!("cannot stop process {}", pid.as_raw_nonzero())),
    }
}

/// Stops the agent, or the cluster in the background, that runs on this directory. After `grace`, its
/// pods are killed. Returns whether there was one.
///
/// # Errors
/// When it does not stop.
pub(crate) async fn stop(dir: &Path, grace: Duration) -> anyhow::Result<bool> {
    let Some(pid) = running_pid(dir).await else { return Ok(false) };
    send_sigterm(pid)?;
    let start = Instant::now();
    let mut killed = false;
    while running_pid(dir).await == Some(pid) {
        if !killed && start.elapsed() >= grace {
            // The second signal skips the grace period of pods.
            send_sigterm(pid)?;
            killed = true;
        }
        if start.elapsed() >= grace + KILL_TIMEOUT {
            bail!(
                "process {pid} did not stop: if it was started with --detach, see its log at {}",
                dir.join(LOG_FILES[0]).display()
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(true)
}

/// Returns the process of the PID file, if it uses this directory.
async fn running_pid(dir: &Path) -> Option<u32> {
    let started: u32 = fs::read_to_string(dir.join(PID_FILE)).ok()?.trim().parse().ok()?;
    match Leftovers::find(dir, None).await {
        Err(LeftoversError::DataDir(DataDirError::InUse { pid, .. })) => pid.filter(|pid| *pid == started),
        _ => None,
    }
}
