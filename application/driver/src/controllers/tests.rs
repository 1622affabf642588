use super::*;
use parking_lot::{Mutex, MutexGuard};
use steersman_application::client::Write;
use steersman_application::controllers::testing::TestCluster;
use steersman_application::controllers::workloads::deployment::Deployments;
use steersman_application::controllers::workloads::replica_set::ReplicaSets;
use steersman_application::controllers::{Note, Outcome, Reconciler};
use steersman_domain::ports::{Change, ListPage, StoreError};
use steersman_domain::testing::ManualClock;
use steersman_domain::{
    ConfigMap, Deployment, Event, Key, Kind, Object, Pod, ReplicaSet, Resource, Revision, Stored, Str,
};
use tokio::sync::Notify;

fn deployment(replicas: i32) -> Deployment {
    let labels = || [("app", Str::from("web"))].into_iter().collect();
    let mut deployment = Deployment::default();
    deployment.metadata.name = "web".into();
    deployment.spec.replicas = Some(replicas);
    deployment.spec.selector.match_labels = labels();
    std::sync::Arc::make_mut(&mut deployment.spec.template).metadata.labels = labels();
    deployment
}

fn host(reconcilers: Vec<Box<dyn Reconciler>>) -> ControllerHost {
    ControllerHost::new(reconcilers, ReasonLog::default())
}

fn page(cluster: &TestCluster) -> ListPage {
    let objects = Kind::ALL.iter().flat_map(|&kind| cluster.snapshot.objects_in(kind, "d"));
    let stored = |o: &Object| {
        let meta = o.meta();
        Stored::new(Key::new(o.kind(), &meta.namespace, &meta.name), meta.resource_version, o.clone())
    };
    ListPage {
        items: objects.map(|o| Arc::new(stored(o))).collect(),
        revision: cluster.snapshot.revision(),
        remaining: 0,
    }
}

/// Sends a pass. Writes its events too, and returns them.
fn send(host: &mut ControllerHost, cluster: &mut TestCluster) -> (usize, Vec<Write>) {
    let pass = host.pass(cluster.now());
    let count = pass.writes.len();
    let results = pass.writes.iter().map(|w| cluster.write(w)).collect::<Vec<_>>();
    let events = host.apply_results(pass, &results, cluster.now());
    let results: Vec<_> = events.iter().map(|w| cluster.write(w)).collect();
    host.apply_event_results(&events, &results);
    (count, events)
}

#[test]
fn key_waits_until_the_snapshot_contains_its_writes() {
    let mut cluster = TestCluster::default();
    cluster.create(deployment(3));
    let mut host = host(vec![Box::<Deployments>::default(), Box::<ReplicaSets>::default()]);
    host.reset(&page(&cluster));
    let seen = cluster.log.len();
    let (count, events) = send(&mut host, &mut cluster);
    assert_eq!((count, events.len()), (2, 1), "a set and a status, and an event");
    assert!(host.pass(cluster.now()).is_empty(), "the watch has not brought them yet");
    host.apply_changes(&cluster.log[seen..]);
    let seen = cluster.log.len();
    let (count, events) = send(&mut host, &mut cluster);
    assert_eq!(cluster.all::<Pod>().len(), 3);
    assert!(count >= 3 && events.len() == 3, "{count} {events:?}");
    host.apply_changes(&cluster.log[seen..]);
    while host.wait(cluster.now().monotonic) == Some(Duration::ZERO) {
        let seen = cluster.log.len();
        send(&mut host, &mut cluster);
        host.apply_changes(&cluster.log[seen..]);
    }
    assert_eq!((cluster.all::<ReplicaSet>().len(), cluster.all::<Pod>().len()), (1, 3));
    assert!(host.wait(cluster.now().monotonic) > Some(Duration::from_secs(500)), "only the deadline is left");
}

