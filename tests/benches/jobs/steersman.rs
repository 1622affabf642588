//! Steersman, with default settings apart from the concurrency limit.

use crate::{CONCURRENCY, Candidate};
use futures_util::future::LocalBoxFuture;
use std::time::Duration;
use steersman_core::Cluster;
use steersman_core::jobs::JobType;

const ADD: JobType<(u32, String), usize> = JobType::new("add").concurrency(CONCURRENCY);

/// Starts a host. The key only has to be the same for all hosts, because the benchmark stores no Secrets.
pub(crate) async fn host(url: Option<&str>, name: &str) -> Cluster {
    let mut builder = Cluster::builder().server_name(name).node_name(name);
    let directory = tempfile::tempdir().expect("a temporary directory");
    if let Some(url) = url {
        let keys = directory.path().join("keys");
        std::fs::write(&keys, "A".repeat(43) + "=\n").expect("the directory is writable");
        builder = builder.storage(url.parse().expect("a PostgreSQL URL")).encryption_keys(keys);
    }
    builder.start().await.expect("the cluster starts")
}

pub(crate) struct Jobs(Vec<Cluster>);

impl Jobs {
    pub(crate) async fn start(url: Option<&str>, count: u32) -> Self {
        let mut hosts = Vec::new();
        for number in 0..count {
            let cluster = host(url, &format!("host-{number}")).await;
            let add = async |_, (number, text): (u32, String)| Ok(number as usize + text.len());
            cluster.functions().register_job(ADD, add).expect("the name is free");
            hosts.push(cluster);
        }
        Jobs(hosts)
    }
}

impl Candidate for Jobs {
    fn name(&self) -> &'static str {
        "Steersman"
    }

    fn run<'a>(&'a self, client: u32, jobs: u32, text: &'a str) -> LocalBoxFuture<'a, ()> {
        Box::pin(async move {
            let queue = self.0[client as usize % self.0.len()].jobs(ADD);
            let mut handles = Vec::new();
            for number in 0..jobs {
                handles.push(queue.submit((number, text.to_owned())).await.expect("the job is accepted"));
            }
            for (number, job) in handles.iter().enumerate() {
                assert_eq!(job.result().await, Ok(number + text.len()));
            }
        })
    }

    fn stop(self: Box<Self>) -> LocalBoxFuture<'static, ()> {
        Box::pin(async move {
            for cluster in self.0 {
                cluster.shutdown(Duration::from_secs(5)).await;
            }
        })
    }
}
