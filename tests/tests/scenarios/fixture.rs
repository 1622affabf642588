//! The simulated cluster with helpers for the scenarios, and components that can crash.

use crate::faults::CrashingClient;
use crate::history::{self, History, State};
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use steersman::domain::Resources;
use steersman::simulation::{SimulatedCluster, SimulatedLife, Simulation, SimulationBuilder, size};
use steersman_application::client::{ApiError, Client, DeleteOptions, Part, Propagation, WriteOptions};
use steersman_application::controllers as reconcile;
use steersman_application::controllers::cluster::api_access::ApiBoard;
use steersman_application::scheduling::{DefaultScheduler, SchedulingContext, default_profiles};
use steersman_domain::ports::ContainerSpec;
use steersman_domain::{Key, Kind, Object, Stored};
use steersman_driver::api::Api;
use steersman_driver::controllers::{self, ControllerHost, ReasonLog};
use steersman_driver::scheduler::{self, Records, SchedulerCore};
use steersman_driver::spawner::SpawnHandle;

/// Time limit for an undisturbed cluster to go idle, above the longest back-off plus a rollout
/// deadline.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1200);

/// Settings of a cluster.
#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) seed: u64,
    pub(crate) nodes: usize,
    /// Capacity of each node.
    pub(crate) size: Resources,
    /// Number of independent schedulers.
    pub(crate) schedulers: usize,
    pub(crate) life: fn(&ContainerSpec) -> SimulatedLife,
    /// Maximum latency between a node and the API.
    pub(crate) jitter: Duration,
}

impl Default for Setup {
    fn default() -> Self {
        Setup { seed: 1, nodes: 3, size: size(8, 16), schedulers: 1, life: slow_to_open, jitter: Duration::ZERO }
    }
}

impl Setup {
    pub(crate) fn builder(&self) -> SimulationBuilder {
        let mut builder = Simulation::builder().seed(self.seed).life(self.life).jitter(self.jitter);
        for index in 0..self.nodes {
            builder = builder.node(&node_name(index), self.size.clone());
        }
        builder
    }
}

/// Ports open two seconds after the start, and a shutdown takes three, so that pods are unready or
/// terminating long enough to matter.
pub(crate) fn slow_to_open(_: &ContainerSpec) -> SimulatedLife {
    SimulatedLife {
        ports_open_after: Duration::from_secs(2),
        ends_in: Duration::from_secs(3),
        ..SimulatedLife::default()
    }
}

/// The cluster.
pub(crate) struct TestEnv {
    pub(crate) cluster: SimulatedCluster,
    pub(crate) api: Arc<Api>,
    /// Schedulers in addition to that of the cluster.
    schedulers: Vec<SpawnHandle>,
    /// Number of schedulers created; each has its own random sequence.
    created: u32,
}

/// Runs a scenario, then checks every revision of its history with the common invariants and with
/// `expect`.
///
/// # Panics
/// When the scenario or an invariant fails.
pub(crate) fn check(
    setup: Setup,
    scenario: impl AsyncFnOnce(&mut TestEnv) + Send,
    expect: impl FnOnce(&History),
) -> History {
    let mut simulation = setup.builder().start().expect("the cluster starts");
    let played = simulation.run(async move |cluster| {
        let mut env = TestEnv::of(cluster, setup.schedulers);
        scenario(&mut env).await;
        env.wait_until_idle().await;
    });
    played.expect("the scenario ends");
    let history = History::of(simulation.trace());
    history::check_invariants(&history);
    expect(&history);
    history
}

impl TestEnv {
    fn of(cluster: &SimulatedCluster, schedulers: usize) -> TestEnv {
        let api = cluster.api().clone();
        let cluster = cluster.clone();
        let mut env = TestEnv { cluster, api, schedulers: Vec::new(), created: 0 };
        for _ in 1..schedulers {
            env.add_scheduler();
        }
        env
    }

    /// Waits until a condition holds, while the controllers crash after every `writes` writes and
    /// new ones without memory replace them. Returns the number of crashes.
    pub(crate) async fn with_crashing_controllers(
        &mut self,
        writes: usize,
        description: &str,
        holds: impl Fn(&State) -> bool,
    ) -> usize {
        let crashes = Arc::new(AtomicUsize::new(0));
        let client = self.cluster.client();
        let clock = self.cluster.clock();
        let counted = crashes.clone();
        self.cluster.kill_controllers();
        let crashing_parts = self.cluster.spawn("mortal-controllers", async move {
            loop {
                let crashing = Arc::new(CrashingClient::new(client.clone(), writes));
                let host = ControllerHost::new(reconcile::all(&reconcile::Settings::default()), ReasonLog::default());
                tokio::select! {
                    biased;
                    () = crashing.crashed() => {}
                    () = controllers::run(host, crashing.clone(), clock.clone()) => {}
                }
                counted.fetch_add(1, Ordering::Relaxed);
            }
        });
        self.within(Duration::from_secs(600), description, holds).await;
        drop(crashing_parts);
        self.cluster.start_controllers();
        crashes.load(Ordering::Relaxed)
    }

    /// Replaces the controllers with ones that use `board`, and run until the handle is dropped.
    pub(crate) fn run_controllers_with(&self, board: &Arc<ApiBoard>) -> SpawnHandle {
        self.cluster.kill_controllers();
        let all = reconcile::all_with_api(&reconcile::Settings::default(), board);
        let host = ControllerHost::new(all, ReasonLog::default());
        let run = controllers::run(host, self.cluster.client(), self.cluster.clock());
        self.cluster.spawn("controllers-with-a-board", run)
    }

