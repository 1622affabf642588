//! A PostgreSQL server for tests, on a loopback port and in a temporary directory.

mod sql;

use crate::process::{self, Signal};
use crate::steer::{free_port, watchdog};
use crate::unpacked::set_library_path;
use crate::wait::eventually;
use std::collections::BTreeSet;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Timeout for a start or stop on a machine that is busy with other tests.
const TIMEOUT: Duration = Duration::from_secs(60);

/// `nobody`, since PostgreSQL refuses to run as root.
const NOBODY: u32 = 65534;

/// A PostgreSQL server. Dropping it stops it.
#[derive(Debug)]
pub struct Postgres {
    dir: tempfile::TempDir,
    /// Directory that contains `usr/lib/postgresql`.
    root: PathBuf,
    port: u16,
    running: Option<(Child, Child)>,
}

/// A paused server. Dropping it resumes the server.
#[derive(Debug)]
#[must_use]
pub struct PauseGuard {
    /// Resumes the server when its standard input closes, which also happens when the test is
    /// killed.
    waker: Child,
}

impl Drop for PauseGuard {
    fn drop(&mut self) {
        drop(self.waker.stdin.take());
        let _waited = self.waker.wait();
    }
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Returns the directory with the programs of the newest version.
fn programs(root: &Path) -> Option<PathBuf> {
    let versions = std::fs::read_dir(root.join("usr/lib/postgresql")).ok()?;
    let found = versions.flatten().map(|version| version.path().join("bin"));
    found.filter(|bin| bin.join("initdb").is_file()).max()
}

impl Postgres {
    /// Creates a database and starts its server.
    ///
    /// # Panics
    /// When PostgreSQL is missing or does not start, with its output.
    #[must_use]
    pub fn start() -> Self {
        let given = PathBuf::from(std::env::var_os("STEERSMAN_POSTGRES").unwrap_or_else(|| "/".into()));
        assert!(programs(&given).is_some(), "there is no PostgreSQL: run `cargo xtask test --all`, which fetches it");
        let dir = tempfile::tempdir().expect("a temporary folder");
        let mut root = given.clone();
        if is_root() {
            if given != Path::new("/") {
                // The original directory may not be readable by other users.
                root = dir.path().join("programs");
                let copied = Command::new("cp").arg("-r").arg(&given).arg(&root).status().expect("cp starts");
                assert!(copied.success(), "PostgreSQL cannot be copied");
            }
            chown(dir.path(), Some(NOBODY), Some(NOBODY)).expect("root may do this");
        }
        let mut server = Self { dir, root, port: free_port(), running: None };
        let mut initdb = server.command("initdb");
        initdb.args(["--username=postgres", "--auth=trust", "--no-sync", "--encoding=UTF8", "--locale=C", "--pgdata"]);
        let output = initdb.arg(server.data()).output().expect("initdb starts");
        assert!(output.status.success(), "initdb: {}", String::from_utf8_lossy(&output.stderr));
        server.restart();
        server
    }

    /// Returns the port on the loopback interface.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the data directory.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Returns a file for the encryption keys of stores, which must not be in the database.
    #[must_use]
    pub fn keys(&self) -> PathBuf {
        self.dir.path().join("encryption.keys")
    }

    /// Prepares a PostgreSQL program to run as a user other than root.
    fn command(&self, name: &str) -> Command {
        let program = programs(&self.root).expect("it was there").join(name);
        let mut command = if is_root() {
            let mut command = Command::new("setpriv");
            command.args(["--reuid=65534", "--regid=65534", "--clear-groups"]).arg(program);
            command
        } else {
            Command::new(program)
        };
        set_library_path(&mut command, &self.root);
        command.current_dir(self.dir.path()).env("LC_ALL", "C").stdin(Stdio::null());
        command
    }

    /// Restarts the server on the same port.
    ///
    /// # Panics
    /// When it does not start, with its output.
    pub fn restart(&mut self) {
        let log_path = self.dir.path().join("said");
        let mut command = self.command("postgres");
        command.arg("-D").arg(self.data()).args(["-p", &self.port.to_string(), "-c", "unix_socket_directories="]);
        for setting in ["listen_addresses=127.0.0.1", "fsync=off", "jit=off", "shared_buffers=32MB"] {
            command.args(["-c", setting]);
        }
        let log = std::fs::File::create(&log_path).expect("made");
        command.process_group(0).stdout(Stdio::null()).stderr(log);
        let child = command.spawn().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
        let watchdog = watchdog(child.id());
        self.running = Some((child, watchdog));
        eventually(TIMEOUT, "PostgreSQL takes connections", || {
            // The last line contains the state of the server.
            let state = std::fs::read_to_string(self.data().join("postmaster.pid")).unwrap_or_default();
            let ready = state.lines().last().is_some_and(|line| line.trim() == "ready");
            if ready { Ok(()) } else { Err(std::fs::read_to_string(&log_path).unwrap_or_default()) }
        });
    }

