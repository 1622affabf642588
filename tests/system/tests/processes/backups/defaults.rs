//! What protects a volume on a server that has no backup repository.

use super::volumes::{start_reader, wait_for};
use super::{TIMEOUT, backup, names, ok, refused, text};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary, free_address};
use steersman_tests::wait::{eventually, until};

/// Starts a pod with the claim `db`, and returns the claim's directory.
fn start_database(up: &SteerUp, namespace: &str, mounts: &Path) -> PathBuf {
    let k = up.kubectl().in_namespace(namespace);
    start_reader(&k, "db", mounts);
    let volume = k.ok(&["get", "pvc", "db", "--output", "jsonpath={.spec.volumeName}"]);
    k.ok(&["get", "pv", &volume, "--output", "jsonpath={.spec.local.path}"]).into()
}

/// Returns each finished backup in a folder, oldest first, and whether it has any archive.
fn backups(folder: &Path) -> Vec<(String, bool)> {
    let files = names(folder).into_iter().filter(|name| name.ends_with(".state.gz"));
    let has_archive = |file: &str| {
        names(&folder.join(file.replace(".state.gz", ".volumes"))).iter().any(|name| name.ends_with(".tar.gz"))
    };
    files.map(|file| (file.clone(), has_archive(&file))).collect()
}

#[test]
fn scheduled_backups_keep_the_last_copy_of_a_lost_volume_and_bring_it_back() {
    let schedule = ["--backup-schedule-cron", "@every 1s", "--backup-retention", "3"];
    // The address is part of the server's name, which identifies its backups.
    let address = free_address();
    let start = |data| SteerUp::start_with(Options { listen: Some(address.clone()), data, ..Options::with(&schedule) });
    let mut up = start(None);
    let mounts = tempfile::tempdir().expect("a folder");
    let directory = start_database(&up, "default", mounts.path());
    fs::write(directory.join("word"), "early").expect("written");
    let data = up.data();
    let folder = data.path().join("backups");
    let before = backups(&folder);
    let wait_for_archives = |expected: &[bool]| {
        eventually(TIMEOUT, "the expected backups", || {
            let all = backups(&folder);
            let is_new = all.iter().all(|(file, _)| before.iter().all(|(earlier, _)| earlier != file));
            let is_expected = is_new && all.iter().map(|(_, has_archive)| has_archive).eq(expected);
            if is_expected { Ok(()) } else { Err(format!("{all:?}")) }
        });
    };
    wait_for_archives(&[false, true, true]);

    fs::rename(&directory, mounts.path().join("lost")).expect("moved");
    wait_for_archives(&[true, false, false, false]);
    let steer = up.kubectl().with_program(binary());
    wait_for(&steer, &["why"], "claim default/db was not saved");
    up.stop(Signal::TERM);

    let (newest, _) = backups(&folder).pop().expect("a backup");
    ok(&backup(&up, &["restore", &newest, "--data-dir", &text(data.path())]));
    let up = start(Some(data));
    wait_for(&up.kubectl(), &["logs", "db"], "early");
    let steer = up.kubectl().with_program(binary());
    let why = || steer.run(&["why"]).stdout;
    until(TIMEOUT, "a complete backup ends the finding", || !why().contains("is incomplete"), why);
}

#[test]
#[ignore = "needs root"]
fn a_volume_that_does_not_fit_fails_the_backup_and_is_reported() {
    let up = SteerUp::start_with(Options::with(&["--backup-schedule-cron", "off"]));
    let mounts = tempfile::tempdir().expect("a folder");
    let directory = start_database(&up, "default", mounts.path());
    // It cannot be compressed, and it fits on the disk only by using the reserve.
    let noise = std::iter::successors(Some(1_u64), |x| Some(x.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1)));
    fs::write(directory.join("large"), noise.map(|x| x.to_be_bytes()[0]).take(900 << 10).collect::<Vec<u8>>())
        .expect("written");
    let disk = tempfile::tempdir().expect("a folder");
    let script = r#"mount -t tmpfs -o size=1m none "$1" && exec "$0" backup save --backup-dir "$1""#;
    let mut save = Command::new("unshare");
    save.args(["--mount", "sh", "-c", script]).arg(binary()).arg(disk.path());
    let output = save.env("HOME", disk.path()).env("KUBECONFIG", up.kubeconfig()).output().expect("it starts");
    refused(&output, "not enough disk space");
    refused(&output, "is missing 1 of 1 volumes");

    let steer = up.kubectl().with_program(binary());
    wait_for(&steer, &["why"], "claim default/db was not saved");
    ok(&backup(&up, &["save", "--backup-dir", &text(disk.path())]));
    let why = || steer.run(&["why"]).stdout;
    until(TIMEOUT, "a complete backup ends the finding", || !why().contains("is incomplete"), why);
}

#[test]
fn a_namespace_with_volume_data_is_deleted_only_after_confirmation() {
    let up = SteerUp::start_with(Options::with(&["--backup-schedule-cron", "off"]));
    let k = up.kubectl();
    for namespace in ["empty", "shop"] {
        k.ok(&["create", "namespace", namespace]);
    }
    let mounts = tempfile::tempdir().expect("a folder");
    let directory = start_database(&up, "shop", mounts.path());
    let steer = up.kubectl().with_program(binary());
    let refusal = ["destroys the data in claim db (never backed up)", "--delete-volumes"];
    steer.fails(&["delete", "ns", "empty", "shop"], &refusal);
    steer.fails(&["delete", "namespaces", "-l", "kubernetes.io/metadata.name=shop"], &refusal);
    let manifest = r#"{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}"#;
    steer.fails_with(&["delete", "-f", "-"], manifest, &refusal);
    steer.ok(&["delete", "namespace", "shop", "--dry-run"]);
    let phases = k.ok(&["get", "namespace", "empty", "shop", "--output", "jsonpath={.items[*].status.phase}"]);
    assert_eq!(phases, "Active Active");

    steer.ok(&["delete", "namespace", "empty", "--wait=false"]);
    steer.ok(&["delete", "namespace", "shop", "--delete-volumes", "--wait=false"]);
    until(TIMEOUT, "the data is deleted", || !directory.exists(), || up.output());
}
