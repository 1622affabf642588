//! Functions as pods in virtual time: they are healed, scaled and called like other workloads, and
//! a seed determines the trace.

use serde_json::{Value, json};
use std::time::Duration;
use steersman::functions::{BALANCE, Context, InCluster, Registry};
use steersman::simulation::{SimulatedCluster, Simulation, size};
use steersman_application::snapshot::Snapshot;
use steersman_domain::ports::MessageError;
use steersman_domain::{Deployment, Key, Kind, Pod};

/// Functions that return their name, panic on request, count the cluster's pods, or never end.
fn functions() -> Registry {
    let registry = Registry::new();
    let fragile = async |mut ctx: Context, greeting: String| -> Result<(), String> {
        while let Some(message) = ctx.next().await {
            let (text, reply) = message.open::<String>().map_err(|error| error.to_string())?;
            match text.as_str() {
                "panic" => panic!("as requested"),
                "fail" => return Err("as requested".into()),
                _ => reply.answer(format!("{greeting} {text} from {}", ctx.pod().name)),
            }
        }
        Ok(())
    };
    registry.register("test/fragile", fragile).expect("free");
    let state_metrics = async |mut ctx: Context, (): ()| {
        let client = ctx.client();
        ctx.answer_each(|(): ()| {
            let client = client.clone();
            async move {
                let scope = steersman_domain::ports::Scope::kind(Kind::Pod);
                let selection = steersman_application::client::Selection { scope, ..Default::default() };
                client.list(&selection).await.map(|page| page.items.len())
            }
        })
        .await;
    };
    registry.register("test/census", state_metrics).expect("free");
    let settings = async |mut ctx: Context, (): ()| {
        let worker = ctx.worker().clone();
        ctx.answer_each(|key: String| {
            let value = worker.file("settings", key).map(|value| String::from_utf8_lossy(&value).into_owned());
            async move { Ok::<Option<String>, String>(value) }
        })
        .await;
    };
    registry.register("test/settings", settings).expect("free");
    registry.register("test/stuck", async |_: Context, (): ()| std::future::pending::<()>().await).expect("free");
    registry
}

fn deployment(replicas: i32, function: &str, argument: &str) -> String {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": "web"}},
            "template": {"metadata": {"labels": {"app": "web"}}, "spec": {"runtimeClassName": "task",
                "containers": [{"name": "main", "image": function, "args": [argument]}]}}},
    })
    .to_string()
}

fn service(balance: &str) -> String {
    json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": "web", "annotations": {BALANCE: balance}},
        "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]},
    })
    .to_string()
}

fn ready(snapshot: &Snapshot, count: usize) -> bool {
    snapshot.all::<Pod>().filter(|pod| pod.is_active() && pod.is_ready()).count() == count
}

async fn until(cluster: &SimulatedCluster, description: &str, holds: impl Fn(&Snapshot) -> bool) {
    if let Err(timeout) = cluster.until(description, Duration::from_secs(900), holds).await {
        panic!("{timeout}");
    }
}

fn simulate<T: Send>(seed: u64, test: impl AsyncFnOnce(&SimulatedCluster) -> T + Send) -> (T, Simulation) {
    let builder = Simulation::builder().seed(seed).nodes(3, size(4, 8)).functions(functions());
    let mut simulation = builder.start().expect("the cluster starts");
    let value = simulation.run(test).expect("it ends");
    (value, simulation)
}

async fn ask(cluster: &SimulatedCluster, value: &str) -> Result<String, MessageError> {
    cluster.reach("service/web", "default").expect("a name").within(Duration::from_secs(5)).ask(value.to_owned()).await
}

