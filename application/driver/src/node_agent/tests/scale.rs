//! Many nodes in one process, and the number of requests for many pods.

use super::api::{ApiHandle, MemoryApi};
use super::fixture::{TokioSpawner, pod, yield_to_tasks};
use crate::node_agent::{Agent, AgentConfig, AgentPorts, NoTraffic, SimulatedConfig, SimulatedRuntime, Stop};
use crate::spawner::Spawner;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::Write;
use steersman_domain::Object;
use steersman_domain::ports::{Clock, Runtime};
use steersman_domain::testing::{ManualClock, SeededEntropy};
use tokio::sync::watch;

const NODES: usize = 50;
const PODS: usize = 20;

#[tokio::test]
async fn fifty_nodes_run_a_thousand_pods() {
    let api = Arc::new(MemoryApi::default());
    let clock: Arc<ManualClock> = Arc::default();
    let spawner: Arc<dyn Spawner> = Arc::new(TokioSpawner);
    let (_stop, stop_rx) = watch::channel(Stop::Run);
    let mut running = Vec::new();
    for n in 0..NODES {
        let simulated = SimulatedConfig { start_delay: Duration::from_secs(1), ..SimulatedConfig::default() };
        let time = Arc::clone(&clock) as Arc<dyn Clock>;
        let runtime = SimulatedRuntime::new(simulated, Arc::clone(&time), Arc::clone(&spawner));
        let mut config = AgentConfig::new(&format!("node-{n}"));
        config.default_runtime = "simulated".into();
        let ports = AgentPorts {
            client: Arc::new(ApiHandle(Arc::clone(&api))),
            runtimes: vec![Arc::new(runtime) as Arc<dyn Runtime>],
            metrics: None,
            clock: time,
            entropy: Arc::new(SeededEntropy::new(n as u64)),
            spawner: Arc::clone(&spawner),
            traffic: Arc::new(NoTraffic),
            directories: None,
        };
        let agent = Agent::new(config, ports);
        let stop_rx = stop_rx.clone();
        running.push(spawner.spawn(
            "agent",
            Box::pin(async move {
                agent.run(stop_rx).await;
            }),
        ));
    }
    yield_to_tasks().await;
    for n in 0..NODES * PODS {
        let mut pod = pod(&format!("p{n}"), r#"{"containers":[{"name":"a"}]}"#);
        pod.spec.node_name = format!("node-{}", n % NODES).into();
        api.apply(Write::Create(Object::Pod(Arc::new(pod))));
    }
    let before = api.requests();
    yield_to_tasks().await;
    clock.advance(Duration::from_secs(1));
    for _ in 0..50 {
        yield_to_tasks().await;
    }
    let unready: Vec<String> =
        (0..NODES * PODS).map(|n| format!("p{n}")).filter(|p| !api.pod(p).is_some_and(|p| p.is_ready())).collect();
    assert!(unready.is_empty(), "{} pods are not ready, {:?} first", unready.len(), unready.first());
    // Each pod causes two status writes and two events: 4,000 requests without batching.
    let requests = api.requests() - before;
    assert!(requests < 1000, "{requests} requests for {} pods", NODES * PODS);
}
