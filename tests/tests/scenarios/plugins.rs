//! Custom schedulers, profiles and plug-ins, and their explanations.

use std::sync::Arc;
use std::time::Duration;
use steersman::Scheduling;
use steersman::domain::ports::{AutoScaler, ScaleDecision, ScaleInput};
use steersman::simulation::{Simulation, size};
use steersman_application::scheduling::{Basis, Demand, Filter, NodeInfo, Profile, ProfileError, Reason, Score};
use steersman_application::snapshot::Snapshot;
use steersman_domain::ports::{NodeView, Placement, Scheduler};
use steersman_domain::{Key, Kind, Pod};
use steersman_driver::api::explain::Explanation;

/// Rejects machines whose name ends with 1.
#[derive(Debug)]
struct NotTheFirst;

impl Filter for NotTheFirst {
    fn name(&self) -> &'static str {
        "NotTheFirst"
    }
    fn basis(&self) -> Basis {
        Basis::Node
    }
    fn passes(&self, _: &Demand, node: &NodeInfo) -> bool {
        !node.name.ends_with('1')
    }
    fn explain(&self, _: &Demand, _: &NodeInfo) -> Reason {
        "node(s) were the first".into()
    }
}

/// Prefers machines with a higher number.
#[derive(Debug)]
struct LastOnes;

impl Score for LastOnes {
    fn name(&self) -> &'static str {
        "LastOnes"
    }
    fn explain(&self) -> &'static str {
        "ten times the number of the node"
    }
    fn basis(&self) -> Basis {
        Basis::Node
    }
    fn of(&self, _: &Demand, node: &NodeInfo) -> i64 {
        10 * node.name.rsplit('-').next().and_then(|n| n.parse().ok()).unwrap_or(0)
    }
}