/// Two replicas respond, one panics, and the workload recovers.
async fn panic_and_recover(cluster: &SimulatedCluster) -> Vec<String> {
    cluster.apply(&service("round-robin")).await.expect("applied");
    cluster.apply(&deployment(2, "test/fragile", "\"good day\"")).await.expect("applied");
    until(cluster, "both are ready", |snapshot| ready(snapshot, 2)).await;
    cluster.sleep(Duration::from_secs(1)).await;
    let mut results = Vec::new();
    for _ in 0..4 {
        results.push(ask(cluster, "Ann").await.expect("answered"));
    }
    assert_eq!(ask(cluster, "panic").await, Err(MessageError::Panicked));
    until(cluster, "it is started again", |snapshot| {
        ready(snapshot, 2)
            && snapshot.all::<Pod>().any(|p| p.status.container_statuses.iter().any(|c| c.restart_count.0 == 1))
    })
    .await;
    let state = |pod: &Pod| pod.status.container_statuses[0].last_state.terminated.clone();
    let ended = cluster.snapshot().all::<Pod>().find_map(|pod| state(pod)).expect("one has ended");
    assert_eq!((ended.exit_code.0, ended.message.as_str()), (101, "panicked: as requested"));
    results.push(ask(cluster, "Bob").await.expect("answered"));
    results
}

#[test]
fn functions_respond_are_healed_and_leave_the_same_trace() {
    let (results, first) = simulate(5, panic_and_recover);
    let (mut names, rest): (Vec<&str>, Vec<&str>) =
        results.iter().take(4).map(|a| a.rsplit_once(' ').map_or(("", ""), |(text, name)| (name, text))).unzip();
    assert!(rest.iter().all(|text| *text == "good day Ann from"), "{results:?}");
    names.sort_unstable();
    assert!(names[0] == names[1] && names[2] == names[3] && names[1] != names[2], "by turns: {names:?}");
    let (again, second) = simulate(5, panic_and_recover);
    assert_eq!((results, first.trace().hash()), (again, second.trace().hash()));
}

#[test]
fn functions_of_a_lost_node_restart_elsewhere() {
    simulate(9, async |cluster| {
        cluster.apply(&service("least-loaded")).await.expect("applied");
        cluster.apply(&deployment(3, "test/census", "null")).await.expect("applied");
        until(cluster, "all are ready", |snapshot| ready(snapshot, 3)).await;
        cluster.sleep(Duration::from_secs(1)).await;
        let count = async || {
            let service = cluster.reach("service/web", "default").expect("a name");
            service.within(Duration::from_secs(5)).ask::<usize>(()).await
        };
        assert_eq!(count().await, Ok(3), "a function has the cluster's client");
        cluster.lose_node("node-2").expect("a node");
        until(cluster, "they are elsewhere", |snapshot| {
            let there =
                |pod: &&std::sync::Arc<Pod>| pod.is_active() && pod.is_ready() && pod.spec.node_name != "node-2";
            snapshot.all::<Pod>().filter(there).count() == 3
        })
        .await;
        cluster.sleep(Duration::from_secs(1)).await;
        assert!(count().await.is_ok());
    });
}

#[test]
fn a_stalled_function_is_killed_and_a_failed_start_is_reported() {
    simulate(1, async |cluster| {
        let mut stuck: Value = serde_json::from_str(&deployment(1, "test/stuck", "null")).expect("JSON");
        stuck["spec"]["template"]["metadata"]["annotations"] = json!({"steersman.io/hang-after": "30"});
        cluster.apply(&stuck.to_string()).await.expect("applied");
        let message = |snapshot: &Snapshot| {
            let last = |pod: &Pod| {
                Some(pod.status.container_statuses.first()?.last_state.terminated.as_ref()?.message.to_string())
            };
            snapshot.all::<Pod>().find_map(|pod| last(pod)).unwrap_or_default()
        };
        until(cluster, "it is killed", |snapshot| message(snapshot).contains("no progress for 30 s")).await;
        // An unregistered function name, and invalid parameters.
        for (function, argument, words) in [
            ("test/fragil", "\"x\"", "did you mean \"test/fragile\"?"),
            ("test/fragile", "7", "invalid parameters for test/fragile: invalid type: integer `7`, expected a string"),
        ] {
            cluster.apply(&deployment(1, function, argument)).await.expect("applied");
            until(cluster, words, |snapshot| {
                let has_reason = |pod: &Pod| {
                    let statuses = &pod.status.container_statuses;
                    let waiting =
                        statuses.iter().filter_map(|c| c.state.waiting.as_ref()).any(|w| w.message.contains(words));
                    let ended = statuses.iter().flat_map(|c| [&c.state.terminated, &c.last_state.terminated]);
                    waiting || ended.flatten().any(|t| t.message.contains(words))
                };
                snapshot.all::<Pod>().any(|pod| has_reason(pod))
            })
            .await;
        }
        let key = Key::new(Kind::Deployment, "default", "web");
        assert!(cluster.client().get(&key).await.is_ok_and(|s| s.typed::<Deployment>().is_some()));
        assert!(cluster.reach("deployment/web", "default").is_err(), "messages go to pods and services");
    });
}