    /// Stops the server immediately, like a crash; [`Postgres::restart`] recovers committed data.
    ///
    /// # Panics
    /// When it does not end.
    pub fn crash(&mut self) {
        let Some((mut child, mut watchdog)) = self.running.take() else { return };
        let _killed = watchdog.kill();
        let _waited = watchdog.wait();
        let _sent = process::signal(child.id(), Signal::QUIT);
        eventually(TIMEOUT, "PostgreSQL ends", || match child.try_wait() {
            Ok(Some(_)) => Ok(()),
            other => Err(format!("{other:?}")),
        });
    }

    /// Copies the database, like a standby. This restarts the server.
    ///
    /// # Panics
    /// When the copy fails.
    pub fn copy(&mut self) -> PathBuf {
        self.crash();
        let copy = self.dir.path().join("copy");
        let copied = Command::new("cp").arg("-a").arg(self.data()).arg(&copy).status().expect("cp starts");
        assert!(copied.success(), "the database cannot be copied");
        self.restart();
        copy
    }

    /// Promotes a copy, like a standby after the loss of its primary. Newer data is lost.
    ///
    /// # Panics
    /// When it does not start.
    pub fn fail_over(&mut self, copy: &Path) {
        self.crash();
        std::fs::rename(self.data(), self.dir.path().join("former")).expect("the folder is ours");
        std::fs::rename(copy, self.data()).expect("the folder is ours");
        // There is nothing to restore beyond the copy, so a new timeline starts immediately.
        let settings = self.data().join("postgresql.auto.conf");
        let before = std::fs::read_to_string(&settings).expect("there");
        // A hot standby would report that it is ready while it is still read-only.
        let recovery = "restore_command = 'false'\nhot_standby = off\n";
        std::fs::write(settings, before + recovery).expect("the folder is ours");
        std::fs::write(self.data().join("recovery.signal"), "").expect("the folder is ours");
        self.restart();
    }

    /// Pauses all processes of the server: connections still open, but get no response.
    ///
    /// # Panics
    /// When the server is not running.
    pub fn pause(&self) -> PauseGuard {
        let (server, _) = self.running.as_ref().expect("it runs");
        // First the parent process, so that a second search finds all children that it had just
        // started.
        let mut stopped = BTreeSet::new();
        let mut more = vec![server.id()];
        while !more.is_empty() {
            for pid in more {
                let _sent = process::signal(pid, Signal::STOP);
                stopped.insert(pid);
            }
            more = process::using_dir(&self.data()).into_iter().filter(|pid| !stopped.contains(pid)).collect();
        }
        let pids: Vec<String> = stopped.iter().map(ToString::to_string).collect();
        let mut waker = Command::new("sh");
        waker.args(["-c", &format!("read _; kill -CONT {}", pids.join(" "))]).process_group(0).stdin(Stdio::piped());
        PauseGuard { waker: waker.spawn().expect("sh starts") }
    }

    /// Runs statements in the schema of a store and returns one text per row.
    ///
    /// # Panics
    /// When they fail, with the error message.
    #[track_caller]
    pub fn run(&self, name: &str, statements: &str) -> Vec<String> {
        let rows = sql::run(self.port, &format!("SET search_path = {name}; {statements}"));
        rows.unwrap_or_else(|error| panic!("{error}: {statements}"))
    }

    /// Restores a plain dump of `pg_dump` with the schemas and owners that it names.
    ///
    /// # Panics
    /// When a statement fails, with the error message.
    pub fn restore(&self, dump: &str) {
        sql::restore(self.port, dump).unwrap_or_else(|error| panic!("the dump cannot be restored: {error}"));
    }

    /// Returns the URL of a store; each name is a separate schema.
    #[must_use]
    pub fn url(&self, name: &str) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres?options[search_path]={name}", self.port)
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.crash();
    }
}
