//! Scenarios from Kubernetes' tests of the node lifecycle and of taint eviction.

mod eviction_rate;

use super::*;
use crate::controllers::garbage::cluster::{Cluster, START, running_pod};
use std::time::Duration;
use steersman_domain::healing::{COMPAT, HEALING, MOVE};
use steersman_domain::recovery::OUT_OF_SERVICE;
use steersman_domain::{PodPhase, Shared, Taint, Toleration};

fn node(name: &str) -> Node {
    let mut node = Node::default();
    node.metadata.name = name.into();
    node.status.conditions = ["MemoryPressure", "Ready"]
        .map(|kind| {
            let mut condition = Condition::new(kind, kind == "Ready", "", "", START);
            condition.last_heartbeat_time = Some(START);
            condition
        })
        .to_vec();
    node
}

fn renew(cluster: &mut Cluster, name: &str) {
    let mut lease = Lease::default();
    (lease.metadata.name, lease.metadata.namespace) = (name.into(), LEASE_NAMESPACE.into());
    lease.spec.renew_time = Some(MicroTime(cluster.now.time));
    cluster.put(lease);
}

fn tolerating(name: &str, key: &str, secs: Option<i64>) -> Pod {
    let mut pod = running_pod("ns", name, "n1", "10.0.0.1");
    pod.spec.tolerations = vec![Shared::new(Toleration {
        key: key.into(),
        operator: "Exists".into(),
        effect: "NoExecute".into(),
        toleration_seconds: secs,
        ..Toleration::default()
    })];
    pod
}

/// Advances the time while the other node sends heartbeats: if all nodes were silent, no pods would
/// be evicted.
fn advance(cluster: &mut Cluster, secs: u64) {
    cluster.advance(secs);
    renew(cluster, "n0");
}

fn cluster() -> (Cluster, NodeLifecycle) {
    let mut cluster = Cluster::new();
    cluster.put(node("n0"));
    renew(&mut cluster, "n0");
    cluster.put(node("n1"));
    renew(&mut cluster, "n1");
    let mut lifecycle = NodeLifecycle::default();
    assert_eq!(cluster.converge(&mut lifecycle), 0);
    (cluster, lifecycle)
}

fn key() -> Key {
    Key::cluster(Kind::Node, "n1")
}

fn taints(cluster: &Cluster) -> Vec<String> {
    let node = cluster.get::<Node>("", "n1");
    let mut list: Vec<String> = node.spec.taints.iter().map(|t| format!("{}:{}", t.key, t.effect)).collect();
    list.sort();
    list
}

fn set_ready(cluster: &mut Cluster, status: &str) {
    let status = Str::from(status);
    cluster.edit::<Node>("", "n1", |n| {
        n.status.conditions.iter_mut().for_each(|c| {
            c.status = if c.kind == "Ready" { status.clone() } else { "False".into() };
        })
    });
}

#[test]
fn a_silent_node_becomes_unknown_at_the_end_of_its_grace() {
    let (mut cluster, mut lifecycle) = cluster();
    advance(&mut cluster, 15);
    renew(&mut cluster, "n1");
    cluster.process_changes(&mut lifecycle);
    advance(&mut cluster, 49);
    let outcome = lifecycle.reconcile(&cluster.snapshot, &key(), cluster.now);
    assert_eq!((outcome.is_converged(), outcome.requeue_after), (true, Some(Duration::from_secs(1))));
    advance(&mut cluster, 1);
    let outcome = lifecycle.reconcile(&cluster.snapshot, &key(), cluster.now);
    assert_eq!(outcome.notes_of_writes.iter().map(|(_, n)| n.reason).collect::<Vec<_>>(), ["NodeNotReady"]);
    cluster.converge(&mut lifecycle);
    let node = cluster.get::<Node>("", "n1");
    for condition in &node.status.conditions {
        assert_eq!((condition.status.as_str(), condition.reason.as_str()), ("Unknown", "NodeStatusUnknown"));
        assert_eq!(condition.message, "Kubelet stopped posting node status.");
        assert_eq!(condition.last_heartbeat_time, Some(START), "its last heartbeat");
        assert_eq!(condition.last_transition_time, Some(cluster.now.time));
    }
    assert_eq!(
        taints(&cluster),
        ["node.kubernetes.io/unreachable:NoExecute", "node.kubernetes.io/unreachable:NoSchedule"]
    );
    assert!(node.spec.taints.iter().any(|t| t.effect == "NoExecute" && t.time_added == Some(cluster.now.time)));
}