    fn scheduler(&mut self) -> SchedulerCore {
        let context = SchedulingContext::new(default_profiles(), "simulated");
        self.created += 1;
        let clock = self.cluster.clock();
        let entropy = self.cluster.entropy(self.created);
        SchedulerCore::new(Arc::new(DefaultScheduler), context, Records::default(), clock, entropy)
    }

    fn add_scheduler(&mut self) {
        let run = scheduler::run(self.scheduler(), self.cluster.client(), self.cluster.clock());
        self.schedulers.push(self.cluster.spawn("another-scheduler", run));
    }

    /// Like [`TestEnv::with_crashing_controllers`], with a scheduler instead of the controllers.
    pub(crate) async fn with_crashing_scheduler(
        &mut self,
        writes: usize,
        description: &str,
        holds: impl Fn(&State) -> bool,
    ) -> usize {
        self.schedulers.clear();
        self.cluster.kill_scheduler();
        let end = self.now() + Duration::from_secs(600);
        for crashes in 0.. {
            let crashing = Arc::new(CrashingClient::new(self.cluster.client(), writes));
            let run = scheduler::run(self.scheduler(), crashing.clone(), self.cluster.clock());
            let left = end.saturating_sub(self.now());
            tokio::select! {
                biased;
                () = crashing.crashed() => {}
                () = run => {}
                _ = self.within(left, description, &holds) => {
                    self.cluster.start_scheduler();
                    return crashes;
                }
            }
        }
        0
    }

    /// Starts an agent on a machine; it adopts the running pods.
    pub(crate) fn start_agent(&self, node: &str) {
        self.cluster.start_agent(node).expect("a known machine");
    }

    /// Ends the agent of a machine; its pods keep running.
    pub(crate) fn kill_agent(&self, node: &str) {
        self.cluster.kill_agent(node).expect("a known machine");
    }

    /// Disconnects a machine from the API or reconnects it; the agent keeps running.
    pub(crate) fn cut(&self, node: &str, cut: bool) {
        let done = if cut { self.cluster.cut_node(node) } else { self.cluster.join_node(node) };
        done.expect("a known machine");
    }

    /// Restarts the agent of a machine with another capacity.
    pub(crate) fn resize(&self, node: &str, size: Resources) {
        self.cluster.resize_node(node, size).expect("a known machine");
    }

    /// Returns the number of sandboxes on a machine.
    pub(crate) async fn running_on(&self, node: &str) -> usize {
        self.cluster.sandboxes(node).await.expect("a known machine").len()
    }

    /// Advances the time.
    pub(crate) async fn advance(&self, time: Duration) {
        self.cluster.sleep(time).await;
    }

    /// Returns the time since the start of the cluster's clock.
    pub(crate) fn now(&self) -> Duration {
        self.cluster.now()
    }

    /// Creates an object like a client, with the defaults of the server.
    pub(crate) async fn create(&self, value: Value) -> Arc<Stored> {
        let applied = self.cluster.apply(&value.to_string()).await.expect("applied");
        applied.into_iter().next().expect("one object")
    }

    /// Changes the JSON of an object in the namespace `default`, or of a cluster-scoped one.
    /// Retries after conflicts.
    pub(crate) async fn edit(&self, kind: Kind, name: &str, change: impl Fn(&mut Value)) -> Arc<Stored> {
        let key = key(kind, name);
        // Twenty attempts are sufficient, since a conflict needs another writer each time.
        for _ in 0..20 {
            let now = self.api.get(&key).await.expect("the object is there");
            let mut value: Value = serde_json::from_slice(&now.json()).expect("JSON");
            change(&mut value);
            let object = Object::from_value(kind, value).expect("a good object");
            match self.api.update(object, Part::Main, &WriteOptions::default()).await {
                Err(ApiError::Conflict { .. }) => {}
                answer => return answer.expect("updated"),
            }
        }
        panic!("{key} changes all the time");
    }

    /// Deletes an object in the namespace `default`, or a cluster-scoped one.
    pub(crate) async fn delete(&self, kind: Kind, name: &str, propagation: Propagation) {
        let options = DeleteOptions { propagation: Some(propagation), ..DeleteOptions::default() };
        self.api.delete(&key(kind, name), &options).await.expect("deleted");
    }

    /// Waits for a minute with only heartbeats; continued writes indicate a loop.
    pub(crate) async fn wait_until_idle(&self) {
        let rest = self.cluster.wait_until_idle(Duration::from_secs(60), IDLE_TIMEOUT).await;
        rest.unwrap_or_else(|never| panic!("{never}"));
    }

    /// Returns the current state.
    pub(crate) async fn state(&self) -> State {
        State::of(self.cluster.snapshot())
    }

    /// Waits until a condition holds, checking it after every change, and returns that state.
    pub(crate) async fn until(&self, description: &str, holds: impl Fn(&State) -> bool) -> State {
        self.within(Duration::from_secs(60), description, holds).await
    }

    /// Like [`TestEnv::until`], with a time limit by the cluster's clock.
    pub(crate) async fn within(&self, limit: Duration, description: &str, holds: impl Fn(&State) -> bool) -> State {
        let held = self.cluster.until(description, limit, |snapshot| holds(&State::of(snapshot.clone()))).await;
        State::of(held.unwrap_or_else(|timeout| panic!("{timeout}")))
    }
}

/// The name of a node.
pub(crate) fn node_name(index: usize) -> String {
    format!("n{index:03}")
}

/// Returns the key of an object in the namespace `default`, or of a cluster-scoped one.
pub(crate) fn key(kind: Kind, name: &str) -> Key {
    Key::new(kind, if kind.info().namespaced { "default" } else { "" }, name)
}