#[test]
fn waiting_for_a_service_returns_once_ready_or_fails_with_a_reason() {
    simulate(3, async |cluster| {
        let missing = cluster.reach("service/nobody", "default").expect("a name");
        let before = cluster.now();
        let within = Duration::from_secs(2);
        assert!(matches!(missing.ready(within).await, Err(MessageError::NotFound(_))));
        assert_eq!(cluster.now() - before, within, "it was waited for");
        let web = cluster.reach("service/web", "default").expect("a name");
        cluster.apply(&service("round-robin")).await.expect("applied");
        assert!(matches!(web.ready(within).await, Err(MessageError::NoEndpoint(_))));
        cluster.apply(&deployment(2, "test/fragile", "\"good day\"")).await.expect("applied");
        web.ready(Duration::from_secs(60)).await.expect("it comes");
        ask(cluster, "you").await.expect("answered");
    });
}

#[test]
fn each_request_has_an_independent_timeout() {
    simulate(13, async |cluster| {
        cluster.apply(&deployment(1, "test/stuck", "null")).await.expect("applied");
        until(cluster, "it is ready", |snapshot| ready(snapshot, 1)).await;
        let pod = cluster.snapshot().all::<Pod>().next().expect("one pod").metadata.name.to_string();
        let began = cluster.now();
        let late = async |within: Duration| {
            let address = cluster.reach(&format!("pod/{pod}"), "default").expect("a name").within(within);
            let error = address.ask::<Value>(1).await.expect_err("no reply is sent");
            assert!(matches!(error, MessageError::Deadline { waited, .. } if waited == within), "{error}");
            let late = (cluster.now() - began).checked_sub(within).expect("not too early");
            assert!(late < Duration::from_millis(1), "{late:?} too late");
        };
        let secs = Duration::from_secs;
        // The shortest timers are added while the shared task already sleeps longer, and after it
        // has ended.
        tokio::join!(late(secs(30)), late(secs(10)), late(secs(20)), late(secs(10)), late(Duration::from_millis(1)));
        let began = cluster.now();
        let address = cluster.reach(&format!("pod/{pod}"), "default").expect("a name").within(secs(3));
        assert!(address.ask::<Value>(1).await.is_err());
        let late = (cluster.now() - began).checked_sub(secs(3)).expect("not too early");
        assert!(late < Duration::from_millis(1), "{late:?} too late");
        // A cancelled call leaves nothing behind.
        tokio::select! {
            biased;
            () = cluster.sleep(secs(1)) => {}
            _ = address.ask::<Value>(1) => panic!("no reply is sent"),
        }
        cluster.sleep(secs(60)).await;
    });
}

#[test]
fn a_function_reads_its_current_settings() {
    simulate(21, async |cluster| {
        let settings = |colour: &str| {
            let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}, "data": {"colour": colour}});
            map.to_string()
        };
        cluster.apply(&settings("red")).await.expect("applied");
        cluster.apply(&service("round-robin")).await.expect("applied");
        let mut web: Value = serde_json::from_str(&deployment(1, "test/settings", "null")).expect("JSON");
        web["spec"]["template"]["spec"]["volumes"] = json!([{"name": "settings", "configMap": {"name": "web"}}]);
        cluster.apply(&web.to_string()).await.expect("applied");
        let address = cluster.reach("service/web", "default").expect("a name").within(Duration::from_secs(5));
        address.ready(Duration::from_secs(60)).await.expect("it comes");
        let colour = async |key: &str| address.ask::<Option<String>>(key.to_owned()).await.expect("answered");
        assert_eq!((colour("colour").await.as_deref(), colour("size").await), (Some("red"), None));
        cluster.apply(&settings("blue")).await.expect("applied");
        // As in Kubernetes, where nodes check once a minute, a change may take this long.
        cluster.sleep(Duration::from_secs(90)).await;
        assert_eq!(colour("colour").await.as_deref(), Some("blue"));
    });
}
