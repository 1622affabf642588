//! Scheduled backups, and restores into every store, also after an interruption.

mod defaults;
mod moments;
pub(super) mod repository;
mod stores;
mod volumes;

use super::TIMEOUT;
use super::servers::{Backend, server_token};
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::postgres::Postgres;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::{eventually, until};

/// Runs `steer backup` as a client of a cluster, without settings.
fn backup(up: &SteerUp, words: &[&str]) -> Output {
    command(up, words).output().expect("it starts")
}

fn command(up: &SteerUp, words: &[&str]) -> Command {
    let mut command = Command::new(binary());
    let home = up.data();
    command.arg("backup").args(words).env_clear().env("HOME", home.path()).env("KUBECONFIG", up.kubeconfig());
    command
}

fn output_text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

#[track_caller]
fn ok(output: &Output) -> String {
    assert!(output.status.success(), "{}", output_text(output));
    output_text(output)
}

#[track_caller]
fn refused(output: &Output, reason: &str) {
    assert!(
        !output.status.success() && output_text(output).contains(reason),
        "it must say {reason:?}: {}",
        output_text(output)
    );
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

fn names(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut names: Vec<_> = entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

/// Starts a cluster without nodes on an existing data directory.
fn restart(data: Arc<tempfile::TempDir>, more: &[&str]) -> SteerUp {
    let options = Options::with(&[&["--nodes", "0", "--backup-schedule-cron", "off"], more].concat());
    SteerUp::start_with(Options { data: Some(data), ..options })
}

/// Creates a ConfigMap and a Secret, a backup of them, and then another ConfigMap. Returns the path.
fn with_backup(up: &SteerUp) -> String {
    let k = up.kubectl();
    k.ok(&["create", "configmap", "early"]);
    k.ok(&["create", "secret", "generic", "egg", "--from-literal=name=canary"]);
    let data = up.data();
    let printed = ok(&backup(up, &["save", "--backup-dir", &text(&data.path().join("copies"))]));
    k.ok(&["create", "configmap", "late"]);
    printed.trim().rsplit_once(" saved to ").expect("it prints the path").1.to_owned()
}

#[track_caller]
fn assert_restored(k: &Kubectl) {
    k.ok(&["get", "configmap", "early"]);
    k.fails(&["get", "configmap", "late"], &["not found"]);
    assert_eq!(k.ok(&["get", "secret", "egg", "--output", "jsonpath={.data.name}"]), "Y2FuYXJ5");
}

#[test]
fn backups_run_on_schedule_and_failures_are_reported() {
    let every = ["--nodes", "0", "--backup-schedule-cron", "@every 1s"];
    let up = SteerUp::start_with(Options::with(&[&every[..], &["--backup-retention", "2"]].concat()));
    let dir = up.data().path().join("backups");
    let whole = |name: &String| name.starts_with("scheduled-") && name.ends_with(".state.gz");
    let first = eventually(TIMEOUT, "a backup", || names(&dir).into_iter().find(whole).ok_or("none yet".to_owned()));
    let there = || names(&dir);
    until(
        TIMEOUT,
        "the first one goes when there are two newer ones",
        || !there().contains(&first),
        || format!("{:?}", there()),
    );
    assert!(there().iter().filter(|name| whole(name)).count() <= 3, "{:?}", there());
    let metrics = up.kubectl().ok(&["get", "--raw", "/metrics"]);
    let last = metrics.lines().find_map(|line| line.strip_prefix("steersman_backup_last_success_timestamp_seconds "));
    assert!(last.and_then(|last| last.parse::<f64>().ok()).is_some_and(|last| last > 1e9), "{last:?}");
    assert!(metrics.contains("steersman_backup_failures_total 0"));

    // A file blocks the path of the directory.
    let file = text(&up.data().path().join("ca.crt"));
    let up = SteerUp::start_with(Options::with(&[&every[..], &["--backup-dir", &file]].concat()));
    until(
        TIMEOUT,
        "the log has the error",
        || up.output().contains("backup to ") && up.output().contains("failed: "),
        || up.output(),
    );
    let metrics = || up.kubectl().ok(&["get", "--raw", "/metrics"]);
    until(TIMEOUT, "it is counted", || !metrics().contains("steersman_backup_failures_total 0"), metrics);
}

#[test]
fn backups_are_listed_pruned_and_restored() {
    let mut up = SteerUp::start_with(Options::with(&["--nodes", "0", "--backup-schedule-cron", "off"]));
    let steer = up.kubectl().with_program(binary());
    steer.ok(&["access", "grant", "ann", "--role", "view"]);
    let file = with_backup(&up);
    steer.ok(&["access", "revoke", "ann"]);
    let data = up.data();
    let file = file.as_str();
    let dir = text(data.path());
    let copies = text(&data.path().join("copies"));
    let name = Path::new(file).file_name().expect("a file").to_string_lossy().into_owned();
    assert!(ok(&backup(&up, &["list", "--backup-dir", &copies])).contains(&name));
    ok(&backup(&up, &["save", "--backup-dir", &copies, "--name", "second"]));
    ok(&backup(&up, &["save", "--backup-dir", &copies, "--name", "second"]));
    let pruned = ok(&backup(&up, &["prune", "--backup-dir", &copies, "--backup-retention", "1"]));
    assert!(pruned.starts_with("second-") && pruned.lines().count() == 1, "{pruned}");
    assert!(ok(&backup(&up, &["list", "--data-dir", &dir])).contains("no backups in"));

    let restore = ["restore", &name, "--backup-dir", &copies, "--data-dir", &dir];
    refused(&backup(&up, &restore), "in use by another process");
    up.stop(Signal::KILL);
    let before = names(data.path());
    let half = data.path().join("half");
    let whole = std::fs::read(file).expect("there");
    std::fs::write(&half, &whole[..whole.len() / 2]).expect("written");
    refused(&backup(&up, &["restore", &text(&half), "--data-dir", &dir]), "half: ");
    std::fs::remove_file(half).expect("there");
    let other = tempfile::tempdir().expect("a folder");
    refused(&backup(&up, &["restore", file, "--data-dir", &text(other.path())]), "restore the key file of this store");
    refused(&backup(&up, &[&restore[..], &["--store", "memory"]].concat()), "this store is not persistent");
    assert_eq!(names(data.path()), before, "a rejected command changes nothing");

    let printed = ok(&backup(&up, &restore));
    assert!(printed.contains("role view in default") && printed.contains("`steer access revoke ann`"), "{printed}");
    let former = printed.lines().find_map(|line| line.strip_prefix("the old state is kept in "));
    let former = Path::new(former.unwrap_or_else(|| panic!("{printed}"))).to_owned();
    assert!(former.join("raft").is_dir() && former.join("member.json").is_file());
    let mut up = restart(data.clone(), &[]);
    assert_restored(&up.kubectl());
    up.stop(Signal::KILL);
    // Undo the restore.
    for name in ["raft", "member.json", "peers"] {
        std::fs::rename(data.path().join(name), former.join(format!("{name}.restored"))).expect("it is there");
        std::fs::rename(former.join(name), data.path().join(name)).expect("it was kept");
    }
    restart(data, &[]).kubectl().ok(&["get", "configmap", "early", "late"]);
}

#[test]
fn commands_use_the_settings_that_the_server_was_started_with() {
    let disk = tempfile::tempdir().expect("a folder");
    let copies = disk.path().join("copies");
    let flags = [
        format!("--backup-dir={}", text(&copies)),
        format!("--store=sqlite:{}", text(&disk.path().join("objects.db"))),
        format!("--encryption-keys={}", text(&disk.path().join("keys"))),
        "--backup-retention=1".to_owned(),
    ];
    let mut up = restart(Arc::new(tempfile::tempdir().expect("a folder")), &flags.each_ref().map(String::as_str));
    let data = up.data();
    let record = data.path().join("last-start.json");
    until(TIMEOUT, "the start is recorded", || record.exists(), || up.output());
    up.kubectl().ok(&["create", "secret", "generic", "egg", "--from-literal=name=canary"]);
    let run = |up: &SteerUp, words: &[&str]| {
        ok(&command(up, words).env("STEERSMAN_DATA_DIR", data.path()).output().expect("it starts"))
    };
    run(&up, &["save"]);
    up.stop(Signal::TERM);
    ok(&backup(&up, &["save", "--data-dir", &text(data.path())]));
    let [older, newer] = &names(&copies)[..] else { panic!("{:?}", names(&copies)) };
    assert_eq!(run(&up, &["prune"]).trim(), format!("{older} removed"));
    assert!(run(&up, &["list"]).contains(newer));
    run(&up, &["restore", newer]);
}

/// Kills the restore once it has begun to change files, until one attempt was really interrupted.
#[test]
fn an_interrupted_restore_blocks_the_start_and_can_be_repeated() {
    let mut up = SteerUp::start_with(Options::with(&["--nodes", "0", "--backup-schedule-cron", "off"]));
    let file = with_backup(&up);
    let data = up.data();
    let dir = text(up.data().path());
    up.stop(Signal::KILL);
    let restore = ["restore", file.as_str(), "--data-dir", &dir];
    let note = data.path().join("restore.unfinished");
    let caught = || {
        let mut running =
            command(&up, &restore).stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts");
        while !note.exists() && running.try_wait().expect("it is ours").is_none() {
            std::hint::spin_loop();
        }
        // It may have ended.
        let _gone = running.kill();
        running.wait().expect("it ends");
        note.exists()
    };
    assert!((0..20).any(|_| caught()), "it was never caught half-way");
    let mut early = Command::new(binary());
    let early = early.args(["up", "--listen", "127.0.0.1:0", "--data-dir", &dir]).env("HOME", &dir).output();
    refused(&early.expect("it starts"), "was interrupted: run `steer backup restore` again");
    ok(&backup(&up, &restore));
    assert!(!note.exists());
    assert_restored(&restart(data, &[]).kubectl());
}

#[test]
fn databases_are_restored_and_keep_the_old_state() {
    let postgres = Postgres::start();
    let home = tempfile::tempdir().expect("a folder");
    let sqlite = format!("sqlite:{}", text(&home.path().join("objects.db")));
    for store in [sqlite, postgres.url("restored")] {
        let mut up = restart(Arc::new(tempfile::tempdir().expect("a folder")), &["--store", &store]);
        let file = with_backup(&up);
        let data = up.data();
        let dir = text(up.data().path());
        // The server has the store.
        let other = tempfile::tempdir().expect("a folder");
        std::fs::copy(data.path().join("encryption.keys"), other.path().join("encryption.keys")).expect("copied");
        let elsewhere = ["restore", &file, "--data-dir", &text(other.path()), "--store", &store].map(str::to_owned);
        let elsewhere: Vec<&str> = elsewhere.iter().map(String::as_str).collect();
        refused(&backup(&up, &elsewhere), "in use by another server");
        up.stop(Signal::KILL);
        let restore = ["restore", &file, "--data-dir", &dir, "--store", &store];
        let printed = eventually(TIMEOUT, "the server is forgotten", || {
            let done = backup(&up, &restore);
            if done.status.success() { Ok(output_text(&done)) } else { Err(output_text(&done)) }
        });
        assert!(printed.contains("the old state is kept in"), "{printed}");
        let up = restart(data, &["--store", &store]);
        assert_restored(&up.kubectl());
        up.kubectl().ok(&["create", "configmap", "later"]);
    }
}

/// The other two servers have a majority of the old group, but cannot replicate to the restored one.
#[test]
fn a_restored_server_starts_a_new_group_that_the_old_one_cannot_overwrite() {
    let together = Backend::Raft;
    let mut first = together.first(&[]);
    let others = [0, 1].map(|_| together.another(&first, &[]));
    together.wait_for_voters(&first.kubectl());
    let file = with_backup(&first);
    let data = first.data();
    let listen = first.url().trim_start_matches("https://").to_owned();
    let former = others.map(|mut other| {
        other.stop(Signal::KILL);
        (other.data(), other.url().trim_start_matches("https://").to_owned())
    });
    first.stop(Signal::KILL);
    let printed = ok(&backup(&first, &["restore", &file, "--data-dir", &text(data.path())]));
    assert!(
        printed.contains("have the old state: do not start them") && printed.contains("steer cluster add"),
        "{printed}"
    );
    let at = |(data, listen): (Arc<tempfile::TempDir>, String)| {
        let options = Options::with(&["--nodes", "0"]);
        SteerUp::start_with(Options { data: Some(data), listen: Some(listen), ..options })
    };
    let first = at((data, listen));
    assert_restored(&first.kubectl());
    // An operator starts them by mistake.
    let stale = former.map(|server| std::thread::spawn(move || at(server)));
    let stale = stale.map(|server| server.join().expect("they are the former group"));
    stale[0].kubectl().ok(&["get", "configmap", "late"]);
    assert_restored(&first.kubectl());
    drop(stale);
    let joins = ["--join", first.url(), "--token", &server_token(&first), "--nodes", "0"];
    let second = SteerUp::start_with(Options::with(&joins));
    assert_restored(&second.kubectl());
}