#[test]
fn terminated_pods_are_not_recreated_elsewhere() {
    let (mut cluster, mut lifecycle) = cluster();
    for (name, phase) in [("runs", PodPhase::Running), ("ended", PodPhase::Failed)] {
        let mut pod = running_pod("ns", name, "n1", "10.0.0.1");
        pod.metadata.annotations.insert(HEALING, COMPAT.into());
        pod.status.phase = phase;
        cluster.put(pod);
    }
    cluster.edit::<Node>("", "n1", |node| {
        let key = OUT_OF_SERVICE.into();
        let effect = "NoExecute".into();
        node.spec.taints.push(Taint { key, effect, ..Taint::default() });
    });
    cluster.converge(&mut lifecycle);
    let is_marked = |name| cluster.get::<Pod>("ns", name).metadata.has_finalizer(MOVE);
    assert!(is_marked("runs") && !is_marked("ended"));
}

#[test]
fn the_clock_of_the_node_does_not_matter() {
    let (mut cluster, mut lifecycle) = cluster();
    for _ in 0..10 {
        advance(&mut cluster, 30);
        cluster.edit::<Lease>(LEASE_NAMESPACE, "n1", |l| {
            let before = l.spec.renew_time.expect("renewed").0;
            l.spec.renew_time = Some(MicroTime(Time::from_micros(before.micros() - 1_000_000_000)));
        });
        assert_eq!(cluster.process_changes(&mut lifecycle), 0, "heartbeats count regardless of the node's clock");
    }
}

#[test]
fn after_a_start_every_node_has_a_full_grace() {
    let (mut cluster, _) = cluster();
    advance(&mut cluster, 3_600);
    let mut fresh = NodeLifecycle::default();
    let outcome = fresh.reconcile(&cluster.snapshot, &key(), cluster.now);
    assert_eq!((outcome.is_converged(), outcome.requeue_after), (true, Some(NODE_GRACE)));
}

#[test]
fn new_leader_continues_counting_and_releases_no_unique_pod_early() {
    let (mut cluster, _) = cluster();
    let mut pod = tolerating("only", "", Some(0));
    pod.metadata.annotations.insert("steersman.io/unique", "true".into());
    cluster.put(pod);
    // Another server leads, and this one receives the heartbeats through it.
    let tracker = Arc::new(HeartbeatTracker::default());
    tracker.on_renewal(&cluster.get::<Lease>(LEASE_NAMESPACE, "n1"), cluster.now.monotonic);
    advance(&mut cluster, 40);

    let mut next = NodeLifecycle::default().with_tracker(tracker);
    assert_eq!(cluster.converge(&mut next), 0);
    let wait = next.reconcile(&cluster.snapshot, &key(), cluster.now).requeue_after;
    assert_eq!(wait, Some(Duration::from_secs(10)), "of its grace 40 s are over");
    advance(&mut cluster, 10);
    cluster.converge(&mut next);
    assert_eq!(taints(&cluster).len(), 2, "it is lost");
    assert!(cluster.get::<Pod>("ns", "only").metadata.is_deleting());
    // The former leader may have acknowledged renewals until it failed, so the pod may run for a
    // full lease duration after that.
    advance(&mut cluster, 44);
    cluster.converge(&mut next);
    assert!(cluster.find::<Pod>("ns", "only").is_some(), "54 s after the change of leader");
    advance(&mut cluster, 1);
    cluster.converge(&mut next);
    assert!(cluster.find::<Pod>("ns", "only").is_none(), "55 s after it");
}

