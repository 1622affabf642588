use std::sync::Arc;
use steersman::domain::ports::{Clock, ContainerReading, MetricsSource, PodReading};
use steersman::domain::{Str, Uid, testing};
use steersman::{Cluster, Metrics, SystemClock};

/// Reports that every container uses half a core.
struct HalfCore {
    clock: SystemClock,
    containers: Vec<(Uid, Str)>,
}

#[async_trait::async_trait]
impl MetricsSource for HalfCore {
    async fn usage(&self) -> Vec<PodReading> {
        let cpu_nanos = u64::try_from(self.clock.monotonic().as_nanos() / 2).unwrap_or(u64::MAX);
        let reading = |(pod, name): &(Uid, Str)| PodReading {
            pod: pod.clone(),
            containers: vec![ContainerReading { name: name.clone(), attempt: 0, cpu_nanos, memory_bytes: None }],
        };
        self.containers.iter().map(reading).collect()
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let clock = SystemClock::new();
    let containers = vec![(Uid::from("a-uid"), Str::from("main"))];
    let source = HalfCore { clock, containers: containers.clone() };
    testing::metrics::conformance(&source, &clock, &containers).await;

    let cluster = Cluster::builder().metrics(Metrics::Source(Arc::new(source))).start().await?;
    cluster.stop().await;
    Ok(())
}
