//! Clusters that are saved, compared, restored, and moved to another store.

use super::{TIMEOUT, pods, serve, serving, version};
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use steersman::{Cluster, StateFile};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::load::fetch;
use steersman_tests::manifests::Web;
use steersman_tests::postgres::Postgres;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::{eventually, until};

/// Runs `steer state` with these arguments as a client of a cluster.
fn state(up: &SteerUp, words: &[&str]) -> Output {
    let mut command = Command::new(binary());
    command.arg("state").args(words).env("KUBECONFIG", up.kubeconfig()).output().expect("it starts")
}

fn restore(file: &str, data_dir: &Path) -> Output {
    let mut command = Command::new(binary());
    command.args(["backup", "restore", file, "--data-dir"]).arg(data_dir).output().expect("it starts")
}

/// Loads a saved state into an empty store, as a host program does. The error includes its causes.
fn load(file: &str, data_dir: &Path, store: &str, keys: &str) -> Result<(), String> {
    let state = StateFile::read(&std::fs::read_to_string(file).expect("written")).expect("a saved state");
    let builder = Cluster::builder().data_dir(data_dir).storage(store.parse().expect("a store")).encryption_keys(keys);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(builder.load_state(&state)).map_err(|error| {
        let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |error| error.source());
        causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
    })
}

fn printed(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

#[track_caller]
fn ok(output: &Output) -> String {
    assert!(output.status.success(), "{}", printed(output));
    printed(output)
}

fn restart(data: Arc<tempfile::TempDir>, more: &[&str]) -> SteerUp {
    let args = Options::with(&[&["--default-runtime", "process"], more].concat()).args;
    SteerUp::start_with(Options { args, data: Some(data), ..Options::default() })
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

#[test]
fn a_saved_cluster_is_restored_with_its_running_pods() {
    let mut up = SteerUp::start();
    let k = up.kubectl();
    let version = version("saved");
    let address = serve(&k, &Web { replicas: 2, version: &version, ..Web::named("web") });
    k.ok(&["create", "secret", "generic", "bird", "--from-literal=name=canary"]);
    let dir = tempfile::tempdir().expect("a folder");
    let file = dir.path().join("a.state");
    let file = text(&file);
    assert!(ok(&state(&up, &["save", &file])).contains("keep a backup"), "the Secret in it is encrypted");
    assert!(!std::fs::read_to_string(&file).expect("written").contains("Y2FuYXJ5"));

    let before = pods(&k);
    let served = serving(&version);
    let data = up.data();
    k.ok(&["create", "configmap", "later"]);
    k.ok(&["delete", "secret", "bird"]);

    up.stop(Signal::KILL);
    ok(&restore(&file, data.path()));
    let up = restart(data, &[]);
    let k = up.kubectl();
    k.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "2");
    assert_eq!((pods(&k), serving(&version)), (before, served), "the same pods, and none was restarted");
    assert_eq!(k.ok(&["get", "secret", "bird", "--output", "jsonpath={.data.name}"]), "Y2FuYXJ5");
    k.fails(&["get", "configmap", "later"], &["not found"]);
    eventually(TIMEOUT, "the service answers again", || fetch(address).map_err(|reason| format!("{reason:?}")));

    // On another machine, only the file and the keys are available.
    let elsewhere = Arc::new(tempfile::tempdir().expect("a folder"));
    let refused = restore(&file, elsewhere.path());
    assert!(!refused.status.success() && printed(&refused).contains("restore the key file"), "{}", printed(&refused));
    std::fs::copy(up.data().path().join("encryption.keys"), elsewhere.path().join("encryption.keys")).expect("copied");
    ok(&restore(&file, elsewhere.path()));
    let other = restart(elsewhere, &[]);
    other.kubectl().wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "2");
    until(TIMEOUT, "its pods are restarted", || serving(&version).len() == 4, || format!("{:?}", serving(&version)));
}

