//! Backups in a restic repository, with the real program. `cargo xtask suite s3` runs one of the tests with a bucket.

mod jobs;
mod recovery;

use super::{backup, command, names, ok, refused, text};
use serde_json::{Value, json};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::{Kubectl, Running};
use steersman_tests::process::{Signal, write_script};
use steersman_tests::s3::S3Server;
use steersman_tests::steer::{Options, SteerUp, binary, free_address};
use steersman_tests::wait::{eventually, until};
use tempfile::TempDir;

/// With a key from `init`, each run of restic takes half a second for that key, and a step has up to twenty of them.
const TIMEOUT: Duration = Duration::from_secs(180);

/// A repository, and a `restic` that fails as the file `fault` says.
pub(crate) struct Repository {
    dir: TempDir,
    pub(super) address: String,
}

impl Repository {
    /// Copies an empty repository whose key has the cheapest parameters of scrypt, which `restic init` never chooses.
    pub(crate) fn in_directory() -> Self {
        let dir = tempfile::tempdir().expect("a folder");
        let address = text(&dir.path().join("repository"));
        let empty = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/processes/backups/empty-repository");
        ok(&Command::new("cp").arg("-R").arg(empty).arg(&address).output().expect("it starts"));
        fs::write(dir.path().join("key"), "not-a-secret").expect("written");
        Self::create(dir, address, "")
    }

    /// Creates a repository and its key as a user does: in a bucket of this server, or else in a directory.
    fn initialized(server: Option<&S3Server>) -> Self {
        let dir = tempfile::tempdir().expect("a folder");
        let address = match server {
            Some(server) => format!("s3:{}/backups/shop", server.url()),
            None => text(&dir.path().join("repository")),
        };
        let repository = Self::create(dir, address, &server.map(S3Server::variables).unwrap_or_default());
        assert!(ok(&repository.run(&["repository", "init"])).contains("keep a copy of"));
        repository
    }

    fn create(dir: TempDir, address: String, variables: &str) -> Self {
        let programs = std::env::var_os("STEERSMAN_RESTIC")
            .expect("there is no restic: run `cargo xtask test --suite processes`, which fetches it");
        let real = text(&Path::new(&programs).join("restic"));
        let home = text(dir.path());
        let script = format!(
            r#"#!/bin/sh
case "$(cat '{home}/fault') $*" in
"full backup "*) ulimit -f 64 ;;
locked*" backup "*)
    sed -i -e 's/^locked$/none/' -e 's/^locked-twice$/locked/' '{home}/fault'
    echo 'unable to create lock in backend: repository is already locked exclusively by PID 1 on other' >&2
    exit 1 ;;
"gone "*)
    echo 'Fatal: there is no such bucket' >&2
    exit 1 ;;
"hold backup "*)
    exec >/dev/null 2>&1
    : >'{home}/held'
    while [ -e '{home}/held' ]; do sleep 0.05; done
    '{real}' "$@"
    : >'{home}/ended'
    exit ;;
"slow backup "*)
    echo none >'{home}/fault'
    : >'{home}/held'
    while [ -e '{home}/held' ]; do sleep 0.05; done ;;
"cut dump "*/volume.tar)
    '{real}' "$@" | head -c 1000000
    echo 'the bucket is gone' >&2
    exit 1 ;;
