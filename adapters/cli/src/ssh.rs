//! Connections through the system's `ssh`, so that the user's config, agent, jump hosts and host key checks apply.
//!
//! All commands share one connection to each machine, which stays open for a minute after its last use. That saves a
//! handshake for every request, and a passphrase or a touch of a security key for every command.

mod shell;

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
pub(crate) use shell::RootShell;
use std::fs::{DirBuilder, File};
use std::io::{self, Read as _, Seek as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use steersman_application::controllers::fnv64;
use steersman_network::outbound::{Dial, Stream};
use tokio::process::Command;

/// A dead connection ends after 15 seconds. Forwardings and commands in the user's config are for interactive logins.
const OPTIONS: [&str; 6] = [
    "-oControlPersist=60",
    "-oConnectTimeout=15",
    "-oServerAliveInterval=5",
    "-oServerAliveCountMax=3",
    "-oRemoteCommand=none",
    "-oClearAllForwardings=yes",
];
const NO_ANSWER: [&str; 4] = ["timed out", "No route to host", "Host is down", "Could not resolve hostname"];
/// How long the shared connection counts as open without asking `ssh` again.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Checks a destination, which may come from a file in someone else's repository.
pub(crate) fn parse_destination(text: &str) -> Result<String, String> {
    let is_allowed = |char: char| char.is_alphanumeric() || "@.-_:/[]%+".contains(char);
    let host = text.rsplit(['@', '/']).next().unwrap_or_default();
    let has_port = host.matches(':').count() == 1 && !text.starts_with("ssh://");
    if host.is_empty() || has_port || text.starts_with('-') || host.starts_with('-') || !text.chars().all(is_allowed) {
        return Err(format!("{text:?} is not an SSH destination: write HOST, USER@HOST or ssh://USER@HOST:PORT"));
    }
    Ok(text.to_owned())
}

/// Returns a directory for the control sockets. It must be private, and have a short path.
fn socket_directory() -> anyhow::Result<PathBuf> {
    let user = rustix::process::geteuid().as_raw();
    let base = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    let base = base.filter(|base| base.metadata().is_ok_and(|metadata| metadata.uid() == user));
    let directory = base.unwrap_or_else(|| "/tmp".into()).join(format!("steer-ssh-{user}"));
    let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
    let metadata = created.and_then(|()| directory.symlink_metadata());
    let metadata = metadata.with_context(|| format!("cannot create {}", directory.display()))?;
    let is_private = metadata.is_dir() && metadata.uid() == user && metadata.mode() & 0o077 == 0;
    ensure!(is_private, "{} is not your private directory: remove it, or set XDG_RUNTIME_DIR", directory.display());
    Ok(directory)
}

/// The way to one machine.
#[derive(Debug)]
pub(crate) struct Ssh {
    destination: String,
    directory: PathBuf,
    checked: Mutex<Option<Instant>>,
}

impl Ssh {
    pub(crate) fn new(destination: &str) -> anyhow::Result<Self> {
        let destination = parse_destination(destination).map_err(anyhow::Error::msg)?;
        Ok(Ssh { destination, directory: socket_directory()?, checked: Mutex::default() })
    }

    fn command(&self, options: &[&str]) -> Command {
        let mut command = Command::new("ssh");
        command.args(options).args(OPTIONS).arg(format!("-oControlPath=\"{}/%C\"", self.directory.display()));
        command.arg("--").arg(&self.destination).stdin(Stdio::null());
        command
    }

    /// Returns a command that uses the shared connection, and never asks the user anything.
    fn shared_command(&self, options: &[&str]) -> Command {
        self.command(&[options, &["-T", "-oControlMaster=no", "-oBatchMode=yes"]].concat())
    }

    /// Opens the shared connection, unless it is open. `ssh` may ask for a passphrase, or about the host key.
    async fn open(&self) -> anyhow::Result<()> {
        let is_fresh = || self.checked.lock().is_some_and(|time| time.elapsed() < CHECK_INTERVAL);
        if is_fresh() {
            return Ok(());
        }
        // Of two simultaneous attempts, the loser would stay in the background forever.
        let path = self.directory.join(format!("{:016x}.lock", fnv64(&[&self.destination])));
        let _turn =
            tokio::task::spawn_blocking(move || lock(&path)).await?.context("cannot lock the SSH connection")?;
        let missing = "cannot run ssh: install OpenSSH's client";
        if !is_fresh() && !self.command(&["-O", "check"]).output().await.context(missing)?.status.success() {
            // A pipe could stay open for as long as the connection does.
            let mut errors = tempfile::tempfile().context("cannot create a temporary file")?;
            let mut command = self.command(&["-N", "-f", "-oControlMaster=auto"]);
            let status = command.stdout(Stdio::null()).stderr(errors.try_clone()?).status().await.context(missing)?;
            let mut message = Vec::new();
            errors.rewind().and_then(|()| errors.read_to_end(&mut message))?;
            if !status.success() {
                return Err(login_error(&self.destination, String::from_utf8_lossy(&message).trim()));
            }
        }
        *self.checked.lock() = Some(Instant::now());
        Ok(())
    }

    /// Returns the host that the destination stands for in the user's config.
    async fn hostname(&self) -> anyhow::Result<String> {
        let config = self.command(&["-G"]).output().await?.stdout;
        let config = String::from_utf8_lossy(&config);
        let hostname = config.lines().find_map(|line| line.strip_prefix("hostname "));
        Ok(hostname.context("`ssh -G` did not print a hostname")?.to_owned())
    }
}

/// Returns `NotFound` if nothing answered. `ssh` has one exit code for all failures, so only its message tells.
fn login_error(destination: &str, message: &str) -> anyhow::Error {
    let text = format!("ssh {destination} failed: {message}");
    // A busy machine can time out after it has accepted the connection.
    let is_silent = NO_ANSWER.iter().any(|cause| message.contains(cause)) && !message.contains("banner exchange");
    if is_silent { steersman_projects::Error::NotFound(text).into() } else { anyhow::Error::msg(text) }
}

fn lock(path: &Path) -> io::Result<File> {
    let file = File::create(path)?;
    file.lock()?;
    Ok(file)
}

/// Connections to an address as seen from another machine.
pub(crate) struct Tunnel {
    pub(crate) ssh: Ssh,
    pub(crate) address: String,
}

#[async_trait::async_trait]
impl Dial for Tunnel {
    async fn dial(&self) -> io::Result<Box<dyn Stream>> {
        self.ssh.open().await.map_err(|error| io::Error::other(format!("{error:#}")))?;
        let (own, other) = UnixStream::pair()?;
        let mut command = self.ssh.shared_command(&["-W", &self.address]);
        command.stdin(OwnedFd::from(other.try_clone()?)).stdout(OwnedFd::from(other)).stderr(Stdio::null());
        // It ends with the stream. Ctrl-C must not end it earlier, because some commands still clean up then.
        command.process_group(0).spawn()?;
        own.set_nonblocking(true)?;
        Ok(Box::new(tokio::net::UnixStream::from_std(own)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_machine_that_does_not_answer_counts_as_missing() {
        for (message, is_missing) in [
            ("ssh: connect to host a port 22: Connection timed out", true),
            ("ssh: connect to host a port 22: Connection refused", false),
            ("Connection timed out during banner exchange", false),
            ("root@a: Permission denied (publickey).", false),
        ] {
            assert_eq!(login_error("a", message).is::<steersman_projects::Error>(), is_missing, "{message}");
        }
    }

    #[test]
    fn a_destination_cannot_smuggle_in_an_option_or_a_command() {
        for good in ["shop", "root@203.0.113.7", "ssh://ann@[2001:db8::1]:2222", "ann@corp.example@bastion"] {
            assert_eq!(parse_destination(good).as_deref(), Ok(good));
        }
        for bad in
            ["", "root@", "-oProxyCommand=id", "root@-oProxyCommand", "a b", "$(id)", "a;id", "a\nb", "root@a:22"]
        {
            assert!(parse_destination(bad).is_err(), "{bad}");
        }
    }
}
