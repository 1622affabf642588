//! What `steer` of that commit left on disks: `data/README.md` says how it was made. `containers.rs` runs its pods.

pub(crate) use crate::store::{opened, unpacked};

use crate::store::{assert_whole, output};
use serde_json::Value;
use std::process::Command;
use std::time::Duration;
use steersman_tests::steer::binary;
use steersman_tests::wait::eventually;

/// Far above what a start takes.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The pod `web-0` of the first release, which the second one has deleted.
const DELETED_POD: &str = "0e94f4c8-551e-4e37-8099-fb83a75308f9";

#[test]
fn the_default_store_opens_with_its_releases_trends_and_logs() {
    let up = opened(unpacked("raft-store"), &[]);
    let kubectl = up.kubectl();
    assert_whole(&kubectl);
    let steer = |line: &str| {
        output(Command::new(binary()).env_clear().env("KUBECONFIG", up.kubeconfig()).args(line.split(' ')))
    };

    let difference = steer("releases --diff 1 -n depot");
    assert!(difference.contains("first -> second"), "{difference}");

    let trends: Value = serde_json::from_str(&steer("top workloads statefulset/web -n depot -o json")).expect("JSON");
    let web = &trends["workloads"][0];
    assert_eq!(web["points"][0]["memoryBytes"], 176_128, "{trends}");
    assert_eq!(web["marks"][0]["release"], "depot-2", "{trends}");

    eventually(TIMEOUT, "the node lists the log of the deleted pod", || {
        let runs = kubectl.run(&["get", "--raw", "/apis/steersman.io/v1/namespaces/depot/logs?owner=StatefulSet/web"]);
        if runs.stdout.contains(DELETED_POD) { Ok(()) } else { Err(runs.to_string()) }
    });
}
