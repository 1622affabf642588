//! Failing pods, and how the controller executes the healer's decisions.

use super::*;
use crate::client::DeleteOptions;
use crate::controllers::garbage::cluster::{Cluster, running_pod};
use crate::healing::DefaultHealer;
use crate::scheduling::{DefaultScheduler, default_profiles};
use std::sync::Arc;
use steersman_domain::healing::{COMPAT, HEALING};
use steersman_domain::{
    ContainerState, ContainerStateRunning, ContainerStateTerminated, ContainerStateWaiting, ContainerStatus, Event,
    Node, NodeRuntimeHandler, OwnerReference, PodDisruptionBudget, Quantity, ReplicaSet,
};

fn controller() -> HealingController {
    HealingController::new(
        Arc::new(DefaultHealer),
        NodeFinder::new(Arc::new(DefaultScheduler), default_profiles(), "process"),
    )
}

fn node(name: &str) -> Node {
    let mut node = Node::default();
    node.metadata.name = name.into();
    node.status.allocatable.insert("pods", Quantity::from_units(10));
    node.status.runtime_handlers = vec![NodeRuntimeHandler { name: "process".into(), ..Default::default() }];
    node
}

fn cluster(nodes: &[&str]) -> Cluster {
    let mut cluster = Cluster::new();
    for name in nodes {
        cluster.put(node(name));
    }
    cluster
}

/// Returns a pod on `n1` with a controller of this kind; empty: without one.
fn pod(name: &str, owner: &str) -> Pod {
    let mut pod = running_pod("ns", name, "n1", "10.0.0.1");
    if !owner.is_empty() {
        let kind = owner.into();
        let uid = "owner".into();
        pod.metadata.owner_references =
            vec![OwnerReference { kind, uid, controller: Some(true), ..OwnerReference::default() }];
    }
    pod
}

/// Terminates the container of a pod for the n-th time, after it ran for some seconds. It then
/// waits for a restart.
fn crash(cluster: &mut Cluster, name: &str, n: i32, ran: u64) {
    let now = cluster.now.time;
    let started_at = Some(Time::from_secs(now.secs() - ran as i64));
    cluster.edit::<Pod>("ns", name, |pod| {
        pod.status.conditions.clear();
        let mut ended =
            ContainerStateTerminated { started_at, finished_at: Some(now), ..ContainerStateTerminated::default() };
        ended.exit_code.0 = 3;
        let waiting = Some(ContainerStateWaiting { reason: "CrashLoopBackOff".into(), ..Default::default() });
        let mut status = ContainerStatus { name: "main".into(), ..ContainerStatus::default() };
        status.restart_count.0 = n - 1;
        status.state = ContainerState { waiting, ..ContainerState::default() };
        status.last_state = ContainerState { terminated: Some(ended), ..ContainerState::default() };
        pod.status.container_statuses = vec![status];
    });
}

/// Restarts the container, like the agent.
fn restart(cluster: &mut Cluster, name: &str) {
    cluster.edit::<Pod>("ns", name, |pod| {
        for status in &mut pod.status.container_statuses {
            status.restart_count.0 += 1;
            status.state = ContainerState { running: Some(ContainerStateRunning::default()), ..Default::default() };
        }
    });
}

fn key(name: &str) -> Key {
    Key::new(Kind::Pod, "ns", name)
}

fn crashes(cluster: &mut Cluster, healing: &mut HealingController, name: &str, count: i32) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    for n in 1..=count {
        crash(cluster, name, n, 1);
        outcomes.push(healing.reconcile(&cluster.snapshot, &key(name), cluster.now));
        if n < count {
            restart(cluster, name);
            assert_eq!(healing.reconcile(&cluster.snapshot, &key(name), cluster.now), Outcome::default());
            cluster.advance(20);
        }
    }
    outcomes
}

fn kinds(outcomes: &[Outcome]) -> Vec<HealingKind> {
    outcomes.iter().flat_map(|outcome| &outcome.heals).map(|heal| heal.event.event_type).collect()
}

