//! Drives a cluster with kubectl, like users and scripts.
//!
//! Each [`Kubectl`] has its own home directory, so that clusters, versions and tests do not share a
//! discovery cache.

mod running;

pub use running::Running;

use crate::wait::eventually;
use parking_lot::Mutex;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Timeout of a command; kubectl's own waits are shorter.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(90);

/// Result of a command.
#[derive(Debug, Clone)]
pub struct Output {
    /// The command line.
    pub command: String,
    /// Exit code; `None` after a signal.
    pub status: Option<i32>,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl std::fmt::Display for Output {
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let status = self.status.map_or_else(|| "a signal".to_owned(), |code| code.to_string());
        write!(to, "$ {}\nended with {status}\n{}{}", self.command, self.stdout, self.stderr)
    }
}

/// A kubectl with a kubeconfig and an optional namespace.
#[derive(Debug, Clone)]
pub struct Kubectl {
    binary: PathBuf,
    minor: u32,
    kubeconfig: PathBuf,
    namespace: Option<String>,
    home: Arc<tempfile::TempDir>,
}

impl Kubectl {
    /// Creates a kubectl for this kubeconfig.
    ///
    /// # Panics
    /// When the binary does not print its version.
    #[must_use]
    pub fn new(binary: &Path, kubeconfig: &Path) -> Self {
        Self {
            binary: binary.to_path_buf(),
            minor: minor_version(binary),
            kubeconfig: kubeconfig.to_path_buf(),
            namespace: None,
            home: Arc::new(tempfile::tempdir().expect("a temporary folder")),
        }
    }

    /// The minor version: 20 for kubectl 1.20.
    #[must_use]
    pub fn minor(&self) -> u32 {
        self.minor
    }

    /// Returns the default namespace of commands.
    #[must_use]
    pub fn namespace(&self) -> &str {
        self.namespace.as_deref().unwrap_or("default")
    }

    /// Returns the same kubectl with a new namespace, named after `purpose` and the version.
    ///
    /// # Panics
    /// When the namespace cannot be created.
    #[must_use]
    pub fn in_new_namespace(&self, purpose: &str) -> Self {
        let name = format!("{purpose}-{}", self.minor);
        self.ok(&["create", "namespace", &name]);
        self.in_namespace(&name)
    }

    /// Returns the same kubectl with another namespace.
    #[must_use]
    pub fn in_namespace(&self, name: &str) -> Self {
        Self { namespace: Some(name.to_owned()), ..self.clone() }
    }

    /// Returns a runner for a program that takes the same arguments, such as `steer`.
    #[must_use]
    pub fn with_program(&self, program: &Path) -> Self {
        Self { binary: program.to_path_buf(), ..self.clone() }
    }

    /// Runs a command until it ends.
    ///
    /// # Panics
    /// When it does not start, or does not end within 90 s.
    #[must_use]
    pub fn run(&self, args: &[&str]) -> Output {
        self.run_with(args, "", &[])
    }

    /// Runs a command with standard input and additional environment variables.
    ///
    /// # Panics
    /// As [`Kubectl::run`].
    #[must_use]
    pub fn run_with(&self, args: &[&str], input: &str, env: &[(&str, &str)]) -> Output {
        let mut command = self.command(args);
        command.envs(env.iter().copied()).stdin(Stdio::piped());
        let mut running = Running::start(command);
        let mut stdin = running.child.stdin.take().expect("stdin is piped");
        let input = input.to_owned();
        // In a separate thread, since a command that does not read its input must not block the
        // test. Such a command also causes a write error.
        std::thread::spawn(move || {
            let _unread = stdin.write_all(input.as_bytes());
        });
        running.finish(COMMAND_TIMEOUT)
    }

    /// Runs a command that must succeed and returns its standard output.
    ///
    /// # Panics
    /// When it fails, with its whole output.
    #[track_caller]
    pub fn ok(&self, args: &[&str]) -> String {
        let output = self.run(args);
        assert!(output.status == Some(0), "{output}");
        output.stdout
    }

    /// Deletes a pod that returns under its name, and waits until the old one is gone. `kubectl delete`
    /// waits for ever if the new one appears between its two lists.
    ///
    /// # Panics
    /// When the pod is missing, or stays for 90 s.
    pub fn delete_returning_pod(&self, name: &str) {
        let uid = || self.ok(&["get", "pod", name, "--ignore-not-found", "--output=jsonpath={.metadata.uid}"]);
        let old = uid();
        self.ok(&["delete", "pod", name, "--wait=false"]);
        crate::wait::eventually(COMMAND_TIMEOUT, "the pod is gone", || {
            if uid() == old { Err(old.clone()) } else { Ok(()) }
        });
    }

    /// Like [`Kubectl::ok`], with standard input, such as a manifest for `-f -`.
    ///
    /// # Panics
    /// As [`Kubectl::ok`].
    #[track_caller]
    pub fn ok_with(&self, args: &[&str], input: &str) -> String {
        let output = self.run_with(args, input, &[]);
        assert!(output.status == Some(0), "{output}");
        output.stdout
    }