#[test]
fn every_store_can_begin_with_a_saved_state() {
    let up = SteerUp::start();
    let k = up.kubectl();
    k.ok(&["create", "configmap", "bird", "--from-literal=name=canary"]);
    k.ok(&["create", "secret", "generic", "egg", "--from-literal=name=canary"]);
    let uids =
        |k: &Kubectl| k.ok(&["get", "configmap/bird", "secret/egg", "--output", "jsonpath={.items[*].metadata.uid}"]);
    let dir = tempfile::tempdir().expect("a folder");
    let file = text(&dir.path().join("a.state"));
    ok(&state(&up, &["save", &file]));
    let keys = text(&up.data().path().join("encryption.keys"));
    let postgres = Postgres::start();
    let sqlite = format!("sqlite:{}", text(&dir.path().join("loaded.db")));
    for store in [sqlite, postgres.url("loaded"), "raft".to_owned()] {
        let data = Arc::new(tempfile::tempdir().expect("a folder"));
        let store_args = ["--store", &store, "--encryption-keys", &keys];
        load(&file, data.path(), &store, &keys).expect("the store is empty");
        let refused = load(&file, data.path(), &store, &keys).expect_err("the store is in use");
        assert!(refused.contains("already contains objects"), "{refused}");
        let other = restart(data, &store_args);
        let there = other.kubectl();
        assert_eq!(uids(&there), uids(&k), "the same objects are in {store}");
        assert_eq!(there.ok(&["get", "secret", "egg", "--output", "jsonpath={.data.name}"]), "Y2FuYXJ5");
        there.ok(&["create", "configmap", "later"]);
    }
    let nowhere = load(&file, dir.path(), "memory", &keys).expect_err("nothing would be kept");
    assert!(nowhere.contains("this store is not persistent"), "{nowhere}");
}

#[test]
fn state_diff_reports_differences_in_its_output_and_exit_code() {
    let up = SteerUp::start_with(Options::with(&["--nodes", "0"]));
    let k = up.kubectl();
    let dir = tempfile::tempdir().expect("a folder");
    let [before, after, broken] = ["before", "after", "broken"].map(|name| text(&dir.path().join(name)));
    let differs = |words: &[&str], code: i32, parts: &[&str]| {
        let output = state(&up, &[&["diff"], words].concat());
        let report = printed(&output);
        assert_eq!(output.status.code(), Some(code), "{words:?}: {report}");
        parts.iter().for_each(|part| assert!(report.contains(part), "{words:?} must say {part:?}: {report}"));
    };
    k.ok(&["create", "configmap", "menu", "--from-literal=dish=soup"]);
    // The first writes of the controllers follow the ready line.
    for object in ["service/kubernetes", "endpoints/kubernetes", "configmap/kube-root-ca.crt"] {
        k.wait_for_output(TIMEOUT, &["get", object], &["NAME"]);
    }
    let is_at_rest = || {
        ok(&state(&up, &["save", &before]));
        state(&up, &["diff", &before]).status.success()
    };
    until(TIMEOUT, "the cluster is at rest", is_at_rest, || printed(&state(&up, &["diff", &before])));
    differs(&[&before], 0, &["nothing differs"]);
    k.ok(&["patch", "configmap", "menu", "--patch", r#"{"data":{"dish":"stew"}}"#]);
    k.ok(&["create", "configmap", "wine"]);
    let both =
        ["~ configmaps/menu in default", "data.dish: soup -> stew", "+ configmaps/wine in default", "2 objects differ"];
    differs(&[&before], 1, &both);
    ok(&state(&up, &["save", &after]));
    differs(&[&before, &after], 1, &both);
    differs(&[&after, &before], 1, &["data.dish: stew -> soup", "- configmaps/wine in default"]);
    differs(&[&after, &after], 0, &["nothing differs"]);
    differs(&[&after], 0, &["nothing differs"]);

    let whole = std::fs::read_to_string(&after).expect("written");
    std::fs::write(&broken, &whole[..whole.len() / 2]).expect("written");
    differs(&[&before, &broken], 2, &[&broken]);
    differs(&["/nowhere.state"], 2, &["/nowhere.state"]);
}

#[test]
fn a_stopped_cluster_migrates_to_another_store() {
    let postgres = Postgres::start();
    let url = postgres.url("moved");
    let data = Arc::new(tempfile::tempdir().expect("a folder"));
    let left = format!("sqlite:{}", text(&data.path().join("objects.db")));
    let mut up = restart(data, &["--store", &left]);
    let k = up.kubectl();
    let version = version("moved");
    serve(&k, &Web { replicas: 2, version: &version, ..Web::named("web") });
    k.ok(&["create", "configmap", "in-sqlite"]);
    let before = pods(&k);
    let served = serving(&version);
    let data = up.data();
    let dir = text(data.path());
    let from_here = ["move", &url, "--data-dir", &dir, "--store", &left];
    let in_use = state(&up, &from_here);
    assert!(!in_use.status.success() && printed(&in_use).contains("in use by another process"), "{}", printed(&in_use));
    up.stop(Signal::KILL);
    ok(&state(&up, &from_here));
    let again_there = state(&up, &from_here);
    assert!(printed(&again_there).contains("were moved to postgres://127.0.0.1"), "{}", printed(&again_there));

    let mut stale = Command::new(binary());
    let stale = stale.args(["up", "--listen", "127.0.0.1:0", "--data-dir", &dir]).output().expect("it starts");
    assert!(
        !stale.status.success() && printed(&stale).contains("were moved to postgres://127.0.0.1"),
        "{}",
        printed(&stale)
    );
    let mut up = restart(data.clone(), &["--store", &url]);
    let k = up.kubectl();
    k.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "2");
    assert_eq!((pods(&k), serving(&version)), (before.clone(), served.clone()), "the same pods are taken over");
    k.ok(&["get", "configmap", "in-sqlite"]);
    k.ok(&["create", "configmap", "in-postgres"]);

    // The old data is unchanged and can be read while the new server runs.
    let old = text(&data.path().join("old.state"));
    ok(&state(&up, &["save", &old, "--store", &left, "--data-dir", &dir]));
    let old = std::fs::read_to_string(old).expect("written");
    assert!(old.contains("in-sqlite") && !old.contains("in-postgres"));

    up.stop(Signal::KILL);
    let back = ["move", &left, "--data-dir", &dir, "--store", &url];
    eventually(TIMEOUT, "the database has forgotten the server, and the file is not empty", || {
        let refused = printed(&state(&up, &back));
        if refused.contains("already contains objects") { Ok(()) } else { Err(refused) }
    });
    std::fs::rename(data.path().join("objects.db"), data.path().join("left.db")).expect("it is there");
    ok(&state(&up, &back));
    // Without `--store`, existing SQLite data in the data directory is migrated.
    let up = restart(data.clone(), &["--forget=store"]);
    assert!(data.path().join("raft").is_dir() && data.path().join("objects.db.moved").exists());
    let k = up.kubectl();
    k.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "2");
    assert_eq!((pods(&k), serving(&version)), (before, served), "and taken over again");
    k.ok(&["get", "configmap", "in-sqlite", "in-postgres"]);
}

