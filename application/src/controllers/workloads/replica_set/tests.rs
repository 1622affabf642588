use super::*;
use crate::controllers::ownership::controller_reference;
use crate::controllers::testing::TestCluster;
use proptest::prelude::*;
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::{Condition, Map, PodPhase, PodTemplateSpec, Time};

fn labels(value: &str) -> Map<Str> {
    [("app", Str::from(value))].into_iter().collect()
}

fn set(replicas: i32) -> ReplicaSet {
    let mut set = ReplicaSet::default();
    set.metadata.name = "web".into();
    set.spec.replicas = Some(replicas);
    set.spec.selector.match_labels = labels("web");
    let mut template = PodTemplateSpec::default();
    template.metadata.labels = labels("web");
    set.spec.template = Arc::new(template);
    set
}

fn controller() -> Vec<Box<dyn Reconciler>> {
    vec![Box::<ReplicaSets>::default()]
}

fn key() -> Key {
    Key::new(Kind::ReplicaSet, "d", "web")
}

#[test]
fn creates_missing_pods_and_records_events() {
    let mut cluster = TestCluster::default();
    cluster.create(set(3));
    let mut sets = ReplicaSets::default();
    let first = sets.reconcile(&cluster.snapshot, &key(), cluster.now());
    assert_eq!(first.writes.len(), 4, "three pods and a status: {:?}", first.why);
    assert_eq!(sets.reconcile(&cluster.snapshot, &key(), cluster.now()), first, "the same names on the same snapshot");
    cluster.converge(&mut controller());
    let status = cluster.get::<ReplicaSet>("web").status.clone();
    assert_eq!((status.replicas.0, status.ready_replicas, status.available_replicas), (3, 3, 3));
    assert_eq!((status.fully_labeled_replicas, status.observed_generation), (3, 1));
    let pod = &cluster.all::<Pod>()[0];
    assert_eq!(pod.metadata.controller().map(|c| (c.kind.as_str(), c.name.as_str())), Some(("ReplicaSet", "web")));
    assert!(cluster.notes.contains(&format!("SuccessfulCreate Created pod: {}", pod.metadata.name)));
}

#[test]
fn does_nothing_once_its_owner_is_gone() {
    for (api_version, kind, writes) in [("apps/v1", "Deployment", 0), ("example.org/v1", "Widget", 4)] {
        let mut cluster = TestCluster::default();
        let mut owned = set(3);
        owned.metadata.owner_references = vec![OwnerReference {
            api_version: api_version.into(),
            kind: kind.into(),
            name: "gone".into(),
            uid: "gone".into(),
            controller: Some(true),
            ..OwnerReference::default()
        }];
        cluster.create(owned);
        let outcome = ReplicaSets::default().reconcile(&cluster.snapshot, &key(), cluster.now());
        assert_eq!(outcome.writes.len(), writes, "{kind}: {:?}", outcome.why);
    }
}

#[test]
fn adopts_and_releases() {
    let mut cluster = TestCluster::default();
    cluster.create(set(2));
    let mut stray = Pod::default();
    (stray.metadata.name, stray.metadata.labels) = ("stray".into(), labels("web"));
    cluster.create(stray);
    cluster.converge(&mut controller());
    assert_eq!(cluster.all::<Pod>().len(), 2, "the stray one counts");
    assert!(cluster.get::<Pod>("stray").metadata.controller().is_some());
    cluster.edit::<Pod>("stray", |pod| pod.metadata.labels = labels("debug"));
    cluster.converge(&mut controller());
    assert!(cluster.get::<Pod>("stray").metadata.controller().is_none());
    assert_eq!(cluster.all::<Pod>().len(), 3, "the released one was replaced");
}

#[test]
fn terminated_and_terminating_pods_are_replaced_under_new_names() {
    let mut cluster = TestCluster::default();
    cluster.create(set(2));
    let mut reconcilers = controller();
    cluster.converge(&mut reconcilers);
    let before: Vec<_> = cluster.all::<Pod>().iter().map(|p| p.metadata.name.clone()).collect();
    cluster.fail_pod(&before[0]);
    cluster.write(&Write::Delete(cluster.get::<Pod>(&before[1]).key(), DeleteOptions::default())).expect("deleted");
    cluster.converge(&mut reconcilers);
    let active: Vec<_> = cluster.all::<Pod>().into_iter().filter(|p| p.is_active()).collect();
    assert_eq!(active.len(), 2);
    assert!(active.iter().all(|pod| !before.contains(&pod.metadata.name)), "{before:?}");
    assert!(!cluster.get::<Pod>(&before[0]).is_active(), "a failed pod is left to be read");
}

