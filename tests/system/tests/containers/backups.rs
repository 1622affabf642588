//! Volumes in backups.

use crate::applications::check_postgres;
use crate::catalog::publish_applications;
use crate::{TIMEOUT, has, options, shell, shell_until};
use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown, symlink};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::until;
use tempfile::TempDir;

/// Runs `steer backup` with a data directory as its home, and returns its output.
fn backup(steer: &Path, home: &Path, args: &[&str]) -> String {
    let mut command = Command::new(steer);
    command.arg("backup").args(args).env_clear().env("PATH", std::env::var_os("PATH").unwrap());
    let output = command.env("HOME", home).env("KUBECONFIG", home.join("kubeconfig")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Checks that the running database of `check_postgres` returns in an empty data directory.
pub(crate) fn check_restore_on_a_new_machine(steer: &Path, mut up: SteerUp) {
    let files = "cd /var/lib/postgresql/data; stat -c '%n %a %u %g %h %N' . PG_VERSION base own hard soft";
    let k = up.kubectl();
    shell(
        &k,
        "postgres-0",
        "cd /var/lib/postgresql/data; touch own; ln own hard; ln -s / soft; chown -h 999:8 own soft; chmod 654 own",
    );
    let before = shell(&k, "postgres-0", files);
    let old = up.data();
    let saved = backup(steer, old.path(), &["save", "--backup-dir", old.path().to_str().unwrap()]);
    has(&saved, "1 of 1 volumes saved");
    let file = saved.lines().next().unwrap().rsplit_once(' ').unwrap().1;
    up.stop(Signal::TERM);

    let new = Arc::new(tempfile::tempdir().unwrap());
    let owner = old.path().metadata().unwrap();
    for name in ["encryption.keys", "ca.crt", "ca.key"] {
        fs::copy(old.path().join(name), new.path().join(name)).unwrap();
        chown(new.path().join(name), Some(owner.uid()), Some(owner.gid())).unwrap();
    }
    has(&backup(steer, new.path(), &["restore", file, "--data-dir", new.path().to_str().unwrap()]), "keeps its name");
    let restored = SteerUp::start_binary(steer, Options { data: Some(new), ..options(&[]) });
    // Without optimization, gzip takes long on a busy machine.
    let pending = restored.data().path().join("restore-volumes");
    until(TIMEOUT * 4, "the volume is copied", || !pending.exists(), || restored.output());
    let k = restored.kubectl();
    let query = "PGPASSWORD=example psql -h postgres-0.postgres -U postgres -At -c 'select word from t'";
    shell_until(&k, "postgres-0", query, "kept");
    assert_eq!(shell(&k, "postgres-0", files), before);
    assert_eq!(k.ok(&["get", "nodes", "--output", "name"]).lines().count(), 1);
}

#[test]
#[ignore = "needs root"]
fn postgres_returns_with_its_rows_on_a_host_of_another_name() {
    publish_applications();
    let up = SteerUp::start_with(options(&["--node-name", "former-host"]));
    check_postgres(&up.kubectl());
    check_restore_on_a_new_machine(binary(), up);
}

/// A repository in a directory, and the terminal of its administrator.
pub(crate) struct Repository(TempDir);

impl Repository {
    /// Copies an empty repository whose key is cheap to derive.
    pub(crate) fn new() -> Self {
        let repository = Repository(tempfile::tempdir().unwrap());
        let dir = repository.0.path();
        let empty = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/processes/backups/empty-repository");
        assert!(Command::new("cp").arg("-R").arg(empty).arg(dir.join("repository")).status().unwrap().success());
        fs::write(dir.join("key"), "not-a-secret").unwrap();
        let restic = std::env::var_os("STEERSMAN_RESTIC").expect("run `cargo xtask test --all`, which fetches restic");
        symlink(Path::new(&restic).join("restic"), dir.join("restic")).unwrap();
        symlink(steersman_tests::kubectl::binaries().last().unwrap(), dir.join("kubectl")).unwrap();
        symlink(binary(), dir.join("steer")).unwrap();
        repository
    }

    fn path(&self) -> String {
        format!("{}:{}", self.0.path().display(), std::env::var("PATH").unwrap())
    }

    /// Starts a server that has the settings of this repository, without a schedule.
    pub(crate) fn start(&self, mut options: Options) -> SteerUp {
        options.environment = vec![
            ("PATH", self.path().into()),
            ("STEERSMAN_BACKUP_REPOSITORY", self.0.path().join("repository").into()),
            ("STEERSMAN_BACKUP_KEY_FILE", self.0.path().join("key").into()),
            ("STEERSMAN_BACKUP_SCHEDULE_CRON", "off".into()),
        ];
        SteerUp::start_with(options)
    }

    /// Runs commands on the machine of a server, and returns their output. All must succeed.
    #[track_caller]
    pub(crate) fn shell(&self, up: &SteerUp, script: &str) -> String {
        let mut shell = Command::new("timeout");
        shell.args(["300", "sh", "-ec", &format!("exec 2>&1\n{script}")]).current_dir(&self.0).env_clear();
        shell.env("PATH", self.path()).env("HOME", self.0.path()).env("KUBECONFIG", up.kubeconfig());
        let output = shell.env("STEERSMAN_DATA_DIR", up.data().path()).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{script}: {text}");
        text
    }
}

const PROJECT: &str = r#"
name: shop
services:
  migrate: {image: "busybox:1", command: "sh -c 'echo run >> /data/migrations'", volumes: ["./data:/data"]}
  web:
    image: busybox:1
    command: sh -c 'cat /data/* /pages/*; exec sleep 600'
    volumes: ["./data:/data", "pages:/pages", "./cache:/cache"]
    annotations: {steersman.io/skip-backup: /cache}
    depends_on: {migrate: {condition: service_completed_successfully}}
    stop_grace_period: 1s
volumes: {pages: {}}
"#;

#[test]
#[ignore = "needs root"]
fn a_compose_project_returns_with_its_bind_mounts_and_its_copy_writes_to_none() {
    let repository = Repository::new();
    let up = repository.start(options(&[]));
    let run = |script: &str| repository.shell(&up, script);
    fs::write(repository.0.path().join("compose.yaml"), PROJECT).unwrap();
    run("mkdir data cache; echo upload > data/file; steer apply -f compose.yaml --wait --timeout=120s");
    let k = up.kubectl().in_namespace("shop");
    shell(&k, "web-0", "echo page > /pages/file");
    let saved = run("steer backup repository save");
    has(&saved, "2 of 2 volumes saved");
    for output in [saved, run("steer backup repository list")] {
        has(&output, "/cache of shop on node");
    }

    has(&run("steer backup restore -n shop --as shop-copy"), "statefulsets.apps/web is scaled to 0");
    assert_eq!(run("kubectl get statefulset web -n shop-copy -o jsonpath={.spec.replicas}"), "0");

    run("kubectl delete namespace shop; rm -r data; steer backup restore -n shop");
    k.wait_for_output(TIMEOUT, &["logs", "web-0"], &["upload\nrun\npage\n"]);
    run("echo later > data/file; steer backup restore -n shop --path data --as earlier");
    assert_eq!(run("cat data/file earlier/file"), "later\nupload\n");
}

#[test]
#[ignore = "needs root"]
fn bind_mounts_are_saved_after_compose_down_for_as_long_as_the_volumes_exist() {
    let repository = Repository::new();
    let up = repository.start(options(&[]));
    let run = |script: &str| repository.shell(&up, script);
    fs::write(repository.0.path().join("compose.yaml"), PROJECT).unwrap();
    run("mkdir data cache; echo upload > data/file; steer compose up --wait; steer compose down");
    has(&run("steer backup save"), "2 of 2 volumes saved");
    has(&run("steer backup repository save"), "2 of 2 volumes saved");
    has(&run("rm -r data; steer backup repository save"), "no longer exists: the backup keeps its last saved files");
    run("steer backup restore -n shop");
    assert_eq!(run("cat data/file"), "upload\n");
    has(&run("steer compose down --volumes; steer backup repository save"), "0 of 0 volumes saved");
}

#[test]
#[ignore = "needs root"]
fn a_service_waits_for_a_bind_mount_that_the_restored_backup_lacks() {
    let repository = Repository::new();
    let mut up = repository.start(options(&[]));
    let project = "{name: shop, services: {db: {image: 'busybox:1', command: \"sh -c 'cat /pg/*; exec sleep 600'\", \
        volumes: ['./pg:/pg'], restart: always, stop_grace_period: 0s}}}";
    fs::write(repository.0.path().join("compose.yaml"), project).unwrap();
    repository.shell(&up, "mkdir pg; echo rows > pg/file; steer compose up --wait");
    repository.shell(&up, "steer backup save --without-volumes --backup-dir copies");
    up.stop(Signal::TERM);
    repository.shell(&up, "mv pg saved; steer backup restore copies/*.gz");

    let up = repository.start(Options { data: Some(up.data()), ..options(&[]) });
    let why = || repository.shell(&up, "steer why -n shop || true");
    until(TIMEOUT, "the diagnosis has an error", || why().contains("pg was not restored"), why);
    has(&why(), "the backup does not contain its files");
    repository.shell(&up, "test ! -e pg; mv saved pg; steer delete $(kubectl get pv -o name)");
    up.kubectl().wait_for_output(TIMEOUT, &["logs", "--namespace=shop", "db-0"], &["rows"]);
}
