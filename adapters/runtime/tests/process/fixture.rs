//! A runtime in a temporary directory, with its own address range. Its pods end with the test.

use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};
use steersman_domain::Uid;
use steersman_domain::ports::{
    ContainerRecord, ContainerSpec, ExitRecord, Identity, Limits, LogQuery, Mount, Runtime, RuntimeError, RuntimeEvent,
    SandboxSpec,
};
use steersman_runtime::{ProcessConfig, ProcessRuntime};

/// Timeout of each wait.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

static NEXT: AtomicU8 = AtomicU8::new(0);

pub(crate) struct Fixture {
    pub(crate) dir: tempfile::TempDir,
    runtime: Option<ProcessRuntime>,
    pub(crate) config: ProcessConfig,
}

impl Fixture {
    pub(crate) async fn new() -> Self {
        Self::with(|_| {}).await
    }

    pub(crate) async fn with(change: impl FnOnce(&mut ProcessConfig)) -> Self {
        let dir = tempfile::tempdir().unwrap();
        // Concurrent test runs get different ranges by their process IDs.
        let third = NEXT.fetch_add(1, Ordering::Relaxed);
        let second = 80 + u8::try_from(std::process::id() % 160).unwrap();
        let shim = vec![shim().into(), "__shim".into()];
        let mut config = ProcessConfig::new(dir.path().join("node-0"), Ipv4Addr::new(127, second, third, 0), shim);
        config.cgroup_parent = format!("steersman-test-{}-{third}", std::process::id());
        change(&mut config);
        let runtime = ProcessRuntime::open(config.clone()).await.unwrap();
        Fixture { dir, runtime: Some(runtime), config }
    }

    /// Drops the runtime as a crash of the agent would, and opens it again.
    pub(crate) async fn reopen(&mut self) {
        self.close();
        self.runtime = Some(ProcessRuntime::open(self.config.clone()).await.unwrap());
    }

    /// Ends the agent without stopping its pods.
    pub(crate) fn close(&mut self) {
        self.runtime = None;
    }

    pub(crate) fn runtime(&self) -> &ProcessRuntime {
        self.runtime.as_ref().unwrap()
    }

    pub(crate) async fn pod(&self, name: &str) -> Pod<'_> {
        let uid = Uid(format!("uid-{name}").into());
        let spec = sandbox(&uid, name);
        let ip = self.runtime().run_sandbox(&spec).await.unwrap();
        Pod { fixture: self, uid, ip }
    }

    pub(crate) fn pod_dir(&self, uid: &Uid) -> PathBuf {
        self.config.data_dir.join("pods").join(uid.as_str())
    }

    pub(crate) fn shim_pid(&self, uid: &Uid) -> u32 {
        let text = std::fs::read_to_string(self.pod_dir(uid).join("shim.json")).unwrap();
        serde_json::from_str::<serde_json::Value>(&text).unwrap()["pid"].as_u64().unwrap().try_into().unwrap()
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        // Shims end when their directory is deleted. Their cgroups are removed after them.
        let pods = self.config.data_dir.join("pods");
        let shims: Vec<_> = std::fs::read_dir(&pods)
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|e| std::fs::read(e.path().join("shim.json")).ok())
            .filter_map(|bytes| serde_json::from_slice::<serde_json::Value>(&bytes).ok()?["pid"].as_u64())
            .collect();
        for entry in std::fs::read_dir(&pods).into_iter().flatten().flatten() {
            let _gone = std::fs::remove_file(entry.path().join("shim.json"));
        }
        let deadline = Instant::now() + TIMEOUT;
        while shims.iter().any(|pid| is_running(u32::try_from(*pid).unwrap())) && Instant::now() < deadline {
            std::thread::yield_now();
        }
        remove_groups(&self.config.cgroup_parent);
        let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        for point in mounts.lines().filter_map(|l| l.split(' ').nth(1)).filter(|p| Path::new(p).starts_with(&pods)) {
            let _gone = rustix::mount::unmount(point, rustix::mount::UnmountFlags::DETACH);
        }
    }
}

