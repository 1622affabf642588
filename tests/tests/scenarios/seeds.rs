//! Runs are a function of the seed: the same seed gives the same trace. Other seeds give other
//! interleavings, and the invariants hold in all of them.

use crate::fixture::{Setup, TestEnv, check, node_name, slow_to_open};
use crate::history::History;
use crate::{Web, set_version};
use serde_json::json;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, Instant};
use steersman::simulation::{SimulatedLife, Simulation, TraceHash, size};
use steersman_application::client::Propagation;
use steersman_domain::ports::ContainerSpec;
use steersman_domain::{Kind, Pod};

/// Number of seeds.
const SEEDS: u64 = 30;

/// The variable that selects a single seed.
const SEED: &str = "STEERSMAN_SEED";

/// Runs a test with every seed. A failure prints the command that reproduces it.
pub(crate) fn each_seed(test: &str, mut play: impl FnMut(u64)) {
    let one: Option<u64> = std::env::var(SEED).ok().map(|seed| seed.parse().expect("STEERSMAN_SEED is a number"));
    for seed in (0..SEEDS).filter(|seed| one.is_none_or(|one| one == *seed)) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| play(seed))) {
            eprintln!(
                "seed {seed} fails; to repeat it: \
                 {SEED}={seed} cargo test -p steersman-tests --test scenarios {test} -- --include-ignored"
            );
            resume_unwind(panic);
        }
    }
}

/// Version `bad` crashes; all others keep running.
fn bad_crashes(spec: &ContainerSpec) -> SimulatedLife {
    let exit = (spec.image == "bad").then_some((Duration::from_millis(700), 1));
    SimulatedLife { exit, ..slow_to_open(spec) }
}

/// Combined failures: a rollout while a node is lost, pods crash, an agent is slow and the
/// scheduler crashes.
async fn inject_faults(env: &mut TestEnv) {
    let lost = node_name(0);
    let slow = node_name(1);
    env.create(Web::service()).await;
    env.create(Web { replicas: 4, ..Web::default() }.deployment()).await;
    env.until("web serves", |s| s.rolled_out("web", "v1", 4)).await;
    env.cluster.slow_agent(&slow, Duration::from_millis(700)).expect("a known node");
    env.edit(Kind::Deployment, "web", |d| set_version(d, "bad")).await;
    env.until("the bad version is tried", |s| s.pods("web").iter().any(|p| crate::history::image(p) == "bad")).await;
    env.cluster.lose_node(&lost).expect("a known node");
    env.edit(Kind::Deployment, "web", |d| d["spec"]["replicas"] = json!(6)).await;
    env.cluster.kill_scheduler();
    env.advance(Duration::from_secs(7)).await;
    env.cluster.start_scheduler();
    env.advance(Duration::from_secs(50)).await;
    env.edit(Kind::Deployment, "web", |d| set_version(d, "v2")).await;
    let crashing = env.state().await;
    if let Some(pod) = crashing.active("web").iter().find(|p| p.is_ready()) {
        let crashed = env.cluster.crash_pod("default", &pod.metadata.name, 3).await;
        crashed.unwrap_or_else(|_| eprintln!("{} was on the lost node", pod.metadata.name));
    }
    env.cluster.start_controllers();
    env.advance(Duration::from_secs(400)).await;
    env.cluster.return_node(&lost).expect("a known node");
    env.cluster.slow_agent(&slow, Duration::ZERO).expect("a known node");
    env.within(Duration::from_secs(900), "v2 serves everywhere", |s| s.rolled_out("web", "v2", 6)).await;
    env.delete(Kind::Deployment, "web", Propagation::Foreground).await;
    env.until("nothing is left", |s| s.all::<Pod>().count() == 0).await;
}