esac
exec '{real}' "$@"
"#
        );
        write_script(&dir.path().join("restic"), &script);
        fs::write(dir.path().join("variables"), variables).expect("written");
        let repository = Repository { dir, address };
        repository.set_fault("none");
        repository
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn set_fault(&self, fault: &str) {
        fs::write(self.file("fault"), fault).expect("written");
    }

    pub(crate) fn path(&self) -> OsString {
        let installed = std::env::var_os("PATH").unwrap_or_default();
        let all = std::iter::once(self.dir.path().to_owned()).chain(std::env::split_paths(&installed));
        std::env::join_paths(all).expect("no path has a colon")
    }

    pub(crate) fn flags(&self) -> [String; 3] {
        [
            format!("--backup-repository={}", self.address),
            format!("--backup-key-file={}", self.file("key").display()),
            format!("--backup-env-file={}", self.file("variables").display()),
        ]
    }

    /// Runs `steer backup` on this repository, without a server.
    fn run(&self, words: &[&str]) -> Output {
        let mut steer = Command::new(binary());
        steer.arg("backup").args(words).args(self.flags());
        steer.env_clear().env("PATH", self.path()).env("HOME", self.dir.path()).output().expect("it starts")
    }

    /// Runs a script that uses the repository in a directory with restic alone, and returns its output.
    fn shell(&self, script: &str) -> String {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).current_dir(self.dir.path()).env_clear().env("PATH", self.path());
        shell.env("HOME", self.dir.path()).env("RESTIC_REPOSITORY", &self.address).env("RESTIC_PASSWORD_FILE", "key");
        ok(&shell.output().expect("it starts"))
    }

    /// Starts a cluster with this repository. It has no schedule, unless the arguments set one.
    fn start(&self, args: &[&str], data: Option<Arc<TempDir>>) -> SteerUp {
        self.start_with(Options { data, ..Options::with(args) })
    }

    fn start_with(&self, mut options: Options) -> SteerUp {
        options.args.extend(self.flags());
        options.environment = vec![
            ("PATH", self.path()),
            ("RUST_LOG", "warn,steersman::backups=info".into()),
            ("STEERSMAN_BACKUP_SCHEDULE_CRON", "off".into()),
        ];
        SteerUp::start_with(options)
    }

    /// Starts the Deployment `db` in the namespace `shop`, with a Secret. Its pod prints the file `word` of each claim when
    /// it starts. Returns the directories of the claims.
    fn deploy<const N: usize>(&self, k: &Kubectl, claims: [&str; N]) -> [PathBuf; N] {
        let mounts = self.file("mounts");
        fs::create_dir(&mounts).expect("made");
        let mut items = Vec::new();
        for claim in claims {
            items.push(json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": claim},
                "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}));
        }
        let volumes =
            claims.map(|claim| json!({"name": claim, "persistentVolumeClaim": {"claimName": claim}})).to_vec();
        let paths = claims.map(|claim| json!({"name": claim, "mountPath": text(&mounts.join(claim))})).to_vec();
        let container = json!({"name": "main", "image": "none", "workingDir": text(&mounts), "volumeMounts": paths,
            "command": ["sh", "-c", "cat */word; echo started; exec sleep 1000"]});
        let pod = json!({"runtimeClassName": "process", "terminationGracePeriodSeconds": 1, "containers": [container],
            "volumes": volumes});
        items.push(json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "db"}, "spec": {
            "selector": {"matchLabels": {"app": "db"}}, "template": {"metadata": {"labels": {"app": "db"}}, "spec": pod}}}));
        k.ok(&["create", "namespace", "shop"]);
        k.ok(&["create", "secret", "generic", "egg", "--namespace=shop", "--from-literal=name=canary"]);
        let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
        k.ok_with(&["apply", "--namespace=shop", "-f", "-"], &list.to_string());
        wait_for_log(k, &["started"]);
        claims.map(|claim| directory_of(k, claim))
    }

    /// Removes the links of the pods on a lost machine, since its successor is the same one.
    fn forget_mounts(&self) {
        fs::remove_dir_all(self.file("mounts")).expect("removed");
        fs::create_dir(self.file("mounts")).expect("made");
    }
}

/// Runs `steer backup repository` as a client of a cluster.
fn ask(up: &SteerUp, words: &[&str]) -> Output {
    backup(up, &[&["repository"], words].concat())
}

fn wait_for_log(k: &Kubectl, words: &[&str]) {
    k.wait_for_output(TIMEOUT, &["logs", "--namespace=shop", "--selector=app=db"], words);
}

fn volume_of(k: &Kubectl, claim: &str) -> Value {
    let name = k.ok(&["get", "pvc", claim, "--namespace=shop", "--output=jsonpath={.spec.volumeName}"]);
    k.json(&["get", "pv", &name])
}

