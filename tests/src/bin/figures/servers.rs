//! Writes and failover of several servers that share a PostgreSQL database.

use crate::client::Target;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman_tests::postgres::Postgres;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp};

const CLIENTS: usize = 32;
const ROUND: Duration = Duration::from_secs(5);

/// Prints ConfigMap creates per second, with all clients on one of three servers and spread over
/// all. As in tests, the database does not wait for the disk, so the result shows the overhead
/// between servers.
pub(crate) fn shared_database() {
    let postgres = Postgres::start();
    let url = postgres.url("figures");
    let first = server(&url, None);
    let mut servers = vec![server(&url, Some(first.data().path())), server(&url, Some(first.data().path()))];
    servers.insert(0, first);
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
    for (round, count) in [1, 3, 1, 3].into_iter().enumerate() {
        let targets: Vec<Target> = servers[..count].iter().map(|server| Target::new(server.kubeconfig())).collect();
        let rate = runtime.block_on(creates(&targets, round));
        println!(
            "servers: {rate:.0} ConfigMap creates/s with {CLIENTS} clients at {count} of 3 servers on one PostgreSQL"
        );
    }
    for server in &mut servers {
        server.stop(Signal::KILL);
    }
}

/// Prints the time from the crash of the leader until the controllers of the next leader have acted.
pub(crate) fn failover() {
    const DEPLOYMENT: &str = r#"{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"name":"late"},"spec":{
        "selector":{"matchLabels":{"app":"late"}},
        "template":{"metadata":{"labels":{"app":"late"}},"spec":{"containers":[{"name":"main","image":"late"}]}}}}"#;
    let postgres = Postgres::start();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let mut times = Vec::new();
    for round in 0..7 {
        let url = postgres.url(&format!("failover{round}"));
        let mut leader = server(&url, None);
        let follower = server(&url, Some(leader.data().path()));
        let target = Target::new(follower.kubeconfig());
        runtime.block_on(async {
            let mut watch = target.connect().await;
            let mut writer = target.connect().await;
            watch.start_request("/apis/apps/v1/replicasets?watch=true").await;
            // Spreads the crashes over the interval of lease renewals.
            tokio::time::sleep(Duration::from_millis(70) * round).await;
            let begin = Instant::now();
            leader.stop(Signal::KILL);
            assert_eq!(writer.request("POST", "/apis/apps/v1/namespaces/default/deployments", DEPLOYMENT).await, 201);
            watch.read_until("\"late-").await;
            times.push(begin.elapsed().as_secs_f64());
        });
    }
    println!("failover: controllers act {:.2} s after the crash (median of {times:.2?})", crate::median(times.clone()));
}

fn server(url: &str, like: Option<&Path>) -> SteerUp {
    let data = Arc::new(tempfile::tempdir().expect("a folder"));
    for file in ["ca.crt", "ca.key", "encryption.keys"] {
        if let Some(like) = like {
            std::fs::copy(like.join(file), data.path().join(file)).expect("copied");
        }
    }
    crate::start(Options { data: Some(data), ..Options::with(&["--nodes", "0", "--store", url]) })
}

async fn creates(targets: &[Target], round: usize) -> f64 {
    let begin = Instant::now();
    let clients = (0..CLIENTS).map(|client| {
        let target = targets[client % targets.len()].clone();
        tokio::spawn(async move {
            let mut connection = target.connect().await;
            let mut made = 0;
            while begin.elapsed() < ROUND {
                let body = format!(
                    r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{"name":"c{round}-{client}-{made}"}},"data":{{"key":"{made:0100}"}}}}"#
                );
                assert_eq!(connection.request("POST", "/api/v1/namespaces/default/configmaps", &body).await, 201);
                made += 1;
            }
            made
        })
    });
    let mut made = 0;
    for client in clients.collect::<Vec<_>>() {
        made += client.await.expect("a client ends well");
    }
    made as f64 / begin.elapsed().as_secs_f64()
}