#[test]
fn refusals_become_one_counted_event_and_back_off() {
    let mut cluster = TestCluster::default();
    cluster.create(deployment(1));
    let mut host = host(vec![Box::<Deployments>::default(), Box::<ReplicaSets>::default()]);
    cluster.forbidden = Some(Kind::Pod);
    host.reset(&page(&cluster));
    let mut seen = cluster.log.len();
    for _ in 0..40 {
        send(&mut host, &mut cluster);
        host.apply_changes(&cluster.log[seen..]);
        seen = cluster.log.len();
        let wait = host.wait(cluster.now().monotonic).unwrap_or_default();
        cluster.advance(wait.as_secs() + 1);
    }
    let events = cluster.all::<Event>();
    let failed: Vec<_> = events.iter().filter(|e| e.reason == "FailedCreate").collect();
    assert_eq!(failed.len(), 1, "{events:?}");
    assert!(failed[0].count > 5 && failed[0].kind == "Warning", "{failed:?}");
    assert!(failed[0].message.starts_with("Error creating: pods \"web-"), "{}", failed[0].message);
    assert_eq!(failed[0].involved_object.kind, "ReplicaSet");
    let scaled: Vec<_> = events.iter().filter(|e| e.reason == "ScalingReplicaSet").collect();
    assert_eq!(scaled.len(), 1);
    assert_eq!(scaled[0].source.component, "deployment-controller");
}

/// Writes a note and sets a timer for every ConfigMap, and another note with each of its values.
#[derive(Debug, Default)]
struct Notes;

impl Reconciler for Notes {
    fn name(&self) -> &'static str {
        "notes"
    }
    fn triggers(&self, change: &Change, _: &steersman_application::snapshot::Snapshot) -> Vec<Key> {
        Some(change.key().clone()).filter(|k| k.kind == Kind::ConfigMap).into_iter().collect()
    }
    fn all(&self, snapshot: &steersman_application::snapshot::Snapshot) -> Vec<Key> {
        snapshot.all::<ConfigMap>().map(|c| c.key()).collect()
    }
    fn reconcile(&mut self, snapshot: &steersman_application::snapshot::Snapshot, key: &Key, _: Moment) -> Outcome {
        let Some(map) = snapshot.get::<ConfigMap>(&key.namespace, &key.name) else { return Outcome::default() };
        let uid = map.metadata.uid.clone();
        let note = Note { about: key.clone(), uid, is_warning: false, reason: "Seen", message: "seen".into() };
        let reason = vec!["it is there".to_owned()];
        let mut notes =
            Vec::from_iter(map.data.values().map(|text| Note { message: text.to_string(), ..note.clone() }));
        notes.push(note);
        Outcome { notes, requeue_after: Some(Duration::from_secs(60)), why: reason, ..Outcome::default() }
    }
}

#[test]
fn the_events_of_one_object_are_bounded_in_number_and_length() {
    let mut cluster = TestCluster::default();
    let mut map = ConfigMap::default();
    map.metadata.name = "large".into();
    map.data =
        (0..200).map(|number| (format!("k{number}"), Str::from(format!("{number}{}", "ü".repeat(9000))))).collect();
    cluster.create(map);
    let mut host = host(vec![Box::new(Notes)]);
    host.reset(&page(&cluster));
    send(&mut host, &mut cluster);
    let events = cluster.all::<Event>();
    assert_eq!(events.len(), 100);
    assert!(events.iter().all(|event| event.message.len() < 8200 && event.message.ends_with("ü…")));
}

#[test]
fn passes_are_bounded_and_reasons_are_kept() {
    let mut cluster = TestCluster::default();
    for n in 0..1200 {
        let mut map = ConfigMap::default();
        map.metadata.name = format!("c{n:04}").into();
        cluster.create(map);
    }
    let reason_log = ReasonLog::default();
    let mut host = ControllerHost::new(vec![Box::new(Notes)], reason_log.clone());
    host.reset(&page(&cluster));
    let mut sizes = Vec::new();
    for _ in 0..4 {
        let pass = host.pass(cluster.now());
        sizes.push(pass.len());
        let events = host.apply_results(pass, &[], cluster.now());
        assert_eq!(events.len(), *sizes.last().expect("one"));
    }
    assert_eq!(sizes, [500, 500, 200, 0]);
    assert_eq!(host.wait(cluster.now().monotonic), Some(Duration::from_secs(60)));
    let reason = reason_log.get(&Key::new(Kind::ConfigMap, "d", "c0007"));
    assert_eq!((reason[0].controller, reason[0].reasons.as_slice()), ("notes", &["it is there".to_owned()][..]));
    cluster.advance(60);
    assert_eq!(host.pass(cluster.now()).len(), 500, "the timers rang");
}

