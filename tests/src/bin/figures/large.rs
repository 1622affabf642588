//! A large cluster in the shape of Kubernetes' load test, on simulated nodes. `STEERSMAN_NODES` lists its sizes.

use crate::client::Target;
use crate::cluster::{resident, ticks};
use crate::peer::publish;
use crate::workloads::{apply, create_namespaces, delete_namespaces, roll_out};
use serde_json::json;
use std::cell::Cell;
use std::time::{Duration, Instant};
use steersman_tests::process::Signal;
use steersman_tests::shape::Shape;
use steersman_tests::steer::{Options, SteerUp};
use tokio::time::{sleep, timeout};

/// The sizes whose table is published.
const DEFAULT_SIZES: &str = "500,5000";
const HEAD: &str = "| Nodes | Pods | Step | Seconds | CPU seconds | p99 of a write, ms | p99 of a get, ms | Resident MiB |\n\
                    |---|---|---|---|---|---|---|---|";
/// The interval of the requests whose latency is measured.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);
const PROBE_PATH: &str = "/api/v1/namespaces/default/configmaps/probe";
/// The length of the idle step: two heartbeats of each node.
const IDLE: Duration = Duration::from_secs(20);
/// Long enough that the snapshot of a quiet log begins in its first half.
const CALM: Duration = Duration::from_secs(10);
const STEP_TIMEOUT: Duration = Duration::from_secs(1800);

/// Prints the cost of each step in the life of the load, for each size.
pub(crate) fn large() {
    let sizes = std::env::var("STEERSMAN_NODES").unwrap_or_else(|_| DEFAULT_SIZES.to_owned());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    println!("{HEAD}");
    let mut rows = Vec::new();
    for size in sizes.split(',') {
        let nodes = size.trim().parse().ok().filter(|nodes| *nodes > 0);
        let nodes = nodes.expect("STEERSMAN_NODES lists numbers of nodes, such as 100,1000");
        rows.extend(runtime.block_on(Run::start(nodes).play()));
    }
    if sizes == DEFAULT_SIZES {
        publish("large", &format!("{HEAD}\n{}\n", rows.join("\n")));
    }
}

/// A cluster of one size.
struct Run {
    nodes: usize,
    shape: Shape,
    steer: SteerUp,
    target: Target,
}

/// The time and the server's CPU time at the start of a step.
#[derive(Clone, Copy)]
struct Start {
    time: Instant,
    ticks: u64,
}

/// The 99th percentiles of single requests during a step.
struct Latency {
    write: Duration,
    get: Duration,
}

fn options(nodes: usize) -> Options {
    Options::with(&[&format!("--simulated-nodes={nodes}"), "--default-runtime=simulated"])
}

impl Run {
    fn start(nodes: usize) -> Self {
        let steer = crate::start(options(nodes));
        Run { nodes, shape: Shape::for_nodes(nodes, "load"), target: Target::new(steer.kubeconfig()), steer }
    }

    /// Runs all steps, and returns their rows.
    async fn play(mut self) -> Vec<String> {
        create_namespaces(&self.target, &self.shape).await;
        self.wait_until_calm().await;
        let mut rows = vec![self.step("create", roll_out(&self.target, &self.shape.workloads, 1)).await];
        rows.push(self.idle().await);
        rows.extend(self.restart().await);
        rows.push(self.step("roll", roll_out(&self.target, &self.shape.workloads, 2)).await);
        rows.push(self.step("delete", delete_namespaces(&self.target, &self.shape)).await);
        self.steer.stop(Signal::KILL);
        rows
    }

    /// Does some work beside a client that writes and reads.
    async fn step(&self, name: &str, work: impl Future<Output = ()>) -> String {
        let start = self.now();
        let is_done = Cell::new(false);
        let timed_work = async {
            timeout(STEP_TIMEOUT, work).await.expect("the step ends");
            is_done.set(true);
        };
        let ((), latency) = tokio::join!(timed_work, probe(&self.target, &is_done));
        self.row(name, start, Some(latency))
    }

    async fn idle(&self) -> String {
        self.wait_until_calm().await;
        let start = self.now();
        sleep(IDLE).await;
        self.row("idle", start, None)
    }

    /// Kills the server and starts it again. Simulated pods end with it, so their nodes start them again.
    async fn restart(&mut self) -> [String; 2] {
        self.steer.stop(Signal::KILL);
        let start = Start { time: Instant::now(), ticks: 0 };
        self.steer = crate::start(Options { data: Some(self.steer.data()), ..options(self.nodes) });
        self.target = Target::new(self.steer.kubeconfig());
        let mut connection = self.target.connect().await;
        assert_eq!(connection.request("GET", PROBE_PATH, "").await, 200);
        let answered = self.row("restart, until the API answers", start, None);

        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "later"}});
        apply(&mut connection, "/api/v1/namespaces/later", &namespace).await;
        while connection.request("GET", "/api/v1/namespaces/later/serviceaccounts/default", "").await != 200 {
            assert!(start.time.elapsed() < STEP_TIMEOUT, "no controller has acted");
            sleep(PROBE_INTERVAL).await;
        }
        let acted = self.row("restart, until controllers act", start, None);
        self.wait_until_calm().await;
        [answered, acted]
    }

    /// Waits for the end of the work that follows a step, such as a snapshot: until the server uses less than half a core.
    async fn wait_until_calm(&self) {
        let began = Instant::now();
        loop {
            let before = ticks(self.steer.pid());
            sleep(CALM).await;
            if ticks(self.steer.pid()) - before < CALM.as_secs() * 50 {
                return;
            }
            assert!(began.elapsed() < STEP_TIMEOUT, "the server stays busy");
        }
    }

    fn now(&self) -> Start {
        Start { time: Instant::now(), ticks: ticks(self.steer.pid()) }
    }

    /// Prints and returns the row of a step that has just ended.
    fn row(&self, step: &str, start: Start, latency: Option<Latency>) -> String {
        let seconds = start.time.elapsed().as_secs_f64();
        let cpu = (ticks(self.steer.pid()) - start.ticks) as f64 / 100.0;
        let memory = resident(self.steer.pid());
        let latency = match latency {
            Some(Latency { write, get }) => format!("{} | {}", write.as_millis(), get.as_millis()),
            None => "|".to_owned(),
        };
        let size = format!("{} | {}", self.nodes, self.shape.pods());
        let row = format!("| {size} | {step} | {seconds:.1} | {cpu:.1} | {latency} | {memory:.0} |");
        println!("{row}");
        row
    }
}

/// Changes and reads a ConfigMap again and again.
async fn probe(target: &Target, is_done: &Cell<bool>) -> Latency {
    let mut connection = target.connect().await;
    let mut writes = Vec::new();
    let mut gets = Vec::new();
    while writes.is_empty() || !is_done.get() {
        let data = json!({"count": writes.len().to_string()});
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "probe"}, "data": data});
        let began = Instant::now();
        apply(&mut connection, PROBE_PATH, &map).await;
        writes.push(began.elapsed());
        sleep(PROBE_INTERVAL).await;

        let began = Instant::now();
        assert_eq!(connection.request("GET", PROBE_PATH, "").await, 200);
        gets.push(began.elapsed());
        sleep(PROBE_INTERVAL).await;
    }
    Latency { write: p99(writes), get: p99(gets) }
}

fn p99(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() * 99 / 100]
}
