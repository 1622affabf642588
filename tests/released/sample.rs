//! Unpacks and opens a release's sample data. Each folder in `data` has a README that says how its data was made.

use crate::subset::missing;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::netns::Hosts;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::unpacked::program;
use steersman_tests::wait::eventually;
use tempfile::TempDir;

/// Far longer than a start takes.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// The page in the samples' volumes. Their image has another page at the same path.
pub(crate) const PAGE: &str = "kept-by-the-claim";

/// The data of one release.
pub(crate) struct Sample {
    commit: &'static str,
    turn: Mutex<()>,
}

impl Sample {
    pub(crate) const fn of(commit: &'static str) -> Self {
        Sample { commit, turn: Mutex::new(()) }
    }

    pub(crate) fn path(&self, file: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../released/data").join(self.commit).join(file)
    }

    /// Runs a test that starts this sample's pods, on a host of its own and one test at a time. All copies of the data have
    /// the same pod UIDs, and the hosts share one cgroup tree, so a cluster that cleans up a pod would kill another
    /// cluster's copy of it.
    pub(crate) fn alone(&self, test: impl FnOnce() + Send) {
        let _turn = self.turn.lock();
        Hosts::new(self.commit).on(0, test);
    }

    /// Extracts `NAME.tar.gz`.
    pub(crate) fn extract(&self, name: &str, tar_flags: &[&str]) -> TempDir {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--gzip", "--directory"]).arg(folder.path());
        output(tar.arg("--file").arg(self.path(&format!("{name}.tar.gz"))).args(tar_flags));
        folder
    }

    /// Unpacks a data directory.
    pub(crate) fn unpack(&self, name: &str) -> Arc<TempDir> {
        Arc::new(self.extract(name, &["--strip-components=1"]))
    }

    /// Checks that each object in `NAME.lines` has its UID, its field managers and its fields. New fields are allowed.
    pub(crate) fn assert_whole(&self, kubectl: &Kubectl, name: &str) {
        for line in std::fs::read_to_string(self.path(&format!("{name}.lines"))).expect("it is there").lines() {
            let released: Value = serde_json::from_str(line).expect("a line is a list");
            let kind = released[0].as_str().expect("a resource");
            let name = released[1].as_str().expect("a name");
            let mut get = vec!["get", kind, name, "--namespace=depot"];
            // kubectl 1.20 always shows them.
            get.extend((kubectl.minor() > 20).then_some("--show-managed-fields"));
            let object = kubectl.json(&get);
            let entries = object["metadata"]["managedFields"].as_array().into_iter().flatten();
            let managers: Vec<_> = entries.filter(|it| it["operation"] == "Apply").map(|it| &it["manager"]).collect();
            let now = json!([kind, name, object["metadata"]["uid"], managers, object]);
            assert_eq!(missing(&released, &now), None, "{line}\nnow: {now}");
        }
    }

    /// Runs `steer` in the sample's folder, and returns its output.
    pub(crate) fn steer(&self, up: &SteerUp, line: &str) -> String {
        let mut steer = Command::new(binary());
        output(steer.env_clear().env("KUBECONFIG", up.kubeconfig()).current_dir(self.path("")).args(line.split(' ')))
    }

    /// Checks a project that was deployed with `EDITION=first`, with `EDITION=second` and as a preview. It has to serve the
    /// page in its volume, including after a rollback and after another deploy.
    pub(crate) fn assert_rolls_back_and_deploys(&self, up: &SteerUp) {
        let released = self.unpack("raft-store");
        let kubectl = up.kubectl();
        wait_for_page(released.path(), "https://keeper.localhost", PAGE);
        wait_for_page(released.path(), "https://trial.keeper.localhost", "from-the-image");
        assert_eq!(edition(&kubectl), "second");

        self.steer(up, "rollback 1 -n depot");
        assert_eq!(edition(&kubectl), "first");
        wait_for_page(released.path(), "https://keeper.localhost", PAGE);
        assert_eq!(kubectl.json(&["get", "release", "depot-3", "--namespace=depot"])["spec"]["rollbackTo"], 1);

        self.steer(up, "deploy -f project --observe 0s");
        assert_eq!(edition(&kubectl), "second");
        wait_for_page(released.path(), "https://keeper.localhost", PAGE);
    }
}

