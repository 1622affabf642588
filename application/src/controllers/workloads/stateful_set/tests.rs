//! The claims of a StatefulSet from its first pod to its deletion, with garbage collection and
//! claim protection as in a cluster.

use super::*;
use crate::client::Propagation;
use crate::controllers::garbage::Garbage;
use crate::controllers::garbage::cluster::Cluster;
use crate::controllers::ownership::controller_reference;
use crate::controllers::storage::Storage;
use proptest::prelude::*;
use serde_json::json;
use steersman_domain::{CLAIM_PROTECTION, ClaimRetention, Condition, PersistentVolumeClaim, PodPhase, Uid};

/// Number of rounds after which a test fails because the StatefulSet does not converge.
const MAX_ROUNDS: usize = 200;

/// Returns a StatefulSet `db` with the claims `data` and `log`.
fn set(replicas: i32, when_deleted: &str, when_scaled: &str) -> StatefulSet {
    let claim = |name: &str| {
        json!({"metadata": {"name": name, "labels": {"of": name}, "finalizers": [CLAIM_PROTECTION]},
            "spec": {"storageClassName": "", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}})
    };
    serde_json::from_value(json!({"metadata": {"name": "db", "namespace": "d"}, "spec": {
        "replicas": replicas, "serviceName": "db", "selector": {"matchLabels": {"app": "db"}},
        "template": {"metadata": {"labels": {"app": "db"}}, "spec": {"containers": [{"name": "main", "image": "v1"}]}},
        "volumeClaimTemplates": [claim("data"), claim("log")],
        "persistentVolumeClaimRetentionPolicy": {"whenDeleted": when_deleted, "whenScaled": when_scaled}}}))
    .expect("a set")
}

/// Returns a cluster with a StatefulSet in namespace `d`.
fn cluster_with(set: StatefulSet) -> Cluster {
    let mut cluster = Cluster::new();
    let mut namespace = Namespace::default();
    namespace.metadata.name = "d".into();
    cluster.put(namespace);
    cluster.put(set);
    cluster
}

fn key() -> Key {
    Key::new(Kind::StatefulSet, "d", "db")
}

fn fresh() -> Vec<Box<dyn Reconciler>> {
    vec![Box::new(StatefulSets), Box::<Garbage>::default(), Box::<Storage>::default()]
}

/// Simulates scheduler and agent for one pod: it terminates, or starts if its claims can be
/// mounted.
fn agent(cluster: &mut Cluster, name: &str) {
    let Some(pod) = cluster.find::<Pod>("d", name) else { return };
    if pod.metadata.is_deleting() {
        return cluster.remove(&pod.key());
    }
    let is_there = |claim: &Str| {
        cluster.find::<PersistentVolumeClaim>("d", claim).is_some_and(|claim| !claim.metadata.is_deleting())
    };
    if pod.spec.node_name.is_empty() && pod.claims().all(|(_, claim)| is_there(&claim)) {
        let ready = Condition::new("Ready", true, "", "", cluster.now.time);
        cluster.edit::<Pod>("d", name, |pod| {
            pod.spec.node_name = "n".into();
            (pod.status.phase, pod.status.conditions) = (PodPhase::Running, vec![ready]);
        });
    }
}

/// Runs all components until nothing changes.
fn converge(cluster: &mut Cluster) {
    let mut reconcilers = fresh();
    for _ in 0..MAX_ROUNDS {
        let before = cluster.snapshot.revision();
        for name in cluster.names(Kind::Pod, "d") {
            agent(cluster, &name);
        }
        for reconciler in &mut reconcilers {
            for key in reconciler.all(&cluster.snapshot) {
                for write in reconciler.reconcile(&cluster.snapshot.clone(), &key, cluster.now).writes {
                    cluster.write(write).expect("the snapshot is current");
                }
            }
        }
        if cluster.snapshot.revision() == before {
            return;
        }
    }
    panic!("does not converge: {:?}", StatefulSets.reconcile(&cluster.snapshot, &key(), cluster.now));
}

