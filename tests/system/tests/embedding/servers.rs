//! Several servers in one process, and the status that the program sees when they fail.

use crate::TIMEOUT;
use std::time::Duration;
use steersman::domain::{ConfigMap, Deployment, ObjectMeta};
use steersman::{Cluster, Handle};

const WEB: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {runtimeClassName: simulated, containers: [{name: main, image: none}]}
";

fn map(name: &str) -> ConfigMap {
    ConfigMap { metadata: ObjectMeta { name: name.into(), ..ObjectMeta::default() }, ..ConfigMap::default() }
}

/// Creates a ConfigMap as soon as there is a leader.
async fn written(handle: &Handle, name: &str) {
    let write = async {
        while handle.create(map(name)).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, write).await.unwrap_or_else(|_| panic!("{name} is not written"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_loss_of_a_minority_of_servers_is_tolerated() {
    let mut servers = Cluster::builder().nodes(0).simulated_nodes(1).servers(3).start().await.expect("they start");
    let first = servers.wait_for_leader().await;
    servers.handle().apply(WEB).await.expect("applied");
    let ready = |web: Option<&Deployment>| web.is_some_and(|web| web.status.ready_replicas == 3);
    servers.handle().wait_for(("", "web"), TIMEOUT, ready).await.expect("in time");

    // The leader is partitioned: it cannot write, and the others continue.
    servers.cut_off(&[first]);
    let other = (first + 1) % 3;
    assert_ne!(servers.wait_for_leader().await, first);
    written(servers.server(other).handle(), "without-it").await;
    servers.cut_off(&[]);
    let there = |map: Option<&ConfigMap>| map.is_some();
    servers.server(first).wait_for(("", "without-it"), TIMEOUT, there).await.expect("it catches up");

    // The new leader crashes and returns with its data.
    let second = servers.wait_for_leader().await;
    servers.crash(second).await;
    written(servers.handle(), "without-the-next").await;
    servers.start(second).await.expect("it starts again");
    servers.server(second).wait_for(("", "without-the-next"), TIMEOUT, there).await.expect("it catches up");
    servers.stop_all().await;
}
