//! Data after a power failure, on a full disk, and on a disk that accepts writes but fails to store
//! them.

use super::TIMEOUT;
use super::durability::{Backend, check_durability, client};
use super::failing_disk::why;
use serde_json::json;
use std::collections::BTreeSet;
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Selection, WriteOptions};
use steersman_domain::ports::Scope;
use steersman_domain::{ConfigMap, Kind, ObjectMeta, Resource as _, Str};
use steersman_http::RemoteClient;
use steersman_tests::disk::Disk;
use steersman_tests::process::{self, Signal};
use steersman_tests::steer::SteerUp;
use steersman_tests::wait::until;

/// Pauses all threads of a process.
fn freeze(pid: u32) {
    assert!(process::signal(pid, Signal::STOP));
    let states = || -> Vec<String> {
        let tasks = std::fs::read_dir(format!("/proc/{pid}/task")).expect("it is there").flatten();
        let stats = tasks.filter_map(|task| std::fs::read_to_string(task.path().join("stat")).ok());
        stats.filter_map(|stat| Some(stat.rsplit_once(") ")?.1[..1].to_owned())).collect()
    };
    until(
        TIMEOUT,
        "all of its threads stand still",
        || states().iter().all(|state| state == "T"),
        || format!("{:?}", states()),
    );
}

/// Creates an object of this size.
async fn put(client: &RemoteClient, name: &str, bytes: usize) -> Result<(), ApiError> {
    let metadata = ObjectMeta { name: name.into(), namespace: "default".into(), ..ObjectMeta::default() };
    let data = [("v", Str::from("x".repeat(bytes)))].into_iter().collect();
    let map = ConfigMap { metadata, data, ..ConfigMap::default() };
    client.create(ConfigMap::into_object(Arc::new(map)), &WriteOptions::default()).await.map(drop)
}

/// Creates objects until one is rejected. Returns the created ones and the error.
async fn fill(client: &RemoteClient, bytes: usize) -> (BTreeSet<String>, String) {
    let mut made = BTreeSet::new();
    loop {
        let name = format!("map-{}", made.len());
        // The client retries a write with an unknown outcome for 30 seconds. A new request is refused at once.
        match tokio::time::timeout(Duration::from_secs(2), put(client, &name, bytes)).await {
            Ok(Ok(()) | Err(ApiError::AlreadyExists(_))) => drop(made.insert(name)),
            Ok(Err(error)) => return (made, error.to_string()),
            Err(_elapsed) => {}
        }
        assert!(made.len() < 100_000, "nothing is refused");
    }
}