    /// Runs a command that must fail with all of `words` on standard error, and returns its result.
    ///
    /// # Panics
    /// When it succeeds, or a word is missing.
    #[track_caller]
    pub fn fails(&self, args: &[&str], words: &[&str]) -> Output {
        self.fails_with(args, "", words)
    }

    /// Like [`Kubectl::fails`], with standard input.
    ///
    /// # Panics
    /// As [`Kubectl::fails`].
    #[track_caller]
    pub fn fails_with(&self, args: &[&str], input: &str, words: &[&str]) -> Output {
        let output = self.run_with(args, input, &[]);
        assert!(output.status.is_some_and(|status| status != 0), "must fail: {output}");
        for word in words {
            assert!(output.stderr.contains(word), "must say {word:?}: {output}");
        }
        output
    }

    /// Starts a command that runs until it is dropped, such as `get --watch`.
    ///
    /// # Panics
    /// When it does not start.
    #[must_use]
    pub fn start(&self, args: &[&str]) -> Running {
        let mut command = self.command(args);
        command.stdin(Stdio::null());
        Running::start(command)
    }

    /// Runs a shell script in a terminal. In it, `kubectl` is this one.
    ///
    /// # Panics
    /// As [`Kubectl::run`], and without the program `script` of util-linux.
    #[must_use]
    pub fn in_terminal(&self, script: &str, env: &[(&str, &str)]) -> Output {
        let script = format!("kubectl() {{ v=$1; shift; \"$KUBECTL\" $v -n {} \"$@\"; }}; {script}", self.namespace());
        let mut command = Command::new("script");
        command.args(["--quiet", "--return", "--command", &script, "/dev/null"]).envs(env.iter().copied());
        command.env("SHELL", "/bin/sh").env("HOME", self.home.path());
        // The pipe stays open: at its end, `script` would type the end of input.
        command.env("KUBECTL", &self.binary).env("KUBECONFIG", &self.kubeconfig).stdin(Stdio::piped());
        Running::start(command).finish(COMMAND_TIMEOUT)
    }

    /// Returns the JSON of an object or a list.
    ///
    /// # Panics
    /// When the command fails or does not print JSON.
    #[track_caller]
    #[must_use]
    pub fn json(&self, args: &[&str]) -> serde_json::Value {
        let mut words = args.to_vec();
        words.extend(["--output", "json"]);
        let stdout = self.ok(&words);
        serde_json::from_str(&stdout).unwrap_or_else(|error| panic!("no JSON ({error}): {stdout}"))
    }

    /// Waits until a JSONPath of an object prints `wanted`.
    ///
    /// # Panics
    /// After `deadline`, with the last output.
    #[track_caller]
    pub fn wait_for(&self, deadline: Duration, object: &str, path: &str, wanted: &str) {
        let output = format!("jsonpath={path}");
        eventually(deadline, &format!("{object} {path} is {wanted:?}"), || {
            let seen = self.run(&["get", object, "--output", &output]);
            if seen.status == Some(0) && seen.stdout == wanted { Ok(()) } else { Err(seen.to_string()) }
        });
    }

    /// Repeats a command until it succeeds and prints all `parts`, and returns that output.
    ///
    /// # Panics
    /// After `deadline`, with the last output.
    #[track_caller]
    pub fn wait_for_output(&self, deadline: Duration, args: &[&str], parts: &[&str]) -> String {
        eventually(deadline, &format!("{args:?} prints {parts:?}"), || {
            let seen = self.run(args);
            let is_complete = seen.status == Some(0) && parts.iter().all(|part| seen.stdout.contains(part));
            if is_complete { Ok(seen.stdout) } else { Err(seen.to_string()) }
        })
    }

    /// Returns the address of a service port.
    ///
    /// # Panics
    /// When the service does not exist or has no address.
    #[track_caller]
    #[must_use]
    pub fn service_address(&self, name: &str, port: u16) -> SocketAddr {
        let address = self.ok(&["get", "service", name, "--output", "jsonpath={.spec.clusterIP}"]);
        let address = address.parse().unwrap_or_else(|error| panic!("service {name} has address {address:?}: {error}"));
        SocketAddr::new(address, port)
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.binary);
        let path = std::env::var_os("PATH").unwrap_or_default();
        command.env_clear().env("PATH", path).env("HOME", self.home.path()).env("LC_ALL", "C");
        command.env("KUBECONFIG", &self.kubeconfig);
        // With the defaults, garbage collection takes a third of a short run, and idle threads a fifth of the rest.
        command.env("GOGC", "1000").env("GOMAXPROCS", "1");
        // `steer` takes flags only after its subcommand.
        let (first, rest) = args.split_at(usize::from(self.binary.ends_with("steer")));
        command.args(first);
        if let Some(namespace) = &self.namespace {
            command.args(["--namespace", namespace]);
        }
        command.args(rest);
        command
    }
}

