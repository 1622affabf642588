//! The replacement of pods that have ended.

use super::DaemonSets;
use crate::client::Write;
use crate::controllers::Reconciler;
use crate::controllers::testing::TestCluster;
use serde_json::json;
use std::sync::Arc;
use steersman_domain::{DaemonSet, Node, Pod, PodPhase, Resource as _};

#[test]
fn a_pod_that_ends_under_the_policy_of_a_container_is_replaced_after_a_delay() {
    let mut cluster = TestCluster::default();
    let mut node = Node::default();
    node.metadata.name = "n".into();
    cluster.write(&Write::Create(Node::into_object(Arc::new(node)))).expect("created");
    let labels = json!({"app": "logs"});
    let spec = json!({"containers": [{"name": "main", "restartPolicy": "Never"}]});
    let template = json!({"metadata": {"labels": labels}, "spec": spec});
    let set =
        json!({"metadata": {"name": "logs"}, "spec": {"selector": {"matchLabels": labels}, "template": template}});
    cluster.create(serde_json::from_value::<DaemonSet>(set).expect("a set"));
    let mut controller: Vec<Box<dyn Reconciler>> = vec![Box::<DaemonSets>::default()];
    cluster.round(&mut controller);
    cluster.round(&mut controller);
    let name = cluster.all::<Pod>()[0].metadata.name.clone();
    cluster.edit::<Pod>(&name, |pod| pod.spec.node_name = "n".into());
    cluster.edit_status::<Pod>(&name, |pod| pod.status.phase = PodPhase::Succeeded);
    for (seconds, is_kept) in [(9, true), (1, false)] {
        cluster.advance(seconds);
        cluster.round(&mut controller);
        let pods = cluster.all::<Pod>();
        assert_eq!(pods.iter().any(|pod| pod.is_terminal() && !pod.metadata.is_deleting()), is_kept);
    }
}