fn play(seed: u64) -> History {
    let setup = Setup { seed, life: bad_crashes, jitter: Duration::from_millis(20), ..Setup::default() };
    check(setup, inject_faults, |_| {})
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn a_seed_gives_the_same_trace_twice_and_no_seed_breaks_a_rule() {
    let began = Instant::now();
    let mut hashes: BTreeSet<TraceHash> = BTreeSet::new();
    let mut played = 0_u32;
    let mut revisions = 0;
    let mut lived = Duration::ZERO;
    each_seed("a_seed_gives", |seed| {
        let first = play(seed).trace;
        let second = play(seed).trace;
        if first.hash() != second.hash() {
            let first = first.to_string();
            let second = second.to_string();
            let differs = first.lines().zip(second.lines()).find(|(a, b)| a != b);
            panic!("seed {seed} gives two traces; they part at {differs:?}");
        }
        hashes.insert(first.hash());
        played += 1;
        revisions += first.entries().len();
        lived += first.entries().last().map_or(Duration::ZERO, |entry| entry.at);
    });
    let took = began.elapsed() / (2 * played);
    eprintln!(
        "{played} seeds, {} traces, {} revisions each, {:?} of the cluster in {took:?}",
        hashes.len(),
        revisions / played as usize,
        lived / played
    );
    assert_eq!(hashes.len(), played as usize, "every seed is another run");
}

#[test]
fn the_seed_alone_chooses_the_interleaving() {
    // Only the order of simultaneous events is random here.
    let shape = |seed: u64| -> Vec<String> {
        let mut simulation = Simulation::builder().seed(seed).nodes(3, size(8, 16)).start().expect("it starts");
        let web = Web { replicas: 6, ..Web::default() }.deployment().to_string();
        simulation
            .run(async |cluster| {
                cluster.apply(&web).await.expect("applied");
                cluster.sleep(Duration::from_secs(30)).await;
            })
            .expect("it ends");
        simulation.trace().lines(steersman::simulation::Names::Counted)
    };
    let shapes: BTreeSet<Vec<String>> = (0..20).map(shape).collect();
    assert!(shapes.len() > 5, "only {} orders of events in 20 seeds", shapes.len());
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn virtual_time_skips_idle_periods() {
    let setup = Setup { life: bad_crashes, ..Setup::default() };
    let mut simulation = setup.builder().start().expect("it starts");
    let began = Instant::now();
    let ran = simulation.run(async |cluster| {
        let pod = Web { version: "bad", ..Web::default() }.pod("crash").to_string();
        cluster.apply(&pod).await.expect("applied");
        for minute in 0..60 {
            let version = if minute % 2 == 0 { "v1" } else { "v2" };
            let web = Web { replicas: 10, version, ..Web::default() }.deployment().to_string();
            cluster.apply(&web).await.expect("applied");
            cluster.sleep(Duration::from_secs(60)).await;
        }
    });
    ran.expect("it ends");
    let took = began.elapsed();
    let trace = simulation.trace();
    eprintln!(
        "an hour of 60 rollouts and a crash loop: {} revisions, {} steps in {took:?}",
        trace.entries().len(),
        simulation.steps()
    );
    History::of(trace).each(|step| assert!(step.state.all::<Pod>().count() < 40));
    assert!(simulation.cluster().now() >= Duration::from_secs(3600));
}

#[tokio::test]
async fn it_runs_inside_another_executor() {
    let hash = |seed: u64| play(seed).trace.hash();
    let here = hash(5);
    let elsewhere = tokio::task::spawn_blocking(move || hash(5)).await.expect("it ends");
    assert_eq!(here, elsewhere);
}

#[test]
#[should_panic(expected = "the operator fell over")]
fn a_panic_beside_the_cluster_ends_the_run() {
    let mut simulation = Setup::default().builder().start().expect("it starts");
    let ran = simulation.run(async |cluster| {
        cluster.spawn("operator", async { panic!("the operator fell over") }).detach();
        cluster.sleep(Duration::from_secs(1)).await;
    });
    ran.expect("it does not get here");
}

#[test]
fn waiting_for_an_unmet_condition_times_out() {
    let mut simulation = Setup::default().builder().limit(Duration::from_secs(3600)).start().expect("it starts");
    let stalled = simulation.run(async |_| std::future::pending::<()>().await).expect_err("it never ends");
    assert!(stalled.to_string().contains("an event that never happens"), "{stalled}");
    let missing =
        simulation.run_until("a pod is there", Duration::from_secs(60), |snapshot| snapshot.all::<Pod>().count() > 0);
    let message = missing.expect_err("there is none").to_string();
    assert!(message.starts_with("timed out after 60s waiting for: a pod is there\nnode n000 ready"), "{message}");
}
