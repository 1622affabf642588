//! A running `steer up` with its own data directory.
//!
//! It uses the binary like users do: flags, the ready line and signals.

use crate::kubectl::{Kubectl, binaries};
use crate::process::{self, Signal};
use crate::wait::eventually;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io::{BufRead as _, BufReader, Read};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpSocket;

/// Startup timeout, for a debug build on a machine that is busy with other tests. Replaying the
/// log of a crashed server takes such a build several seconds of CPU time.
const START_TIMEOUT: Duration = Duration::from_secs(90);
/// Timeout of a graceful shutdown: the longest grace period of pods in these tests, plus a margin.
const STOP_TIMEOUT: Duration = Duration::from_secs(45);

/// A proxy that does not exist. It keeps the pulls of public images on this host.
pub const NO_INTERNET: &str = "http://127.0.0.1:1";

/// Start options of `steer up`.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Additional arguments, such as `--nodes 2` or `-f FILE`.
    pub args: Vec<String>,
    /// Data directory of an earlier run; `None` creates a new one.
    pub data: Option<Arc<tempfile::TempDir>>,
    /// Address of the API; `None` uses a free port of 127.0.0.1.
    pub listen: Option<String>,
    /// Additional environment variables.
    pub environment: Vec<(&'static str, std::ffi::OsString)>,
}

impl Options {
    /// Options with additional arguments.
    #[must_use]
    pub fn with(args: &[&str]) -> Self {
        Self { args: args.iter().map(|word| (*word).to_owned()).collect(), ..Self::default() }
    }
}

/// A running `steer up`. Dropping it stops it with all its child processes.
#[derive(Debug)]
pub struct SteerUp {
    child: Child,
    watchdog: Option<Child>,
    data: Arc<tempfile::TempDir>,
    output: Arc<Mutex<String>>,
    url: String,
    kubeconfig: PathBuf,
}

impl SteerUp {
    /// Starts a cluster with the default runtime `process`, and waits until its API is ready.
    ///
    /// # Panics
    /// When the binary is missing, exits, or does not print its ready line, with its whole output.
    #[must_use]
    pub fn start() -> Self {
        Self::start_with(Options::with(&["--default-runtime", "process"]))
    }

    /// Starts a cluster with the given options and waits until its API is ready.
    ///
    /// # Panics
    /// As [`SteerUp::start`].
    #[must_use]
    pub fn start_with(options: Options) -> Self {
        Self::start_binary(binary(), options)
    }

    /// Like [`SteerUp::start_with`], with another binary.
    ///
    /// # Panics
    /// As [`SteerUp::start`].
    #[must_use]
    pub fn start_binary(binary: &Path, options: Options) -> Self {
        Self::start_as(binary, "up", options)
    }

    /// Like [`SteerUp::start_with`], with another long-running command such as `kube9`; the URL is
    /// then that of its service.
    ///
    /// # Panics
    /// As [`SteerUp::start`].
    #[must_use]
    pub fn start_command(name: &str, options: Options) -> Self {
        Self::start_as(binary(), name, options)
    }

    fn start_as(binary: &Path, name: &str, options: Options) -> Self {
        let data = options.data.unwrap_or_else(|| Arc::new(tempfile::tempdir().expect("a temporary folder")));
        let mut command = Command::new(binary);
        let listen = options.listen.as_deref().unwrap_or("127.0.0.1:0");
        command.arg(name).arg("--data-dir").arg(data.path()).args(["--listen", listen]).args(&options.args);
        Self::launch(command, data, options.environment)
    }