async fn names(client: &RemoteClient) -> BTreeSet<String> {
    let scope = Scope::namespaced(Kind::ConfigMap, "default");
    let page = client.list(&Selection { scope, ..Selection::default() }).await.expect("reads go on");
    let names = page.items.iter().map(|stored| stored.key.name.to_string());
    names.filter(|name| name.starts_with("map-")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn acknowledged_writes_survive_a_power_failure() {
    let disk = Disk::new(256);
    let end = |up: &mut SteerUp| {
        // A power failure stops all responses. After a simulated one, the file system might still
        // confirm a sync.
        freeze(up.pid());
        disk.lose_power();
        up.stop(Signal::KILL);
        disk.restore();
    };
    check_durability(Backend::Raft, &disk.path(), 4, end).await;
    check_durability(Backend::Sqlite, &disk.path(), 2, end).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn a_full_disk_refuses_writes_until_space_is_freed() {
    check_full_disk(Backend::Raft, "no space left: writes are rejected until space is freed").await;
    check_full_disk(Backend::Sqlite, "free disk space and retry").await;
}

async fn check_full_disk(backend: Backend, words: &str) {
    let disk = Disk::new(96);
    let ballast = disk.path().join("ballast");
    std::fs::write(&ballast, vec![1; 48 << 20]).expect("enough space");
    let up = backend.start(&disk.path());
    let admin = client(&up);
    let (mut made, refused) = fill(&admin, 200_000).await;
    assert!(refused.contains(words), "{refused}");
    assert_eq!(names(&admin).await, made);
    std::fs::remove_file(ballast).expect("it is there");
    let mut last = String::new();
    for _ in 0..100 {
        match put(&admin, "map-more", 200_000).await {
            Ok(()) => break,
            // The server detects it within a second.
            Err(error) => last = error.to_string(),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(made.insert("map-more".into()) && names(&admin).await.contains("map-more"), "space is free again: {last}");
    let up = backend.restart(up, || {});
    assert_eq!(names(&client(&up)).await, made, "exactly the acknowledged writes exist");
}

#[test]
#[ignore = "needs root"]
fn deletions_and_a_restart_work_on_a_full_disk() {
    for backend in [Backend::Raft, Backend::Sqlite] {
        let disk = Disk::new(96);
        let up = backend.start(&disk.path());
        let k = up.kubectl();
        for name in ["first", "second"] {
            let labels = json!({"app": name});
            let pod =
                json!({"runtimeClassName": "process", "containers": [{"name": "main", "command": ["sleep", "600"]}]});
            let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name, "labels": labels},
                "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}});
            k.ok_with(&["create", "-f", "-"], &deployment.to_string());
            k.ok(&["rollout", "status", "deployment", name]);
        }
        let mut ballast = std::fs::File::create(disk.path().join("ballast")).expect("made");
        let mut fill = || {
            for size in [1 << 20, 1024] {
                while ballast.write_all(&vec![1; size]).and_then(|()| ballast.sync_all()).is_ok() {}
            }
        };
        let delete = |up: &SteerUp, name: &str| {
            let k = up.kubectl();
            k.ok(&["delete", "deployment", name]);
            let pods = || k.ok(&["get", "pods", "--selector", &format!("app={name}"), "--output", "name"]);
            until(TIMEOUT, "its pod is gone", || pods().is_empty(), pods);
        };
        fill();
        delete(&up, "first");
        let up = backend.restart(up, &mut fill);
        fill();
        delete(&up, "second");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn raft_acknowledges_no_write_that_the_disk_fails_to_store() {
    check_failed_sync(Backend::Raft).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn sqlite_acknowledges_no_write_that_the_disk_fails_to_store() {
    check_failed_sync(Backend::Sqlite).await;
}

/// The errors of a restart on a damaged file system. In a slow run, ext4 also fails to write its own tables, and then
/// turns read-only.
const IO_ERRORS: [&str; 3] = ["Input/output error", "disk I/O error", "Read-only file system"];

/// The kernel may evict the pages that it failed to store at any time. ext4 then cannot read the
/// file, and a server rightly refuses to start. Such a run says nothing about the restart.
async fn check_failed_sync(backend: Backend) {
    for _ in 0..4 {
        if try_failed_sync(backend).await.is_some() {
            return;
        }
    }
    panic!("every restart met an I/O error");
}

/// Returns `None` if the restart after the failed sync meets an I/O error.
async fn try_failed_sync(backend: Backend) -> Option<()> {
    let disk = Disk::new(96);
    let up = backend.start(&disk.path());
    let admin = client(&up);
    put(&admin, "map-first", 10).await.expect("all is well");
    disk.exhaust();
    let (mut made, refused) = fill(&admin, 1_000).await;
    assert!(refused.contains("no more changes until a restart"), "{refused}");
    if matches!(backend, Backend::Raft) {
        until(
            TIMEOUT,
            "the cause is named",
            || why(&up).contains("the server has stopped writing to its store"),
            || why(&up),
        );
    }
    disk.free_sectors();
    let again_refused = put(&admin, "map-late", 10).await.expect_err("the state of the disk is unknown").to_string();
    assert!(again_refused.contains("no more changes until a restart"), "{again_refused}");
    made.insert("map-first".into());
    assert_eq!(names(&admin).await, made);
    // The next server finds data in the page cache that is not on disk. Data that it returns must
    // still become durable.
    let is_io_error = |text: &String| IO_ERRORS.iter().any(|error| text.contains(error));
    let up = match catch_unwind(AssertUnwindSafe(|| backend.restart(up, || {}))) {
        Ok(up) => up,
        Err(panic) if panic.downcast_ref().is_some_and(is_io_error) => return None,
        Err(panic) => resume_unwind(panic),
    };
    let admin = client(&up);
    let found = names(&admin).await;
    assert!(found.is_superset(&made), "{made:?} were answered, and {found:?} are there");
    put(&admin, "map-more", 10).await.expect("the disk is well again");
    if matches!(backend, Backend::Raft) {
        // The kernel's loop device confirms a partially completed write. If this cuts the end of a
        // log entry, no program can detect it, and the log is correctly rejected. The log's own
        // tests cover disks that report their errors.
        return Some(());
    }
    let up = backend.restart(up, || {
        disk.lose_power();
        disk.restore();
    });
    let now = names(&client(&up)).await;
    assert!(now.contains("map-more") && now.is_superset(&found), "{found:?} were there, and {now:?} are");
    Some(())
}
