//! Local volumes that leave their node: never two writers, and never a newer copy replaced by an older one.

use crate::fixture::{Setup, TestEnv, check, key, node_name};
use crate::history::{History, State};
use crate::seeds::each_seed;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use steersman::simulation::SimulatedCluster;
use steersman_application::client::{Client as _, DeleteOptions, Propagation};
use steersman_domain::ports::{Change, SpawnHandle, VolumeDirectories as _};
use steersman_domain::volume_copies::{COPIES, Cleanup, Copies, Leftover, MOVE_TO, PROMOTE, Stage};
use steersman_domain::{Kind, PersistentVolume, PersistentVolumeClaim, Pod, Time};
use steersman_driver::virtual_time::SeededRng;

const CLAIMS: [&str; 2] = ["data-db-0", "log-db-0"];
const STANDBY: &str = "steersman.io/standby";
/// Interval between two commits of the database.
const COMMIT_INTERVAL: Duration = Duration::from_millis(250);
/// Longer than the grace period of a node and the fence of the pod together.
const FENCE: Duration = Duration::from_secs(300);

/// A StatefulSet with one pod and two claims, which have these annotations.
fn database(annotations: &Value) -> Value {
    let claim = |name: &str| {
        json!({"metadata": {"name": name, "annotations": annotations},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}})
    };
    let toleration = json!({"key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute",
        "tolerationSeconds": 10});
    let mounts = json!([{"name": "data", "mountPath": "/data"}, {"name": "log", "mountPath": "/log"}]);
    let pod =
        json!({"tolerations": [toleration], "containers": [{"name": "main", "image": "db", "volumeMounts": mounts}]});
    json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"},
        "spec": {"replicas": 1, "selector": {"matchLabels": {"app": "db"}},
            "template": {"metadata": {"labels": {"app": "db"}}, "spec": pod},
            "volumeClaimTemplates": [claim("data"), claim("log")]},
    })
}

/// The commits of the database. Each writes a new, higher number to both volumes.
#[derive(Clone, Debug, Default)]
struct Commits {
    last: u64,
    /// For each start that did not find the last commit, the number of commits that it lacked.
    losses: Vec<u64>,
}

/// The database, which writes wherever its container runs, and the checks of all disks.
struct Database {
    volumes: Vec<String>,
    commits: Arc<Mutex<Commits>>,
    _task: SpawnHandle,
}

fn number(content: &str) -> u64 {
    content.parse().unwrap_or(0)
}

/// Returns the machines on which a container of the pod runs.
async fn writers(cluster: &SimulatedCluster) -> Vec<String> {
    let mut writers = Vec::new();
    for node in cluster.nodes() {
        let sandboxes = cluster.sandboxes(&node).await.expect("a known machine");
        if sandboxes.iter().flat_map(|sandbox| &sandbox.containers).any(|container| container.exit.is_none()) {
            writers.push(node);
        }
    }
    writers
}

fn commit(cluster: &SimulatedCluster, node: &str, volumes: &[String], commits: &mut Commits) {
    let disk = cluster.directories(node).expect("a known machine");
    let read = |volume: &String| number(&disk.read(volume).expect("a running pod has its directory"));
    let found: Vec<u64> = volumes.iter().map(read).collect();
    assert_eq!(found[0], found[1], "the volumes show different moments on {node} at {:?}", cluster.now());
    if found[0] != commits.last {
        commits.losses.push(commits.last - found[0]);
    }
    commits.last += 1;
    for volume in volumes {
        disk.write(volume, &commits.last.to_string());
    }
}

async fn write_and_check(cluster: SimulatedCluster, volumes: Vec<String>, commits: Arc<Mutex<Commits>>) {
    // The generation and the commit that each node's standby of each volume has shown last.
    let mut shown: BTreeMap<(String, String), (u64, u64)> = BTreeMap::new();
    loop {
        let writers = writers(&cluster).await;
        assert!(writers.len() <= 1, "it runs on {writers:?} at {:?}", cluster.now());
        if let Some(node) = writers.first() {
            commit(&cluster, node, &volumes, &mut commits.lock().expect("no panic"));
        }
        for node in cluster.nodes() {
            let disk = cluster.directories(&node).expect("a known machine");
            for volume in &volumes {
                let Some(standby) = disk.standby(volume).await.expect("a valid name") else { continue };
                let new = (standby.generation, number(&disk.read_standby(volume).unwrap_or_default()));
                let old = shown.insert((node.clone(), volume.clone()), new).unwrap_or_default();
                assert!(old <= new, "the standby on {node} went back from {old:?} to {new:?} at {:?}", cluster.now());
            }
        }
        cluster.sleep(COMMIT_INTERVAL).await;
    }
}

