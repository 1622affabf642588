//! The folder of a Compose project, in which a test runs `steer`.

use crate::TIMEOUT;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use steersman_tests::steer::{SteerUp, binary};
use steersman_tests::wait::eventually;
use tempfile::TempDir;

pub(crate) struct Project {
    folder: TempDir,
    kubeconfig: PathBuf,
}

impl Project {
    pub(crate) fn new(up: &SteerUp, compose_file: &str) -> Self {
        let project = Project { folder: tempfile::tempdir().unwrap(), kubeconfig: up.kubeconfig().to_owned() };
        project.write("compose.yaml", compose_file);
        project
    }

    /// Makes the following commands use another kubeconfig.
    pub(crate) fn use_kubeconfig(&mut self, kubeconfig: &Path) {
        kubeconfig.clone_into(&mut self.kubeconfig);
    }

    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        let path = self.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path().join(name)).unwrap()
    }

    /// Returns `steer` with the words of a line.
    pub(crate) fn command(&self, line: &str) -> Command {
        let mut steer = Command::new(binary());
        steer.args(line.split(' ')).current_dir(self.path());
        // No builder is in this path.
        steer.env_clear().env("PATH", self.path()).env("HOME", self.path()).env("KUBECONFIG", &self.kubeconfig);
        steer
    }

    /// Runs `steer` with the words of a line, and then with `more`.
    pub(crate) fn run(&self, line: &str, more: &[&str], input: &str) -> Output {
        let mut steer = self.command(line);
        steer.args(more);
        let mut child = steer.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        child.wait_with_output().unwrap()
    }

    /// Returns the standard output of a command that succeeds, without the last line end.
    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> String {
        let output = self.run(line, &[], "");
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
    }

    /// Returns the messages of a command that fails.
    #[track_caller]
    pub(crate) fn error(&self, line: &str) -> String {
        let output = self.run(line, &[], "");
        assert_eq!(output.status.code(), Some(1), "{line}: {output:?}");
        String::from_utf8(output.stderr).unwrap()
    }

    /// Repeats a script in the container of a service until it prints a text, and nothing else.
    #[track_caller]
    pub(crate) fn wait_in(&self, service: &str, script: &str, text: &str) {
        eventually(TIMEOUT, &format!("`{script}` prints {text:?}"), || {
            let output = self.run(&format!("compose exec {service} sh -c"), &[script], "");
            if String::from_utf8_lossy(&output.stdout).trim_end() == text { Ok(()) } else { Err(format!("{output:?}")) }
        });
    }
}
