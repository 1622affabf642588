//! The files of volumes in backups, from and to an agent.

use super::{TIMEOUT, backup, names, ok, refused, text};
use serde_json::json;
use std::fs;
use std::path::Path;
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, free_address};
use steersman_tests::wait::until;

/// Starts a pod that prints the file `word` of its claim, if there is one, at its start.
pub(super) fn start_reader(k: &Kubectl, name: &str, mounts: &Path) {
    let path = text(&mounts.join(name));
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
    let container = json!({"name": "main", "image": "none", "workingDir": text(mounts),
        "command": ["sh", "-c", format!("echo started; cat {path}/word; echo; exec sleep 1000")],
        "volumeMounts": [{"name": "data", "mountPath": path}]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
        "spec": {"runtimeClassName": "process", "terminationGracePeriodSeconds": 0, "containers": [container],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]}});
    k.ok_with(&["apply", "-f", "-"], &json!({"apiVersion": "v1", "kind": "List", "items": [claim, pod]}).to_string());
    wait_for(k, &["logs", name], "started");
}

pub(super) fn wait_for(k: &Kubectl, args: &[&str], expected: &str) {
    until(TIMEOUT, expected, || k.run(args).stdout.contains(expected), || k.run(args).to_string());
}

fn saved_path(printed: &str) -> &str {
    printed.lines().next().and_then(|line| line.rsplit_once(" saved to ")).expect("it prints the path").1
}

#[test]
fn volumes_of_an_agent_are_saved_by_default_and_replaced_under_a_running_pod() {
    let address = free_address();
    let options = || Options::with(&["--nodes", "0", "--backup-schedule-cron", "off"]);
    let start = |data| SteerUp::start_with(Options { listen: Some(address.clone()), data, ..options() });
    let mut up = start(None);
    let agent = Agent::join(&up, "worker");
    let k = up.kubectl();
    let mounts = tempfile::tempdir().expect("a folder");
    start_reader(&k, "db", mounts.path());
    let root = agent.data().join("nodes/worker/volumes");
    let volume = names(&root).remove(0);
    let directory = root.join(&volume);
    fs::write(directory.join("word"), "early").expect("written");
    // More than the window of a stream, also after compression.
    let noise = std::iter::successors(Some(1_u64), |x| Some(x.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1)));
    let large: Vec<u8> = noise.map(|x| x.to_be_bytes()[0]).take(3 << 20).collect();
    fs::write(directory.join("large"), &large).expect("written");

    let data = up.data();
    let data_dir = text(data.path());
    let folder = data.path().join("backups");
    let without = ok(&backup(&up, &["save", "--without-volumes", "--backup-dir", &text(&folder)]));
    assert!(without.contains("not included") && without.contains("claim default/db"), "{without}");
    let with = ok(&backup(&up, &["save", "--backup-dir", &text(&folder)]));
    assert!(with.contains("1 of 1 volumes saved") && with.contains("MiB saved"), "{with}");
    let recorded = k.json(&["get", "pv", &volume])["metadata"]["annotations"]["steersman.io/last-backup"].to_string();
    assert!(recorded.contains(&format!(".volumes/{volume}.tar.gz")), "{recorded}");
    fs::write(directory.join("word"), "late").expect("written");
    fs::remove_file(directory.join("large")).expect("removed");
    start_reader(&k, "later", mounts.path());
    let later = names(&root).into_iter().find(|name| name.starts_with("pvc-") && *name != volume).expect("another");
    up.stop(Signal::TERM);
    refused(
        &backup(&up, &["save", "--volumes", "--name", "stopped", "--data-dir", &data_dir]),
        "is missing 2 of 2 volumes",
    );

    let restore = |printed: &str| backup(&up, &["restore", saved_path(printed), "--data-dir", &data_dir]);
    let archive = Path::new(&saved_path(&with).replace(".state.gz", ".volumes")).join(format!("{volume}.tar.gz"));
    let whole = fs::read(&archive).expect("it is there");
    fs::write(&archive, &whole[..whole.len() / 2]).expect("written");
    refused(&restore(&with), "is damaged");
    assert!(!names(data.path()).iter().any(|name| name.starts_with("before-restore")), "nothing has changed");
    fs::write(&archive, whole).expect("written");
    let printed = ok(&restore(&without));
    assert!(printed.contains("claim default/db: restore its files only if they are missing"), "{printed}");
    let alone = data.path().join("alone.state.gz");
    fs::copy(saved_path(&without), &alone).expect("copied");
    let printed = ok(&backup(&up, &["restore", &text(&alone), "--data-dir", &data_dir]));
    assert!(printed.contains("not included: claim default/db"), "{printed}");
    assert!(!ok(&restore(&with)).contains("not included"));

    let up = start(Some(data.clone()));
    let k = up.kubectl();
    wait_for(&k, &["logs", "db"], "early");
    assert!(fs::read(directory.join("large")).expect("restored") == large);
    let aside = format!("{volume}.before-restore-1");
    assert_eq!(fs::read(root.join(&aside).join("word")).expect("kept"), b"late");
    for stray in [later, aside] {
        wait_for(&k, &["get", "events", "--field-selector", "reason=StrayVolumeDirectories"], &stray);
    }

    ok(&backup(&up, &["save", "--backup-dir", &text(&folder)]));
    ok(&backup(&up, &["prune", "--backup-retention", "1", "--backup-dir", &text(&folder)]));
    assert!(!archive.parent().expect("its directory").exists());
}