#[test]
fn keys_without_writes_do_not_queue_behind_a_rollout() {
    let mut cluster = TestCluster::default();
    for n in 0..400 {
        let mut map = ConfigMap::default();
        map.metadata.name = format!("c{n:03}").into();
        let mut deployment = deployment(1);
        deployment.metadata.name = map.metadata.name.clone();
        cluster.create(map);
        cluster.create(deployment);
    }
    let reason_log = ReasonLog::default();
    let mut host = ControllerHost::new(vec![Box::<Deployments>::default(), Box::new(Notes)], reason_log.clone());
    host.reset(&page(&cluster));
    let pass = host.pass(cluster.now());
    assert_eq!(reason_log.get(&Key::new(Kind::ConfigMap, "d", "c399")).len(), 1);
    assert_eq!(pass.writes.len(), 200, "a set and a status for each Deployment of two turns");
}

/// The cluster behind the client interface, with one injected failure of each kind.
struct Shared {
    cluster: Mutex<TestCluster>,
    changed: Notify,
    /// Injected failures in order: the list, the watch.
    failures: Mutex<Vec<&'static str>>,
}

impl Shared {
    fn cluster(&self) -> MutexGuard<'_, TestCluster> {
        self.cluster.lock()
    }

    fn fails(&self, operation: &'static str) -> bool {
        let mut failures = self.failures.lock();
        let at = failures.iter().position(|f| *f == operation);
        at.map(|at| failures.remove(at)).is_some()
    }
}

struct Fake(Arc<Shared>);

struct FakeWatch(Arc<Shared>, usize);

#[async_trait::async_trait]
impl WatchStream for FakeWatch {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        loop {
            let changed = self.0.changed.notified();
            let new: Vec<Change> = self.0.cluster().log[self.1..].to_vec();
            if !new.is_empty() {
                if self.0.fails("watch") {
                    return Err(StoreError::Compacted { wanted: Revision(1), oldest: Revision(2) });
                }
                self.1 += new.len();
                return Ok(new);
            }
            changed.await;
        }
    }

    fn progress(&self) -> Revision {
        Revision(self.1 as u64)
    }
}

#[async_trait::async_trait]
impl Client for Fake {
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        Err(ApiError::NotFound(key.clone()))
    }

    async fn list(&self, _: &Selection) -> Result<ListPage, ApiError> {
        if self.0.fails("list") {
            return Err(ApiError::Unavailable("not yet".into()));
        }
        Ok(page(&self.0.cluster()))
    }

    async fn watch(&self, _: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        // Every change of the test cluster increments the revision, so the revision is the index in
        // the log.
        Ok(Box::new(FakeWatch(self.0.clone(), usize::try_from(after.0).expect("small"))))
    }

    async fn write(&self, writes: Vec<Write>, _: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        let results = writes.iter().map(|w| self.0.cluster().write(w)).collect();
        self.0.changed.notify_waiters();
        results
    }
}

#[tokio::test]
async fn loop_survives_failures_and_becomes_idle() {
    let mut cluster = TestCluster::default();
    cluster.create(deployment(3));
    let shared = Arc::new(Shared {
        cluster: Mutex::new(cluster),
        changed: Notify::new(),
        failures: Mutex::new(vec!["list", "watch"]),
    });
    let clock = Arc::new(ManualClock::default());
    let host = host(vec![Box::<Deployments>::default(), Box::<ReplicaSets>::default()]);
    let controllers = run(host, Arc::new(Fake(shared.clone())), clock.clone());
    let agents = async {
        for _ in 0..10_000 {
            shared.cluster().agents();
            shared.changed.notify_waiters();
            clock.advance(Duration::from_millis(10));
            let done = shared.cluster().get::<Deployment>("web").status.available_replicas == 3;
            if done && shared.failures.lock().is_empty() {
                return;
            }
            tokio::task::yield_now().await;
        }
        panic!("never available: {:#?}", shared.cluster().digest());
    };
    tokio::select! {
        biased;
        () = controllers => unreachable!("it runs until it is dropped"),
        () = agents => {}
    }
    assert_eq!(shared.cluster().all::<Pod>().len(), 3);
}