fn remove_groups(parent: &str) {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    for line in mounts.lines().filter(|l| l.split(' ').nth(2).is_some_and(|kind| kind.starts_with("cgroup"))) {
        let root = Path::new(line.split(' ').nth(1).unwrap()).join(parent);
        for pod in std::fs::read_dir(&root).into_iter().flatten().flatten() {
            for group in std::fs::read_dir(pod.path()).into_iter().flatten().flatten() {
                let _busy = std::fs::remove_dir(group.path());
            }
            let _busy = std::fs::remove_dir(pod.path());
        }
        let _busy = std::fs::remove_dir(root);
    }
}

pub(crate) fn sandbox(uid: &Uid, name: &str) -> SandboxSpec {
    let mut spec = SandboxSpec::new(uid.clone(), "default", name);
    spec.service_account = "default".into();
    spec.main_container = "app".into();
    spec
}

/// Chainable setters, because struct update syntax does not work on a non-exhaustive [`ContainerSpec`].
pub(crate) trait SpecExt {
    fn with_name(self, name: &str) -> Self;
    fn with_attempt(self, attempt: u32) -> Self;
    fn with_command(self, command: Vec<String>) -> Self;
    fn with_working_dir(self, dir: impl Into<PathBuf>) -> Self;
    fn with_identity(self, identity: Identity) -> Self;
    fn with_limits(self, limits: Limits) -> Self;
    fn with_pod_limits(self, limits: Limits) -> Self;
    fn with_mounts(self, mounts: Vec<Mount>) -> Self;
}

impl SpecExt for ContainerSpec {
    fn with_name(mut self, name: &str) -> Self {
        self.name = name.into();
        self
    }

    fn with_attempt(mut self, attempt: u32) -> Self {
        self.attempt = attempt;
        self
    }

    fn with_command(mut self, command: Vec<String>) -> Self {
        self.command = command;
        self
    }

    fn with_working_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.working_dir = Some(dir.into());
        self
    }

    fn with_identity(mut self, identity: Identity) -> Self {
        self.identity = identity;
        self
    }

    fn with_limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    fn with_pod_limits(mut self, limits: Limits) -> Self {
        self.pod_limits = Some(limits);
        self
    }

    fn with_mounts(mut self, mounts: Vec<Mount>) -> Self {
        self.mounts = mounts;
        self
    }
}

/// Returns whether a process is running. A zombie is not.
pub(crate) fn is_running(pid: u32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat"))
        .is_ok_and(|stat| !matches!(stat.rsplit(") ").next().and_then(|s| s.chars().next()), Some('Z' | 'X')))
}

/// Returns the path of `program.rs`, for pods that need more than a shell.
pub(crate) fn program() -> PathBuf {
    std::env::var_os("STEERSMAN_TEST_PROGRAM").unwrap_or(env!("CARGO_BIN_EXE_steersman-test-program").into()).into()
}

/// Returns the path of the shim.
pub(crate) fn shim() -> PathBuf {
    std::env::var_os("STEERSMAN_TEST_SHIM").unwrap_or(env!("CARGO_BIN_EXE_steersman-shim").into()).into()
}

/// A directory with programs for other users, who may not have access to the build directory.
pub(crate) struct SharedDir(tempfile::TempDir);

impl SharedDir {
    pub(crate) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
        SharedDir(dir)
    }

    pub(crate) fn copy(&self, program: &Path) -> PathBuf {
        let copy = self.0.path().join(program.file_name().unwrap());
        // In another process: a child that a parallel test forks would inherit a descriptor for
        // writing, and the copy could not be executed meanwhile.
        assert!(std::process::Command::new("cp").arg(program).arg(&copy).status().unwrap().success());
        std::fs::set_permissions(&copy, std::fs::Permissions::from_mode(0o755)).unwrap();
        copy
    }
}

