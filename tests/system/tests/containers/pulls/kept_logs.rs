//! The kept logs of a node beside its images, on a disk that is nearly full.

use super::Fixture;
use crate::TIMEOUT;
use std::fs;
use std::net::Ipv4Addr;
use std::time::{Duration, SystemTime};
use steersman_domain::MicroTime;
use steersman_domain::pod_logs::{KeptRun, LogRetention, LogRun, RunId};
use steersman_domain::ports::ImageStore as _;
use steersman_runtime::{LogArchive, NodeConfig, ProcessConfig, open_in_node};
use steersman_tests::steer::binary;
use steersman_tests::wait::until;

#[tokio::test]
async fn kept_logs_give_way_only_when_an_image_would_go() {
    let f = Fixture::with(|settings| settings.collection_threshold = 0);
    let directory = f.dir.path().join("node");
    let kept = directory.join("kept-logs/u_app_0");
    fs::create_dir_all(&kept).unwrap();
    let run = LogRun { id: RunId { uid: "u".into(), container: "app".into(), attempt: 0 }, ..LogRun::default() };
    fs::write(kept.join("run.json"), serde_json::to_vec(&KeptRun { run, kept: MicroTime::default() }).unwrap())
        .unwrap();
    let mut node = NodeConfig::default();
    node.logs = Some(LogArchive::new(&directory, LogRetention::default()));
    let config = ProcessConfig::new(directory, Ipv4Addr::new(10, 216, 0, 0), vec![binary().into(), "__shim".into()]);
    let _runtime = open_in_node(config, Some(f.store.clone()), node).await.unwrap();

    f.pull(&f.name, &[]).await.unwrap();
    assert_eq!(f.store.collect_garbage().await, Ok(Vec::new()));
    assert!(kept.exists());

    // The flush in the background writes a mark into each layer, which would race with its removal.
    let is_flushed = || f.entries("layers").iter().all(|layer| layer.join("flushed").exists());
    until(TIMEOUT, "the flush", is_flushed, String::new);
    for record in f.entries("names") {
        fs::File::open(record).unwrap().set_modified(SystemTime::now() - Duration::from_secs(600)).unwrap();
    }
    f.store.collect_garbage().await.unwrap();
    assert!(!kept.exists());
}