#[test]
fn deletes_in_the_order_of_kubernetes() {
    let mut cluster = TestCluster::default();
    let owner = cluster.create(set(0));
    let at = Time::from_secs;
    let mut pod = |name: &str, node: &str, ready: Option<i64>, change: &dyn Fn(&mut Pod)| {
        let mut pod = Pod::default();
        (pod.metadata.name, pod.metadata.labels) = (name.into(), labels("web"));
        pod.metadata.owner_references = vec![controller_reference(&*owner)];
        pod.spec.node_name = node.into();
        pod.status.phase = PodPhase::Running;
        if let Some(since) = ready {
            set_condition(&mut pod.status.conditions, Condition::new("Ready", true, "", "", at(since)));
        }
        change(&mut pod);
        cluster.create(pod);
    };
    pod("h-old", "n3", Some(10), &|_| {});
    pod("g-restarted", "n4", Some(10), &|p| {
        p.status.container_statuses = vec![Default::default()];
        p.status.container_statuses[0].restart_count.0 = 4;
    });
    pod("f-newly-ready", "n5", Some(90), &|_| {});
    pod("e1-crowded", "n1", Some(5), &|_| {});
    pod("e2-crowded", "n1", Some(1), &|_| {});
    pod("d-cheap", "n6", Some(1), &|p| {
        p.metadata.annotations.insert("controller.kubernetes.io/pod-deletion-cost", "-5".into());
    });
    pod("c-not-ready", "n7", None, &|_| {});
    pod("b-pending", "n8", None, &|p| p.status.phase = PodPhase::Pending);
    pod("a-unbound", "", None, &|p| p.status.phase = PodPhase::Pending);
    let outcome = ReplicaSets::default().reconcile(&cluster.snapshot, &key(), cluster.now());
    let order: Vec<_> = outcome
        .writes
        .iter()
        .filter_map(|w| match w {
            Write::Delete(key, _) => Some(key.name.as_str()),
            _ => None,
        })
        .collect();
    let expected = [
        "a-unbound",
        "b-pending",
        "c-not-ready",
        "d-cheap",
        "e1-crowded",
        "e2-crowded",
        "f-newly-ready",
        "g-restarted",
        "h-old",
    ];
    assert_eq!(order, expected);
}

#[test]
fn pods_become_available_after_min_ready_seconds() {
    let mut cluster = TestCluster::default();
    let mut wanted = set(1);
    wanted.spec.min_ready_seconds = 10;
    cluster.create(wanted);
    cluster.converge(&mut controller());
    let status = cluster.get::<ReplicaSet>("web").status.clone();
    assert_eq!((status.ready_replicas, status.available_replicas), (1, 0));
    cluster.advance(4);
    let outcome = ReplicaSets::default().reconcile(&cluster.snapshot, &key(), cluster.now());
    assert_eq!(outcome.requeue_after, Some(std::time::Duration::from_secs(6)));
    cluster.advance(6);
    cluster.converge(&mut controller());
    assert_eq!(cluster.get::<ReplicaSet>("web").status.available_replicas, 1);
}

#[test]
fn rejected_create_is_reported_and_retried() {
    let mut cluster = TestCluster::default();
    cluster.forbidden = Some(Kind::Pod);
    cluster.create(set(5));
    let mut reconcilers = controller();
    for expected in [6, 2, 1] {
        assert_eq!(cluster.round(&mut reconcilers), expected, "all, then one to try and the status, then one to try");
    }
    let failing = cluster.get::<ReplicaSet>("web");
    let failure = condition(&failing.status.conditions, "ReplicaFailure").expect("the condition is set");
    assert_eq!((failure.reason.as_str(), failure.is_true()), ("FailedCreate", true));
    assert!(failure.message.contains("exceeded quota"), "{}", failure.message);
    cluster.forbidden = None;
    cluster.converge(&mut reconcilers);
    assert_eq!(cluster.all::<Pod>().len(), 5);
    assert!(condition(&cluster.get::<ReplicaSet>("web").status.conditions, "ReplicaFailure").is_none());
}

#[test]
fn passes_over_a_large_set_are_rate_limited() {
    let mut cluster = TestCluster::default();
    cluster.create(set(1200));
    let mut sets = ReplicaSets::default();
    while cluster.reconcile(&mut sets, &key()) > 0 {}
    let lost = cluster.all::<Pod>()[0].metadata.name.clone();
    cluster.fail_pod(&lost);
    let now = cluster.now();
    let later = cluster.now().monotonic + Duration::from_micros(2400);
    let resting = sets.reconcile(&cluster.snapshot, &key(), now);
    assert_eq!((resting.writes.len(), resting.requeue_after), (0, Some(Duration::from_micros(2400))));
    let rested = sets.reconcile(&cluster.snapshot, &key(), Moment { monotonic: later, ..now });
    assert!(matches!(rested.writes[0], Write::Create(_)), "{rested:?}");
    cluster.edit::<ReplicaSet>("web", |set| set.spec.replicas = Some(1300));
    assert_eq!(sets.reconcile(&cluster.snapshot, &key(), now).writes.len(), 102, "scaling up is not delayed");
}

#[test]
fn a_burst_is_bounded() {
    let mut cluster = TestCluster::default();
    cluster.create(set(5000));
    let outcome = ReplicaSets::default().reconcile(&cluster.snapshot, &key(), cluster.now());
    assert_eq!(outcome.writes.len(), MAX_CHANGES_PER_PASS + 1);
}