    /// Starts a command that behaves like `steer up`.
    fn launch(
        mut command: Command,
        data: Arc<tempfile::TempDir>,
        environment: Vec<(&'static str, std::ffi::OsString)>,
    ) -> Self {
        let path = std::env::var_os("PATH").unwrap_or_default();
        command
            .env_clear()
            .env("PATH", path)
            .env("HOME", data.path())
            .env("XDG_STATE_HOME", data.path())
            .env("RUST_BACKTRACE", "1")
            .env("HTTPS_PROXY", NO_INTERNET)
            .envs(environment)
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
        let output = Arc::new(Mutex::new(String::new()));
        collect(child.stdout.take().expect("stdout is piped"), &output);
        collect(child.stderr.take().expect("stderr is piped"), &output);
        let watchdog = watchdog(child.id());
        let mut started =
            Self { child, watchdog: Some(watchdog), data, output, url: String::new(), kubeconfig: PathBuf::new() };
        let (url, kubeconfig) = eventually(START_TIMEOUT, "steer up prints `ready:`", || {
            if let Some(ready) = ready_line(&started.output()) {
                return Ok(ready);
            }
            // Reports an exited process immediately instead of waiting for the timeout.
            if let Ok(Some(status)) = started.child.try_wait() {
                panic!("steer up ended ({status}) before it was ready:\n{}", started.output());
            }
            Err(format!("its output is:\n{}", started.output()))
        });
        started.url = url;
        started.kubeconfig = kubeconfig;
        started
    }

    /// Returns the API address, as `https://ADDR`.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the kubeconfig of the cluster.
    #[must_use]
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// Returns the data directory. Pass a clone to [`Options::data`] to restart with it. While a
    /// clone exists, dropping the cluster keeps the processes in the directory.
    #[must_use]
    pub fn data(&self) -> Arc<tempfile::TempDir> {
        Arc::clone(&self.data)
    }

    /// Returns the process ID of `steer`.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns its output so far, with both streams interleaved.
    #[must_use]
    pub fn output(&self) -> String {
        self.output.lock().clone()
    }

    /// Returns a kubectl for each tested version, Debian's first, connected to this cluster.
    #[must_use]
    pub fn kubectls(&self) -> Vec<Kubectl> {
        binaries().iter().map(|binary| Kubectl::new(binary, &self.kubeconfig)).collect()
    }

    /// Returns the newest kubectl, for tests that do not depend on its version.
    ///
    /// # Panics
    /// When there is none.
    #[must_use]
    pub fn kubectl(&self) -> Kubectl {
        let newest = self.kubectls().into_iter().max_by_key(Kubectl::minor);
        newest.expect("STEERSMAN_KUBECTLS names at least one kubectl")
    }

    /// Sends a signal and waits until `steer` exits, without waiting for its child processes.
    ///
    /// # Panics
    /// When it does not exit within the longest grace period.
    pub fn stop(&mut self, signal: Signal) -> ExitStatus {
        // Before the process is reaped, since its ID may be reused afterwards.
        self.stop_watchdog();
        let _gone = process::signal(self.child.id(), signal);
        self.wait_for_exit(STOP_TIMEOUT)
    }

    /// Waits until `steer` exits by itself.
    ///
    /// # Panics
    /// After the deadline.
    pub fn wait_for_exit(&mut self, deadline: Duration) -> ExitStatus {
        self.stop_watchdog();
        let output = Arc::clone(&self.output);
        eventually(deadline, "steer up ends", || match self.child.try_wait() {
            Ok(Some(status)) => Ok(status),
            Ok(None) => Err(output.lock().clone()),
            Err(error) => Err(error.to_string()),
        })
    }

    fn stop_watchdog(&mut self) {
        if let Some(mut watchdog) = self.watchdog.take() {
            // An error means that it has already ended, as desired.
            let _killed = watchdog.kill();
            let _waited = watchdog.wait();
        }
    }

    /// Returns whether another instance holds the data directory, and thereby its processes.
    fn has_successor(&self) -> bool {
        Arc::strong_count(&self.data) > 1
    }
}

impl Drop for SteerUp {
    fn drop(&mut self) {
        self.stop_watchdog();
        if matches!(self.child.try_wait(), Ok(None)) {
            let _sent = process::signal(self.child.id(), Signal::TERM);
            let end = std::time::Instant::now() + STOP_TIMEOUT;
            while matches!(self.child.try_wait(), Ok(None)) && std::time::Instant::now() < end {
                std::thread::sleep(Duration::from_millis(20));
            }
            if matches!(self.child.try_wait(), Ok(None)) {
                let _sent = process::signal_group(self.child.id(), Signal::KILL);
                let _waited = self.child.wait();
            }
        }
        if !self.has_successor() {
            let _sent = process::signal_group(self.child.id(), Signal::KILL);
            process::kill_all_using(self.data.path());
        }
        if std::thread::panicking() {
            eprintln!("--- steer up printed:\n{}", self.output());
        }
    }
}

/// Returns the tested `steer` binary: `STEERSMAN_BIN`, else a build on demand.
///
/// # Panics
/// When the build fails.
pub fn binary() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| {
        if let Some(given) = std::env::var_os("STEERSMAN_BIN") {
            let given = PathBuf::from(given);
            assert!(given.is_file(), "STEERSMAN_BIN names {}, which is no file", given.display());
            return given;
        }
        let root = crate::tree::root();
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let mut build = Command::new(cargo);
        build
            .args(["build", "--quiet", "--profile", "test", "--package", "steersman", "--bin", "steer"])
            .current_dir(&root);
        let status = build.stdin(Stdio::null()).status().expect("cargo starts");
        assert!(status.success(), "steer does not build: {status}");
        let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), |dir| root.join(dir));
        target.join("debug/steer")
    })
}

/// Returns a port of 127.0.0.1 that stays free for its server, also while that restarts.
///
/// A socket that does not listen keeps the port, so no parallel test gets it. Servers bind it beside
/// that socket with `SO_REUSEADDR`. The port is none that the kernel assigns, since a server that
/// restarts takes its assigned port again, also if that has been reserved meanwhile.
///
/// # Panics
/// When there is none.
#[must_use]
pub fn free_port() -> u16 {
    /// Far more than the running tests use, and far less than the usual limit of open files.
    const MAX_RESERVED: usize = 256;
    static RESERVED: Mutex<VecDeque<TcpSocket>> = Mutex::new(VecDeque::new());
    /// Below the node ports and the ephemeral ports.
    const PORTS: Range<u16> = 24_000..28_000;
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let socket = TcpSocket::new_v4().expect("a socket");
    let mut ports = PORTS.cycle().skip(NEXT.fetch_add(1, Ordering::Relaxed)).take(PORTS.len());
    let port = ports.find(|port| socket.bind((Ipv4Addr::LOCALHOST, *port).into()).is_ok()).expect("a free port");
    // Before the bind, this option would let two reservations share a port.
    socket.set_reuseaddr(true).expect("an option of every socket");
    let mut reserved = RESERVED.lock();
    reserved.push_front(socket);
    reserved.truncate(MAX_RESERVED);
    port
}