fn directory_of(k: &Kubectl, claim: &str) -> PathBuf {
    volume_of(k, claim)["spec"]["local"]["path"].as_str().expect("a local volume").into()
}

fn write_word(directory: &Path, word: &str) {
    fs::write(directory.join("word"), word).expect("written");
}

fn word(directory: &Path) -> String {
    fs::read_to_string(directory.join("word")).expect("the volume has the file")
}

fn write_noise(path: &Path, mebibytes: u64) {
    let mut noise = File::open("/dev/urandom").expect("it exists").take(mebibytes << 20);
    io::copy(&mut noise, &mut File::create(path).expect("made")).expect("written");
}

fn assert_secret(k: &Kubectl) {
    assert_eq!(k.ok(&["get", "secret", "egg", "--namespace=shop", "--output=jsonpath={.data.name}"]), "Y2FuYXJ5");
}

fn join(up: &SteerUp, name: &str) -> Agent {
    let agent = Agent::join(up, name);
    let ready = r#"{.status.conditions[?(@.type=="Ready")].status}"#;
    up.kubectl().wait_for(TIMEOUT, &format!("node/{name}"), ready, "True");
    agent
}

#[test]
fn a_claim_that_is_deleted_during_a_backup_keeps_its_previous_copy() {
    let repository = Repository::in_directory();
    let up = repository.start(&[], None);
    let k = up.kubectl();
    let directories = repository.deploy(&k, ["db", "log"]);
    directories.iter().for_each(|directory| write_word(directory, "early"));
    ok(&ask(&up, &["save"]));
    // Without a pod, the claims are saved one after the other.
    k.ok(&["delete", "deployment", "db", "--namespace=shop", "--cascade=foreground"]);
    directories.iter().for_each(|directory| write_word(directory, "much later"));

    repository.set_fault("slow");
    let client = Running::start(command(&up, &["repository", "save"]));
    until(TIMEOUT, "restic is started", || repository.file("held").exists(), || up.output());
    k.ok(&["delete", "pvc", "db", "log", "--namespace=shop"]);
    until(TIMEOUT, "a volume is deleted", || directories.iter().any(|it| !it.exists()), || up.output());
    let volumes = || k.ok(&["get", "pv", "--output=jsonpath={.items[*].status.phase}"]);
    until(TIMEOUT, "both volumes are released", || !volumes().contains("Bound"), volumes);
    fs::remove_file(repository.file("held")).expect("removed");
    let saved = client.finish(TIMEOUT);
    assert_eq!(saved.status, Some(0), "{saved}");
    assert!(saved.to_string().contains("was deleted during the backup, which reuses its files"), "{saved}");
}

