//! Replays the scripts of the releases, which have the commands of their guides. See `docs/compatibility.md`.

use crate::netns::Hosts;
use crate::process::kill_all_using;
use crate::steer::{NO_INTERNET, binary};
use crate::tree::root;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Seconds after which a script counts as hung. Far above what the longest one takes on a busy machine.
const TIMEOUT: &str = "600";

/// Defines a test for each script of a release, by the name of its file.
#[macro_export]
macro_rules! replays {
    ($commit:literal: $($name:ident)*) => {$(
        #[test]
        #[ignore = "needs root"]
        fn $name() {
            $crate::scripts::Script::of($commit, stringify!($name)).replay();
        }
    )*};
}

/// A script in `tests/released/COMMIT/scripts`.
#[derive(Debug)]
pub struct Script {
    release: PathBuf,
    name: String,
}

impl Script {
    #[must_use]
    pub fn of(commit: &str, name: &str) -> Self {
        Self { release: root().join("tests/released").join(commit), name: name.to_owned() }
    }

    /// Returns the folder that the script knows as `docs/examples`.
    #[must_use]
    pub fn examples(&self) -> PathBuf {
        self.release.join("examples")
    }

    /// Returns the line for `sh -c` that runs the script.
    #[must_use]
    pub fn line(&self) -> String {
        let prelude = self.release.with_file_name("prelude.sh");
        let script = self.release.join("scripts").join(&self.name).with_extension("sh");
        format!(r#"exec timeout {TIMEOUT} sh -c '. "$0"; . "$1"' '{}' '{}'"#, prelude.display(), script.display())
    }

    /// Runs the script as root, on a host of its own and in a new home directory.
    ///
    /// # Panics
    /// When a command of the script fails, with all that the script has printed.
    pub fn replay(&self) {
        let home = tempfile::tempdir().expect("a temporary folder");
        let programs = home.path().join("programs");
        std::fs::create_dir(&programs).expect("created");
        let kubectl = crate::kubectl::binaries().last().expect("a kubectl");
        let restic = std::env::var_os("STEERSMAN_RESTIC").expect("`cargo xtask test --suite released` sets it");
        link(binary(), &programs.join("steer"));
        link(kubectl, &programs.join("kubectl"));
        link(&Path::new(&restic).join("restic"), &programs.join("restic"));
        std::fs::create_dir(home.path().join("docs")).expect("created");
        link(&self.examples(), &home.path().join("docs/examples"));

        let mut shell = Command::new("sh");
        shell.arg("-c").arg(self.line()).current_dir(home.path());
        let path = format!("{}:{}", programs.display(), std::env::var("PATH").expect("set"));
        shell.env_clear().env("PATH", path).env("HOME", home.path());
        // It keeps pulls on this host. kubectl would also take it for the address of the host.
        shell.env("HTTPS_PROXY", NO_INTERNET).env("NO_PROXY", "10.0.0.0/8");
        let hosts = Hosts::new(&self.name);
        let result = hosts.on(0, || run_to_end(&mut shell));
        kill_all_using(home.path());
        if let Err(output) = result {
            panic!("{}.sh has failed at its last command:\n{output}", self.name);
        }
    }
}

/// Runs a shell, and returns its output if it fails.
///
/// # Errors
/// The standard output and the standard error, in their order.
///
/// # Panics
/// When the shell cannot start.
pub fn run_to_end(shell: &mut Command) -> Result<(), String> {
    // A pipe would stay open in the processes that a failed script leaves.
    let log = tempfile::NamedTempFile::new().expect("a temporary file");
    let file = log.reopen().expect("opened");
    shell.stdin(Stdio::null()).stderr(file.try_clone().expect("a second descriptor")).stdout(file);
    if shell.status().expect("sh starts").success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&std::fs::read(log.path()).expect("read")).into_owned())
}

fn link(target: &Path, link: &Path) {
    std::os::unix::fs::symlink(target, link)
        .unwrap_or_else(|error| panic!("cannot create {}: {error}", link.display()));
}