#[test]
fn stale_input_creates_no_duplicates() {
    let mut cluster = TestCluster::default();
    cluster.create(set(4));
    let stale = cluster.snapshot.clone();
    let mut first = ReplicaSets::default();
    cluster.reconcile(&mut first, &key());
    for sets in [&mut first, &mut ReplicaSets::default()] {
        let outcome = sets.reconcile(&stale, &key(), cluster.now());
        let answers: Vec<_> = outcome.writes.iter().map(|w| cluster.write(w)).collect();
        assert!(answers.iter().all(Result::is_err), "{answers:?}");
    }
    assert_eq!(cluster.all::<Pod>().len(), 4);
}

#[test]
fn triggers_find_owners_and_adopters() {
    let mut cluster = TestCluster::default();
    cluster.create(set(1));
    cluster.converge(&mut controller());
    let sets = ReplicaSets::default();
    for change in &cluster.log {
        assert!(sets.triggers(change, &cluster.snapshot).contains(&key()), "{change:?}");
    }
    let mut stray = Pod::default();
    stray.metadata.name = "stray".into();
    cluster.create(stray.clone());
    assert!(sets.triggers(cluster.log.last().expect("a change"), &cluster.snapshot).is_empty());
    (stray.metadata.name, stray.metadata.labels) = ("match".into(), labels("web"));
    cluster.create(stray);
    assert_eq!(sets.triggers(cluster.log.last().expect("a change"), &cluster.snapshot), [key()]);
}

proptest! {
    /// With any sequence of sizes, a crash after any write leads to the same final state.
    #[test]
    fn converges_from_a_crash_after_any_write(sizes in prop::collection::vec(0_i32..6, 1..4), write_limit in 0_usize..25) {
        let run = |write_limit| {
            let mut cluster = TestCluster::default();
            cluster.create(set(1));
            for size in &sizes {
                cluster.edit::<ReplicaSet>("web", |set| set.spec.replicas = Some(*size));
                cluster.write_limit = write_limit;
                cluster.converge(&mut controller());
                cluster.write_limit = usize::MAX;
            }
            cluster.converge(&mut controller());
            assert_eq!(cluster.round(&mut controller()), 0, "a fixpoint");
            cluster.digest()
        };
        prop_assert_eq!(run(write_limit), run(usize::MAX));
    }
}

fn refuse_active_pods(cluster: &mut TestCluster) {
    for pod in cluster.all::<Pod>().iter().filter(|pod| pod.is_active()) {
        cluster.edit_status::<Pod>(&pod.metadata.name, |pod| {
            pod.status.phase = PodPhase::Failed;
            pod.status.message = "Pod was rejected: forbidden sysctl".into();
        });
    }
}

#[test]
fn backs_off_while_nodes_refuse_its_pods_and_recovers_once_one_runs() {
    let mut cluster = TestCluster::default();
    cluster.create(set(5));
    let mut created_at = Vec::new();
    for second in 0..60 {
        let before = cluster.all::<Pod>().len();
        // Each pass has a new controller, as after a change of the leader.
        cluster.round(&mut controller());
        cluster.round(&mut controller());
        created_at.extend(std::iter::repeat_n(second, cluster.all::<Pod>().len() - before));
        refuse_active_pods(&mut cluster);
        cluster.advance(1);
    }
    assert_eq!(created_at, [0, 0, 0, 0, 0, 1, 3, 7, 15, 31]);
    let outcome = ReplicaSets::default().reconcile(&cluster.snapshot, &key(), cluster.now());
    assert!(outcome.why.iter().any(|line| line.ends_with("backing off")), "{:?}", outcome.why);
    let status = cluster.get::<ReplicaSet>("web").status.clone();
    assert_eq!(condition(&status.conditions, "ReplicaFailure").unwrap().message, "Pod was rejected: forbidden sysctl");

    cluster.advance(3);
    cluster.converge(&mut controller());
    let status = cluster.get::<ReplicaSet>("web").status.clone();
    assert_eq!((status.ready_replicas, status.conditions.len()), (5, 0));
}

#[test]
fn backs_off_while_its_pods_end_under_the_policy_of_a_container() {
    let mut cluster = TestCluster::default();
    let mut web = set(1);
    let spec = serde_json::json!({"containers": [{"name": "main", "restartPolicy": "Never"}]});
    Arc::make_mut(&mut web.spec.template).spec = serde_json::from_value(spec).unwrap();
    cluster.create(web);
    let mut created_at = Vec::new();
    for second in 0..60 {
        let before = cluster.all::<Pod>().len();
        cluster.round(&mut controller());
        cluster.round(&mut controller());
        created_at.extend(std::iter::repeat_n(second, cluster.all::<Pod>().len() - before));
        for pod in cluster.all::<Pod>().iter().filter(|pod| pod.is_active()) {
            cluster.edit_status::<Pod>(&pod.metadata.name, |pod| pod.status.phase = PodPhase::Succeeded);
        }
        cluster.advance(1);
    }
    assert_eq!(created_at, [0, 1, 3, 7, 15, 31]);
}