#[test]
fn a_cluster_moves_to_another_store_while_it_runs() {
    let postgres = Postgres::start();
    let url = postgres.url("alive");
    let mut up = SteerUp::start();
    let k = up.kubectl();
    let version = version("alive");
    serve(&k, &Web { replicas: 2, version: &version, ..Web::named("web") });
    let before = pods(&k);
    let served = serving(&version);
    let data = up.data();
    let watch = k.start(&["get", "configmaps", "--watch", "--output", "name"]);
    let stop = AtomicBool::new(false);
    let write = || {
        let mut written = 0;
        while !stop.load(Ordering::Relaxed) || written == 0 {
            k.ok(&["create", "configmap", &format!("map-{written}")]);
            written += 1;
        }
        written
    };
    let file = format!("sqlite:{}", text(&data.path().join("elsewhere.db")));
    let written = std::thread::scope(|scope| {
        let writer = scope.spawn(write);
        let moved = [&file, &url].map(|store_args| state(&up, &["move", store_args]));
        stop.store(true, Ordering::Relaxed);
        moved.iter().for_each(|moved| drop(ok(moved)));
        writer.join().expect("nothing was refused")
    });
    watch.wait_for_output(TIMEOUT, &format!("configmap/map-{}\n", written - 1));
    let again_there = state(&up, &["move", &url]);
    assert!(
        !again_there.status.success() && printed(&again_there).contains("in use by another server"),
        "{}",
        printed(&again_there)
    );

    // Other servers are rejected until this one knows about them.
    let other = tempfile::tempdir().expect("a folder");
    for file in ["ca.crt", "ca.key", "encryption.keys"] {
        std::fs::copy(data.path().join(file), other.path().join(file)).expect("copied");
    }
    let mut early = Command::new(binary());
    early.args(["up", "--nodes", "0", "--listen", "127.0.0.1:0", "--store", &url, "--data-dir"]).arg(other.path());
    let early = early.output().expect("it starts");
    assert!(!early.status.success() && printed(&early).contains("in use by another server"), "{}", printed(&early));

    up.stop(Signal::KILL);
    let mut stale = Command::new(binary());
    let stale =
        stale.args(["up", "--listen", "127.0.0.1:0", "--data-dir"]).arg(data.path()).output().expect("it starts");
    assert!(!stale.status.success() && printed(&stale).contains("were moved to sqlite:"), "{}", printed(&stale));
    let up = restart(data, &["--store", &url]);
    let k = up.kubectl();
    k.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "2");
    assert_eq!((pods(&k), serving(&version)), (before, served), "the same pods are taken over");
    assert_eq!(k.ok(&["get", "configmaps", "--output", "name"]).matches("configmap/map-").count(), written);
}