impl Database {
    async fn start(env: &TestEnv, annotations: Value) -> Self {
        env.create(database(&annotations)).await;
        let state = env.until("it is ready", |state| state.available("db") == 1).await;
        let volume_of =
            |claim: &&str| state.get::<PersistentVolumeClaim>(claim).expect("a claim").spec.volume_name.to_string();
        let volumes: Vec<String> = CLAIMS.iter().map(volume_of).collect();
        let commits = Arc::<Mutex<Commits>>::default();
        let task =
            env.cluster.spawn("database", write_and_check(env.cluster.clone(), volumes.clone(), commits.clone()));
        Database { volumes, commits, _task: task }
    }

    fn commits(&self) -> Commits {
        self.commits.lock().expect("no panic").clone()
    }

    fn copies(&self, state: &State) -> Copies {
        state.get::<PersistentVolume>(&self.volumes[0]).and_then(Copies::of).unwrap_or_default()
    }

    fn node(&self, state: &State) -> String {
        let volume = state.get::<PersistentVolume>(&self.volumes[0]).expect("the volume");
        volume.made_by().expect("a local volume").to_string()
    }

    /// Waits until the pod is ready and the volumes are at rest, and then for a few commits.
    async fn wait_until_settled(&self, env: &TestEnv, description: &str, holds: impl Fn(&State) -> bool) -> State {
        let is_settled = |state: &State| {
            let at_rest = |copies: Copies| {
                let is_copied = copies.interval().is_none() || copies.taken_at().is_some();
                copies.stage == Stage::Settled && copies.leftovers.is_empty() && is_copied
            };
            state.available("db") == 1
                && state.all::<PersistentVolume>().filter_map(Copies::of).all(at_rest)
                && holds(state)
        };
        let state = env.within(FENCE * 4, description, is_settled).await;
        env.advance(COMMIT_INTERVAL * 8).await;
        state
    }

    /// Waits for the standby, and returns the nodes of the volumes and of their standbys.
    async fn wait_for_standby(&self, env: &TestEnv) -> (String, String) {
        let state =
            self.wait_until_settled(env, "it has a standby", |state| self.copies(state).standby.is_some()).await;
        (self.node(&state), self.copies(&state).standby_node().expect("a standby").to_string())
    }

    async fn wait_on(&self, env: &TestEnv, node: &str) -> State {
        let is_there = |state: &State| state.get::<Pod>("db-0").is_some_and(|pod| pod.spec.node_name == node);
        self.wait_until_settled(env, "the pod runs on the other node", is_there).await
    }

    async fn request(&self, env: &TestEnv, annotation: &str, value: &str) {
        let annotate = |volume: &mut Value| volume["metadata"]["annotations"][annotation] = value.into();
        env.edit(Kind::PersistentVolume, &self.volumes[0], annotate).await;
    }

    /// Returns the content of the first volume's directory on a node.
    fn directory(&self, env: &TestEnv, node: &str) -> Option<u64> {
        env.cluster.directories(node).expect("a known machine").read(&self.volumes[0]).map(|content| number(&content))
    }
}

async fn cordon(env: &TestEnv, node: &str, is_cordoned: bool) {
    env.edit(Kind::Node, node, |node| node["spec"]["unschedulable"] = is_cordoned.into()).await;
}

async fn drain(env: &TestEnv, node: &str) {
    cordon(env, node, true).await;
    if env.state().await.get::<Pod>("db-0").is_some_and(|pod| pod.spec.node_name == node) {
        let _already_gone = env.api.delete(&key(Kind::Pod, "db-0"), &DeleteOptions::default()).await;
    }
}

/// Returns the number of promotions of one of the two volumes.
fn promotions(history: &History) -> usize {
    let mut count = 0;
    history.each(|step| {
        let Change::Put { before: Some(before), after } = step.change else { return };
        if let (Some(old), Some(new)) = (before.typed::<PersistentVolume>(), after.typed::<PersistentVolume>())
            && old.spec.claim_ref.as_ref().is_some_and(|claim| claim.name == CLAIMS[0])
        {
            count += usize::from(old.made_by() != new.made_by() && Copies::stage_of(old) == Stage::Promoted);
        }
    });
    count
}