/// A scheduler that places all pods on one node, regardless of the profile.
#[derive(Debug)]
struct OneNode(&'static str);

impl Scheduler for OneNode {
    fn place(&self, _: &Pod, _: &dyn NodeView) -> Placement {
        Placement::Node(self.0.into())
    }
}

const POD: &str = "
apiVersion: v1
kind: Pod
metadata: {name: p}
spec: {schedulerName: mine, containers: [{name: main, image: i}]}
";

/// Returns the node of the pod and the explanation.
fn schedule_pod(scheduling: Scheduling, manifest: &str) -> (String, Explanation) {
    let builder = Simulation::builder().nodes(3, size(4, 8)).scheduling(scheduling);
    let mut simulation = builder.start().expect("the cluster starts");
    let placed = simulation.run(async |cluster| {
        cluster.apply(manifest).await.expect("applied");
        let decided = |snapshot: &Snapshot| snapshot.all::<Pod>().any(|p| !p.status.conditions.is_empty());
        let snapshot = cluster.until("it is decided", Duration::from_secs(60), decided).await.expect("in time");
        let node = snapshot.all::<Pod>().next().expect("the pod").spec.node_name.to_string();
        let key = Key::new(Kind::Pod, "default", "p");
        (node, cluster.api().explain(&key).await.expect("the pod is there").expect("it is explained"))
    });
    placed.expect("the run ends")
}

#[test]
fn filters_and_scores_of_the_host_decide_and_are_explained() {
    let profile = || Profile::spreading("mine").filter(Arc::new(NotTheFirst));
    let mine = profile().and_then(|p| p.score(Arc::new(LastOnes), 5)).expect("a profile");
    let (node, reason) = schedule_pod(Scheduling::default().profile(mine).expect("a name"), POD);
    assert_eq!(node, "node-3");
    assert_eq!(reason.nodes[0].reason, "NotTheFirst: node(s) were the first");
    assert_eq!(reason.nodes[2].scores.get("LastOnes"), Some(&30));
    assert_eq!(reason.scores.get("LastOnes").map(|s| s.as_str()), Some("ten times the number of the node"));
    assert!(reason.scores.contains_key("LeastAllocated"), "{:?}", reason.scores);
    // A weight of zero disables a score.
    let off = profile().and_then(|p| p.score(Arc::new(LastOnes), 0)).expect("a profile");
    assert_eq!(schedule_pod(Scheduling::default().profile(off).expect("a name"), POD).0, "node-2");
}

#[test]
fn a_custom_scheduler_replaces_the_built_in_one() {
    let scheduling = Scheduling::default().placed_by(Arc::new(OneNode("node-2")));
    let (node, reason) = schedule_pod(scheduling, &POD.replace("schedulerName: mine, ", ""));
    assert_eq!((node.as_str(), reason.phase.as_str()), ("node-2", "Bound"));
}

#[test]
fn invalid_profiles_are_rejected_with_a_reason() {
    let error = |profile: Result<Profile, ProfileError>| profile.expect_err("refused").to_string();
    let unknown = error(Profile::packing("p").weight("LeastAllocated", 1));
    assert!(
        unknown.starts_with("the profile p has no score \"LeastAllocated\": use one of MostAllocated, "),
        "{unknown}"
    );
    let heavy = error(Profile::packing("p").weight("MostAllocated", 101));
    assert_eq!(heavy, "the weight 101 of MostAllocated in the profile p is invalid: use 0 to 100");
    let without = error(Profile::packing("p").without("Fit"));
    assert!(without.contains("no filter \"Fit\": use one of ") && without.contains("NodeResourcesFit"), "{without}");
    let named = Scheduling::default().profile(Profile::packing("Not A Name")).expect_err("refused").to_string();
    assert!(named.starts_with("invalid profile name \"Not A Name\": "), "{named}");
}

#[test]
fn extended_resources_are_counted_like_others() {
    // No simulated node has this resource, so the reason names it.
    let asks = POD
        .replace("schedulerName: mine, ", "")
        .replace("image: i", "image: i, resources: {limits: {example.com/gpu: 2}}");
    let (node, reason) = schedule_pod(Scheduling::default(), &asks);
    assert_eq!(node, "");
    assert!(reason.summary.contains("3 Insufficient example.com/gpu"), "{}", reason.summary);
    assert!(reason.summary.contains("2 example.com/gpu"), "{}", reason.summary);
}

/// Rejects every pod until a node has the annotation `open`.
struct WaitsForAnnotation;

impl Scheduler for WaitsForAnnotation {
    fn place(&self, _: &Pod, nodes: &dyn steersman::domain::ports::NodeView) -> Placement {
        match nodes.nodes().find(|(node, _)| node.metadata.annotations.contains_key("open")) {
            Some((node, _)) => Placement::Node(node.metadata.name.clone()),
            None => Placement::Unschedulable("every node is closed".into()),
        }
    }
}

#[test]
fn a_custom_scheduler_is_asked_again_when_a_node_annotation_changes() {
    let scheduling = Scheduling::default().placed_by(Arc::new(WaitsForAnnotation));
    let mut simulation = Simulation::builder().scheduling(scheduling).start().expect("the cluster starts");
    let test = simulation.run(async |cluster| {
        cluster.apply(&POD.replace("schedulerName: mine, ", "")).await.expect("applied");
        cluster.sleep(Duration::from_secs(60)).await;
        let open = |node: &mut steersman::domain::Node| _ = node.metadata.annotations.insert("open", "yes".into());
        cluster.edit("", "node-2", open).await.expect("edited");
        let is_placed = |pod: Option<&Pod>| pod.is_some_and(|pod| pod.spec.node_name == "node-2");
        cluster.wait_for(("default", "p"), Duration::from_secs(5), is_placed).await.expect("it is placed");
    });
    test.expect("the run ends");
}

/// Asks for too many replicas once, and for two after that.
struct OvershootsOnce(std::sync::atomic::AtomicBool);

impl AutoScaler for OvershootsOnce {
    fn decide(&self, _: &ScaleInput<'_>) -> ScaleDecision {
        let is_first = self.0.swap(false, std::sync::atomic::Ordering::Relaxed);
        ScaleDecision::new(if is_first { 9 } else { 2 }, "custom")
    }
}

#[test]
fn a_custom_autoscaler_needs_no_metrics_and_recovers_from_an_invalid_decision() {
    let autoscaling = steersman::Autoscaling::default().scaler(Arc::new(OvershootsOnce(true.into())));
    let mut simulation = Simulation::builder().autoscaling(autoscaling).start().expect("the cluster starts");
    let test = simulation.run(async |cluster| {
        let mut web = crate::Web::default().deployment();
        web["spec"]["template"]["spec"]["containers"][0]["resources"] = serde_json::json!({});
        cluster.apply(&web.to_string()).await.expect("applied");
        let autoscaler = "{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: web}, \
            spec: {maxReplicas: 5, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}}";
        cluster.apply(autoscaler).await.expect("applied");
        cluster.sleep(Duration::from_secs(600)).await;
        let stored = cluster.get::<steersman::domain::HorizontalPodAutoscaler>("default", "web").await.expect("found");
        assert!(stored.status.conditions.iter().all(|condition| condition.reason != "InvalidDecision"), "{stored:?}");
        assert_eq!(cluster.snapshot().all::<Pod>().count(), 2);
        assert_eq!(cluster.diagnose().await.findings, []);
    });
    test.expect("the run ends");
}
