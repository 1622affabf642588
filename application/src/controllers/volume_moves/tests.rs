//! The decisions about standbys, moves and promotions, with jobs that end as a test says.

use super::*;
use crate::controllers::garbage::cluster::{Cluster, running_pod};
use crate::volume_jobs::{Job, JobResult, Record, RoundKind, Work, jobs};
use serde_json::{Value, json};
use steersman_domain::meta::condition;
use steersman_domain::volume_copies::{Cleanup, Failure, FailureKind, MAX_FAILURES, STANDBY_CONDITION};
use steersman_domain::volume_settings::ANY_NODE_ANNOTATION;
use steersman_domain::{Condition, DIRECTORY, OwnerReference, PersistentVolumeClaim, Pod, PodPhase, Quantity, Str};

const STANDBY: &str = "steersman.io/standby";

fn decoded<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("an object")
}

/// The nodes `a`, `b` and `c`, and on `a` the pod `db`. Each of its claims has a volume of the same name.
struct World {
    cluster: Cluster,
    controller: VolumeMoves,
    claims: Vec<&'static str>,
}

impl World {
    /// Creates the world with the annotations of each claim, and lets the first rounds succeed.
    fn new(claims: &[(&'static str, Value)]) -> Self {
        let mut cluster = Cluster::new();
        for name in ["a", "b", "c"] {
            let meta = json!({"name": name, "labels": {"kubernetes.io/hostname": name},
                "annotations": {VOLUMES_DIRECTORY: format!("/{name}")}});
            let status = json!({"conditions": [{"type": "Ready", "status": "True"}],
                "allocatable": {"cpu": "2", "memory": "4Gi", "pods": "10"}, "runtimeHandlers": [{"name": "process"}]});
            cluster.put(decoded::<Node>(json!({"metadata": meta, "status": status})));
        }
        for (name, annotations) in claims {
            let meta = json!({"name": name, "namespace": "d", "uid": name, "annotations": annotations});
            cluster.put(decoded::<PersistentVolumeClaim>(json!({"metadata": meta, "spec": {"volumeName": name}})));
            let meta = json!({"name": name, "labels": {"steersman.io/node": "a"}, "finalizers": [DIRECTORY],
                "annotations": {"pv.kubernetes.io/provisioned-by": "steersman.io/local"}});
            let spec = json!({"claimRef": {"name": name, "namespace": "d", "uid": name}});
            cluster.put(decoded::<PersistentVolume>(json!({"metadata": meta, "spec": spec})));
        }
        let claims = claims.iter().map(|(name, _)| *name).collect();
        let mut world = World { cluster, controller: VolumeMoves::new("process"), claims };
        world.put_pod("a");
        world.cluster.converge(&mut world.controller);
        world.succeed();
        world
    }

    fn with_standby() -> Self {
        World::new(&[("data", json!({STANDBY: "5m"})), ("log", json!({STANDBY: "5m"}))])
    }

    /// Puts the pod on a node, or lets it wait for one.
    fn put_pod(&mut self, node: &str) {
        let mut pod = running_pod("d", "db", node, "10.0.0.1");
        pod.metadata.owner_references =
            vec![OwnerReference { kind: "StatefulSet".into(), controller: Some(true), ..OwnerReference::default() }];
        pod.spec.containers = vec![Arc::new(decoded(json!({"name": "main"})))];
        for claim in &self.claims {
            pod.spec
                .volumes
                .push(Arc::new(decoded(json!({"name": claim, "persistentVolumeClaim": {"claimName": claim}}))));
        }
        self.cluster.put(pod);
    }

    /// Replaces the pod by one that waits for a node.
    fn end_pod(&mut self) {
        self.cluster.remove(&Key::new(Kind::Pod, "d", "db"));
        self.settle();
        self.put_pod("");
        self.settle();
    }

    fn settle(&mut self) {
        self.cluster.process_changes(&mut self.controller);
    }

    fn request(&mut self, annotation: &str, value: &str) {
        self.cluster.edit("", "data", |volume: &mut PersistentVolume| {
            volume.metadata.annotations.insert(annotation, value.into());
        });
        self.settle();
    }

    fn edit_node(&mut self, name: &str, edit: impl FnOnce(&mut Node)) {
        self.cluster.edit("", name, edit);
        self.settle();
    }

    fn set_ready(&mut self, name: &str, is_ready: bool) {
        let ready = Condition::new("Ready", is_ready, "", "", self.cluster.now.time);
        self.edit_node(name, |node| node.status.conditions = vec![ready]);
    }

    fn volume(&self, name: &str) -> Arc<PersistentVolume> {
        self.cluster.get("", name)
    }

    fn copies(&self) -> Copies {
        Copies::of(&self.volume("data")).unwrap_or_default()
    }

    /// Returns the nodes of the volume and of its standby, and its stage. All volumes agree on their node and stage.
    fn state(&self) -> String {
        let data = self.volume("data");
        for other in self.claims.iter().map(|name| self.volume(name)) {
            assert_eq!((other.made_by(), Copies::stage_of(&other)), (data.made_by(), Copies::stage_of(&data)));
        }
        let copies = self.copies();
        let node = data.made_by().expect("a local volume");
        format!("{node} {} {:?}", copies.standby_node().map_or("-", Str::as_str), copies.stage)
    }

    fn jobs(&self) -> Vec<Job> {
        let volumes = self.cluster.snapshot.all::<PersistentVolume>();
        let records = volumes.filter_map(|volume| Some((volume.metadata.name.clone(), Record::of(volume)?))).collect();
        jobs(&records).into_iter().collect()
    }

    /// Ends all present jobs as `result_of` says.
    fn finish(&mut self, result_of: impl Fn(&Job) -> JobResult) {
        for job in self.jobs() {
            for own in &job.volumes {
                self.cluster.edit("", &own.volume, |volume: &mut PersistentVolume| {
                    let mut copies = Copies::of(volume).expect("a record");
                    job.record(&mut copies, &result_of(&job));
                    copies.write_to(volume);
                });
            }
        }
        self.settle();
    }

    fn succeed(&mut self) {
        let now = self.cluster.now.time;
        self.finish(|job| match job.work {
            Work::Rounds { kind: RoundKind::Moment | RoundKind::Last, .. } => Ok(Some(now)),
            _ => Ok(None),
        });
    }

    fn fail(&mut self, kind: FailureKind) {
        self.finish(|_| Err(Failure { kind, message: "no luck".into() }));
    }

    fn refusal(&self) -> String {
        let annotations = &self.volume("data").metadata.annotations;
        assert!(!annotations.contains_key(MOVE_TO) && !annotations.contains_key(PROMOTE), "the request has ended");
        self.copies().ending.filter(|ending| !ending.has_succeeded).expect("a refusal").message
    }

    fn obstacle(&self) -> String {
        self.copies().obstacle.unwrap_or_default()
    }
}

#[test]
fn a_volume_without_settings_gets_no_record_and_stays_on_a_drained_node() {
    let mut world = World::new(&[("data", json!({}))]);
    world.edit_node("a", |node| node.spec.unschedulable = true);
    world.end_pod();
    assert_eq!(Copies::of(&world.volume("data")), None);
}

#[test]
fn one_round_covers_the_standbys_of_a_pod_until_they_are_turned_off() {
    let mut world = World::with_standby();
    assert_eq!(world.state(), "a b Settled");
    let jobs = world.jobs();
    assert_eq!((jobs.len(), jobs[0].volumes.len()), (1, 2));
    let claim = world.cluster.get::<PersistentVolumeClaim>("d", "data");
    let shown = condition(&claim.status.conditions, STANDBY_CONDITION).expect("a condition");
    assert_eq!((shown.is_true(), shown.last_probe_time), (true, Some(world.cluster.now.time)));

    world.cluster.edit("d", "data", |claim: &mut PersistentVolumeClaim| {
        claim.metadata.annotations.insert(STANDBY, "off".into());
    });
    world.settle();
    assert!(world.volume("data").metadata.has_finalizer(COPIES), "node b still has the files");
    world.succeed();
    assert_eq!(world.state(), "a - Settled");
    assert!(!world.volume("data").metadata.has_finalizer(COPIES));
    assert!(world.cluster.get::<PersistentVolumeClaim>("d", "data").status.conditions.is_empty());
}

#[test]
fn a_standby_goes_to_the_node_with_the_most_room_and_leaves_a_full_disk() {
    let mut world = World::new(&[("data", json!({}))]);
    for (name, bytes) in [("b", 1 << 30), ("c", 2 << 30)] {
        world.edit_node(name, |node| {
            node.status.allocatable.insert("ephemeral-storage", Quantity::from_bytes(bytes));
        });
    }
    world.cluster.edit("d", "data", |claim: &mut PersistentVolumeClaim| {
        claim.metadata.annotations.insert(STANDBY, "5m".into());
    });
    world.settle();
    let pressure = Condition::new("DiskPressure", true, "", "", world.cluster.now.time);
    world.edit_node("c", |node| node.status.conditions.push(pressure));
    for _ in 0..MAX_FAILURES {
        assert_eq!(world.state(), "a c Settled");
        world.fail(FailureKind::Other);
    }
    assert_eq!(world.state(), "a b Settled");
}

#[test]
fn a_move_copies_before_it_evicts_and_removes_the_old_directory_last() {
    let mut world = World::new(&[("data", json!({})), ("log", json!({}))]);
    let is_evicted = |world: &World| world.cluster.get::<Pod>("d", "db").metadata.is_deleting();
    world.request(MOVE_TO, "c");
    assert_eq!((world.state().as_str(), is_evicted(&world)), ("a c Copying", false));
    world.succeed();
    assert_eq!((world.state().as_str(), is_evicted(&world)), ("a c Stopping", true));
    assert_eq!(world.copies().taken_at(), None, "a copy without a pause shows no moment");
    assert!(world.jobs().is_empty());
    world.end_pod();
    assert_eq!(world.state(), "a c LastRound");
    world.succeed();
    assert_eq!(world.state(), "a c Activating");
    world.succeed();
    assert_eq!(world.state(), "c - Settled");
    assert_eq!(world.volume("data").spec.local.as_ref().map(|local| local.path.as_str()), Some("/c/data"));
    assert_eq!(world.copies().next_leftover("a").map(|leftover| leftover.cleanup), Some(Cleanup::RemoveDirectory));
    world.succeed();
    assert!(world.jobs().is_empty());
    assert!(!world.volume("data").metadata.annotations.contains_key(MOVE_TO));
}

#[test]
fn a_move_that_cannot_work_is_refused_before_any_eviction() {
    type Prepare = fn(&mut World);
    let cases: [(&str, Prepare, &str); 5] = [
        ("a", |_| {}, "already on node a"),
        ("x", |_| {}, "there is no node x"),
        ("b", |world| world.edit_node("b", |node| node.spec.unschedulable = true), "node b is cordoned"),
        (
            "b",
            |world| world.cluster.edit("d", "db", |pod: &mut Pod| pod.metadata.owner_references.clear()),
            "no controller",
        ),
        (
            "b",
            |world| {
                world.cluster.edit("d", "db", |pod: &mut Pod| {
                    pod.spec.node_selector.insert("kubernetes.io/hostname", "a".into());
                });
            },
            "pod db cannot run on node b",
        ),
    ];
    for (target, prepare, expected) in cases {
        let mut world = World::new(&[("data", json!({}))]);
        prepare(&mut world);
        world.request(MOVE_TO, target);
        assert!(world.refusal().contains(expected), "{}", world.refusal());
        assert_eq!(world.state(), "a - Settled");
        assert!(!world.cluster.get::<Pod>("d", "db").metadata.is_deleting());
    }
}

#[test]
fn a_standby_stays_off_the_nodes_that_a_selector_excludes_unless_the_claim_allows_them() {
    let mut world = World::new(&[("data", json!({}))]);
    let select_first_node = |world: &mut World| {
        world.cluster.edit("d", "db", |pod: &mut Pod| {
            pod.spec.node_selector.insert("kubernetes.io/hostname", "a".into());
        });
    };
    select_first_node(&mut world);
    for (annotation, value, expected) in [(STANDBY, "5m", "a - Settled"), (ANY_NODE_ANNOTATION, "true", "a b Settled")]
    {
        world.cluster.edit("d", "data", |claim: &mut PersistentVolumeClaim| {
            claim.metadata.annotations.insert(annotation, value.into());
        });
        world.settle();
        assert_eq!(world.state(), expected);
        world.cluster.remove(&Key::new(Kind::Pod, "d", "db"));
        world.settle();
        assert_eq!(world.state(), expected, "without a pod");
        world.put_pod("a");
        select_first_node(&mut world);
    }
}

#[test]
fn a_failing_move_is_given_up_and_the_former_standby_remains() {
    let mut world = World::with_standby();
    world.request(MOVE_TO, "c");
    for _ in 0..MAX_FAILURES {
        assert_eq!(world.state(), "a c Copying");
        world.fail(FailureKind::Other);
    }
    assert_eq!((world.state().as_str(), world.refusal().as_str()), ("a b Settled", "no luck"));
    assert!(world.copies().taken_at().is_some());
    assert_eq!(world.copies().next_leftover("c").map(|leftover| leftover.cleanup), Some(Cleanup::RemoveStandby));
}

#[test]
fn a_pod_that_is_too_busy_for_a_pause_still_moves() {
    let mut world = World::with_standby();
    world.request(MOVE_TO, "b");
    world.fail(FailureKind::Pause);
    assert_eq!(world.state(), "a b Stopping");
}

#[test]
fn a_drain_swaps_volume_and_standby() {
    let mut world = World::with_standby();
    world.edit_node("a", |node| node.spec.unschedulable = true);
    assert_eq!(world.state(), "a b Settled", "a cordon alone stops nothing");
    world.end_pod();
    assert_eq!(world.state(), "a b LastRound");
    world.succeed();
    world.succeed();
    assert_eq!(world.state(), "b a Settled");
    assert!(world.jobs().iter().all(|job| matches!(job.work, Work::Tidy(_))), "no round reaches a live directory");
    assert_eq!(world.copies().generation, 1);
}

#[test]
fn a_pod_that_has_ended_on_a_drained_node_stands_in_for_its_replacement() {
    let mut world = World::with_standby();
    world.edit_node("a", |node| node.spec.unschedulable = true);
    let now = world.cluster.now.time;
    world.cluster.edit("d", "db", |pod: &mut Pod| {
        pod.spec.node_selector.insert("kubernetes.io/hostname", "c".into());
        pod.metadata.deletion_timestamp = Some(now);
        pod.metadata.deletion_grace_period_seconds = Some(30);
        pod.status.phase = PodPhase::Succeeded;
    });
    world.settle();
    assert_eq!(world.state(), "a c LastRound");
}

#[test]
fn the_result_of_a_last_round_does_not_count_after_the_pod_has_returned() {
    let mut world = World::with_standby();
    world.edit_node("a", |node| node.spec.unschedulable = true);
    world.end_pod();
    let last_round = world.jobs().remove(0);
    world.put_pod("a");
    world.settle();
    assert_eq!(world.state(), "a b Settled");
    world.end_pod();
    assert_eq!(world.state(), "a b LastRound");
    assert!(!last_round.applies_to("data", &world.copies()));
}

#[test]
fn a_drain_does_not_part_the_volumes_of_a_pod() {
    let mut world = World::new(&[("data", json!({STANDBY: "5m"})), ("log", json!({}))]);
    world.edit_node("a", |node| node.spec.unschedulable = true);
    world.end_pod();
    assert_eq!(world.state(), "a b Settled");
    assert!(world.obstacle().starts_with("claim log is used by the same pods"), "{}", world.obstacle());
}

#[test]
fn a_lost_volume_waits_for_a_request_and_for_the_fence() {
    let mut world = World::with_standby();
    world.request(PROMOTE, "true");
    assert!(world.refusal().contains("move the volume without losing data"), "{}", world.refusal());
    world.set_ready("a", false);
    world.request(PROMOTE, "true");
    assert_eq!(world.state(), "a b Settled");
    assert!(world.obstacle().starts_with("pod db may still be running on node a"), "{}", world.obstacle());
    world.end_pod();
    assert_eq!(world.state(), "a b Promoting");
    world.succeed();
    assert_eq!(world.state(), "b c Settled");
    assert_eq!(world.copies().next_leftover("a"), None, "the lost node keeps its directory");
}

#[test]
fn a_request_for_a_promotion_ends_when_the_node_returns() {
    let mut world = World::with_standby();
    world.set_ready("a", false);
    world.request(PROMOTE, "true");
    world.set_ready("a", true);
    assert!(world.refusal().contains("move the volume without losing data"), "{}", world.refusal());
    world.set_ready("a", false);
    world.end_pod();
    assert_eq!(world.state(), "a b Settled");
}

#[test]
fn an_automatic_promotion_respects_the_largest_loss() {
    for (age, expected) in [(60, "a b Promoting"), (61, "a b Settled")] {
        let settings = json!({STANDBY: "5m", "steersman.io/on-node-loss": "promote", "steersman.io/max-loss": "1m"});
        let mut world = World::new(&[("data", settings)]);
        world.cluster.advance(age);
        world.set_ready("a", false);
        world.cluster.advance(400);
        world.end_pod();
        assert_eq!(world.state(), expected, "{}", world.obstacle());
    }
}

#[test]
fn a_missing_directory_is_replaced_only_on_request() {
    let mut world = World::new(&[("data", json!({STANDBY: "5m", "steersman.io/on-node-loss": "promote"}))]);
    world.fail(FailureKind::Missing);
    assert_eq!(world.state(), "a b Settled");
    world.request(PROMOTE, "true");
    assert_eq!(world.state(), "a b Stopping");
    world.end_pod();
    world.fail(FailureKind::Other);
    assert_eq!(world.state(), "a b Promoting");
    world.succeed();
    assert_eq!(world.volume("data").made_by().map(Str::as_str), Some("b"));
}

#[test]
fn a_standby_outlasts_a_reboot_and_serves_until_its_successor_is_complete() {
    let mut world = World::with_standby();
    world.set_ready("b", false);
    assert_eq!(world.state(), "a b Settled");
    world.cluster.advance(600);
    world.cluster.converge(&mut world.controller);
    assert_eq!(world.state(), "a c Settled");
    world.set_ready("b", true);
    world.set_ready("a", false);
    assert_eq!(world.state(), "a b Settled");
    assert!(world.copies().taken_at().is_some());
}

#[test]
fn a_pod_that_got_the_former_node_during_a_move_is_deleted() {
    let mut world = World::with_standby();
    world.edit_node("a", |node| node.spec.unschedulable = true);
    world.end_pod();
    world.succeed();
    world.put_pod("a");
    world.succeed();
    assert_eq!(world.state(), "b a Settled");
    assert!(world.cluster.get::<Pod>("d", "db").metadata.is_deleting());
}

#[test]
fn a_claim_shows_whether_its_automatic_promotion_is_in_effect() {
    let mut world = World::new(&[("data", json!({STANDBY: "5m", "steersman.io/on-node-loss": "promote"}))]);
    let unreachable = json!({"key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute"});
    for (seconds, expected) in [(None, "PodNotFenced"), (Some(300), "Ready")] {
        world.cluster.edit("d", "db", |pod: &mut Pod| {
            let mut toleration = unreachable.clone();
            toleration["tolerationSeconds"] = json!(seconds);
            pod.spec.tolerations = decoded(json!([toleration]));
        });
        world.settle();
        let claim = world.cluster.get::<PersistentVolumeClaim>("d", "data");
        let shown = condition(&claim.status.conditions, super::condition::AUTOMATIC_PROMOTION).expect("a condition");
        assert_eq!((shown.reason.as_str(), shown.is_true()), (expected, expected == "Ready"));
    }
}