#[test]
fn a_container_that_was_stopped_or_made_way_for_a_new_image_has_not_failed() {
    for reason in ["Replaced", "Stopped"] {
        let mut cluster = cluster(&["n1"]);
        cluster.put(pod("web", "ReplicaSet"));
        crash(&mut cluster, "web", 1, 1);
        cluster.edit::<Pod>("ns", "web", |pod| {
            pod.status.container_statuses[0].last_state.terminated.as_mut().expect("it ended").reason = reason.into();
        });
        assert_eq!(controller().reconcile(&cluster.snapshot, &key("web"), cluster.now), Outcome::default());
    }
}

#[test]
fn a_pod_of_a_replica_set_moves_at_its_fifth_failure_in_one_step() {
    let mut cluster = cluster(&["n1", "n2"]);
    let mut healing = controller();
    let old = cluster.put(pod("web", "ReplicaSet"));
    let outcomes = crashes(&mut cluster, &mut healing, "web", 5);
    let restart = HealingKind::PodRestart;
    assert_eq!(kinds(&outcomes), [restart, restart, restart, restart, HealingKind::PodMove]);
    let event = &outcomes[1].heals[0].event;
    assert_eq!((event.pod_id.as_str(), event.node_id.as_str()), ("ns/web", "n1"));
    assert_eq!(event.description, "container main exited with code 3");
    assert_eq!(event.metadata.get("restart_count").map(Str::as_str), Some("2"));
    let last = &outcomes[4];
    assert_eq!((last.writes.len(), last.heals[0].write), (1, Some(0)));
    assert!(healing.reconcile(&cluster.snapshot, &key("web"), cluster.now) == *last, "until it has taken effect");
    cluster.perform_twice(last);
    let new = cluster.get::<Pod>("ns", "web");
    assert_eq!((new.spec.node_name.as_str(), new.metadata.uid != old.metadata.uid), ("n2", true));
    assert_eq!(new.metadata.owner_references, old.metadata.owner_references);
    assert_eq!(new.departures().iter().map(|d| (d.from.as_str(), d.failed)).collect::<Vec<_>>(), [("n1", true)]);
    assert_eq!(cluster.converge(&mut healing), 0);
}

#[test]
fn other_pods_terminate_gracefully_before_they_are_recreated() {
    for owner in ["StatefulSet", ""] {
        let mut cluster = cluster(&["n1", "n2"]);
        let mut healing = controller();
        let mut moody = pod("db-0", owner);
        if owner.is_empty() {
            moody.metadata.annotations.insert(HEALING, COMPAT.into());
        }
        let old = cluster.put(moody);
        let count = if owner.is_empty() { 6 } else { 5 };
        let outcomes = crashes(&mut cluster, &mut healing, "db-0", count);
        cluster.perform_twice(&outcomes[outcomes.len() - 1]);
        assert!(!cluster.get::<Pod>("ns", "db-0").metadata.is_deleting(), "it is not deleted before it is marked");
        assert_eq!(cluster.process_changes(&mut healing), 1);
        let ending = cluster.get::<Pod>("ns", "db-0");
        assert!(ending.metadata.is_deleting() && ending.metadata.has_finalizer(MOVE) && ending.is_same(&old));
        assert_eq!(cluster.converge(&mut healing), 0, "its agent has not stopped it yet");
        // The agent of n1 has stopped it.
        let let_go = DeleteOptions { grace_period_seconds: Some(0), ..DeleteOptions::default() };
        cluster.write(Write::Delete(key("db-0"), let_go)).expect("there");
        assert_eq!(cluster.process_changes(&mut healing), 1);
        let new = cluster.get::<Pod>("ns", "db-0");
        assert!(!new.is_same(&old) && !new.metadata.is_deleting() && new.metadata.finalizers.is_empty());
        assert_eq!(new.spec.node_name, "n2");
    }
}

trait IsSame {
    fn is_same(&self, other: &Pod) -> bool;
}

impl IsSame for Pod {
    fn is_same(&self, other: &Pod) -> bool {
        self.metadata.uid == other.metadata.uid
    }
}

