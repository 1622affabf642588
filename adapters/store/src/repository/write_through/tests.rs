//! Commits through in-memory repositories.

use super::*;
use crate::{InMemoryNodeRepository, InMemoryPodRepository, MemoryStore};
use steersman_domain::ports::RepositoryError;
use steersman_domain::testing::{ManualClock, pod, store};
use steersman_domain::{Pod, Resource as _, Str};

async fn open(pods: Arc<InMemoryPodRepository>) -> WriteThroughStore {
    let nodes = Arc::new(InMemoryNodeRepository::new());
    let opened = WriteThroughStore::open(Arc::new(MemoryStore::new()), pods, nodes, Arc::new(ManualClock::default()));
    opened.await.expect("the repositories are free").0
}

fn create(name: &str) -> Txn {
    let pod = pod(name, 1);
    Txn::create(pod.key(), Object::Pod(Arc::new(pod)), Time::default())
}

#[tokio::test]
async fn conforms() {
    store::conformance(|| async { Arc::new(open(Arc::default()).await) as Arc<dyn Store> }).await;
}

#[tokio::test]
async fn rejected_transactions_leave_nothing_in_the_repository() {
    let pods = Arc::new(InMemoryPodRepository::new());
    let store = open(pods.clone()).await;
    let mut of_old_leader = create("b");
    of_old_leader.preconditions.push(Precondition::Term(7));
    let results = store.commit(vec![create("a"), create("a"), of_old_leader]).await.expect("available");
    assert!(matches!(results[..], [Ok(_), Err(Rejected::Exists(_)), Err(Rejected::Term { .. })]), "{results:?}");
    let saved = pods.list(None).await.expect("listed");
    assert_eq!(saved.iter().map(|pod| pod.metadata.name.as_str()).collect::<Vec<_>>(), ["a"]);
}

#[tokio::test]
async fn the_object_of_another_writer_fails_the_whole_commit_and_stays() {
    let pods = Arc::new(InMemoryPodRepository::new());
    let store = open(pods.clone()).await;
    let foreign = pods.save(pod("b", 2)).await.expect("saved");
    let error = store.commit(vec![create("a"), create("b")]).await.expect_err("taken").to_string();
    assert!(error.contains("pod default/b") && error.contains("only writer"), "{error}");
    assert_eq!(pods.list(None).await, Ok(vec![foreign]));
    assert_eq!(store.head().await.expect("in memory").revision, Revision(0));
}

/// Takes three seconds to save a pod whose name starts with `slow`, and never returns for `stuck`.
#[derive(Default)]
struct Sluggish {
    saved: InMemoryPodRepository,
    /// The name of each pod whose `save` was called, and the second at which that happened.
    calls: parking_lot::Mutex<Vec<(String, u64)>>,
    clock: Arc<ManualClock>,
}

#[async_trait]
impl PodRepository for Sluggish {
    async fn find(&self, namespace: &str, name: &str) -> Result<Option<Arc<Pod>>, RepositoryError> {
        self.saved.find(namespace, name).await
    }
    async fn list(&self, namespace: Option<Str>) -> Result<Vec<Arc<Pod>>, RepositoryError> {
        self.saved.list(namespace).await
    }
    async fn save(&self, pod: Pod) -> Result<Arc<Pod>, RepositoryError> {
        let name = pod.metadata.name.to_string();
        self.calls.lock().push((name.clone(), self.clock.monotonic().as_secs()));
        if name.starts_with("stuck") {
            std::future::pending::<()>().await;
        } else if name.starts_with("slow") {
            self.clock.sleep(Duration::from_secs(3)).await;
        }
        self.saved.save(pod).await
    }
    async fn remove(&self, namespace: &str, name: &str) -> Result<(), RepositoryError> {
        self.saved.remove(namespace, name).await
    }
}

/// Commits a batch. Returns whether each transaction was applied, and the calls with their times.
async fn commit_slowly(txns: Vec<Txn>) -> (Vec<bool>, Vec<String>) {
    let pods = Arc::new(Sluggish::default());
    let nodes = Arc::new(InMemoryNodeRepository::new());
    let opened = WriteThroughStore::open(Arc::new(MemoryStore::new()), pods.clone(), nodes, pods.clock.clone());
    let store = opened.await.expect("the repositories are free").0;
    let time = async {
        loop {
            for _ in 0..50 {
                tokio::task::yield_now().await;
            }
            pods.clock.advance(Duration::from_secs(1));
        }
    };
    let results = tokio::select! {
        biased;
        results = store.commit_each(txns) => results.expect("available"),
        never = time => never,
    };
    let calls = pods.calls.lock().iter().map(|(name, second)| format!("{name} at {second}")).collect();
    (results.iter().map(Result::is_ok).collect(), calls)
}

#[tokio::test]
async fn other_pods_overtake_a_call_after_a_second() {
    let (applied, calls) = commit_slowly(vec![create("a"), create("stuck"), create("slow"), create("b")]).await;
    assert_eq!(applied, [true, false, true, true]);
    assert_eq!(calls, ["a at 0", "stuck at 0", "slow at 1", "b at 2"]);
}

#[tokio::test]
async fn calls_for_one_pod_never_overlap() {
    let update = Txn { preconditions: Vec::new(), ..create("slow") };
    let (applied, calls) = commit_slowly(vec![create("slow"), update, create("a")]).await;
    assert_eq!(applied, [true, true, true]);
    assert_eq!(calls, ["slow at 0", "a at 1", "slow at 3"]);
}

#[tokio::test]
async fn a_repository_that_is_down_gets_five_calls_at_most() {
    let (applied, calls) = commit_slowly((0..50).map(|number| create(&format!("stuck{number}"))).collect()).await;
    assert_eq!(applied, [false; 50]);
    assert_eq!(calls.len(), 5, "{calls:?}");
}