/// Returns [`free_port`] as an address for `--listen`.
#[must_use]
pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

/// Parses `ready: https://ADDR kubeconfig: PATH` from the output; only complete lines count.
fn ready_line(output: &str) -> Option<(String, PathBuf)> {
    let (whole, _) = output.rsplit_once('\n')?;
    whole.lines().find_map(|line| {
        let (url, kubeconfig) = line.strip_prefix("ready: ")?.split_once(" kubeconfig: ")?;
        Some((url.to_owned(), PathBuf::from(kubeconfig)))
    })
}

/// Collects a stream in a separate thread, so that a full pipe never blocks the process.
fn collect(stream: impl Read + Send + 'static, into: &Arc<Mutex<String>>) {
    let into = Arc::clone(into);
    std::thread::spawn(move || {
        let mut lines = BufReader::new(stream);
        let mut line = Vec::new();
        while lines.read_until(b'\n', &mut line).is_ok_and(|read| read > 0) {
            into.lock().push_str(&String::from_utf8_lossy(&line));
            line.clear();
        }
    });
}

/// Starts a shell that stops `pid` when the test process ends for any reason, which closes its
/// standard input. Shared clusters are never dropped, and a killed test run drops nothing.
pub fn watchdog(pid: u32) -> Child {
    let script = format!(
        "read _; kill -TERM {pid} && for i in $(seq 300); do sleep 0.1; kill -0 {pid} || exit; done; kill -KILL -{pid}"
    );
    let mut shell = Command::new("sh");
    shell.args(["-c", &script]).process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    shell.spawn().expect("sh starts")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wait::until;

    const TIMEOUT: Duration = Duration::from_secs(10);

    /// Creates a fake `steer up` that runs a script.
    fn fake_steer(script: &str) -> SteerUp {
        let data = Arc::new(tempfile::tempdir().expect("temporary folder"));
        let mut command = Command::new("sh");
        command.args(["-c", script, "steer"]).arg(data.path());
        SteerUp::launch(command, data, Vec::new())
    }

    #[test]
    fn the_ready_line_is_parsed_only_when_complete() {
        let line = "starting\nready: https://127.0.0.1:6443 kubeconfig: /tmp/a b/kubeconfig";
        assert_eq!(ready_line(line), None, "the path may still be growing");
        let whole = ready_line(&format!("{line}\n")).expect("whole");
        assert_eq!(whole, ("https://127.0.0.1:6443".to_owned(), PathBuf::from("/tmp/a b/kubeconfig")));
        assert_eq!(ready_line("already: https://x kubeconfig: y\n"), None);
    }

    #[test]
    fn a_start_is_awaited_and_a_drop_stops_everything() {
        let up = fake_steer("echo noise >&2; echo ready: https://h:1 kubeconfig: $1/k; sleep 98768.25 & wait");
        assert_eq!((up.url(), up.kubeconfig()), ("https://h:1", up.data().path().join("k").as_path()));
        until(TIMEOUT, "both streams are collected", || up.output().contains("noise"), || up.output());
        let child = process::find_by_args(|words| words.last().is_some_and(|word| word == "98768.25"));
        let pid = up.pid();
        drop(up);
        assert!(!process::is_running(pid));
        until(
            TIMEOUT,
            "its child is gone too",
            || child.iter().all(|pid| !process::is_running(*pid)),
            || format!("{child:?}"),
        );
    }

    #[test]
    fn a_failed_start_panics_with_the_output() {
        let failed = std::panic::catch_unwind(|| fake_steer("echo cannot listen >&2; exit 3"));
        let message = *failed.expect_err("it ended").downcast::<String>().expect("a message");
        assert!(message.contains("exit status: 3"), "{message}");
    }

    #[test]
    fn stop_returns_the_exit_status() {
        let mut up =
            fake_steer("trap 'exit 7' TERM; echo ready: https://h:1 kubeconfig: /k; while :; do sleep 0.02; done");
        assert_eq!(up.stop(Signal::TERM).code(), Some(7));
    }

    #[test]
    fn the_watchdog_stops_an_orphaned_process() {
        let mut left = Command::new("sleep").arg("98769.25").process_group(0).spawn().expect("sleep starts");
        let mut watchdog = watchdog(left.id());
        assert!(process::is_running(left.id()));
        drop(watchdog.stdin.take());
        left.wait().expect("it is stopped");
        watchdog.wait().expect("the guardian ends");
    }

    #[test]
    fn a_free_port_is_reserved_and_can_be_bound() {
        let address = (Ipv4Addr::LOCALHOST, free_port());
        TcpSocket::new_v4().expect("a socket").bind(address.into()).expect_err("it is reserved");
        std::net::TcpListener::bind(address).expect("a server may use it");
    }
}