#[test]
fn a_move_loses_no_commit_and_leaves_nothing_behind() {
    check(
        Setup::default(),
        async |env| {
            let database = Database::start(env, json!({})).await;
            let from = database.node(&env.state().await);
            let to = (0..3).map(node_name).find(|node| *node != from).expect("another node");
            env.advance(Duration::from_secs(5)).await;
            database.request(env, MOVE_TO, &to).await;
            let state = database.wait_on(env, &to).await;
            assert_eq!(database.copies(&state).standby, None);
            assert_eq!(database.directory(env, &from), None);
            assert_eq!(database.directory(env, &to), Some(database.commits().last));
            assert!(database.commits().losses.is_empty(), "{:?}", database.commits());
            for node in [from, to] {
                let standbys = env.cluster.directories(&node).expect("a node").standbys().await;
                assert_eq!(standbys, Ok(Vec::new()), "{node}");
            }
        },
        |_| {},
    );
}

#[test]
fn a_cleanup_from_a_restored_backup_spares_newer_files() {
    check(
        Setup::default(),
        async |env| {
            let database = Database::start(env, json!({})).await;
            let volume = database.volumes[0].as_str();
            let state = env.state().await;
            let owner = database.node(&state);
            let others: Vec<String> = (0..3).map(node_name).filter(|node| *node != owner).collect();
            // The first node gets a directory and the second one a standby, both from after the move of generation 1.
            let mut leftovers = Vec::new();
            for node in &others {
                let disk = env.cluster.directories(node).expect("a node");
                disk.make(volume).await.expect("a valid name");
                disk.write(volume, "newer");
                disk.demote(volume, volume, 2, Time::from_secs(1)).await.expect("the directory exists");
                leftovers.push(Leftover {
                    node: node.as_str().into(),
                    cleanup: Cleanup::RemoveDirectory,
                    generation: 1,
                });
            }
            let first = env.cluster.directories(&others[0]).expect("a node");
            first.promote(volume, volume).await.expect("the standby shows a moment");

            let restored = Copies { generation: 1, leftovers, ..Copies::default() };
            database.request(env, COPIES, &json!(restored).to_string()).await;
            let is_tidied = |state: &State| {
                let copies = database.copies(state);
                copies.generation == 1 && copies.leftovers.is_empty()
            };
            env.until("the cleanups are done", is_tidied).await;
            assert_eq!(first.read(volume).as_deref(), Some("newer"));
            let second = env.cluster.directories(&others[1]).expect("a node");
            assert_eq!(second.read(&format!("{volume}.generation-2")).as_deref(), Some("newer"));
        },
        |_| {},
    );
}

#[test]
fn drains_move_a_volume_to_its_standby_and_back_and_its_deletion_removes_both() {
    check(
        Setup::default(),
        async |env| {
            let database = Database::start(env, json!({STANDBY: "5m"})).await;
            let (first, second) = database.wait_for_standby(env).await;
            for (from, to) in [(&first, &second), (&second, &first)] {
                drain(env, from).await;
                let is_gone = |state: &State| state.get::<Pod>("db-0").is_none_or(|pod| pod.spec.node_name != *from);
                let drained = env.until("the node is drained", is_gone).await;
                assert_eq!(database.node(&drained), *to, "the pod stays until its volumes have left");
                let state = database.wait_on(env, to).await;
                assert_eq!(database.copies(&state).standby_node().map(ToString::to_string).as_ref(), Some(from));
                cordon(env, from, false).await;
            }
            assert!(database.commits().losses.is_empty(), "{:?}", database.commits());
            drop(database);

            env.delete(Kind::StatefulSet, "db", Propagation::Background).await;
            for claim in CLAIMS {
                env.delete(Kind::PersistentVolumeClaim, claim, Propagation::Background).await;
            }
            env.until("the volumes are gone", |state| state.all::<PersistentVolume>().count() == 0).await;
            assert_eq!(env.cluster.directories(&second).expect("a node").standbys().await, Ok(Vec::new()));
        },
        |_| {},
    );
}

