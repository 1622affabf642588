//! Steersman, with default settings apart from the concurrency limit.

use crate::{CONCURRENCY, Candidate};
use futures_util::future::LocalBoxFuture;
use steersman_core::Cluster;
use steersman_core::jobs::JobType;

const INCREMENT: JobType<u32, u32> = JobType::new("increment").concurrency(CONCURRENCY);

pub(crate) struct Jobs {
    cluster: Cluster,
    _keys: tempfile::TempDir,
}

impl Jobs {
    pub(crate) async fn start(url: Option<&str>) -> Self {
        let keys = tempfile::tempdir().expect("a temporary directory");
        let mut builder = Cluster::builder();
        if let Some(url) = url {
            builder = builder.storage(url.parse().expect("a PostgreSQL URL")).encryption_keys(keys.path().join("keys"));
        }
        let cluster = builder.start().await.expect("the cluster starts");
        cluster.functions().register_job(INCREMENT, async |_, number| Ok(number + 1)).expect("the name is free");
        Jobs { cluster, _keys: keys }
    }
}

impl Candidate for Jobs {
    fn name(&self) -> &'static str {
        "Steersman"
    }

    fn run(&self, numbers: std::ops::Range<u32>) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let queue = self.cluster.jobs(INCREMENT);
            let mut jobs = Vec::new();
            for number in numbers.clone() {
                jobs.push(queue.submit(number).await.expect("the job is accepted"));
            }
            for (job, number) in jobs.iter().zip(numbers) {
                assert_eq!(job.result().await, Ok(number + 1));
            }
        })
    }
}