/// Returns the existing claims with their uids, which stand for their data.
fn claims(cluster: &Cluster) -> BTreeMap<String, Uid> {
    let all = cluster.snapshot.all::<PersistentVolumeClaim>();
    all.map(|claim| (claim.metadata.name.to_string(), claim.metadata.uid.clone())).collect()
}

fn names(claims: &BTreeMap<String, Uid>) -> Vec<&str> {
    claims.keys().map(String::as_str).collect()
}

fn scale(cluster: &mut Cluster, replicas: i32) {
    cluster.edit::<StatefulSet>("d", "db", |set| set.spec.replicas = Some(replicas));
}

fn delete(cluster: &mut Cluster, key: Key, propagation: Propagation) {
    let options = DeleteOptions { propagation: Some(propagation), ..DeleteOptions::default() };
    cluster.write(Write::Delete(key, options)).expect("it is there");
}

fn reasons(cluster: &Cluster) -> String {
    StatefulSets.reconcile(&cluster.snapshot, &key(), cluster.now).why.join("; ")
}

#[test]
fn a_set_that_is_created_again_gets_its_pod_when_the_old_one_is_gone() {
    let mut cluster = cluster_with(set(1, "Retain", "Retain"));
    converge(&mut cluster);
    cluster.remove(&key());
    let mut new = set(1, "Retain", "Retain");
    new.metadata.uid = "second".into();
    let new = cluster.put(new);
    cluster.converge(&mut StatefulSets);
    assert!(reasons(&cluster).contains("belongs to another owner"), "{}", reasons(&cluster));

    cluster.remove(&Key::new(Kind::Pod, "d", "db-0"));
    cluster.process_changes(&mut StatefulSets);
    assert_eq!(cluster.get::<Pod>("d", "db-0").metadata.owner_references, [controller_reference(&*new)]);
}

#[test]
fn scaling_down_halts_while_several_pods_are_unready() {
    let mut cluster = cluster_with(set(3, "Retain", "Retain"));
    converge(&mut cluster);
    let healthy = cluster.get::<Pod>("d", "db-0").status.conditions.clone();
    for name in ["db-1", "db-2"] {
        cluster.edit::<Pod>("d", name, |pod| pod.status.conditions.clear());
    }
    scale(&mut cluster, 0);
    converge(&mut cluster);
    assert_eq!(cluster.names(Kind::Pod, "d").len(), 3);
    assert!(
        reasons(&cluster).contains("waiting for pod db-1 to become ready before deleting pod db-2"),
        "{}",
        reasons(&cluster)
    );
    cluster.edit::<Pod>("d", "db-1", |pod| pod.status.conditions = healthy);
    converge(&mut cluster);
    assert_eq!(cluster.names(Kind::Pod, "d").len(), 0);
}

#[test]
fn claims_are_created_before_their_pod() {
    let mut cluster = cluster_with(set(1, "Retain", "Retain"));
    let first = StatefulSets.reconcile(&cluster.snapshot, &key(), cluster.now);
    let made = |outcome: &Outcome, kind: Kind| {
        outcome.writes.iter().filter(|write| matches!(write, Write::Create(object) if object.kind() == kind)).count()
    };
    assert_eq!((made(&first, Kind::PersistentVolumeClaim), made(&first, Kind::Pod)), (2, 0));
    converge(&mut cluster);
    let claim = cluster.get::<PersistentVolumeClaim>("d", "data-db-0");
    let label = |name: &str| claim.metadata.labels.get(name).map(|value| value.to_string());
    assert_eq!((label("of"), label("app")), (Some("data".into()), Some("db".into())));
    assert_eq!((claim.size(), claim.metadata.owner_references.len()), (1 << 30, 0));
    let pod = cluster.get::<Pod>("d", "db-0");
    let mounted: Vec<_> = pod.claims().map(|(_, claim)| claim.to_string()).collect();
    assert_eq!(mounted, ["data-db-0", "log-db-0"]);
    assert!(pod.is_ready());
}

