//! The agent with a runtime that fails and returns wrong results.

use super::api::{ApiHandle, MemoryApi};
use super::fixture::{TokioSpawner, pod, yield_to_tasks};
use crate::node_agent::{Agent, AgentConfig, AgentPorts, NoTraffic, Stop};
use crate::spawner::Spawner as _;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use steersman_application::client::Write;
use steersman_domain::ports::{
    MockRuntime, Runtime, RuntimeError, RuntimeEvent, RuntimeEvents, SandboxRecord, SandboxSpec,
};
use steersman_domain::testing::{ManualClock, SeededEntropy};
use steersman_domain::{Object, Uid};
use tokio::sync::watch;

struct NoEvents;

#[async_trait::async_trait]
impl RuntimeEvents for NoEvents {
    async fn next(&mut self) -> Option<RuntimeEvent> {
        std::future::pending().await
    }
}

/// Returns a runtime without status conditions.
fn runtime() -> MockRuntime {
    let mut runtime = MockRuntime::new();
    runtime.expect_handler().return_const("process");
    runtime.expect_conditions().returning(Vec::new);
    runtime.expect_usage().returning(Vec::new);
    runtime.expect_events().returning(|| Box::new(NoEvents));
    runtime
}

struct Fixture {
    api: Arc<MemoryApi>,
    clock: Arc<ManualClock>,
    stop: watch::Sender<Stop>,
    _agent: crate::spawner::SpawnHandle,
}

fn start(runtime: MockRuntime) -> Fixture {
    let api = Arc::new(MemoryApi::default());
    let clock = Arc::new(ManualClock::default());
    let mut config = AgentConfig::new("n1");
    config.capacity.pods = 5;
    let ports = AgentPorts {
        client: Arc::new(ApiHandle(api.clone())),
        runtimes: vec![Arc::new(runtime) as Arc<dyn Runtime>],
        metrics: None,
        clock: clock.clone(),
        entropy: Arc::new(SeededEntropy::new(1)),
        spawner: Arc::new(TokioSpawner),
        traffic: Arc::new(NoTraffic),
        directories: None,
    };
    let (stop, stop_rx) = watch::channel(Stop::Run);
    let agent = Agent::new(config, ports);
    let running = TokioSpawner.spawn(
        "agent",
        Box::pin(async move {
            agent.run(stop_rx).await;
        }),
    );
    Fixture { api, clock, stop, _agent: running }
}

#[tokio::test]
async fn unavailable_runtime_is_retried_and_the_pod_reports_the_reason() {
    let calls = Arc::new(AtomicUsize::new(0));
    let count = calls.clone();
    let mut runtime = runtime();
    runtime.expect_sandboxes().returning(|| Ok(Vec::new()));
    runtime.expect_run_sandbox().returning(move |_| {
        count.fetch_add(1, Ordering::Relaxed);
        Err(RuntimeError::Unavailable("the disk is full".into()))
    });
    let fixture = start(runtime);
    fixture
        .api
        .apply(Write::Create(Object::Pod(Arc::new(pod("a", r#"{"containers":[{"name":"main","command":["a"]}]}"#)))));
    for _ in 0..10 {
        yield_to_tasks().await;
        fixture.clock.advance(Duration::from_secs(2));
    }
    yield_to_tasks().await;
    let times = calls.load(Ordering::Relaxed);
    assert!((3..=11).contains(&times), "called {times} times within 20 s");
    let pod = fixture.api.pod("a").expect("it stays");
    let waiting = pod.status.container_statuses[0].state.waiting.clone().expect("it waits");
    assert!(waiting.message.contains("the disk is full"), "{waiting:?}");
}

#[tokio::test]
async fn orphaned_sandbox_is_removed() {
    let removed = Arc::new(AtomicUsize::new(0));
    let count = removed.clone();
    let mut runtime = runtime();
    runtime.expect_sandboxes().returning(|| {
        let spec = SandboxSpec::new(Uid::from("ghost"), "", "ghost");
        let ip = Ipv4Addr::new(127, 72, 0, 9);
        Ok(vec![SandboxRecord { spec, ip, released: false, containers: Vec::new() }])
    });
    runtime.expect_release_sandbox().returning(|_| Ok(()));
    runtime.expect_remove_sandbox().withf(|uid| uid.as_str() == "ghost").returning(move |_| {
        // The first attempt fails.
        match count.fetch_add(1, Ordering::Relaxed) {
            0 => Err(RuntimeError::Unavailable("a process has not ended yet".into())),
            _ => Ok(()),
        }
    });
    let fixture = start(runtime);
    for _ in 0..20 {
        yield_to_tasks().await;
        fixture.clock.advance(Duration::from_secs(3));
    }
    assert_eq!(removed.load(Ordering::Relaxed), 2, "until it is gone");
}

const ONE_CONTAINER: &str = r#"{"containers":[{"name":"main","command":["a"]}]}"#;

async fn pass_seconds(fixture: &Fixture, seconds: u32) {
    for _ in 0..seconds {
        yield_to_tasks().await;
        fixture.clock.advance(Duration::from_secs(1));
    }
    yield_to_tasks().await;
}

#[tokio::test]
async fn panic_of_a_runtime_fails_the_step_of_its_pod_and_the_agent_goes_on() {
    let mut runtime = runtime();
    runtime.expect_sandboxes().returning(|| Ok(Vec::new()));
    runtime.expect_run_sandbox().returning(|_| panic!("a bad pod"));
    let fixture = start(runtime);
    fixture.api.apply(Write::Create(Object::Pod(Arc::new(pod("a", ONE_CONTAINER)))));
    pass_seconds(&fixture, 5).await;
    let pod = fixture.api.pod("a").expect("it stays");
    let waiting = pod.status.container_statuses[0].state.waiting.clone().expect("it waits");
    assert!(waiting.message.contains("the runtime panicked"), "{waiting:?}");
    assert!(!fixture.stop.is_closed(), "the agent runs");
}

#[tokio::test]
async fn stopping_agent_gives_up_on_a_runtime_that_never_responds() {
    let mut runtime = runtime();
    runtime.expect_sandboxes().returning(|| Err(RuntimeError::Unavailable("it hangs".into())));
    let fixture = start(runtime);
    pass_seconds(&fixture, 1).await;
    fixture.stop.send_replace(Stop::StopPods);
    pass_seconds(&fixture, 20).await;
    assert!(!fixture.stop.is_closed(), "the agent waits for the runtime");
    pass_seconds(&fixture, 20).await;
    assert!(fixture.stop.is_closed(), "the agent has ended");
}
