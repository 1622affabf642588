//! A database that hangs for a long time under a running cluster: connections stay open, but there
//! are no responses.

use crate::{TIMEOUT, pods, serve, serving, version, wait_for_responses};
use std::time::{Duration, Instant};
use steersman_tests::load::{Load, LoadConfig};
use steersman_tests::manifests::Web;
use steersman_tests::postgres::Postgres;
use steersman_tests::steer::{Options, SteerUp};

/// Response timeout of a store. The grace period of nodes in this test is shorter.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

#[test]
fn a_cluster_outlives_a_database_that_is_silent_for_long() {
    let postgres = Postgres::start();
    let url = postgres.url("silent");
    // If the outage counted as silence of the node, its pods would move a second later.
    let healing = [
        "--node-monitor-grace-period",
        "8",
        "--default-not-ready-toleration-seconds",
        "1",
        "--default-unreachable-toleration-seconds",
        "1",
    ];
    let options = [&["--default-runtime", "process", "--store", &url][..], &healing].concat();
    let up = SteerUp::start_with(Options::with(&options));
    let k = up.kubectl();
    let version = version("silent");
    let address = serve(&k, &Web { version: &version, ..Web::named("web") });
    let served = serving(&version);
    let before = pods(&k);
    let load = Load::start(address, LoadConfig::default());

    let hanging = postgres.pause();
    let began = Instant::now();
    // The first write was sent and may be applied later. On a busy machine, this is the heartbeat
    // of the node.
    let early = k.fails(&["create", "configmap", "early"], &["the store postgres://"]);
    let is_first = early.stderr.contains("the outcome of this write is unknown until");
    assert!(is_first || early.stderr.contains("nothing was changed"), "{early}");
    assert!(!is_first || began.elapsed() > STORE_TIMEOUT, "{:?}", began.elapsed());
    // Later writes are rejected after ten attempts.
    k.fails(&["create", "configmap", "next"], &["the store postgres://", "is unreachable", "nothing was changed"]);
    let cached = k.ok(&["get", "--raw", "/api/v1/namespaces/default/pods?resourceVersion=0"]);
    let is_known = |pod: &String| pod.split(' ').nth(1).is_some_and(|uid| cached.contains(uid));
    assert!(before.iter().all(is_known), "cached objects are served: {before:?}, {cached}");
    wait_for_responses(&load, 200);
    drop(hanging);

    k.ok(&["create", "configmap", "late"]);
    k.ok(&["scale", "deployment/web", "--replicas=3"]);
    k.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "3");
    assert!(serving(&version).is_superset(&served), "no process was touched: {served:?}, {:?}", serving(&version));
    assert!(pods(&k).is_superset(&before), "no pod was replaced: {before:?}, {:?}", pods(&k));
    let report = load.stop();
    assert!(report.lost.is_empty(), "{report}");
}