/// Waits until a check returns a value. Panics with the last state after the timeout.
pub(crate) async fn until<T, F: Future<Output = Result<T, String>>>(label: &str, mut check: impl FnMut() -> F) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match check().await {
            Ok(value) => return value,
            Err(state) => assert!(Instant::now() < deadline, "waited too long for {label}: {state}"),
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

#[derive(Clone)]
pub(crate) struct Pod<'a> {
    pub(crate) fixture: &'a Fixture,
    pub(crate) uid: Uid,
    pub(crate) ip: Ipv4Addr,
}

impl Pod<'_> {
    /// Returns a container that runs a shell script.
    pub(crate) fn spec(&self, script: &str) -> ContainerSpec {
        let mut spec = ContainerSpec::new(self.uid.clone(), "app", "");
        spec.command = vec!["/bin/sh".into(), "-c".into(), script.into()];
        spec.env = vec![("PATH".into(), "/usr/local/bin:/usr/bin:/bin".into())];
        spec
    }

    pub(crate) async fn start(&self, spec: &ContainerSpec) -> ContainerRecord {
        self.fixture.runtime().start_container(spec).await.unwrap()
    }

    /// Starts a container and waits for its exit.
    pub(crate) async fn run(&self, spec: &ContainerSpec) -> ExitRecord {
        self.start(spec).await;
        self.exit(&spec.name).await
    }

    pub(crate) async fn exit(&self, name: &str) -> ExitRecord {
        until("the end of a container", || async {
            let record = self.record(name).await.ok_or("unknown")?;
            record.exit.clone().ok_or(format!("{record:?}"))
        })
        .await
    }

    pub(crate) async fn record(&self, name: &str) -> Option<ContainerRecord> {
        let all = self.fixture.runtime().sandboxes().await.unwrap();
        all.into_iter().find(|s| s.spec.uid == self.uid)?.containers.into_iter().find(|c| c.name == name)
    }

    pub(crate) async fn log(&self, query: LogQuery) -> Result<String, RuntimeError> {
        let container = if query.container.is_empty() { "app".into() } else { query.container.clone() };
        let mut log = self.fixture.runtime().logs(LogQuery { pod: self.uid.clone(), container, ..query }).await?;
        let mut text = Vec::new();
        while let Some(more) = log.next().await? {
            text.extend_from_slice(&more);
        }
        Ok(String::from_utf8(text).unwrap())
    }

    /// Runs a script in a new container, and returns its output.
    pub(crate) async fn output(&self, spec: &ContainerSpec) -> String {
        let exit = self.run(spec).await;
        let text = self.log(LogQuery { container: spec.name.clone(), ..LogQuery::default() }).await.unwrap();
        assert_eq!(exit.exit_code, 0, "{exit:?}: {text}");
        text
    }

    /// Waits until the log of a container contains a text, and returns the whole log.
    pub(crate) async fn logged(&self, wanted: &str) -> String {
        until(wanted, || async {
            let text = self.log(LogQuery::default()).await.unwrap_or_default();
            if text.contains(wanted) { Ok(text) } else { Err(text) }
        })
        .await
    }

    pub(crate) async fn refused(&self, spec: &ContainerSpec) -> String {
        match self.fixture.runtime().start_container(spec).await {
            Err(RuntimeError::Refused(message)) => message,
            other => panic!("not refused: {other:?}"),
        }
    }
}

/// Waits for the first event that matches.
pub(crate) async fn event(
    events: &mut Box<dyn steersman_domain::ports::RuntimeEvents>,
    fits: impl Fn(&RuntimeEvent) -> bool,
) -> RuntimeEvent {
    let wait = async {
        loop {
            let event = events.next().await.unwrap();
            if fits(&event) {
                return event;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, wait).await.expect("an event in time")
}