/// Returns the kubectl binaries to test with: `STEERSMAN_KUBECTLS` (paths separated by colons),
/// else the one on `PATH`.
///
/// # Panics
/// When there is none, since a test without kubectl must not pass.
pub fn binaries() -> &'static [PathBuf] {
    static BINARIES: OnceLock<Vec<PathBuf>> = OnceLock::new();
    BINARIES.get_or_init(|| {
        let given: Vec<PathBuf> = match std::env::var_os("STEERSMAN_KUBECTLS") {
            Some(list) => std::env::split_paths(&list).collect(),
            None => std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default())
                .map(|dir| dir.join("kubectl"))
                .find(|file| file.is_file())
                .into_iter()
                .collect(),
        };
        assert!(!given.is_empty(), "there is no kubectl: run `cargo xtask test --all`, which fetches one");
        given
    })
}

/// Returns the minor version of a kubectl binary, cached per binary to save processes.
fn minor_version(binary: &Path) -> u32 {
    static CACHE: Mutex<Vec<(PathBuf, u32)>> = Mutex::new(Vec::new());
    let mut cache = CACHE.lock();
    if let Some((_, minor)) = cache.iter().find(|(path, _)| path == binary) {
        return *minor;
    }
    let mut command = Command::new(binary);
    let output = command.args(["version", "--client", "--output", "json"]).stdin(Stdio::null()).output();
    let output = output.unwrap_or_else(|error| panic!("cannot start {}: {error}", binary.display()));
    let text = String::from_utf8_lossy(&output.stdout);
    let minor = read_minor(&text).unwrap_or_else(|| panic!("{} prints no version: {text}", binary.display()));
    cache.push((binary.to_path_buf(), minor));
    minor
}

/// Parses `clientVersion.minor`, which may end with a plus: `"32+"`.
fn read_minor(version: &str) -> Option<u32> {
    let version: serde_json::Value = serde_json::from_str(version).ok()?;
    let minor = version.pointer("/clientVersion/minor")?.as_str()?;
    minor.trim_end_matches(|ch: char| !ch.is_ascii_digit()).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a fake kubectl that prints a version and otherwise runs `script`.
    fn fake_kubectl(script: &str) -> (tempfile::TempDir, Kubectl) {
        let dir = tempfile::tempdir().expect("temporary folder");
        let path = dir.path().join("kubectl");
        let text = format!(
            "#!/bin/sh\nif [ \"$1\" = version ]; then echo '{{\"clientVersion\": {{\"minor\": \"32+\"}}}}'; exit; fi\n{script}\n"
        );
        crate::process::write_script(&path, &text);
        let kubectl = Kubectl::new(&path, Path::new("/nonexistent/kubeconfig"));
        (dir, kubectl)
    }

    #[test]
    fn a_minor_version_is_read_with_or_without_a_plus() {
        assert_eq!(read_minor("{\"clientVersion\": {\"minor\": \"20\"}}"), Some(20));
        assert_eq!(read_minor("{\"clientVersion\": {\"minor\": \"32+\"}}"), Some(32));
        assert_eq!(read_minor("{\"clientVersion\": {}}"), None);
        assert_eq!(read_minor("v1.20"), None);
    }

    #[test]
    fn a_command_has_its_streams_status_home_and_namespace() {
        let (_dir, kubectl) = fake_kubectl("cat; echo \"$@\" \"$KUBECONFIG\"; echo oops >&2; test \"$HOME\" && exit 3");
        let kubectl = Kubectl { namespace: Some("n".to_owned()), ..kubectl };
        let output = kubectl.run_with(&["get", "pods"], "input\n", &[]);
        assert_eq!(output.stdout, "input\n--namespace n get pods /nonexistent/kubeconfig\n");
        assert_eq!((output.stderr.as_str(), output.status), ("oops\n", Some(3)));
        kubectl.fails(&["x"], &["oops"]);
        assert_ne!(kubectl.home.path(), Kubectl::new(&kubectl.binary, &kubectl.kubeconfig).home.path());
    }

    #[test]
    fn an_unexpected_exit_status_panics_with_the_output() {
        let (_dir, kubectl) = fake_kubectl("echo why >&2; exit 1");
        let message = |work: &(dyn Fn() + std::panic::RefUnwindSafe)| {
            *std::panic::catch_unwind(work).expect_err("panics").downcast::<String>().expect("a message")
        };
        assert!(message(&|| drop(kubectl.ok(&["get"]))).contains("why"));
        assert!(message(&|| drop(kubectl.fails(&["get"], &["other"]))).contains("must say \"other\""));
        let (_dir, kubectl) = fake_kubectl("exit 0");
        assert!(message(&|| drop(kubectl.fails(&["get"], &[]))).contains("must fail"));
    }

    #[test]
    fn a_running_command_is_read_and_ended() {
        let (_dir, kubectl) = fake_kubectl("echo one; exec sleep 98770.25");
        let running = kubectl.start(&["get", "--watch"]);
        running.wait_for_output(Duration::from_secs(10), "one");
        let pid = running.child.id();
        drop(running);
        assert!(!crate::process::is_running(pid));
    }
}