#[test]
fn compat_pod_that_failed_on_every_node_fails_permanently() {
    let mut cluster = cluster(&["n1", "n2"]);
    let mut healing = controller();
    let mut moody = pod("moody", "");
    moody.metadata.annotations.insert(HEALING, COMPAT.into());
    moody.departs(Departure { at: cluster.now.time, from: "n2".into(), failed: true });
    cluster.put(moody);
    let outcomes = crashes(&mut cluster, &mut healing, "moody", 6);
    assert_eq!(kinds(&outcomes).last(), Some(&HealingKind::PodFailure));
    cluster.perform_twice(&outcomes[5]);
    let pod = cluster.get::<Pod>("ns", "moody");
    assert_eq!((pod.status.phase, pod.status.reason.as_str()), (PodPhase::Failed, GAVE_UP));
    assert!(pod.status.message.contains("failed 6 times, and no other node is available"), "{}", pod.status.message);
    assert_eq!(cluster.converge(&mut healing), 0);
}

#[test]
fn marked_pod_is_deleted_if_unready_and_stays_if_its_budget_needs_it() {
    for (serves, allowed) in [(false, 0), (true, 1), (true, 0)] {
        let mut cluster = cluster(&["n1", "n2"]);
        let mut healing = controller();
        let mut budget = PodDisruptionBudget::default();
        (budget.metadata.name, budget.metadata.namespace) = ("web".into(), "ns".into());
        budget.spec.selector = Some(steersman_domain::LabelSelector::default());
        budget.status.disruptions_allowed.0 = allowed;
        (budget.status.desired_healthy.0, budget.status.current_healthy.0) = (1, 1 + allowed);
        cluster.put(budget);
        let mut marked = pod("db-0", "");
        marked.departs(Departure { at: cluster.now.time, from: "n1".into(), failed: false });
        marked.metadata.finalizers.push(MOVE.into());
        if !serves {
            marked.status.conditions.clear();
        }
        cluster.put(marked);
        let outcome = healing.reconcile(&cluster.snapshot, &key("db-0"), cluster.now);
        let is_evicted = matches!(outcome.writes[..], [Write::Evict(..)]);
        cluster.perform_twice(&outcome);
        let pod = cluster.get::<Pod>("ns", "db-0");
        let stays = serves && allowed == 0;
        assert_eq!((is_evicted, pod.metadata.is_deleting()), (serves && !stays, !stays), "{serves} {allowed}");
        assert_eq!((pod.metadata.has_finalizer(MOVE), pod.departures().len()), (!stays, usize::from(!stays)));
    }
}

#[test]
fn a_pod_stays_while_its_budget_needs_it_and_never_fails_for_good() {
    let mut cluster = cluster(&["n1", "n2"]);
    let mut healing = controller();
    let mut budget = PodDisruptionBudget::default();
    (budget.metadata.name, budget.metadata.namespace) = ("web".into(), "ns".into());
    budget.spec.selector = Some(steersman_domain::LabelSelector::default());
    (budget.status.desired_healthy.0, budget.status.current_healthy.0) = (3, 2);
    cluster.put(budget);
    cluster.put(pod("web", "ReplicaSet"));
    let outcomes = crashes(&mut cluster, &mut healing, "web", 9);
    assert!(kinds(&outcomes).iter().all(|kind| *kind == HealingKind::PodRestart));
    assert!(outcomes[8].why[0].contains("web needs 3 healthy pods and has 2"), "{:?}", outcomes[8].why);
    // As with evictions: the policy `AlwaysAllow` permits deleting unready pods.
    cluster.edit::<PodDisruptionBudget>("ns", "web", |b| b.spec.unhealthy_pod_eviction_policy = "AlwaysAllow".into());
    restart(&mut cluster, "web");
    crash(&mut cluster, "web", 10, 1);
    let outcome = healing.reconcile(&cluster.snapshot, &key("web"), cluster.now);
    assert_eq!(kinds(&[outcome]), [HealingKind::PodMove]);
}

