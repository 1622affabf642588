//! Volumes in backups.

use crate::applications::check_postgres;
use crate::catalog::publish_applications;
use crate::{TIMEOUT, has, options, shell, shell_until};
use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::until;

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
    let saved = backup(steer, old.path(), &["save", "--volumes", "--backup-dir", old.path().to_str().unwrap()]);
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