#[test]
fn revisions_are_of_pods_and_not_of_claims() {
    let revisions = |change: fn(&mut StatefulSet)| {
        let mut set = set(1, "Retain", "Retain");
        change(&mut set);
        let mut cluster = cluster_with(set);
        converge(&mut cluster);
        cluster.names(Kind::ControllerRevision, "d")
    };
    let with = revisions(|_| {});
    assert_eq!((with.len(), &with), (1, &revisions(|set| set.spec.volume_claim_templates.clear())));
}

#[test]
fn claims_follow_the_retention_policy() {
    let both = ["data-db-0", "data-db-1", "log-db-0", "log-db-1"];
    let first = ["data-db-0", "log-db-0"];
    for (when_deleted, when_scaled, scaled, deleted) in [
        ("Retain", "Retain", &both[..], &both[..]),
        ("Delete", "Retain", &both, &[]),
        ("Retain", "Delete", &first, &first),
        ("Delete", "Delete", &first, &[]),
    ] {
        let mut cluster = cluster_with(set(2, when_deleted, when_scaled));
        converge(&mut cluster);
        let before = claims(&cluster);
        scale(&mut cluster, 1);
        converge(&mut cluster);
        let policy = format!("deleted: {when_deleted}, scaled: {when_scaled}");
        assert_eq!(names(&claims(&cluster)), scaled, "{policy}");
        scale(&mut cluster, 2);
        converge(&mut cluster);
        let again = claims(&cluster);
        assert_eq!(names(&again), both, "{policy}");
        assert_eq!(again["data-db-0"], before["data-db-0"], "{policy}");
        assert_eq!(again["data-db-1"] == before["data-db-1"], when_scaled == "Retain", "{policy}");
        scale(&mut cluster, 1);
        converge(&mut cluster);
        delete(&mut cluster, key(), Propagation::Background);
        converge(&mut cluster);
        assert_eq!((names(&claims(&cluster)), cluster.names(Kind::Pod, "d").len()), (deleted.to_vec(), 0), "{policy}");
    }
}

#[test]
fn recreated_set_reuses_its_claims() {
    let mut cluster = cluster_with(set(2, "Delete", "Retain"));
    converge(&mut cluster);
    let before = claims(&cluster);
    delete(&mut cluster, key(), Propagation::Orphan);
    converge(&mut cluster);
    assert_eq!((claims(&cluster), cluster.names(Kind::Pod, "d").len()), (before.clone(), 2));
    let mut again = set(2, "Delete", "Retain");
    again.metadata.uid = "another".into();
    cluster.put(again);
    converge(&mut cluster);
    assert_eq!(claims(&cluster), before);
    delete(&mut cluster, key(), Propagation::Foreground);
    converge(&mut cluster);
    assert_eq!(names(&claims(&cluster)), [""; 0], "the set owned them again");
}

#[test]
fn a_pod_waits_for_a_claim_that_is_being_deleted() {
    let mut cluster = cluster_with(set(1, "Retain", "Retain"));
    converge(&mut cluster);
    let claim = Key::new(Kind::PersistentVolumeClaim, "d", "data-db-0");
    let before = claims(&cluster);
    // The claim stays while the pod uses it.
    delete(&mut cluster, claim.clone(), Propagation::Background);
    cluster.remove(&Key::new(Kind::Pod, "d", "db-0"));
    assert_eq!(
        reasons(&cluster).split("; ").next(),
        Some("claim data-db-0 is terminating: pod db-0 is waiting for a new one")
    );
    converge(&mut cluster);
    let after = claims(&cluster);
    assert_ne!(after["data-db-0"], before["data-db-0"]);
    assert_eq!(after["log-db-0"], before["log-db-0"]);
    assert!(cluster.get::<Pod>("d", "db-0").is_ready());
}

