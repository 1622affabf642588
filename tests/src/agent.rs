//! A running `steer agent`: a node in its own process, as on another host.

use crate::process;
use crate::steer::{SteerUp, binary};
use std::net::IpAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

/// Creates a join token for one node.
///
/// # Panics
/// When the cluster does not create one.
#[must_use]
pub fn token(up: &SteerUp) -> String {
    let mut command = Command::new(binary());
    command.args(["token", "create", "--data-dir"]).arg(up.data().path());
    let output = command.stdin(Stdio::null()).output().expect("steer starts");
    assert!(output.status.success(), "no token: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("a token is text").trim().to_owned()
}

/// A running agent. Dropping it stops the agent and all processes in its directory.
#[derive(Debug)]
pub struct Agent {
    child: Child,
    data: Arc<tempfile::TempDir>,
    name: String,
    token: String,
    log: tempfile::NamedTempFile,
}

impl Agent {
    /// Joins a node with this name.
    ///
    /// # Panics
    /// When no token can be created, or the program does not start.
    #[must_use]
    pub fn join(up: &SteerUp, name: &str) -> Self {
        Self::start(up, &token(up), name)
    }

    /// Joins with this token.
    ///
    /// # Panics
    /// When the program does not start.
    #[must_use]
    pub fn start(up: &SteerUp, token: &str, name: &str) -> Self {
        let data = Arc::new(tempfile::tempdir().expect("a temporary folder"));
        Self::launch(up.url(), token, name, &[], data)
    }

    /// Joins with this token at these server addresses, separated by commas.
    ///
    /// # Panics
    /// When the program does not start.
    #[must_use]
    pub fn start_at(urls: &str, token: &str, name: &str) -> Self {
        Self::launch(urls, token, name, &[], Arc::new(tempfile::tempdir().expect("a temporary folder")))
    }

    /// Like [`Agent::start`], with the address that other nodes use.
    ///
    /// # Panics
    /// When the program does not start.
    #[must_use]
    pub fn start_with_address(up: &SteerUp, token: &str, name: &str, address: IpAddr) -> Self {
        let data = Arc::new(tempfile::tempdir().expect("a temporary folder"));
        Self::launch(up.url(), token, name, &["--node-ip", &address.to_string()], data)
    }

    /// Like [`Agent::join`], with further arguments.
    ///
    /// # Panics
    /// When the program does not start.
    #[must_use]
    pub fn join_with(up: &SteerUp, name: &str, args: &[&str]) -> Self {
        Self::launch(up.url(), &token(up), name, args, Arc::new(tempfile::tempdir().expect("a temporary folder")))
    }

    /// Like [`Agent::start_at`], with this binary.
    ///
    /// # Panics
    /// When the program does not start.
    #[must_use]
    pub fn start_binary(binary: &Path, urls: &str, token: &str, name: &str) -> Self {
        let data = Arc::new(tempfile::tempdir().expect("a temporary folder"));
        Self::launch_binary(binary, urls, token, name, &[], data)
    }

    /// Kills the agent alone and starts another binary on its data directory. Its pods run on.
    ///
    /// # Panics
    /// When the program does not start.
    #[must_use]
    pub fn replace_binary(mut self, binary: &Path, urls: &str) -> Self {
        // An error means that it has ended already.
        let _killed = self.child.kill();
        let _waited = self.child.wait();
        // While `self` is dropped, the new agent holds the directory.
        Self::launch_binary(binary, urls, &self.token, &self.name, &[], Arc::clone(&self.data))
    }

    fn launch(url: &str, token: &str, name: &str, args: &[&str], data: Arc<tempfile::TempDir>) -> Self {
        Self::launch_binary(binary(), url, token, name, args, data)
    }

    fn launch_binary(
        binary: &Path,
        url: &str,
        token: &str,
        name: &str,
        args: &[&str],
        data: Arc<tempfile::TempDir>,
    ) -> Self {
        let mut command = Command::new(binary);
        command.args(["agent", "--server", url, "--token", token, "--node-name", name, "--data-dir"]).arg(data.path());
        command.args(args);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default()).env("HOME", data.path());
        command.env("HTTPS_PROXY", crate::steer::NO_INTERNET);
        let log = tempfile::NamedTempFile::new().expect("a temporary file");
        let stderr = log.reopen().expect("the file exists");
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr).spawn();
        Agent { child: child.expect("steer starts"), data, name: name.to_owned(), token: token.to_owned(), log }
    }

    /// Returns what the agent has logged so far.
    #[must_use]
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log.path()).unwrap_or_default()
    }

    /// Returns the data directory.
    #[must_use]
    pub fn data(&self) -> &Path {
        self.data.path()
    }

    /// Kills only the agent, like a crash. The returned closure restarts it with the same data
    /// directory.
    pub fn crash(mut self) -> impl FnOnce(&SteerUp) -> Self {
        // An error means that it has already ended.
        let _killed = self.child.kill();
        let _waited = self.child.wait();
        let data = Arc::clone(&self.data);
        let name = self.name.clone();
        let token = self.token.clone();
        move |up| {
            let restarted = Self::launch(up.url(), &token, &name, &[], data);
            // The new agent holds the directory lock, so this drop keeps the processes there.
            drop(self);
            restarted
        }
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        // Errors mean that it has already ended.
        let _killed = self.child.kill();
        let _waited = self.child.wait();
        if Arc::strong_count(&self.data) == 1 {
            process::kill_all_using(self.data.path());
        }
    }
}
