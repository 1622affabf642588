//! Time from the failure of a function to its restart.

use crate::bare;
use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman::Cluster;
use steersman::domain::{Kind, Pod};
use steersman::functions::{Context, Registry};
use tokio::sync::mpsc;

/// Each pod fails once, since the first restart has no back-off.
const PODS: usize = 100;

/// Lifecycle events of a pod.
enum PodEvent {
    Started(Instant),
    Failed(Instant),
}

/// Prints the downtime of pods.
pub(crate) async fn measure() {
    let (sender, mut events) = mpsc::unbounded_channel();
    let registry = Registry::new();
    let sender = Arc::new(sender);
    let frail = move |mut ctx: Context, (): ()| {
        let sender = sender.clone();
        async move {
            let _gone = sender.send(PodEvent::Started(Instant::now()));
            let Some(_message) = ctx.next().await else { return Ok(()) };
            let _gone = sender.send(PodEvent::Failed(Instant::now()));
            Err("requested failure")
        }
    };
    registry.register("bench/frail", frail).expect("free");
    let cluster = Cluster::builder().functions(registry).start().await.expect("starts");
    let pods = (0..PODS).map(|n| {
        let spec = serde_json::json!({"containers": [{"name": "c", "image": "bench/frail"}]});
        let meta = serde_json::json!({"name": format!("p-{n}"), "namespace": "default"});
        bare::object(Kind::Pod, serde_json::json!({"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec}))
    });
    bare::create(&cluster, pods).await;
    for n in 0..PODS {
        let runs = |pod: Option<&Pod>| pod.is_some_and(Pod::is_ready);
        let name = format!("p-{n}");
        cluster.wait_for(("default", name.as_str()), Duration::from_secs(60), runs).await.expect("runs");
        assert!(matches!(events.recv().await, Some(PodEvent::Started(_))));
    }
    let mut times = Vec::new();
    for n in 0..PODS {
        let address = cluster.reach(&format!("pod/p-{n}"), "default").expect("an address");
        address.send(()).await.expect("taken");
        let Some(PodEvent::Failed(end)) = events.recv().await else { panic!("it fails first") };
        let Some(PodEvent::Started(next)) = events.recv().await else { panic!("then it begins") };
        times.push((next - end).as_secs_f64() * 1e3);
    }
    cluster.stop().await;
    times.sort_by(f64::total_cmp);
    println!(
        "from the failure of a function to its next life: {:.2} ms in the median of {PODS}, {:.2} ms in 99 of 100, {:.2} ms at most",
        times[PODS / 2],
        times[PODS * 99 / 100 - 1],
        times[PODS - 1]
    );
}