#[test]
fn suspended_controller_marks_no_node_unreachable() {
    let (mut cluster, mut lifecycle) = cluster();
    // The whole machine is suspended for an hour, including the agent.
    advance(&mut cluster, 3_600);
    let outcome = lifecycle.reconcile(&cluster.snapshot, &key(), cluster.now);
    assert_eq!((outcome.is_converged(), outcome.requeue_after), (true, Some(NODE_GRACE)));
    advance(&mut cluster, 50);
    assert!(
        !lifecycle.reconcile(&cluster.snapshot, &key(), cluster.now).is_converged(),
        "now the silence is the node's"
    );
}

#[test]
fn node_without_any_heartbeat_becomes_unknown() {
    let mut cluster = Cluster::new();
    let mut mute = node("n1");
    mute.status.conditions.clear();
    cluster.put(mute);
    let mut lifecycle = NodeLifecycle::new(Duration::from_secs(5), Arc::new(DefaultHealer));
    cluster.converge(&mut lifecycle);
    assert_eq!(taints(&cluster), Vec::<String>::new());
    advance(&mut cluster, 5);
    cluster.converge(&mut lifecycle);
    let conditions = &cluster.get::<Node>("", "n1").status.conditions;
    let actual: Vec<_> = conditions.iter().map(|c| (c.kind.as_str(), c.status.as_str(), c.reason.as_str())).collect();
    assert_eq!(actual, [("Ready", "Unknown", "NodeStatusNeverUpdated")]);
}

#[test]
fn recreated_node_gets_a_new_grace_period() {
    let (mut cluster, mut lifecycle) = cluster();
    advance(&mut cluster, 39);
    cluster.remove(&key());
    let mut again = node("n1");
    again.metadata.uid = "another".into();
    cluster.put(again);
    cluster.process_changes(&mut lifecycle);
    advance(&mut cluster, 39);
    assert!(lifecycle.reconcile(&cluster.snapshot, &key(), cluster.now).is_converged());
}

#[test]
fn taints_follow_the_state_and_leave_others_alone() {
    let (mut cluster, mut lifecycle) = cluster();
    let own = Taint { key: "gpu".into(), effect: "NoSchedule".into(), ..Taint::default() };
    cluster.edit::<Node>("", "n1", |n| {
        n.spec.taints.push(own);
        n.spec.unschedulable = true;
    });
    cluster.process_changes(&mut lifecycle);
    assert_eq!(taints(&cluster), ["gpu:NoSchedule", "node.kubernetes.io/unschedulable:NoSchedule"]);
    cluster.edit::<Node>("", "n1", |n| n.spec.unschedulable = false);
    set_ready(&mut cluster, "False");
    cluster.process_changes(&mut lifecycle);
    let not_ready = ["NoExecute", "NoSchedule"].map(|e| format!("node.kubernetes.io/not-ready:{e}"));
    assert_eq!(taints(&cluster), [&["gpu:NoSchedule".to_owned()], &not_ready[..]].concat());
    set_ready(&mut cluster, "True");
    cluster.edit::<Node>("", "n1", |n| n.status.conditions[0].status = "True".into());
    cluster.process_changes(&mut lifecycle);
    assert_eq!(taints(&cluster), ["gpu:NoSchedule", "node.kubernetes.io/memory-pressure:NoSchedule"]);
}

#[test]
fn a_node_that_is_back_loses_its_taints() {
    let (mut cluster, mut lifecycle) = cluster();
    advance(&mut cluster, 50);
    cluster.converge(&mut lifecycle);
    assert_eq!(taints(&cluster).len(), 2);
    renew(&mut cluster, "n1");
    cluster.process_changes(&mut lifecycle);
    assert_eq!(taints(&cluster).len(), 2, "its agent has not posted a status yet");
    set_ready(&mut cluster, "True");
    cluster.process_changes(&mut lifecycle);
    assert_eq!(taints(&cluster), Vec::<String>::new());
}

