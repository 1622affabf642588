//! A bare machine in namespaces, with a real sshd and sudo, and a stand-in for systemd.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use steersman_tests::netns::Lan;

const PATH: &str = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Dropping it kills all of its processes, like a power cut.
pub(super) struct Machine(Child);

impl Machine {
    /// Clusters that run at the same time need different hostnames, because they share this machine's cgroups.
    pub(super) fn boot(lan: &Lan, host: usize, hostname: &str, shared: &Path) -> Self {
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", "--uts", "--pid", "--fork", "--mount-proc", "sh", "-c", include_str!("machine.sh")]);
        unshare.env("PATH", PATH).env("NAME", hostname).env("SHARED", shared);
        unshare.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = lan.on(host, || unshare.spawn().unwrap());
        let mut line = String::new();
        BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "ready\n");
        Machine(child)
    }

    /// Runs a script as root in the home directory. Returns its output, as an error if it fails.
    pub(super) fn run(&self, script: &str) -> Result<String, String> {
        let pid = self.0.id();
        let mut nsenter = Command::new("nsenter");
        nsenter.args([format!("--target={pid}"), format!("--pid=/proc/{pid}/ns/pid_for_children")]);
        nsenter.args(["--mount", "--net", "--uts", "sh", "-ec", &format!("exec 2>&1; cd; {script}")]);
        let output = nsenter.env_clear().env("PATH", PATH).env("HOME", "/var/lib").output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).trim_end().to_owned();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    #[track_caller]
    pub(super) fn ok(&self, script: &str) -> String {
        self.run(script).unwrap_or_else(|output| panic!("`{script}` failed:\n{output}"))
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.run("tail -v -n 40 /var/log/s*").unwrap_or_else(|output| output));
        }
        // This closes the input of process 1.
        let _ended = self.0.wait();
    }
}