/// Returns the output of a command that has to succeed.
pub(crate) fn output(command: &mut Command) -> String {
    let output = command.output().expect("it starts");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Opens a data directory with the node that wrote it.
pub(crate) fn open(data: Arc<TempDir>, flags: &[&str]) -> SteerUp {
    SteerUp::start_with(Options { data: Some(data), ..Options::with(&[&["--node-name", "node-1"], flags].concat()) })
}

/// Restores a backup file of the data directory `old` into an empty directory, and returns that directory.
pub(crate) fn restore_file(old: &Path, backup: &str) -> Arc<TempDir> {
    let data = Arc::new(tempfile::tempdir().expect("a temporary folder"));
    std::fs::copy(old.join("encryption.keys"), data.path().join("encryption.keys")).expect("copied");
    let mut restore = Command::new(binary());
    restore.env_clear().env("HOME", data.path()).args(["backup", "restore", "--data-dir"]).arg(data.path());
    output(restore.arg(old.join(backup)));
    data
}

/// Returns a data directory that has only the images of `old`, which backups before 0.1.5 do not contain.
pub(crate) fn with_images_of(old: &Path) -> Arc<TempDir> {
    let data = Arc::new(tempfile::tempdir().expect("a temporary folder"));
    output(Command::new("cp").arg("--archive").arg(old.join("images")).arg(data.path()));
    data
}

/// Starts a cluster from the latest backup in an extracted `repository.tar.gz`.
pub(crate) fn restore_repository(backups: &Path, data: Option<Arc<TempDir>>) -> SteerUp {
    let restic = std::env::var("STEERSMAN_RESTIC").expect("`cargo xtask test --suite released` sets it");
    let path = format!("{restic}:{}", std::env::var("PATH").expect("set"));
    let repository = format!("--backup-repository={}", backups.join("repository").display());
    let key = format!("--backup-key-file={}", backups.join("backup.key").display());
    SteerUp::start_with(Options {
        data,
        environment: vec![("PATH", path.into())],
        ..Options::with(&["--restore", "latest", &repository, &key])
    })
}

/// Waits until a URL responds with `text`, and accepts only certificates from the CA in the data directory `trusted`.
pub(crate) fn wait_for_page(trusted: &Path, url: &str, text: &str) {
    eventually(TIMEOUT, &format!("{url} answers"), || {
        let mut curl = program("STEERSMAN_CURL", "curl");
        curl.args(["-qsS", "--noproxy", "*", "-m", "20", "--cacert"]).arg(trusted.join("ca.crt"));
        let seen = curl.arg(url).output().expect("curl starts");
        if seen.stdout.starts_with(text.as_bytes()) { Ok(()) } else { Err(format!("{seen:?}")) }
    });
}

/// Returns the variable `EDITION` of the pod `web-0`, which tells the releases of the sample projects apart.
fn edition(kubectl: &Kubectl) -> String {
    let pod = kubectl.json(&["get", "pod", "web-0", "--namespace=depot"]);
    let variables = pod["spec"]["containers"][0]["env"].as_array().expect("it has variables");
    let variable = variables.iter().find(|it| it["name"] == "EDITION").expect("EDITION is set");
    if let Some(value) = variable["value"].as_str() {
        return value.to_owned();
    }
    let [secret, key] =
        ["name", "key"].map(|field| variable["valueFrom"]["secretKeyRef"][field].as_str().expect(field));
    let template = format!("--output=go-template={{{{index .data {key:?} | base64decode}}}}");
    kubectl.ok(&["get", "secret", secret, "--namespace=depot", &template])
}
