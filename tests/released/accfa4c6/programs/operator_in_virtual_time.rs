use std::time::Duration;
use steersman::domain::{ConfigMap, ObjectMeta, Pod};
use steersman::{Cluster, Snapshot};

const PODS: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 4
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: main, image: web}]}
";

fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let mut simulation = Cluster::builder().simulated_nodes(3).simulated_time(42).start()?;
    simulation.run(async |cluster| {
        // The operator: every 30 minutes it reports the number of ready pods.
        let (handle, clock) = (cluster.handle().clone(), cluster.clock());
        let _operator = cluster.spawn("operator", async move {
            for round in 0.. {
                clock.sleep(Duration::from_secs(1800)).await;
                let Ok(snapshot) = handle.snapshot().await else { continue };
                let ready = snapshot.all::<Pod>().filter(|pod| pod.is_ready()).count();
                let name = format!("report-{round}-{ready}");
                let metadata = ObjectMeta { name: name.as_str().into(), ..ObjectMeta::default() };
                let _reported = handle.create(ConfigMap { metadata, ..ConfigMap::default() }).await;
            }
        });

        cluster.apply(PODS).await?;
        cluster.lose_node("node-1")?;
        cluster.sleep(Duration::from_secs(2 * 3600)).await;
        let healed = |snapshot: &Snapshot| snapshot.get::<ConfigMap>("default", "report-2-4").is_some();
        cluster.until("the third report counts four pods", Duration::from_secs(60), healed).await?;
        Ok::<(), Box<dyn std::error::Error + Send + Sync>>(())
    })??;
    // Equal seeds give equal traces.
    println!("{}", simulation.trace().hash());
    Ok(())
}
