//! A cluster in a mount namespace of its own, for tests that change the mounts or the files of its host.

use std::fs::read_link;
use std::process::Command;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::process::write_script;
use steersman_tests::steer::{SteerUp, binary};

/// A host whose mounts are all private, as without systemd. Its `/var/lib` is empty, for the link `kubelet`.
pub(crate) struct OwnHost {
    pub(crate) up: SteerUp,
    pub(crate) k: Kubectl,
    dir: tempfile::TempDir,
}

impl OwnHost {
    /// Runs a script in an empty tmpfs, and starts the cluster. `$DIR` in the script and the flags is that directory.
    pub(crate) fn start(setup: &str, flags: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let files = dir.path().join("files").display().to_string();
        let steer = binary().display();
        let script = format!(
            r#"#!/bin/sh
set -e
[ -n "$DIR" ] || DIR={files} exec unshare --mount "$0" "$@"
mount -t tmpfs none /var/lib
mkdir "$DIR"
mount -t tmpfs none "$DIR"
cd "$DIR"
{setup}
cd /
exec {steer} "$@"
"#
        );
        write_script(&dir.path().join("steer"), &script);
        let flags: Vec<String> = flags.iter().map(|flag| flag.replace("$DIR", &files)).collect();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let up = SteerUp::start_binary(&dir.path().join("steer"), crate::options(&flags));
        OwnHost { k: up.kubectl(), up, dir }
    }

    /// Returns the path of a file in `$DIR`.
    pub(crate) fn path(&self, name: &str) -> String {
        self.dir.path().join("files").join(name).display().to_string()
    }

    /// Runs a script on the host in `$DIR`, and returns its output without the last line end.
    #[track_caller]
    pub(crate) fn shell(&self, script: &str) -> String {
        let pid = self.up.pid().to_string();
        let mounts_of = |process: &str| read_link(format!("/proc/{process}/ns/mnt")).unwrap();
        assert_ne!(mounts_of(&pid), mounts_of("self"), "the script would change the mounts of this machine");
        let mut command = Command::new("nsenter");
        command.args(["--mount", "--target", &pid, "sh", "-ec"]);
        let output = command.arg(format!("cd {}; {script}", self.path(""))).output().unwrap();
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
    }
}