#[test]
fn claims_of_other_controllers_are_not_changed() {
    let mut cluster = cluster_with(set(0, "Delete", "Delete"));
    let mut other = PersistentVolumeClaim::default();
    (other.metadata.name, other.metadata.namespace) = ("data-db-0".into(), "d".into());
    let mut owner = controller_reference(&Pod::default());
    (owner.kind, owner.api_version, owner.uid) = ("Widget".into(), "example.org/v1".into(), "w".into());
    other.metadata.owner_references = vec![owner];
    cluster.put(other);
    for replicas in [1, 0] {
        scale(&mut cluster, replicas);
        converge(&mut cluster);
    }
    assert_eq!(names(&claims(&cluster)), ["data-db-0"]);
}

#[derive(Clone, Debug)]
enum Step {
    Scale(i32),
    Policy(bool, bool),
    /// A pod fails, or is deleted by a user.
    End(u8),
    /// The agent processes a pod.
    Agent(u8),
    /// A controller decides on an old snapshot, and the API applies its writes.
    Look(u8),
    /// The old snapshot is updated.
    See,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        2 => (0_i32..4).prop_map(Step::Scale),
        1 => any::<(bool, bool)>().prop_map(|(deleted, scaled)| Step::Policy(deleted, scaled)),
        1 => (0_u8..4).prop_map(Step::End),
        8 => (0_u8..4).prop_map(Step::Agent),
        12 => (0_u8..3).prop_map(Step::Look),
        4 => Just(Step::See),
    ];
    proptest::collection::vec(step, 1..100)
}

/// A StatefulSet after random steps.
struct RunResult {
    cluster: Cluster,
    /// The first uid of every claim that ever existed.
    first: BTreeMap<String, Uid>,
    /// True if the policy ever allowed claims to be deleted with their pods.
    was_given_up: bool,
}

fn run_steps(steps: &[Step]) -> RunResult {
    let cluster = cluster_with(set(2, "Retain", "Retain"));
    let mut played = RunResult { cluster, first: BTreeMap::new(), was_given_up: false };
    let cluster = &mut played.cluster;
    let mut past = cluster.snapshot.clone();
    let mut reconcilers = fresh();
    for step in steps {
        match step {
            Step::Scale(replicas) => scale(cluster, *replicas),
            Step::Policy(deleted, scaled) => {
                played.was_given_up |= *scaled;
                let word = |delete: bool| if delete { "Delete" } else { "Retain" };
                let wanted = ClaimRetention {
                    when_deleted: word(*deleted).into(),
                    when_scaled: word(*scaled).into(),
                    ..ClaimRetention::default()
                };
                cluster.edit::<StatefulSet>("d", "db", |set| set.spec.retention = Some(wanted));
            }
            Step::End(n) => {
                let options = DeleteOptions::default();
                let _gone = cluster.write(Write::Delete(Key::new(Kind::Pod, "d", &format!("db-{n}")), options));
            }
            Step::Agent(n) => agent(cluster, &format!("db-{n}")),
            Step::Look(n) => {
                let reconciler = &mut reconcilers[usize::from(*n)];
                for key in reconciler.all(&past) {
                    for write in reconciler.reconcile(&past, &key, cluster.now).writes {
                        let _stale = cluster.write(write);
                    }
                }
            }
            Step::See => past = cluster.snapshot.clone(),
        }
        for (name, uid) in claims(cluster) {
            played.first.entry(name).or_insert(uid);
        }
    }
    played
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, failure_persistence: None, ..ProptestConfig::default() })]

    /// With any steps and any delay of the controllers, data is lost only where the policy allows
    /// it, and every desired pod finally has claims that are retained.
    #[test]
    fn retained_claims_are_never_deleted(steps in steps()) {
        let RunResult { mut cluster, first, was_given_up } = run_steps(&steps);
        converge(&mut cluster);
        let last = claims(&cluster);
        for (name, uid) in first.iter().filter(|_| !was_given_up) {
            prop_assert_eq!(last.get(name), Some(uid), "{} must be retained", name);
        }
        let set = cluster.get::<StatefulSet>("d", "db");
        let mut own = Vec::new();
        for ordinal in 0..set.replicas() {
            let pod = cluster.get::<Pod>("d", &format!("db-{ordinal}"));
            prop_assert!(pod.is_ready(), "{}", pod.metadata.name);
            own.extend(pod.claims().map(|(_, claim)| claim.to_string()));
        }
        prop_assert!(own.iter().all(|claim| last.contains_key(claim)), "{:?} of {:?}", own, last);
        delete(&mut cluster, key(), Propagation::Background);
        converge(&mut cluster);
        let left = claims(&cluster);
        prop_assert!(own.iter().all(|claim| left.contains_key(claim) != set.claims_go_with_set()), "{:?} of {:?}", left, own);
    }
}

