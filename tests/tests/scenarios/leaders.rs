//! Leader changes. A paused former leader that resumes without knowing about its successor must not
//! change anything.

use crate::Web;
use crate::fixture::{Setup, TestEnv, check};
use crate::history::State;
use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Selection, Write, WriteOptions};
use steersman_application::controllers as reconcile;
use steersman_domain::ports::{
    Consensus, ConsensusError, ConsensusState, Leadership, ListPage, LogEntry, Member, WatchStream,
};
use steersman_domain::{Key, Kind, Revision, Stored};
use steersman_driver::controllers::{self, ControllerHost, ReasonLog};
use steersman_driver::leadership::{Fenced, Gate};
use steersman_driver::spawner::{SpawnHandle, Task};
use tokio::sync::watch;

/// The leadership information of a server.
struct FakeConsensus(watch::Sender<Leadership>);

#[async_trait]
impl Consensus for FakeConsensus {
    async fn state(&self) -> ConsensusState {
        panic!("not used in this test")
    }
    fn leadership(&self) -> Leadership {
        self.0.borrow().clone()
    }
    async fn changed(&self, known: &Leadership) -> Leadership {
        let mut receiver = self.0.subscribe();
        receiver.wait_for(|now| now != known).await.expect("the sender is alive").clone()
    }
    async fn members(&self) -> Vec<Member> {
        Vec::new()
    }
    async fn append(&self, _: Value) -> Result<u64, ConsensusError> {
        Err(ConsensusError::NotLeader { leader: None })
    }
    async fn entries(&self, _: u64, _: usize) -> Result<Vec<LogEntry>, ConsensusError> {
        Ok(Vec::new())
    }
}

/// Pauses and resumes a process.
#[derive(Default)]
struct PauseSwitch(Mutex<(bool, Vec<Waker>)>);

impl PauseSwitch {
    fn set(&self, stopped: bool) {
        let mut state = self.0.lock();
        state.0 = stopped;
        let waiting = std::mem::take(&mut state.1);
        drop(state);
        waiting.into_iter().for_each(Waker::wake);
    }
}

/// A task of a process that can be paused.
struct PausableTask(Arc<PauseSwitch>, Task);

impl Future for PausableTask {
    type Output = ();
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        {
            let mut state = self.0.0.lock();
            if state.0 {
                state.1.push(context.waker().clone());
                return Poll::Pending;
            }
        }
        self.1.as_mut().poll(context)
    }
}

/// The API, with the results of the writes in each term.
struct CountingClient {
    api: Arc<dyn Client>,
    applied: AtomicU64,
    refused: AtomicU64,
}

#[async_trait]
impl Client for CountingClient {
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.api.get(key).await
    }
    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        self.api.list(selection).await
    }
    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        self.api.watch(selection, after).await
    }
    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        let results = self.api.write(writes, options).await;
        for response in &results {
            match response {
                Ok(_) => self.applied.fetch_add(1, Ordering::Relaxed),
                Err(error) if error.to_string().contains("another server is the leader") => {
                    self.refused.fetch_add(1, Ordering::Relaxed)
                }
                Err(_) => 0,
            };
        }
        results
    }
}

/// A server with its controllers.
struct Server {
    election: Arc<FakeConsensus>,
    pause: Arc<PauseSwitch>,
    counter: Arc<CountingClient>,
    _gate: SpawnHandle,
}

impl Server {
    fn start(env: &TestEnv) -> Self {
        let election = Arc::new(FakeConsensus(watch::Sender::default()));
        let pause = Arc::<PauseSwitch>::default();
        let api = env.cluster.client();
        let applied = AtomicU64::new(0);
        let refused = AtomicU64::new(0);
        let counter = Arc::new(CountingClient { api, applied, refused });
        let consensus = election.clone();
        let clock = env.cluster.clock();
        let spawner = env.cluster.spawner();
        let gate = Gate { consensus, store: env.cluster.store(), clock: clock.clone(), spawner };
        let client = counter.clone();
        let held = pause.clone();
        let leading = move |term| -> Vec<(&'static str, Task)> {
            let host = ControllerHost::new(reconcile::all(&reconcile::Settings::default()), ReasonLog::default());
            let run = controllers::run(host, Arc::new(Fenced::new(client.clone(), term)), clock.clone());
            vec![("controllers-of-a-term", Box::pin(PausableTask(held.clone(), Box::pin(run))))]
        };
        let gate = PausableTask(pause.clone(), Box::pin(gate.run(Box::new(leading))));
        Server { election, pause, counter, _gate: env.cluster.spawn("gate", gate) }
    }

    fn set_leadership(&self, term: u64, is_self: bool) {
        self.election.0.send_replace(Leadership { term, leader: None, is_self });
    }
}

#[test]
fn a_former_leader_that_resumes_changes_nothing() {
    let ready = |count| move |s: &State| s.available("web") == count && s.active("web").len() == count;
    check(
        Setup::default(),
        async |env| {
            env.cluster.kill_controllers();
            let old = Server::start(env);
            let new = Server::start(env);
            old.set_leadership(1, true);
            env.create(Web::default().deployment()).await;
            env.until("the first leads", ready(3)).await;

            old.pause.set(true);
            new.set_leadership(2, true);
            env.edit(Kind::Deployment, "web", |d| d["spec"]["replicas"] = json!(5)).await;
            env.until("the second leads", ready(5)).await;
            let before = old.counter.applied.load(Ordering::Relaxed);

            // It resumes where it was, without knowing about the new leader.
            old.pause.set(false);
            for replicas in [2, 6] {
                env.edit(Kind::Deployment, "web", |d| d["spec"]["replicas"] = json!(replicas)).await;
                env.until("the second leads still", ready(replicas)).await;
            }
            assert!(old.counter.refused.load(Ordering::Relaxed) > 0, "it has tried");
            old.set_leadership(2, false);
            env.advance(Duration::from_secs(60)).await;
            let after = old.counter.refused.load(Ordering::Relaxed);
            env.edit(Kind::Deployment, "web", |d| d["spec"]["replicas"] = json!(1)).await;
            env.until("one leads", ready(1)).await;
            assert_eq!(old.counter.refused.load(Ordering::Relaxed), after, "it has stepped down");
            assert_eq!(old.counter.applied.load(Ordering::Relaxed), before, "nothing of it was done");
            drop((old, new));
            env.cluster.start_controllers();
        },
        |_| {},
    );
}