#[test]
fn after_the_loss_of_its_node_a_pod_waits_for_the_promotion() {
    check(
        Setup::default(),
        async |env| {
            let database = Database::start(env, json!({STANDBY: "3m"})).await;
            let (lost, standby) = database.wait_for_standby(env).await;
            env.advance(Duration::from_secs(200)).await;
            env.cluster.lose_node(&lost).expect("a node");
            env.advance(FENCE * 2).await;
            let state = env.state().await;
            assert_eq!((database.node(&state), state.available("db")), (lost.clone(), 0));

            let last = database.commits().last;
            database.request(env, PROMOTE, "true").await;
            database.wait_on(env, &standby).await;
            // The second round was less than a minute before the loss, and there are four commits per second.
            assert!(matches!(database.commits().losses[..], [1..240]), "{:?}", database.commits());
            env.cluster.return_node(&lost).expect("a node");
            env.advance(FENCE).await;
            assert_eq!(database.directory(env, &lost), Some(last), "the returned node keeps the lost commits");
        },
        |_| {},
    );
}

#[test]
fn a_pod_on_a_node_that_is_cut_off_ends_before_its_standby_is_promoted() {
    let history = check(
        Setup::default(),
        async |env| {
            let database = Database::start(env, json!({STANDBY: "3m", "steersman.io/on-node-loss": "promote"})).await;
            let (cut, standby) = database.wait_for_standby(env).await;
            env.cut(&cut, true);
            database.wait_on(env, &standby).await;
            env.cut(&cut, false);
            env.advance(FENCE).await;
            assert_eq!(database.commits().losses.len(), 1, "{:?}", database.commits());
        },
        |_| {},
    );
    assert_eq!(promotions(&history), 1);
}

/// Injects one fault, ends one, or makes one request.
async fn disturb(env: &TestEnv, database: &Database, rng: &SeededRng, may_promote: bool) {
    let node = node_name(rng.below(3));
    let owner = database.node(&env.state().await);
    let victim = if rng.below(2) == 0 { &owner } else { &node };
    match rng.below(12) {
        0 => env.cut(victim, true),
        1 => env.cluster.lose_node(victim).expect("a node"),
        2 => env.kill_agent(victim),
        3 => env.cluster.start_controllers(),
        4 => drain(env, &owner).await,
        5 | 6 => database.request(env, MOVE_TO, &node).await,
        7 if may_promote => database.request(env, PROMOTE, "true").await,
        _ => heal(env, &node).await,
    }
}

async fn heal(env: &TestEnv, node: &str) {
    env.cut(node, false);
    env.start_agent(node);
    cordon(env, node, false).await;
}

/// Plays random faults and requests, with short gaps that hit the steps of a move, and long ones that let fences expire.
/// Returns the commits once everything has recovered.
async fn play_faults(env: &TestEnv, seed: u64, may_promote: bool) -> Commits {
    let reaction = if may_promote { "promote" } else { "wait" };
    let database = Database::start(env, json!({STANDBY: "20s", "steersman.io/on-node-loss": reaction})).await;
    database.wait_for_standby(env).await;
    let rng = SeededRng::new(seed);
    for _ in 0..30 {
        disturb(env, &database, &rng, may_promote).await;
        let longest = [1, 6, 120][rng.below(3)];
        env.advance(rng.duration(Duration::from_secs(longest))).await;
    }
    for node in (0..3).map(node_name) {
        heal(env, &node).await;
    }
    // Rounds at a longer interval let the cluster become idle.
    for claim in CLAIMS {
        env.edit(Kind::PersistentVolumeClaim, claim, |claim| claim["metadata"]["annotations"][STANDBY] = "5m".into())
            .await;
    }
    env.advance(Duration::from_secs(90)).await;
    database.wait_for_standby(env).await;
    let before = database.commits().last;
    env.advance(COMMIT_INTERVAL * 4).await;
    assert!(database.commits().last > before, "the database runs again");
    database.commits()
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn under_faults_only_a_promotion_loses_commits() {
    each_seed("under_faults_only_a_promotion", |seed| {
        let may_promote = seed % 2 == 1;
        let mut commits = Commits::default();
        let setup = Setup { seed, jitter: Duration::from_millis(100), ..Setup::default() };
        let history = check(setup, async |env| commits = play_faults(env, seed, may_promote).await, |_| {});
        assert!(may_promote || promotions(&history) == 0);
        assert!(commits.losses.len() <= promotions(&history), "{commits:?}");
    });
}