#[test]
fn claims_and_namespaces_are_restored_into_the_running_cluster_or_by_restic_alone() {
    let repository = Repository::in_directory();
    let up = repository.start(&["--nodes", "0"], None);
    let k = up.kubectl();
    let _first = join(&up, "first");
    let [tables, log] = repository.deploy(&k, ["tables", "log"]);
    write_noise(&tables.join("large"), 12);
    fs::write(tables.join(OsStr::from_bytes(b"not \xff text")), "odd").expect("written");
    std::os::unix::fs::symlink("/nowhere", tables.join("link")).expect("linked");
    write_word(&tables, "former");
    write_word(&log, "entry");
    assert!(ok(&ask(&up, &["save"])).contains("2 of 2 volumes saved"));

    // The changed file is the last one of the archive, and restic's chunks have at most 8 MiB.
    write_word(&tables, "early!");
    let printed = ok(&ask(&up, &["save"]));
    let line = printed.lines().rfind(|line| line.starts_with("claim shop/tables")).expect("it names the claim");
    let (_, added) = line.split_once("12.0 MiB read, ").unwrap_or_else(|| panic!("it has not read all: {printed}"));
    assert!(added.split(' ').next().expect("a size").parse::<f64>().expect("a number") < 9.0, "{line}");
    let unpack = "mkdir alone && restic dump --tag claim=shop/tables latest /volume.tar | tar -x -C alone";
    repository.shell(&format!("{unpack} && diff -r --no-dereference alone '{}'", tables.display()));

    write_word(&tables, "late");
    let restore = |words: &[&str]| backup(&up, &[&["restore", "--namespace=shop"], words].concat());
    refused(&restore(&["--claim=tables"]), "already exists and keeps its files");
    refused(&restore(&[]), "-n shop --replace`");
    let second = join(&up, "second");
    assert!(ok(&restore(&["--claim=tables", "--as=copy", "--node=second"])).contains("claim shop/copy is restored"));
    let copy = directory_of(&k, "copy");
    assert!(copy.starts_with(second.data().canonicalize().expect("it exists")), "{}", copy.display());
    repository.shell(&format!("diff -r --no-dereference alone '{}'", copy.display()));
    assert_eq!(word(&tables), "late");

    ok(&restore(&["--claim=tables", "--replace"]));
    wait_for_log(&k, &["early!"]);
    assert_eq!(word(&tables.with_extension("before-restore-1")), "late");

    k.ok(&["delete", "namespace", "shop", "--timeout=180s"]);
    ok(&restore(&[]));
    wait_for_log(&k, &["early!", "entry"]);
    assert_secret(&k);
}

#[test]
fn the_claim_of_a_lost_node_keeps_its_last_copy_and_returns_on_another_node() {
    let repository = Repository::in_directory();
    let up = repository.start(&["--nodes", "0", "--backup-keep", "last=1"], None);
    let k = up.kubectl();
    let first = join(&up, "first");
    let [db] = repository.deploy(&k, ["db"]);
    write_word(&db, "early");
    let printed = ok(&ask(&up, &["save"]));
    let (_, whole) = printed.trim().rsplit_once(" saved as ").expect("it prints the name");

    drop(first);
    repository.forget_mounts();
    refused(&ask(&up, &["save"]), &format!("the backup reuses its files from {whole}"));
    assert!(ok(&ask(&up, &["prune"])).contains(&format!("{whole} removed")));
    let listed = ok(&ask(&up, &["list"]));
    assert!(listed.matches(" 0/1 ").count() == 1 && !listed.contains(" 1/1 "), "{listed}");
    assert!(listed.contains("not saved: claim shop/db"), "{listed}");

    let _second = join(&up, "second");
    k.ok(&["delete", "node", "first"]);
    let printed = ok(&backup(&up, &["restore", "--namespace=shop", "--claim=db", "--replace"]));
    assert!(printed.contains(&format!("they are from {whole}")), "{printed}");
    wait_for_log(&k, &["early"]);
}

#[test]
fn init_creates_a_repository_once_and_leaves_no_useless_key() {
    let repository = Repository::initialized(None);
    assert!(ok(&repository.run(&["repository", "list"])).contains("has no backups"));
    fs::remove_file(repository.file("key")).expect("init has written it");
    refused(&repository.run(&["repository", "init"]), "restic init failed");
    assert!(!repository.file("key").exists());
}

