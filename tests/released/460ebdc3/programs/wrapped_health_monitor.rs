use std::sync::Arc;
use std::time::Duration;
use steersman::Cluster;
use steersman::domain::Pod;
use steersman::domain::ports::{HealthCheck, HealthMonitor, Unhealthy};

struct Reporting(Arc<dyn HealthMonitor>);

#[async_trait::async_trait]
impl HealthMonitor for Reporting {
    async fn check(&self, check: &HealthCheck) -> Result<(), Unhealthy> {
        let result = self.0.check(check).await;
        println!("{}: {result:?}", check.container);
        result
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let builder = Cluster::builder().simulated_nodes(1).wrap_health_monitors(|inner| Arc::new(Reporting(inner)));
    let cluster = builder.start().await?;
    let container = "{name: c, image: app, readinessProbe: {exec: {command: [ready]}}}";
    cluster.apply(&format!("{{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {{containers: [{container}]}}}}")).await?;
    cluster.wait_for(("default", "p"), Duration::from_secs(30), |pod| pod.is_some_and(Pod::is_ready)).await?;
    cluster.stop().await;
    Ok(())
}
