//! Jumps of the wall clock on three servers, as after a suspend or a change of the date.

use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman::simulation::SimulatedServers;
use steersman::{Cluster, Handle, Query};
use steersman_domain::{CRON_JOB_TIME, Deployment, Job, Pod, Uid};

const MINUTE: Duration = Duration::from_secs(60);
const DAY: f64 = 86_400.0;

/// Sets the clocks of all servers to this many seconds after 2024-01-01T00:00:00Z.
fn set_clocks(servers: &SimulatedServers, seconds: f64) {
    for number in 0..3 {
        servers.skew_clock(number, seconds - servers.now().as_secs_f64());
    }
}

fn simulate(test: impl AsyncFnOnce(&SimulatedServers) + Send) {
    let mut simulation = Cluster::builder().simulated_nodes(1).servers(3).simulated_time(1).expect("it starts");
    simulation.run(test).expect("it ends");
}

async fn create_daily_cron_job(server: &Handle) {
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "main", "image": "report"}]});
    let cron = json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "daily"},
        "spec": {"schedule": "0 3 * * *", "jobTemplate": {"spec": {"template": {"spec": pod}}}}});
    server.apply(&cron.to_string()).await.expect("applied");
}

/// Returns the times for which Jobs were created.
async fn runs(server: &Handle) -> Vec<String> {
    let jobs = server.list::<Job>(&Query::all()).await.expect("listed");
    let mut times: Vec<_> = jobs.iter().filter_map(|job| job.metadata.annotations.get(CRON_JOB_TIME)).collect();
    times.sort();
    times.into_iter().map(ToString::to_string).collect()
}

#[test]
fn a_cron_job_follows_the_clock_in_both_directions() {
    simulate(async |servers| {
        let server = servers.server(servers.wait_for_leader().await);
        create_daily_cron_job(&server).await;
        servers.sleep(MINUTE / 10).await;

        // The clock is set to a minute before 03:00, on a day before the CronJob was created.
        set_clocks(servers, -10.0 * DAY + 3.0 * 3600.0 - 60.0);
        servers.sleep(MINUTE - Duration::from_secs(1)).await;
        assert_eq!(runs(&server).await, [""; 0]);
        servers.sleep(MINUTE / 10).await;
        assert_eq!(runs(&server).await, ["2023-12-22T03:00:00Z"]);

        set_clocks(servers, 400.5 * DAY);
        servers.sleep(MINUTE / 2).await;
        assert_eq!(runs(&server).await, ["2023-12-22T03:00:00Z", "2025-02-04T03:00:00Z"], "one run for all missed");

        // The last schedule time is in the future now.
        set_clocks(servers, 5.0 * DAY + 3.0 * 3600.0 - 60.0);
        servers.sleep(MINUTE + MINUTE / 10).await;
        assert_eq!(runs(&server).await, ["2023-12-22T03:00:00Z", "2024-01-06T03:00:00Z", "2025-02-04T03:00:00Z"]);
    });
}

/// Returns the pods that are ready and have never restarted.
async fn healthy_pods(server: &Handle) -> BTreeSet<Uid> {
    let pods = server.list::<Pod>(&Query::all()).await.expect("listed");
    let mut healthy = BTreeSet::new();
    for pod in pods {
        let has_restarted = pod.status.container_statuses.iter().any(|status| status.restart_count.0 > 0);
        if pod.is_ready() && !pod.metadata.is_deleting() && !has_restarted {
            healthy.insert(pod.metadata.uid.clone());
        }
    }
    healthy
}

#[test]
fn a_jump_evicts_no_pod_and_ends_no_term() {
    simulate(async |servers| {
        let leader = servers.wait_for_leader().await;
        let server = servers.server(leader);
        // Without a toleration time, a node that seems lost for a moment loses these pods.
        let tolerations = ["node.kubernetes.io/unreachable", "node.kubernetes.io/not-ready"]
            .map(|key| json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 0}));
        let mut web = crate::Web::default().deployment();
        web["spec"]["template"]["spec"] =
            json!({"tolerations": tolerations, "containers": [{"name": "a", "image": "a"}]});
        server.apply(&web.to_string()).await.expect("applied");
        let is_ready = |web: Option<&Deployment>| web.is_some_and(|web| web.status.ready_replicas == 3);
        server.wait_for(("default", "web"), MINUTE, is_ready).await.expect("the pods run");
        let pods = healthy_pods(&server).await;
        assert_eq!(pods.len(), 3);
        let leadership = servers.consensus(leader).leadership();

        let follower = (leader + 1) % 3;
        let jumps: [(&[usize], f64); 4] =
            [(&[leader], 400.0), (&[follower], -400.0), (&[0, 1, 2], 800.0), (&[0, 1, 2], -800.0)];
        for (numbers, days) in jumps {
            for number in numbers {
                servers.skew_clock(*number, days * DAY);
            }
            servers.sleep(MINUTE).await;
            assert_eq!(healthy_pods(&server).await, pods, "{numbers:?} at {days} days");
            assert_eq!(servers.consensus(leader).leadership(), leadership, "{numbers:?} at {days} days");
        }
    });
}

#[test]
fn a_cron_job_makes_up_for_no_time_after_a_wrong_clock_is_corrected() {
    simulate(async |servers| {
        let server = servers.server(servers.wait_for_leader().await);
        set_clocks(servers, 0.5 * DAY);
        create_daily_cron_job(&server).await;
        for day in [0.5, -9.5, 0.6] {
            set_clocks(servers, day * DAY);
            servers.sleep(MINUTE / 2).await;
            assert_eq!(runs(&server).await, [""; 0], "day {day}");
        }
    });
}