#[test]
fn a_new_machine_starts_from_the_scheduled_backups_and_one_key() {
    let bucket = S3Server::start_if_provided();
    let repository = match &bucket {
        Some(server) => Repository::initialized(Some(server)),
        None => Repository::in_directory(),
    };
    let mut up = repository.start(&["--node-name", "old"], None);
    let [db] = repository.deploy(&up.kubectl(), ["db"]);
    write_word(&db, "early");
    let data = up.data();
    let authority = fs::read(data.path().join("ca.key")).expect("it exists");
    up.stop(Signal::TERM);
    drop(up);

    let mut up = repository.start(&["--backup-schedule-cron", "@every 1s", "--backup-keep", "last=1"], Some(data));
    let has_pruned = || up.output().lines().any(|line| line.contains("scheduled-") && line.contains(" removed"));
    until(TIMEOUT, "the second backup replaces the first", has_pruned, || up.output());
    let metrics = up.kubectl().ok(&["get", "--raw", "/metrics"]);
    assert!(metrics.contains("\nsteersman_backup_repository_last_success_timestamp_seconds "), "{metrics}");
    repository.set_fault("gone");
    let steer = up.kubectl().with_program(binary());
    let why = || steer.run(&["why"]).stdout;
    until(TIMEOUT, "the failure is a finding", || why().contains("there is no such bucket"), why);
    up.stop(Signal::KILL);
    drop(up);
    repository.forget_mounts();
    repository.set_fault("none");

    let data = Arc::new(tempfile::tempdir().expect("a folder"));
    let key = fs::read(repository.file("key")).expect("it exists");
    fs::write(repository.file("key"), "another").expect("written");
    refused(&repository.run(&["restore", "latest", "--data-dir", &text(data.path())]), "wrong password");
    assert_eq!(names(data.path()), Vec::<String>::new());
    fs::write(repository.file("key"), key).expect("written");

    let mut up = repository.start(&["--restore", "latest"], Some(data.clone()));
    let k = up.kubectl();
    wait_for_log(&k, &["early"]);
    assert_eq!(word(&data.path().join("nodes/old/volumes").join(db.file_name().expect("a name"))), "early");
    assert_secret(&k);
    assert_eq!(fs::read(data.path().join("ca.key")).expect("restored"), authority);
    k.ok(&["create", "configmap", "later"]);
    up.stop(Signal::TERM);
    repository.set_fault("gone");
    let mut up = repository.start(&["--restore", "latest"], Some(data.clone()));
    up.stop(Signal::TERM);
    // The directory of an earlier release has no record of its restore.
    repository.set_fault("none");
    fs::remove_file(data.path().join("restored-from")).expect("the restore has written it");
    let up = repository.start(&["--restore", "latest"], Some(data));
    up.kubectl().ok(&["get", "configmap", "later"]);
}

#[test]
fn failed_backups_leave_no_snapshot_and_a_failed_restore_leaves_the_files() {
    let repository = Repository::in_directory();
    let mut up = repository.start(&[], None);
    let [db] = repository.deploy(&up.kubectl(), ["db"]);
    write_word(&db, "early");
    write_noise(&db.join("large"), 3);
    let printed = ok(&ask(&up, &["save"]));
    let first_name = printed.trim().rsplit_once(" saved as ").expect("it prints the name").1.to_owned();
    write_word(&db, "late");
    write_noise(&db.join("large"), 3);

    repository.set_fault("full");
    refused(&ask(&up, &["save"]), "file too large");
    // The server dies in the middle of the archive, and restic lives on.
    repository.set_fault("hold");
    let client = Running::start(command(&up, &["repository", "save"]));
    until(TIMEOUT, "restic is started", || repository.file("held").exists(), || up.output());
    let data = up.data();
    up.stop(Signal::KILL);
    assert_eq!(client.finish(TIMEOUT).status, Some(1));
    fs::remove_file(repository.file("held")).expect("removed");
    eventually(TIMEOUT, "restic ends", || fs::metadata(repository.file("ended")).map_err(|error| error.to_string()));
    assert_eq!(names(&repository.file("repository/snapshots")).len(), 2, "the volume and the objects of one backup");

    repository.set_fault("cut");
    let up = repository.start(&[], Some(data));
    wait_for_log(&up.kubectl(), &["started"]);
    let pod = || up.kubectl().ok(&["get", "pods", "--namespace=shop", "--output=jsonpath={.items[*].metadata.uid}"]);
    let before = pod();
    refused(&backup(&up, &["restore", "--namespace=shop", "--claim=db", "--replace"]), "the bucket is gone");
    assert_eq!((word(&db).as_str(), pod()), ("late", before));
    let copy = ["restore", "--namespace=shop", "--claim=db", "--as=copy"];
    refused(&backup(&up, &copy), "delete the claim to abandon the restore");
    repository.set_fault("none");
    refused(&ask(&up, &["save"]), "its restore is not complete");
    let printed = ok(&backup(&up, &[&copy[..], &[first_name.as_str()]].concat()));
    assert!(!printed.contains("failed"), "{printed}");
    ok(&backup(&up, &["restore", &first_name, "--namespace=shop", "--claim=db", "--replace"]));
    wait_for_log(&up.kubectl(), &["early"]);
}

