//! Persistent volumes, as in the example.

use crate::{TIMEOUT, apply, each, has};
use std::path::PathBuf;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::wait::eventually;

/// The example with two pods.
fn example() -> String {
    include_str!("../../../../docs/examples/volumes.yaml").replace("\n  replicas: 1\n", "\n  replicas: 2\n")
}

/// Waits until the log of a pod equals this text.
fn wait_for_log(k: &Kubectl, pod: &str, wanted: &str) {
    eventually(TIMEOUT, &format!("the log of {pod} is {wanted:?}"), || {
        let seen = k.run(&["logs", pod]);
        if seen.stdout == wanted { Ok(()) } else { Err(seen.to_string()) }
    });
}

/// Returns the directory of a claim.
fn directory(k: &Kubectl, claim: &str) -> PathBuf {
    let volume = k.ok(&["get", claim, "--output", "jsonpath={.spec.volumeName}"]);
    k.ok(&["get", "pv", &volume, "--output", "jsonpath={.spec.local.path}"]).into()
}

#[test]
fn stateful_set_pods_read_the_data_of_their_predecessors() {
    each("volumes", |k| {
        apply(k, &example());
        wait_for_log(k, "diary-0", "a day of diary-0\n");
        wait_for_log(k, "diary-1", "a day of diary-1\n");
        has(&k.ok(&["get", "pvc"]), "page-diary-1");
        k.delete_returning_pod("diary-1");
        wait_for_log(k, "diary-1", "a day of diary-1\na day of diary-1\n");

        // After scaling down, one volume is deleted and the other stays.
        let retained = directory(k, "pvc/page-diary-0");
        let released = directory(k, "pvc/page-diary-1");
        assert!(retained.join("log").is_file() && released.join("log").is_file(), "{retained:?} {released:?}");
        k.ok(&["scale", "statefulset/diary", "--replicas=1"]);
        k.wait_for(TIMEOUT, "pvc", "{.items[*].metadata.name}", "notes page-diary-0");
        eventually(TIMEOUT, "its directory is removed", || {
            if released.exists() { Err(format!("{released:?}")) } else { Ok(()) }
        });

        // The set is deleted, and its claim stays for the next set with the same name.
        k.ok(&["delete", "statefulset/diary", "--timeout=30s"]);
        k.wait_for(TIMEOUT, "pods", "{.items[*].metadata.name}", "notes");
        assert!(retained.join("log").is_file());
        apply(k, &example());
        wait_for_log(k, "diary-0", "a day of diary-0\na day of diary-0\n");
        wait_for_log(k, "diary-1", "a day of diary-1\n");
    });
}