#[test]
fn a_pod_that_its_node_has_refused_is_replaced_after_a_delay() {
    let mut cluster = crate::controllers::testing::TestCluster::default();
    let mut db = set(1, "Retain", "Retain");
    db.spec.volume_claim_templates.clear();
    cluster.create(db);
    let mut controller: Vec<Box<dyn Reconciler>> = vec![Box::new(StatefulSets)];
    cluster.converge(&mut controller);
    cluster.edit_status::<Pod>("db-0", |pod| {
        pod.status.phase = PodPhase::Failed;
        pod.status.message = "Pod was rejected: forbidden sysctl".into();
    });
    for (seconds, phase) in [(9, PodPhase::Failed), (1, PodPhase::Running)] {
        cluster.advance(seconds);
        cluster.converge(&mut controller);
        assert_eq!(cluster.get::<Pod>("db-0").status.phase, phase);
    }
}

#[test]
fn a_pod_that_ends_under_the_policy_of_a_container_is_replaced_after_a_delay() {
    // The rule restarts the container only after a success.
    let rules = json!([{"action": "Restart", "exitCodes": {"operator": "In", "values": [0]}}]);
    for (rules, ended) in [(json!([]), PodPhase::Succeeded), (rules, PodPhase::Failed)] {
        let mut cluster = crate::controllers::testing::TestCluster::default();
        let mut db = set(1, "Retain", "Retain");
        db.spec.volume_claim_templates.clear();
        let spec = json!({"containers": [{"name": "main", "restartPolicy": "Never", "restartPolicyRules": rules}]});
        Arc::make_mut(&mut db.spec.template).spec = serde_json::from_value(spec).expect("a spec");
        cluster.create(db);
        let mut controller: Vec<Box<dyn Reconciler>> = vec![Box::new(StatefulSets)];
        cluster.converge(&mut controller);
        cluster.edit_status::<Pod>("db-0", |pod| pod.status.phase = ended);
        for (seconds, phase) in [(9, ended), (1, PodPhase::Running)] {
            cluster.advance(seconds);
            cluster.converge(&mut controller);
            assert_eq!(cluster.get::<Pod>("db-0").status.phase, phase);
        }
    }
}

#[test]
fn a_parallel_set_that_may_create_no_pod_does_not_visit_its_ordinals() {
    let mut set = set(i32::MAX, "Retain", "Retain");
    set.spec.pod_management_policy = "Parallel".into();
    set.metadata.owner_references = vec![controller_reference(&steersman_domain::Deployment::default())];
    let cluster = cluster_with(set);
    let why = StatefulSets.reconcile(&cluster.snapshot, &key(), cluster.now).why;
    assert_eq!(why.iter().filter(|reason| reason.starts_with("its owner no longer exists")).count(), 1, "{why:?}");
}