#[test]
fn pods_of_a_silent_node_take_no_traffic() {
    let (mut cluster, mut lifecycle) = cluster();
    cluster.put(tolerating("a", "", None));
    cluster.converge(&mut lifecycle);
    advance(&mut cluster, 50);
    cluster.converge(&mut lifecycle);
    let pod = cluster.get::<Pod>("ns", "a");
    let ready = condition(&pod.status.conditions, "Ready").expect("the condition is set");
    assert_eq!((ready.status.as_str(), ready.reason.as_str()), ("False", "NodeNotReady"));
    assert_eq!(ready.last_transition_time, Some(cluster.now.time));
    // A node with heartbeats reports its pods itself, whether it is ready or not.
    let (mut other, mut lifecycle) = super::tests::cluster();
    other.put(tolerating("a", "", None));
    set_ready(&mut other, "False");
    other.converge(&mut lifecycle);
    assert!(other.get::<Pod>("ns", "a").is_ready());
}

#[test]
fn pods_are_evicted_when_their_toleration_expires() {
    let (mut cluster, mut lifecycle) = cluster();
    cluster.put(running_pod("ns", "none", "n1", "10.0.0.1"));
    cluster.put(tolerating("ever", "node.kubernetes.io/unreachable", None));
    cluster.put(tolerating("long", "node.kubernetes.io/unreachable", Some(300)));
    cluster.put(tolerating("negative", "node.kubernetes.io/unreachable", Some(-1)));
    cluster.put(tolerating("other", "example.com/else", Some(300)));
    cluster.converge(&mut lifecycle);
    advance(&mut cluster, 50);
    cluster.converge(&mut lifecycle);
    let leaving = |cluster: &Cluster| -> Vec<Str> {
        let pods = cluster.snapshot.in_namespace::<Pod>("ns").filter(|p| p.metadata.is_deleting());
        pods.map(|p| p.metadata.name.clone()).collect()
    };
    assert_eq!(leaving(&cluster), ["negative", "none", "other"]);
    advance(&mut cluster, 299);
    let outcome = lifecycle.reconcile(&cluster.snapshot, &key(), cluster.now);
    assert_eq!((outcome.is_converged(), outcome.requeue_after), (true, Some(Duration::from_secs(1))));
    advance(&mut cluster, 1);
    let outcome = lifecycle.reconcile(&cluster.snapshot, &key(), cluster.now);
    let notes: Vec<_> = outcome.notes_of_writes.iter().map(|(_, n)| (n.reason, n.message.as_str())).collect();
    assert_eq!(notes, [("TaintManagerEviction", "Marking for deletion Pod ns/long")]);
    cluster.converge(&mut lifecycle);
    assert_eq!(leaving(&cluster), ["long", "negative", "none", "other"]);
    advance(&mut cluster, 100_000);
    assert_eq!(cluster.converge(&mut lifecycle), 0, "a terminating pod stays until the node is gone");
}

#[test]
fn clock_changes_do_not_shift_evictions() {
    for hours in [-1, 1] {
        let (mut cluster, mut lifecycle) = cluster();
        cluster.put(tolerating("web", "", Some(300)));
        advance(&mut cluster, 50);
        cluster.converge(&mut lifecycle);
        advance(&mut cluster, 100);
        cluster.converge(&mut lifecycle);
        cluster.now.time = Time::from_secs(cluster.now.time.secs() + hours * 3600);
        let stays = |cluster: &Cluster| !cluster.get::<Pod>("ns", "web").metadata.is_deleting();
        advance(&mut cluster, 199);
        cluster.converge(&mut lifecycle);
        assert!(stays(&cluster), "{hours}: it has a second left");
        advance(&mut cluster, 1);
        cluster.converge(&mut lifecycle);
        assert!(!stays(&cluster), "{hours}: its time is over");
    }
}

