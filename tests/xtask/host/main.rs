//! The host program of `cargo xtask outside`. It runs a function and a container in a cluster whose data directory
//! already has the image `localhost/greeter:1`.

use std::time::Duration;
use steersman::domain::{Pod, PodPhase};
use steersman::functions::Context;
use steersman::{Cluster, Storage};

const TIMEOUT: Duration = Duration::from_secs(120);

const MANIFEST: &str = "
apiVersion: v1
kind: Pod
metadata: {name: function}
spec:
  runtimeClassName: task
  containers: [{name: main, image: workers/upper}]
---
apiVersion: v1
kind: Pod
metadata: {name: container}
spec:
  restartPolicy: Never
  containers:
  - name: main
    image: localhost/greeter:1
    command: [/busybox, grep, -q, written-into-the-image, /greeting]
";

type Error = Box<dyn std::error::Error + Send + Sync>;

fn main() -> Result<(), Error> {
    steersman::init();
    let data_dir = std::env::args().nth(1).ok_or("usage: host DATA_DIRECTORY")?;
    tokio::runtime::Runtime::new()?.block_on(run(&data_dir))
}

async fn run(data_dir: &str) -> Result<(), Error> {
    let store: Storage = "raft".parse()?;
    let cluster = Cluster::builder().data_dir(data_dir).storage(store).start().await?;
    let outcome = run_pods(&cluster).await;
    cluster.stop().await;
    outcome
}

async fn run_pods(cluster: &Cluster) -> Result<(), Error> {
    cluster.functions().register("workers/upper", async |mut ctx: Context, (): ()| {
        ctx.answer_each(|text: String| async move { Ok::<String, String>(text.to_uppercase()) }).await;
    })?;
    cluster.apply(MANIFEST).await?;

    let function = cluster.reach("pod/function", "default")?;
    function.ready(TIMEOUT).await?;
    let response: String = function.ask("quiet").await?;
    if response != "QUIET" {
        return Err(format!("the function responded with {response:?}").into());
    }
    println!("the function has responded");

    let has_succeeded = |pod: Option<&Pod>| pod.is_some_and(|pod| pod.status.phase == PodPhase::Succeeded);
    cluster.wait_for(("default", "container"), TIMEOUT, has_succeeded).await?;
    println!("the container has read a file of its image");
    Ok(())
}