#[test]
fn failures_reset_after_ten_minutes_and_graceful_stops_do_not_count() {
    let mut cluster = cluster(&["n1", "n2"]);
    let mut healing = controller();
    cluster.put(pod("web", "ReplicaSet"));
    crashes(&mut cluster, &mut healing, "web", 4);
    restart(&mut cluster, "web");
    cluster.advance(600);
    crash(&mut cluster, "web", 5, 600);
    let outcome = healing.reconcile(&cluster.snapshot, &key("web"), cluster.now);
    assert_eq!((outcome.writes.len(), healing.failures.of(&key("web")).len()), (0, 1), "{outcome:?}");
    restart(&mut cluster, "web");
    crash(&mut cluster, "web", 6, 1);
    cluster.edit::<Pod>("ns", "web", |pod| {
        let last = &mut pod.status.container_statuses[0].last_state;
        last.terminated.as_mut().expect("ended").reason = crate::pod::INTERRUPTED.into();
    });
    assert_eq!(healing.reconcile(&cluster.snapshot, &key("web"), cluster.now), Outcome::default());
}

#[test]
fn a_new_leader_knows_the_failures_from_their_events() {
    let mut cluster = cluster(&["n1", "n2"]);
    let mut healing = controller();
    let old = cluster.put(pod("web", "ReplicaSet"));
    for (n, outcome) in crashes(&mut cluster, &mut healing, "web", 4).into_iter().enumerate() {
        let heal = outcome.heals.into_iter().next().expect("a healing event");
        let about = steersman_domain::ObjectReference {
            kind: "Pod".into(),
            uid: heal.uid,
            namespace: "ns".into(),
            name: "web".into(),
            ..Default::default()
        };
        cluster.put::<Event>(heal.event.to_event(about, format!("e{n}").into(), "healing-controller"));
    }
    let mut successor = controller();
    let seen = successor.reconcile(&cluster.snapshot, &key("web"), cluster.now);
    assert_eq!(seen, Outcome::default(), "recorded failures are not reported again");
    restart(&mut cluster, "web");
    crash(&mut cluster, "web", 5, 1);
    let outcome = successor.reconcile(&cluster.snapshot, &key("web"), cluster.now);
    assert_eq!(kinds(&[outcome]), [HealingKind::PodMove]);
    // A controller without events, which only knows the restart count, makes the same decision.
    let mut bare = cluster_without_events(&cluster);
    bare.now = cluster.now;
    assert_eq!(bare.converge_with_crashes(controller), 1);
    assert!(!bare.get::<Pod>("ns", "web").is_same(&old));
}

fn cluster_without_events(from: &Cluster) -> Cluster {
    let mut bare = cluster(&["n1", "n2"]);
    bare.put(Pod::clone(&from.get::<Pod>("ns", "web")));
    bare.put(ReplicaSet::default());
    bare
}

#[test]
fn two_failures_in_one_status_have_an_event_each() {
    let mut cluster = cluster(&["n1"]);
    cluster.put(pod("a", ""));
    crash(&mut cluster, "a", 2, 0);
    let outcome = controller().reconcile(&cluster.snapshot, &key("a"), cluster.now);
    assert_eq!(kinds(&[outcome]), [HealingKind::PodRestart; 2]);
}

#[test]
fn changes_without_a_termination_trigger_nothing() {
    let mut cluster = cluster(&["n1"]);
    let healing = controller();
    cluster.put(pod("web", "ReplicaSet"));
    let stored = |cluster: &Cluster| {
        let pod = cluster.get::<Pod>("ns", "web");
        Arc::new(steersman_domain::Stored::new(key("web"), pod.metadata.resource_version, Object::Pod(pod)))
    };
    let before = stored(&cluster);
    cluster.edit::<Pod>("ns", "web", |pod| pod.status.message = "busy".into());
    let busy = stored(&cluster);
    crash(&mut cluster, "web", 1, 1);
    let crashed = stored(&cluster);
    restart(&mut cluster, "web");
    let restarted = stored(&cluster);
    let triggers = |before: &Arc<steersman_domain::Stored>, after: &Arc<steersman_domain::Stored>| {
        let change = Change::Put { before: Some(before.clone()), after: after.clone() };
        healing.triggers(&change, &cluster.snapshot).len()
    };
    assert_eq!([(&before, &busy), (&busy, &crashed), (&crashed, &restarted)].map(|(a, b)| triggers(a, b)), [0, 1, 0]);
}
