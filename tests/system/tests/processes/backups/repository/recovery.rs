//! Recovering from damaged repositories, emptied volumes and a first start on a new machine.

use super::super::{backup, ok, refused, text};
use super::{Repository, TIMEOUT, ask, assert_secret, wait_for_log, word, write_noise, write_word};
use std::fs;
use std::process::Command;
use steersman_tests::kubectl::Running;
use steersman_tests::process::Signal;
use steersman_tests::steer::{SteerUp, binary};
use steersman_tests::wait::until;

fn why(up: &SteerUp) -> String {
    up.kubectl().with_program(binary()).run(&["why"]).stdout
}

#[test]
fn a_corrupt_volume_keeps_its_whole_group_unchanged_and_a_repair_clears_the_finding() {
    let repository = Repository::in_directory();
    let up = repository.start(&[], None);
    let [base, wal] = repository.deploy(&up.kubectl(), ["base", "wal"]);
    write_word(&base, "early");
    write_word(&wal, "early");
    write_noise(&wal.join("large"), 2);
    ok(&ask(&up, &["save"]));
    write_word(&base, "late");
    write_word(&wal, "late");
    let pack = "$(find repository/data -size +1M)";
    repository.shell(&format!("chmod u+w {pack} && dd if=/dev/zero of={pack} bs=1 count=16 seek=500000 conv=notrunc"));

    refused(&backup(&up, &["restore", "--namespace=shop", "--replace"]), "was saved together with");
    assert_eq!([word(&base), word(&wal)], ["late", "late"]);

    refused(&ask(&up, &["check"]), "cannot restore claim shop/wal");
    assert!(ok(&ask(&up, &["list"])).contains("is damaged and cannot be fully restored"));
    assert!(why(&up).contains("repository repair"), "{}", why(&up));
    ok(&ask(&up, &["repair"]));
    assert!(!why(&up).contains("is damaged"), "{}", why(&up));
    // The damaged backup keeps its intact volume, and the repair has saved a complete one.
    let listed = ok(&ask(&up, &["list"]));
    assert!(listed.contains(" 1/2 ") && listed.contains(" 2/2 ") && !listed.contains("is damaged"), "{listed}");
    ok(&ask(&up, &["check"]));
}

#[test]
fn the_last_files_of_an_emptied_volume_outlive_the_retention_and_are_what_latest_restores() {
    let repository = Repository::in_directory();
    let up = repository.start(&["--backup-keep=last=1"], None);
    let k = up.kubectl();
    let [photos] = repository.deploy(&k, ["photos"]);
    write_word(&photos, "holiday");
    ok(&ask(&up, &["save"]));
    fs::remove_file(photos.join("word")).expect("removed");
    assert!(ok(&ask(&up, &["save"])).contains("claim shop/photos is empty, but it had files in backup"));
    ok(&ask(&up, &["save"]));
    ok(&ask(&up, &["prune"]));
    assert!(why(&up).contains("--accept-empty"), "{}", why(&up));

    assert!(
        ok(&backup(&up, &["restore", "-n", "shop", "--claim=photos", "--replace"])).contains("older than the objects")
    );
    wait_for_log(&k, &["holiday"]);

    fs::remove_file(photos.join("word")).expect("removed");
    ok(&ask(&up, &["save", "--accept-empty"]));
    ok(&ask(&up, &["save"]));
    assert!(!why(&up).contains("is empty"), "{}", why(&up));
}

#[test]
fn a_revoked_grant_is_saved_and_a_restore_replaces_the_authority_of_an_empty_cluster() {
    let repository = Repository::in_directory();
    let mut up = repository.start(&["--backup-schedule-cron=@yearly"], None);
    let steer = up.kubectl().with_program(binary());
    repository.deploy(&up.kubectl(), ["db"]);
    // The server can miss a grant that lives for less than a second. Each attempt has its own name, because the backup
    // may be written while the next attempt's grant exists.
    let attempts = std::cell::Cell::new(0);
    let has_backup = || {
        let user = format!("user-{}-ann", attempts.replace(attempts.get() + 1));
        steer.ok(&["access", "grant", &user, "--role=view", "--namespace=shop"]);
        ok(&ask(&up, &["save"]));
        steer.ok(&["access", "revoke", &user]);
        ok(&ask(&up, &["list"])).contains("after-change-")
    };
    until(TIMEOUT, "a backup follows the revocation", has_backup, || up.output());
    let authority = fs::read(up.data().path().join("ca.crt")).expect("read");
    let name = ok(&ask(&up, &["list"])).lines().find_map(|line| line.strip_prefix("after-change-").map(str::to_owned));
    let name = format!("after-change-{}", name.expect("listed").split(' ').next().expect("a name"));
    up.stop(Signal::TERM);
    repository.forget_mounts();

    let mut empty = repository.start(&[], None);
    let data = empty.data();
    empty.stop(Signal::TERM);
    let mut start = Command::new(binary());
    start.args(["up", "--restore=latest", "--listen=127.0.0.1:0", "--data-dir", &text(data.path())]);
    start.args(repository.flags()).env_clear().env("HOME", data.path()).env("PATH", repository.path());
    let start = Running::start(start).finish(TIMEOUT);
    assert!(start.status == Some(1) && start.to_string().contains("already contains a different cluster"), "{start}");
    let mut restore = Command::new(binary());
    restore.args(["backup", "restore", &name, "--data-dir", &text(data.path())]).args(repository.flags());
    let printed = ok(&restore.env_clear().env("PATH", repository.path()).output().expect("it starts"));
    assert!(printed.contains("use the backup's certificate authority"), "{printed}");
    assert_eq!(fs::read(data.path().join("ca.crt")).expect("read"), authority);

    let restored = repository.start(&[], Some(data));
    assert_secret(&restored.kubectl());
    assert!(!restored.kubectl().with_program(binary()).ok(&["access", "list"]).contains("user-0-ann"));
}