#[test]
fn a_standby_that_is_newer_than_the_backup_outlives_the_server() {
    let repository = Repository::in_directory();
    let listen = Some(free_address());
    let start = |args: &[&str]| repository.start_with(Options { listen: listen.clone(), ..Options::with(args) });
    let mut up = start(&["--node-name", "old"]);
    let k = up.kubectl().in_namespace("shop");
    let [db] = repository.deploy(&up.kubectl(), ["db"]);
    let _second = join(&up, "second");
    write_word(&db, "early");
    ok(&ask(&up, &["save"]));
    write_word(&db, "late");
    // The times of backups and rounds are whole seconds.
    let second = || SystemTime::now().duration_since(UNIX_EPOCH).expect("it is later").as_secs();
    let saved = second();
    until(TIMEOUT, "the next second begins", || second() > saved, String::new);
    k.ok(&["annotate", "pvc", "db", "steersman.io/standby=1h"]);
    k.wait_for(TIMEOUT, "pvc/db", r#"{.status.conditions[?(@.type=="Standby")].status}"#, "True");
    up.stop(Signal::KILL);
    drop(up);
    repository.forget_mounts();

    let up = start(&["--restore", "latest"]);
    let k = up.kubectl().in_namespace("shop");
    k.wait_for_output(TIMEOUT, &["get", "events", "--field-selector=reason=RestoreSkipped"], &["promote it"]);
    k.wait_for(TIMEOUT, "pvc/db", r"{.metadata.annotations.steersman\.io/standby}", "5m");
    assert!(volume_of(&up.kubectl(), "db")["metadata"]["annotations"]["steersman.io/last-backup"].is_string());
    let steer = up.kubectl().with_program(binary());
    let promote = || steer.run(&["volume", "promote", "db", "--namespace=shop"]);
    until(TIMEOUT, "the standby is promoted", || promote().status == Some(0), || promote().to_string());
    wait_for_log(&up.kubectl(), &["late"]);
}

#[test]
fn a_backup_has_what_a_tenant_makes_hard_and_a_damaged_repository_is_a_finding() {
    let repository = Repository::in_directory();
    let up = repository.start(&[], None);
    let k = up.kubectl();
    let [db] = repository.deploy(&k, ["db"]);
    write_word(&db, "early");
    File::create(db.join("disk.img")).and_then(|image| image.set_len(1000 << 30)).expect("a hole");
    k.ok(&["delete", "pv", &text(db.file_name().expect("a name").as_ref()), "--wait=false"]);
    repository.set_fault("locked-twice");
    let printed = ok(&ask(&up, &["save"]));
    for part in ["waiting for up to 10 minutes", "1 of 1 volumes saved", "will be deleted along with that claim"] {
        assert!(printed.contains(part), "{printed}");
    }
    let unpack = "mkdir alone && restic dump --tag claim=shop/db latest /volume.tar | tar -x -C alone";
    assert_eq!(repository.shell(&format!("{unpack} && stat -c '%s %b' alone/disk.img")), "1073741824000 0\n");
    // Files that have just changed are read once more, since a further change could leave their times as they are.
    let save = || ok(&ask(&up, &["save"]));
    until(TIMEOUT, "the volume is not read again", || save().contains("claim shop/db: unchanged"), save);

    write_noise(&db.join("large"), 3);
    save();
    repository.shell("find repository/data -size +1M -delete");
    refused(&ask(&up, &["save"]), "is damaged");
    let why = || k.with_program(binary()).run(&["why"]).stdout;
    assert!(why().contains("is damaged"), "{}", why());

    // The remedy of the finding.
    ok(&ask(&up, &["repair"]));
    assert!(!why().contains("is damaged"), "{}", why());
}
