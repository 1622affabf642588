//! Scheduling previews and explanations in a running cluster, without side effects.

use std::sync::Arc;
use std::time::Duration;
use steersman::simulation::{Simulation, size};
use steersman_application::client::WriteOptions;
use steersman_application::snapshot::Snapshot;
use steersman_domain::{Deployment, Key, Kind, Object, Pod};

/// Three cores each, so a node with four fits one pod.
const PODS: &str = "
apiVersion: v1
kind: Pod
metadata: {name: first}
spec: {containers: [{name: main, image: i, resources: {requests: {cpu: 3}}}]}
---
apiVersion: v1
kind: Pod
metadata: {name: second}
spec: {containers: [{name: main, image: i, resources: {requests: {cpu: 3}}}]}
---
apiVersion: v1
kind: Pod
metadata: {name: third}
spec: {containers: [{name: main, image: i, resources: {requests: {cpu: 3}}}]}
";

const FULL: &str = "0/2 nodes are available: 2 Insufficient cpu.";
const TIMEOUT: Duration = Duration::from_secs(120);

fn bound(snapshot: &Snapshot) -> usize {
    snapshot.all::<Pod>().filter(|pod| !pod.spec.node_name.is_empty()).count()
}

#[test]
fn a_past_placement_is_explained_with_the_state_at_that_time() {
    let mut simulation = Simulation::builder().nodes(2, size(4, 8)).start().expect("the cluster starts");
    let ran = simulation.run(async |cluster| {
        cluster.apply(PODS).await.expect("applied");
        let waits = |snapshot: &Snapshot| {
            bound(snapshot) == 2
                && snapshot.all::<Pod>().all(|pod| pod.status.conditions.iter().any(|c| c.kind == "PodScheduled"))
        };
        cluster.until("one waits", TIMEOUT, waits).await.expect("in time");
        let api = cluster.api();
        let (_, full) = api.retained_range().await.expect("there");
        let snapshot = cluster.until("one waits", TIMEOUT, waits).await.expect("in time");
        let waiting =
            snapshot.all::<Pod>().find(|pod| pod.spec.node_name.is_empty()).expect("one").metadata.name.clone();
        let gone = snapshot.all::<Pod>().find(|pod| !pod.spec.node_name.is_empty()).expect("two").metadata.name.clone();
        cluster.delete::<Pod>("default", &gone).await.expect("deleted");
        cluster
            .until("it has a place", TIMEOUT, |snapshot| snapshot.all::<Pod>().count() == 2 && bound(snapshot) == 2)
            .await
            .expect("in time");
        let (_, now) = api.retained_range().await.expect("there");
        let key = |name: &str| Key::new(Kind::Pod, "default", name);
        let then = api.explain_at(&key(&waiting), full.revision).await.expect("kept");
        let later = api.explain_at(&key(&waiting), now.revision).await.expect("kept");
        let other = api.explain_at(&key(&gone), full.revision).await.expect("it was there");
        (then, later, other)
    });
    let (then, later, other) = ran.expect("the run ends");
    assert!(then.phase == "Unschedulable" && then.summary.starts_with(FULL), "{then:?}");
    assert_eq!(then.nodes.len(), 2);
    assert!(later.phase == "Bound" && later.summary.starts_with("placed on node-"), "{later:?}");
    assert!(other.phase == "Bound" && other.summary.starts_with("placed on node-"), "{other:?}");
}

#[test]
fn placement_is_previewed_for_objects_that_do_not_exist() {
    let mut simulation = Simulation::builder().nodes(2, size(4, 8)).start().expect("the cluster starts");
    let ran = simulation.run(async |cluster| {
        let manifest = "{replicas: 5, selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, \
                        spec: {containers: [{name: main, image: i, resources: {requests: {cpu: 2}}}]}}}";
        let manifest = format!("{{apiVersion: apps/v1, kind: Deployment, metadata: {{name: web}}, spec: {manifest}}}");
        cluster.apply(&manifest).await.expect("applied");
        let four_bound = |snapshot: &Snapshot| bound(snapshot) == 4;
        let snapshot = cluster.until("four fit", TIMEOUT, four_bound).await.expect("in time");
        let web = Deployment::clone(snapshot.all::<Deployment>().next().expect("there"));
        cluster.delete::<Deployment>("default", "web").await.expect("deleted");
        cluster.until("all is gone", TIMEOUT, |snapshot| snapshot.all::<Pod>().count() == 0).await.expect("in time");
        let preview = cluster.api().predict(&Object::Deployment(Arc::new(web)), &WriteOptions::default()).await;
        let left = cluster.until("nothing came of it", TIMEOUT, |snapshot| snapshot.all::<Pod>().count() == 0).await;
        left.expect("in time");
        preview.expect("admitted")
    });
    let preview = ran.expect("the run ends");
    let on = |node: &str| preview.iter().filter(|pod| pod.node == node).count();
    assert_eq!((on("node-1"), on("node-2"), on("")), (2, 2, 1), "{preview:?}");
    assert!(preview[4].explanation.summary.starts_with(FULL), "{preview:?}");
}
