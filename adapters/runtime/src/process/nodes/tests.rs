use super::*;
use std::ffi::OsString;
use steersman_domain::testing::provisioner;

fn open(dir: &Path, script: &str) -> LocalNodes {
    // The additional arguments of `steer agent` become arguments of the script.
    let agent = ["sh", "-c", script, "agent"].map(OsString::from).to_vec();
    let shim = vec!["false".into()];
    LocalNodes::open(LocalNodesConfig { data_dir: dir.to_owned(), agent, shim }).expect("the directory is ours")
}

fn request(start: u32) -> NodeRequest {
    NodeRequest { name: "a".into(), start, invitation: None }
}

fn process(nodes: &LocalNodes, name: &str) -> ProcessId {
    nodes.0.agents.lock().get(name).expect("it is there").process.clone()
}

async fn ended(nodes: &LocalNodes) -> Str {
    loop {
        let Fleet { turn, nodes: all } = nodes.nodes().await.expect("listed");
        match &all[0].ended {
            Some(how) => return how.clone(),
            None => nodes.changed(turn).await,
        }
    }
}

#[tokio::test]
async fn it_conforms() {
    let dir = tempfile::tempdir().expect("a directory");
    let nodes = open(dir.path(), "exec sleep 98761");
    provisioner::conformance(&nodes, async |name| {
        send_signal(&process(&nodes, name), Signal::KILL).expect("it is ours");
    })
    .await;
    assert_eq!(fs::read_dir(dir.path()).expect("it stays").count(), 0, "nothing is left");
}

#[tokio::test]
async fn reopening_adopts_agents_by_process_identity_and_kills_no_others() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = open(dir.path(), "exec sleep 98762");
    first.provision(&request(1)).await.expect("started");
    let old = process(&first, "a");
    let next = open(dir.path(), "exec sleep 98763");
    let left = &next.nodes().await.expect("listed").nodes[0];
    assert_eq!((left.start, &left.ended), (1, &None), "it still runs");
    next.restart(&request(2)).await.expect("started again");
    assert!(!old.is_alive() && process(&next, "a").is_alive());

    // Simulates a reused process ID: this process with another start time.
    let mine = ProcessId::of(std::process::id()).expect("it runs");
    next.remove("a").await.expect("removed");
    make_private(&dir.path().join("a")).expect("made");
    let other = ProcessId { start_time: mine.start_time + 1, ..mine };
    let record = Agent { start: 7, process: other, exit_reason: None, clean_exit: false };
    record::write_json(&dir.path().join("a").join(AGENT_FILE), &record, false).expect("written");
    let last = open(dir.path(), "exec sleep 98764");
    assert!(last.nodes().await.expect("listed").nodes[0].ended.is_some());
    last.remove("a").await.expect("nothing is there to be ended");
}

#[tokio::test]
async fn exit_status_and_last_error_of_agents_are_reported() {
    let dir = tempfile::tempdir().expect("a directory");
    for (script, how) in [
        ("echo error: no room >&2; echo goodbye >&2; exit 3", "ended with 3 (no room)"),
        ("exit 0", "ended with 0"),
        ("kill -TERM $$", "was killed by signal 15"),
        ("sleep 5 & echo error: late >&2; exit 1", "ended with 1 (late)"),
    ] {
        let nodes = open(dir.path(), script);
        nodes.provision(&request(1)).await.expect("started");
        assert_eq!(ended(&nodes).await, how, "{script}");
    }
    let nowhere = LocalNodesConfig {
        data_dir: dir.path().to_owned(),
        agent: vec!["/nowhere/steer".into()],
        shim: vec!["false".into()],
    };
    let error = LocalNodes::open(nowhere).expect("opened").provision(&request(1)).await.expect_err("not there");
    assert!(error.to_string().starts_with("cannot start /nowhere/steer"), "{error}");
}

#[tokio::test]
async fn directories_of_claims_outlive_the_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let nodes = open(dir.path(), "exec sleep 98766");
    nodes.provision(&request(1)).await.expect("started");
    let volume = dir.path().join("a/nodes/a/volumes/pvc-1");
    fs::create_dir_all(&volume).expect("made");
    fs::write(dir.path().join("a/membership.json"), "{}").expect("written");
    nodes.remove("a").await.expect("removed");
    assert!(volume.is_dir() && !dir.path().join("a/membership.json").exists());
    fs::remove_dir(&volume).expect("empty");
    nodes.remove("a").await.expect("removed");
    assert!(!dir.path().join("a").exists());
}