#[test]
fn toleration_counts_from_the_taint_or_from_scheduling() {
    let at = |secs| Some(Time::from_secs(secs));
    let taint = |key: &str, added| Taint {
        key: key.into(),
        effect: "NoExecute".into(),
        time_added: at(added),
        ..Taint::default()
    };
    let check = |secs: Option<i64>, created: i64, taints: &[Taint], expect: Option<Time>| {
        let mut pod = tolerating("p", "", secs);
        pod.metadata.creation_timestamp = at(created);
        let taints: Vec<&Taint> = taints.iter().collect();
        assert_eq!(eviction::eviction_time(&pod, &taints, Time::from_secs(5_000)), expect);
    };
    check(Some(300), 0, &[taint("a", 1_000)], at(1_300));
    check(Some(300), 2_000, &[taint("a", 1_000)], at(2_300));
    check(Some(300), 0, &[taint("a", 1_000), taint("b", 900)], at(1_200));
    check(Some(0), 0, &[taint("a", 1_000)], at(1_000));
    check(None, 0, &[taint("a", 1_000)], None);
    check(Some(300), 0, &[], None);
    let soft = Taint { effect: "NoSchedule".into(), ..taint("a", 1_000) };
    check(None, 0, &[soft], None);
}

#[test]
fn a_taint_set_by_hand_evicts_and_gets_its_time() {
    let (mut cluster, mut lifecycle) = cluster();
    cluster.put(tolerating("p", "example.com/broken", Some(60)));
    cluster.edit::<Node>("", "n1", |n| {
        let key = "example.com/broken".into();
        let effect = "NoExecute".into();
        n.spec.taints.push(Taint { key, effect, ..Taint::default() });
    });
    cluster.process_changes(&mut lifecycle);
    assert_eq!(cluster.get::<Node>("", "n1").spec.taints[0].time_added, Some(cluster.now.time));
    advance(&mut cluster, 30);
    renew(&mut cluster, "n1");
    cluster.process_changes(&mut lifecycle);
    advance(&mut cluster, 30);
    renew(&mut cluster, "n1");
    assert_eq!(cluster.process_changes(&mut lifecycle), 1);
    // A pod without a toleration that is bound to the tainted node is evicted at once.
    cluster.put(running_pod("ns", "late", "n1", "10.0.0.2"));
    assert_eq!(cluster.process_changes(&mut lifecycle), 1);
}

#[test]
fn crashes_stale_input_and_order_do_no_harm() {
    let (mut crashing, mut lifecycle) = cluster();
    for at in 0..3 {
        crashing.put(running_pod("ns", &format!("p{at}"), "n1", "10.0.0.1"));
    }
    advance(&mut crashing, 50);
    let outcome = lifecycle.reconcile(&crashing.snapshot, &key(), crashing.now);
    assert_eq!(outcome.writes.len(), 4, "the node and its pods");
    crashing.perform_twice(&outcome);
    // A new controller gives the node a full grace period, then continues from the stored state.
    let writes = crashing.converge_with_crashes(NodeLifecycle::default);
    assert_eq!((writes, taints(&crashing).len()), (1, 1), "only scheduling is blocked");
    let mut successor = NodeLifecycle::default();
    assert_eq!(crashing.converge(&mut successor), 0);
    advance(&mut crashing, 50);
    assert_eq!((crashing.converge(&mut successor), taints(&crashing).len()), (4, 2));
    assert!(crashing.snapshot.in_namespace::<Pod>("ns").all(|p| p.metadata.is_deleting()));

    let build = |names: [&str; 2]| {
        let mut cluster = Cluster::new();
        for name in names {
            cluster.put(tolerating(name, "", Some(10)));
        }
        let mut tainted = node("n1");
        set_condition(&mut tainted.status.conditions, Condition::new("Ready", false, "", "", START));
        cluster.put(tainted);
        let outcome = NodeLifecycle::default().reconcile(&cluster.snapshot, &key(), cluster.now);
        (outcome.notes_of_writes, outcome.why, outcome.requeue_after)
    };
    assert_eq!(build(["a", "b"]), build(["b", "a"]));
}
